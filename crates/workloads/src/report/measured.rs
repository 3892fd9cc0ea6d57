//! The targets of a workload, and what was measured against them.

use std::collections::{BTreeMap, BTreeSet};

use farshore_ramen_api::DRPolicy;
use farshore_ramen_api::meta::UNSCHEDULED;
use farshore_site_recovery_api::replication_group_status::RpoStatus;
use farshore_site_recovery_api::rpo_event::RPOEventSpec;
use farshore_site_recovery_api::{ProtectionGroup, RPOEvent, ReplicationGroupStatus, names};
use farshore_testudo_api::app_restore::Part;
use farshore_testudo_api::instance::DEFAULT_SCHEDULE;
use farshore_testudo_api::{DataSync, DisasterConfig, DisasterInstance, DisasterPolicy};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::model::{ReportMeasurements, ReportTargets};
use super::records::Records;
use crate::board::HubObjects;
use crate::board::history::{self, Stretch};
use crate::board::objects::{id, id_of};
use crate::board::rows::{Engine, Exposure, Subject};

fn by_id<'a, K>(objects: &'a HubObjects, id: &str) -> Option<&'a K>
where
    K: kube::Resource<DynamicType = ()> + 'static,
{
    objects.all::<K>().find(|it| id_of(*it) == id)
}

pub(super) fn targets(objects: &HubObjects, subject: &Subject, now: Timestamp) -> ReportTargets {
    let mut targets = ReportTargets::default();
    if let Some(group) = by_id::<ProtectionGroup>(objects, &subject.id) {
        targets.rpo_seconds = Some(group.spec.sla.rpo_target_seconds);
    }
    targets.sync_schedule = match subject.engine {
        Engine::Testudo => schedule_of_instance(objects, subject, now),
        Engine::Ramen => by_id(objects, &subject.pair).map(schedule_of_policy),
        Engine::SiteRecovery | Engine::Plans => None,
    };
    targets
}

fn schedule_of_instance(objects: &HubObjects, subject: &Subject, now: Timestamp) -> Option<String> {
    let instance = by_id::<DisasterInstance>(objects, &subject.id)?;
    let config = by_id::<DisasterConfig>(objects, &subject.pair)?;
    let Some(name) = instance.policy(config, Part::Data) else {
        return Some(DEFAULT_SCHEDULE.into());
    };
    let policy = objects.find::<DisasterPolicy>(&subject.namespace, name)?;
    policy.spec.schedule_at(now).map(String::from)
}

fn schedule_of_policy(policy: &DRPolicy) -> String {
    match &*policy.spec.interval() {
        "" => "shared storage".into(),
        UNSCHEDULED => "set by the storage".into(),
        interval => format!("every {interval}"),
    }
}

/// None unless it is a time.
pub(super) fn rpo_seconds(exposure: &Exposure, now: Timestamp) -> Option<i64> {
    match exposure {
        Exposure::Nothing => Some(0),
        // As the monitor counts protocol A.
        Exposure::Moments => Some(1),
        Exposure::Since { time } => Some(now.duration_since(time.0).as_secs().max(0)),
        Exposure::Everything | Exposure::Untold | Exposure::Unknown => None,
    }
}

/// The recorded RPO of all workloads.
pub(super) struct History<'a> {
    records: &'a Records,
    /// By the id of their group, oldest first.
    events: BTreeMap<String, Vec<RPOEventSpec>>,
    since: Timestamp,
    now: Timestamp,
}

impl<'a> History<'a> {
    pub fn of(records: &'a Records, since: Timestamp, now: Timestamp) -> Self {
        let mut events = BTreeMap::<_, Vec<_>>::new();
        for event in records.objects.all::<RPOEvent>() {
            let namespace = farshore_common::meta::namespace(&event.metadata);
            let group = id::<ProtectionGroup>(namespace, &event.spec.protection_group);
            events.entry(group).or_default().push(event.spec.clone());
        }
        for of_group in events.values_mut() {
            of_group.sort_by_key(|it| it.timestamp.0);
        }
        Self {
            records,
            events,
            since,
            now,
        }
    }

    /// Everything but the RTO, which comes from the operations.
    pub fn measurements(&self, subject: &Subject, targets: &ReportTargets) -> ReportMeasurements {
        let mut found = ReportMeasurements {
            exposure: subject.exposure.clone(),
            rpo_seconds: rpo_seconds(&subject.exposure, self.now),
            history_since: None,
            worst_rpo_seconds: None,
            unknown_rpo_seconds: None,
            violations: None,
            violation_seconds: None,
            longest_violation_seconds: None,
            earlier_rpo_target_seconds: Vec::new(),
            rto_seconds: None,
        };
        if let Some((monitor, target)) = self.monitor(subject).zip(targets.rpo_seconds) {
            let mut events = self.events.get(&subject.id).cloned().unwrap_or_default();
            let mut stretches = history::of_monitor(monitor, events.clone());
            if let Some(last) = stretches.last().filter(|_| found.rpo_seconds.is_none()) {
                // Without a present RPO to end it, the last stretch has risen until now.
                stretches.push(Stretch {
                    time: Time(self.now),
                    ..last.clone()
                });
            }
            self.add_stretches(&stretches, &mut found);
            if found.history_since.is_some() {
                events.retain(|it| history::is_of(monitor, it));
                self.add_violations(&events, target, &mut found);
            }
        } else if let Some(status) = self.sync(subject).and_then(|it| it.status.as_ref()) {
            self.add_stretches(&history::of_instance(&status.history), &mut found);
        }
        found
    }

    /// Without all RPOEvents, a group would seem never to have violated its target.
    fn monitor(&self, subject: &Subject) -> Option<&'a ReplicationGroupStatus> {
        let is_group = subject.id == id::<ProtectionGroup>(&subject.namespace, &subject.name);
        if !is_group || !self.records.has_all("rpoevents", &subject.namespace) {
            return None;
        }
        let name = names::replication_status(&subject.name);
        self.records.objects.find(&subject.namespace, &name)
    }

    fn sync(&self, subject: &Subject) -> Option<&'a DataSync> {
        let objects = &self.records.objects;
        let status = by_id::<DisasterInstance>(objects, &subject.id)?
            .status
            .as_ref()?;
        objects.find(&subject.namespace, status.data_sync_name.as_ref()?)
    }

    /// The seconds of an interval that are in the period. None if it had ended before.
    fn within(&self, start: &Time, end: Option<&Time>) -> Option<i64> {
        let end = end.map_or(self.now, |it| it.0);
        let seconds = end.duration_since(start.0.max(self.since)).as_secs();
        (end >= self.since).then_some(seconds.max(0))
    }

    fn add_stretches(&self, all: &[Stretch], found: &mut ReportMeasurements) {
        let Some(first) = all.first() else { return };
        let (mut worst, mut unknown) = (found.rpo_seconds, 0);
        for (at, stretch) in all.iter().enumerate() {
            let end = all.get(at + 1).map(|next| &next.time);
            let Some(length) = self.within(&stretch.time, end) else {
                continue;
            };
            // The last one ends with the present RPO, which is known better than by its rise.
            let rise = match end {
                Some(end) if stretch.rising => end.0.duration_since(stretch.time.0).as_secs(),
                _ => 0,
            };
            match stretch.seconds {
                Some(seconds) => worst = worst.max(Some(seconds.saturating_add(rise))),
                None => unknown += length,
            }
        }
        found.history_since = Some(Time(first.time.0.max(self.since)));
        (found.worst_rpo_seconds, found.unknown_rpo_seconds) = (worst, Some(unknown));
    }

    /// A violation is a time in which the curve of the worst RPO is above the target of that time. The monitor's verdicts alone
    /// would miss one that has ended before its next poll, and so contradict that curve.
    fn add_violations(&self, events: &[RPOEventSpec], target: i64, found: &mut ReportMeasurements) {
        let (since, now) = (self.since.as_second(), self.now.as_second());
        let (mut above, mut targets) = (Vec::new(), BTreeSet::new());
        for (at, event) in events.iter().enumerate() {
            let next = events.get(at + 1).map(|it| it.timestamp.0.as_second());
            let (start, end) = (event.timestamp.0.as_second(), next.unwrap_or(now));
            if end < since {
                continue;
            }
            let objective = event.rpo_objective_seconds;
            targets.insert(objective);
            let has_risen = next.is_some() || found.rpo_seconds.is_none();
            match (event.new_status, event.current_rpo_seconds) {
                (RpoStatus::Violated, _) => above.push((start, end)),
                (RpoStatus::AtRisk, Some(seconds)) if has_risen => {
                    let reached = start.saturating_add(objective.saturating_sub(seconds));
                    above.extend((reached < end).then_some((reached, end)));
                }
                _ => {}
            }
        }
        if let Some(present) = found.rpo_seconds.filter(|it| *it > target) {
            above.push((now - (present - target), now));
        }
        let joined = joined(above).into_iter();
        let lengths = Vec::from_iter(joined.map(|(start, end)| (end - start.max(since)).max(0)));
        found.violations = Some(lengths.len());
        found.violation_seconds = Some(lengths.iter().sum());
        found.longest_violation_seconds = lengths.into_iter().max();
        targets.remove(&target);
        found.earlier_rpo_target_seconds = targets.into_iter().collect();
    }
}

/// Intervals that touch or overlap become one.
fn joined(mut intervals: Vec<(i64, i64)>) -> Vec<(i64, i64)> {
    intervals.sort_unstable();
    let mut all: Vec<(i64, i64)> = Vec::new();
    for (start, end) in intervals {
        match all.last_mut() {
            Some(last) if start <= last.1 => last.1 = last.1.max(end),
            _ => all.push((start, end)),
        }
    }
    all
}
