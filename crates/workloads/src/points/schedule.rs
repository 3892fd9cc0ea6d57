//! Turns a workload's points on or off, with a preview of what they cost.

use farshore_common::retention::{MOST_POINTS, Thinning, interval, short};
use farshore_common::schedule::Schedule;
use farshore_common::{meta, time, words};
use farshore_site_recovery_api::recovery_points::PointSettings;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest};
use farshore_site_recovery_core::points::preview::{Preview, estimate};
use farshore_site_recovery_core::points::settings::Settings;
use farshore_testudo_api::app_restore::Part;
use farshore_testudo_api::instance::DEFAULT_SCHEDULE;
use farshore_testudo_api::points::retention;
use farshore_testudo_api::policy::{PolicyState, PolicyType};
use farshore_testudo_api::{DisasterConfig, DisasterInstance, DisasterPolicy};
use serde::Deserialize;
use serde_json::{Value, json};

use super::workload::{DELETED, RAMEN, Workload, manifest, patch};

/// New settings for recovery points. Each is a duration such as `1h` or `30d`, and stays as it is if it is left out.
#[derive(Default, PartialEq, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct PointSchedule {
    /// The time between two points.
    pub every: Option<String>,
    /// How far the points reach back.
    pub keep: Option<String>,
    /// How long every point stays.
    pub keep_all: Option<String>,
    /// How long the first point of each hour stays.
    pub keep_hourly: Option<String>,
    /// How long the first point of each day stays.
    pub keep_daily: Option<String>,
    /// Turns points off instead. Testudo then discards those that it has.
    #[serde(default)]
    pub off: bool,
}

/// The other objects on which a schedule depends. Each engine needs two of the fields.
#[derive(Default)]
pub struct Surroundings {
    pub groups: Vec<ProtectionGroup>,
    pub requests: Vec<ProtectionRequest>,
    pub config: Option<DisasterConfig>,
    pub policies: Vec<DisasterPolicy>,
}

/// Writes to the hub, with their preview.
#[derive(Debug, Default)]
pub struct Change {
    /// It is created first.
    pub create: Option<Value>,
    /// A merge patch of the workload.
    pub patch: Option<Value>,
    pub steps: Vec<String>,
    pub warnings: Vec<String>,
    /// The points that it may delete.
    pub loss: Option<String>,
}

impl PointSchedule {
    /// The writes for one workload, or why it cannot have these settings.
    pub fn change(&self, workload: &Workload, around: &Surroundings) -> Result<Change, String> {
        match workload {
            Workload::ProtectionGroup(own) => {
                self.of_group(own.object.as_ref().ok_or(DELETED)?, around)
            }
            Workload::DisasterInstance(own) => self.of_instance(own, around),
            Workload::Application => Err(RAMEN.into()),
        }
    }

    fn thinning(&self, present: Option<Thinning>) -> Option<Thinning> {
        if self.keep_all.is_none() && self.keep_hourly.is_none() && self.keep_daily.is_none() {
            return present;
        }
        let mut new = present.unwrap_or_default();
        new.all = self.keep_all.clone().or(new.all);
        new.hourly = self.keep_hourly.clone().or(new.hourly);
        new.daily = self.keep_daily.clone().or(new.daily);
        Some(new)
    }

    fn of_group(&self, group: &ProtectionGroup, around: &Surroundings) -> Result<Change, String> {
        if self.off {
            return Ok(Change {
                patch: Some(patch(group, json!({ "recoveryPoints": null }))),
                steps: vec!["Takes no further points. The present ones stay until they expire, and the last one until you delete it.".into()],
                ..Change::default()
            });
        }
        let present = group.spec.recovery_points.as_ref();
        let schedule = self.every.as_ref().map(|every| format!("@every {every}"));
        let schedule = schedule.or(present.map(|it| it.schedule.clone()));
        let keep = self.keep.clone().or(present.map(|it| it.retention.clone()));
        let (schedule, keep) = schedule
            .zip(keep)
            .ok_or("Points are off, so give both how often to take one and how long to keep it.")?;
        let parse = |given: &PointSettings| Settings::parse(given).map_err(|(_, why)| why);
        let mut given = PointSettings::new(schedule, keep);
        let plain = parse(&given)?;
        given.thinning = self
            .thinning(present.and_then(|it| it.thinning.clone()))
            .or_else(|| Thinning::advised(&plain.schedule, plain.retention.length()));
        let settings = parse(&given)?;
        let preview = Preview::new(
            &settings,
            &estimate(group, &around.groups, &around.requests),
        );
        let first = match present {
            Some(_) => "The present points keep their expiry.",
            None => "The first is taken at once.",
        };
        let mut steps = vec![format!(
            "Takes a point every {}. {first}",
            short(interval(&settings.schedule))
        )];
        steps.extend(preview.lines());
        Ok(Change {
            patch: Some(patch(group, json!({ "recoveryPoints": given }))),
            steps,
            warnings: [settings.warnings(&given), preview.warnings].concat(),
            ..Change::default()
        })
    }

    fn of_instance(&self, own: &DisasterInstance, around: &Surroundings) -> Result<Change, String> {
        let (present, count) = (&own.spec, own.summaries().count());
        if self.off {
            let spec = json!({ "recoveryPoints": null, "recoveryPointThinning": null });
            return Ok(Change {
                patch: Some(patch(own, spec)),
                steps: vec!["Keeps no points. The syncs continue.".into()],
                loss: (count > 0).then(|| {
                    format!(
                        "Testudo discards its {} after 24h.",
                        words::count(count, "point")
                    )
                }),
                ..Change::default()
            });
        }
        let mut given = present.recovery_points.clone().unwrap_or_default();
        let before = retention(&given, present.recovery_point_thinning.as_ref());
        given.retention = self.keep.clone().or(given.retention);
        let thinning = self.thinning(present.recovery_point_thinning.clone());
        let kept = retention(&given, thinning.as_ref())?;
        let mut spec = json!({ "recoveryPoints": given });
        if let Some(thinning) = &thinning {
            spec["recoveryPointThinning"] = json!(thinning);
        }
        let mut change = Change::default();
        match self.sync_schedule(own, around, &mut spec, &mut change)? {
            Some(schedule) => {
                let points = words::count(kept.count(&schedule).min(MOST_POINTS), "point");
                change.steps.push(format!("Keeps about {points}: {kept}."));
                let cause = format!("an instance keeps at most {MOST_POINTS}");
                change
                    .warnings
                    .extend(kept.beyond_limit(&schedule, MOST_POINTS, &cause));
            }
            None => {
                change.steps.push(format!("Keeps {kept}."));
                change
                    .warnings
                    .push("No schedule syncs its data, so it gets points only on demand.".into());
            }
        }
        if let Ok(before) = before
            && count > 0
            && (kept.length() < before.length() || thinning != present.recovery_point_thinning)
        {
            change.loss = Some(format!(
                "Points that the new settings do not keep are deleted at once. So far it keeps {before}."
            ));
        }
        change.patch = Some(patch(own, spec));
        Ok(change)
    }

    /// Testudo's points are its data syncs, which also bound what a failover loses. So this never makes them rarer. It edits no
    /// DisasterPolicy either, because instances share those.
    fn sync_schedule(
        &self,
        own: &DisasterInstance,
        around: &Surroundings,
        spec: &mut Value,
        change: &mut Change,
    ) -> Result<Option<Schedule>, String> {
        let name = around
            .config
            .as_ref()
            .and_then(|it| own.policy(it, Part::Data));
        let (present, origin) = match name.or(own.spec.data_sync_policy.as_deref()) {
            Some(name) => (
                meta::named(&around.policies, name).and_then(data_schedule),
                format!("DisasterPolicy {name}"),
            ),
            None => (
                Schedule::parse(DEFAULT_SCHEDULE, None).ok(),
                "The default schedule".to_owned(),
            ),
        };
        let wanted = self
            .every
            .as_deref()
            .map(|text| time::signed_duration(text).map_err(|why| why.in_field("every", text)));
        let wanted = wanted.transpose()?;
        if let Some(gap) = present.as_ref().map(interval)
            && wanted.is_none_or(|it| gap <= it)
        {
            change.steps.push(format!(
                "Each data sync makes a point. {origin} starts one every {}.",
                short(gap)
            ));
            if wanted.is_some_and(|it| gap < it) {
                change.warnings.push("The syncs stay more frequent than you asked, because a failover would lose more otherwise. To slow them, use a DisasterPolicy with a longer interval.".into());
            }
            return Ok(present);
        }
        let Some(wanted) = wanted else {
            return Ok(None);
        };
        let every = short(wanted).replace(' ', "");
        let expression = format!("@every {every}");
        let schedule = Schedule::parse(&expression, None)?;
        let (namespace, instance) = meta::namespace_and_name(&own.metadata);
        let new = format!("{instance}-every-{every}");
        match meta::named(&around.policies, &new).map(data_schedule) {
            Some(Some(same)) if interval(&same) == wanted => {}
            Some(_) => {
                return Err(format!(
                    "DisasterPolicy {new} exists, but does not sync data every {every}. Correct or delete it."
                ));
            }
            None => {
                let policy = json!({ "type": PolicyType::DataSync, "schedule": expression, "state": PolicyState::Enabled });
                change.create = Some(manifest::<DisasterPolicy>(
                    namespace,
                    json!({ "name": new }),
                    policy,
                ));
            }
        }
        change.steps.push(format!("Each data sync makes a point. The instance changes to DisasterPolicy {new}, which starts one every {every}."));
        spec["dataSyncPolicy"] = json!(new);
        Ok(Some(schedule))
    }
}

fn data_schedule(policy: &DisasterPolicy) -> Option<Schedule> {
    let spec = &policy.spec;
    if spec.type_ != PolicyType::DataSync || spec.state != PolicyState::Enabled {
        return None;
    }
    Schedule::parse(&spec.schedule, spec.time_zone.as_deref()).ok()
}
