//! Turns a workload's points on or off, with a preview of what they cost.

use farshore_common::names::{NAME_LIMIT, derived};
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
use jiff::SignedDuration;
use kube::Resource;
use serde::Deserialize;
use serde_json::{Value, json};

use super::context::Context;
use super::points;
use super::proposal::{Blocker, Proposal, Write};
use super::request::{manifest, same};
use crate::points::{DELETED, RAMEN, Workload};
use crate::response_types;

/// New settings for recovery points. Each is a duration such as `1h` or `30d`, and stays as it is if it is left out.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, schemars::JsonSchema)]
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

#[derive(Clone, Debug)]
pub struct SetSchedule {
    /// Of a group or an instance.
    pub id: String,
    pub settings: PointSchedule,
}

pub(super) fn propose(cx: &Context, asked: &SetSchedule) -> Proposal {
    let verb = if asked.settings.off {
        "Turn off the recovery points of"
    } else {
        "Keep recovery points of"
    };
    let mut proposal = Proposal::new(&asked.id, format!("{verb} {}", cx.reference(&asked.id)));
    if let Err(blocker) = fill(cx, asked, &mut proposal) {
        return proposal.blocked(blocker);
    }
    proposal.destructive = !proposal.data_at_risk.is_empty();
    let answers = proposal
        .writes
        .iter()
        .map(|write| cx.answers.dry_run(write));
    proposal.blockers = answers.filter_map(Result::err).collect();
    proposal
}

fn fill(cx: &Context, asked: &SetSchedule, proposal: &mut Proposal) -> Result<(), Blocker> {
    let settings = &asked.settings;
    settings.check()?;
    match points::workload(cx, &asked.id)? {
        Workload::ProtectionGroup(group) => {
            let group = group
                .object
                .ok_or_else(|| Blocker::invalid("name", DELETED))?;
            settings.of_group(cx, &group, proposal)
        }
        Workload::DisasterInstance(instance) => settings.of_instance(cx, &instance, proposal),
        Workload::Application => Err(Blocker::invalid("kind", RAMEN)),
    }
}

response_types! {
    /// The settings for recovery points that a workload has. All are null if points are off.
    #[derive(Default)]
    pub struct PresentSchedule {
        /// The time between two points; for a cron expression, the mean.
        pub every: Option<String>,
        pub keep: Option<String>,
        /// This and the following are null if they are left to the default.
        pub keep_all: Option<String>,
        pub keep_hourly: Option<String>,
        pub keep_daily: Option<String>,
    }
}

pub fn present(cx: &Context, id: &str) -> Result<PresentSchedule, Blocker> {
    let (every, keep, thinning) = match points::workload(cx, id)? {
        Workload::ProtectionGroup(group) => {
            let Some(given) = group.object.and_then(|group| group.spec.recovery_points) else {
                return Ok(PresentSchedule::default());
            };
            let every = match given.schedule.strip_prefix("@every ") {
                Some(every) => Some(every.to_owned()),
                None => Schedule::parse(&given.schedule, None)
                    .ok()
                    .as_ref()
                    .map(gap),
            };
            (every, Some(given.retention), given.thinning)
        }
        Workload::DisasterInstance(instance) => {
            let Some(given) = &instance.spec.recovery_points else {
                return Ok(PresentSchedule::default());
            };
            let default = || Some(typed(retention(given, None).ok()?.length()));
            let every = Syncs::read(cx, &instance)?.schedule.as_ref().map(gap);
            let thinning = instance.spec.recovery_point_thinning.clone();
            (every, given.retention.clone().or_else(default), thinning)
        }
        Workload::Application => return Err(Blocker::invalid("kind", RAMEN)),
    };
    let Thinning { all, hourly, daily } = thinning.unwrap_or_default();
    Ok(PresentSchedule {
        every,
        keep,
        keep_all: all,
        keep_hourly: hourly,
        keep_daily: daily,
    })
}

/// A duration as you would type it.
fn typed(length: SignedDuration) -> String {
    short(length).replace(' ', "")
}

fn gap(schedule: &Schedule) -> String {
    typed(interval(schedule))
}

/// When an instance syncs its data.
struct Syncs {
    schedule: Option<Schedule>,
    /// What sets that, as the subject of a sentence.
    origin: String,
    /// All of its namespace.
    policies: Vec<DisasterPolicy>,
}

impl Syncs {
    fn read(cx: &Context, instance: &DisasterInstance) -> Result<Self, Blocker> {
        let namespace = meta::namespace(&instance.metadata);
        let policies = cx
            .answers
            .list(&DisasterPolicy::url_path(&(), Some(namespace)));
        let configs = cx.answers.list(&DisasterConfig::url_path(&(), None));
        let (policies, configs): (Vec<DisasterPolicy>, Vec<DisasterConfig>) = (policies?, configs?);
        let config = meta::named(&configs, &instance.spec.config);
        let name = config.and_then(|config| instance.policy(config, Part::Data));
        let (schedule, origin) = match name.or(instance.spec.data_sync_policy.as_deref()) {
            Some(name) => (
                meta::named(&policies, name).and_then(data_schedule),
                format!("DisasterPolicy {name}"),
            ),
            None => (
                Schedule::parse(DEFAULT_SCHEDULE, None).ok(),
                "The default schedule".to_owned(),
            ),
        };
        Ok(Self {
            schedule,
            origin,
            policies,
        })
    }
}

impl PointSchedule {
    fn check(&self) -> Result<(), Blocker> {
        for (field, text) in [
            ("every", &self.every),
            ("keep", &self.keep),
            ("keepAll", &self.keep_all),
            ("keepHourly", &self.keep_hourly),
            ("keepDaily", &self.keep_daily),
        ] {
            let Some(text) = text else { continue };
            if self.off {
                let why = format!("Points cannot be turned off and get a setting. Omit {field}.");
                return Err(Blocker::invalid(field, why));
            }
            time::duration(text)
                .map_err(|why| Blocker::invalid(field, why.in_field(field, text)))?;
        }
        Ok(())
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

    fn of_group(
        &self,
        cx: &Context,
        group: &ProtectionGroup,
        proposal: &mut Proposal,
    ) -> Result<(), Blocker> {
        if self.off {
            proposal.writes = vec![Write::Patch(same(group, json!({ "recoveryPoints": null })))];
            proposal.steps = vec!["Takes no further points. The present ones stay until they expire, and the last one until you delete it.".into()];
            return Ok(());
        }
        let present = group.spec.recovery_points.as_ref();
        let schedule = self.every.as_ref().map(|every| format!("@every {every}"));
        let schedule = schedule.or(present.map(|it| it.schedule.clone()));
        let keep = self.keep.clone().or(present.map(|it| it.retention.clone()));
        let missing = |field| {
            let why = "Points are off, so give both how often to take one and how long to keep it.";
            Blocker::invalid(field, why)
        };
        let schedule = schedule.ok_or_else(|| missing("every"))?;
        let keep = keep.ok_or_else(|| missing("keep"))?;
        let parse = |given: &PointSettings| {
            Settings::parse(given).map_err(|(path, why)| {
                let is_schedule = path.ends_with(".schedule");
                Blocker::invalid(if is_schedule { "every" } else { "keep" }, why)
            })
        };
        let mut given = PointSettings::new(schedule, keep);
        let plain = parse(&given)?;
        given.thinning = self
            .thinning(present.and_then(|it| it.thinning.clone()))
            .or_else(|| Thinning::advised(&plain.schedule, plain.retention.length()));
        let settings = parse(&given)?;
        let requests = cx.objects.all::<ProtectionRequest>();
        let costs = estimate(group, cx.objects.all::<ProtectionGroup>(), requests);
        let preview = Preview::new(&settings, &costs);
        let first = match present {
            Some(_) => "The present points keep their expiry.",
            None => "The first is taken at once.",
        };
        proposal.steps = vec![format!(
            "Takes a point every {}. {first}",
            short(interval(&settings.schedule))
        )];
        proposal.steps.extend(preview.lines());
        proposal.warnings = [settings.warnings(&given), preview.warnings].concat();
        proposal.writes = vec![Write::Patch(same(
            group,
            json!({ "recoveryPoints": given }),
        ))];
        Ok(())
    }

    fn of_instance(
        &self,
        cx: &Context,
        own: &DisasterInstance,
        proposal: &mut Proposal,
    ) -> Result<(), Blocker> {
        let (present, count) = (&own.spec, own.summaries().count());
        if self.off {
            let spec = json!({ "recoveryPoints": null, "recoveryPointThinning": null });
            proposal.writes = vec![Write::Patch(same(own, spec))];
            proposal.steps = vec!["Keeps no points. The syncs continue.".into()];
            if count > 0 {
                let points = words::count(count, "point");
                let loss = format!("Testudo discards its {points} after 24h.");
                proposal.data_at_risk.push(loss);
            }
            return Ok(());
        }
        let mut given = present.recovery_points.clone().unwrap_or_default();
        let before = retention(&given, present.recovery_point_thinning.as_ref());
        given.retention = self.keep.clone().or(given.retention);
        let thinning = self.thinning(present.recovery_point_thinning.clone());
        let kept = retention(&given, thinning.as_ref());
        let kept = kept.map_err(|why| Blocker::invalid("keep", why))?;
        let mut spec = json!({ "recoveryPoints": given });
        if let Some(thinning) = &thinning {
            spec["recoveryPointThinning"] = json!(thinning);
        }
        match self.sync_schedule(own, Syncs::read(cx, own)?, &mut spec, proposal)? {
            Some(schedule) => {
                let points = words::count(kept.count(&schedule).min(MOST_POINTS), "point");
                proposal
                    .steps
                    .push(format!("Keeps about {points}: {kept}."));
                let cause = format!("an instance keeps at most {MOST_POINTS}");
                proposal
                    .warnings
                    .extend(kept.beyond_limit(&schedule, MOST_POINTS, &cause));
            }
            None => {
                proposal.steps.push(format!("Keeps {kept}."));
                proposal
                    .warnings
                    .push("No schedule syncs its data, so it gets points only on demand.".into());
            }
        }
        if let Ok(before) = before
            && count > 0
            && (kept.length() < before.length() || thinning != present.recovery_point_thinning)
        {
            proposal.data_at_risk.push(format!(
                "Points that the new settings do not keep are deleted at once. So far it keeps {before}."
            ));
        }
        proposal.writes.push(Write::Patch(same(own, spec)));
        Ok(())
    }

    /// Testudo's points are its data syncs, which also bound what a failover loses. So this never makes them rarer. It edits no
    /// DisasterPolicy either, because instances share those.
    fn sync_schedule(
        &self,
        own: &DisasterInstance,
        syncs: Syncs,
        spec: &mut Value,
        proposal: &mut Proposal,
    ) -> Result<Option<Schedule>, Blocker> {
        let (present, origin) = (syncs.schedule, syncs.origin);
        let wanted = self.every.as_deref().map(time::signed_duration);
        let wanted = wanted.and_then(Result::ok);
        if let Some(gap) = present.as_ref().map(interval)
            && wanted.is_none_or(|it| gap <= it)
        {
            proposal.steps.push(format!(
                "Each data sync makes a point. {origin} starts one every {}.",
                short(gap)
            ));
            if wanted.is_some_and(|it| gap < it) {
                proposal.warnings.push("The syncs stay more frequent than you asked, because a failover would lose more otherwise. To slow them, use a DisasterPolicy with a longer interval.".into());
            }
            return Ok(present);
        }
        let Some(wanted) = wanted else {
            return Ok(None);
        };
        let every = typed(wanted);
        let expression = format!("@every {every}");
        let schedule = Schedule::parse(&expression, None);
        let schedule = schedule.map_err(|why| Blocker::invalid("every", why))?;
        let (namespace, instance) = meta::namespace_and_name(&own.metadata);
        let new = derived(instance, &format!("-every-{every}"), NAME_LIMIT);
        match meta::named(&syncs.policies, &new).map(data_schedule) {
            Some(Some(equal)) if interval(&equal) == wanted => {}
            Some(_) => {
                return Err(Blocker::invalid(
                    "every",
                    format!(
                        "DisasterPolicy {new} exists, but does not sync data every {every}. Correct or delete it."
                    ),
                ));
            }
            None => {
                let policy = json!({ "type": PolicyType::DataSync, "schedule": expression, "state": PolicyState::Enabled });
                let metadata = json!({ "namespace": namespace, "name": new });
                let policy = manifest::<DisasterPolicy>(metadata, policy);
                proposal.writes.push(Write::Create(policy));
            }
        }
        proposal.steps.push(format!("Each data sync makes a point. The instance changes to DisasterPolicy {new}, which starts one every {every}."));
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
