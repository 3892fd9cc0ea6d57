//! What ended while this process ran. The objects may be deleted, and the counts must not fall.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::conditions;
use farshore_runtime::metrics::{Counter, Figures, Histogram, Labels, labels};
use farshore_site_recovery_api::FailoverRequest;
use farshore_site_recovery_api::conditions::failover as reasons;
use farshore_site_recovery_api::failover_request::{FailoverState, FailoverType};
use farshore_site_recovery_api::replication_group_status::RpoStatus;
use jiff::Timestamp;
use kube::ResourceExt;

use super::Seen;

/// Upper bounds in seconds. The budget of a failover is 300 unless somebody changed it.
const DURATIONS: [f64; 9] = [15.0, 30.0, 45.0, 60.0, 90.0, 120.0, 180.0, 300.0, 900.0];

/// Counts since the process began. What ended before it did was counted by the one before.
#[derive(Default)]
pub(super) struct Ended {
    since: Timestamp,
    /// UIDs of what was counted and is still there.
    counted: BTreeSet<String>,
    failovers: BTreeMap<Labels, Counter>,
    blocked: BTreeMap<Labels, Counter>,
    durations: BTreeMap<Labels, Histogram>,
    violations: BTreeMap<Labels, Counter>,
}

impl Ended {
    /// Nothing ended yet.
    pub(super) fn since(now: Timestamp) -> Self {
        Self {
            since: now,
            ..Self::default()
        }
    }

    /// Counts what ended since the last look. An object that ends and is deleted between two scrapes is missed.
    pub(super) fn count(&mut self, seen: &Seen) {
        let zone = seen.zone.name_any();
        // A series that begins with its first event has no rise that Prometheus could see.
        for group in &seen.groups {
            let group = group.name_any();
            for type_ in [FailoverType::Planned, FailoverType::Unplanned] {
                for result in [
                    FailoverState::Completed,
                    FailoverState::Failed,
                    FailoverState::Blocked,
                ] {
                    self.failovers
                        .entry(of(&zone, &group, type_, result))
                        .or_default();
                }
            }
            let group = labels([("zone", &zone), ("group", &group)]);
            self.violations.entry(group).or_default();
        }
        let before = std::mem::take(&mut self.counted);
        for request in &seen.failovers {
            let Some((at, result)) = end(request) else {
                continue;
            };
            let uid = request.uid().unwrap_or_default();
            if at >= self.since && !before.contains(&uid) {
                self.failover(&zone, request, result);
            }
            self.counted.insert(uid);
        }
        for event in &seen.events {
            let uid = event.uid().unwrap_or_default();
            let violated = event.spec.new_status == RpoStatus::Violated;
            if violated && event.spec.timestamp.0 >= self.since && !before.contains(&uid) {
                let group = labels([("zone", &zone), ("group", &event.spec.protection_group)]);
                self.violations.entry(group).or_default().inc();
            }
            self.counted.insert(uid);
        }
    }

    fn failover(&mut self, zone: &str, request: &FailoverRequest, result: FailoverState) {
        let type_ = request.spec.failover_type;
        let group = &request.spec.protection_group_ref.name;
        self.failovers
            .entry(of(zone, group, type_, result))
            .or_default()
            .inc();
        let status = request.status.as_ref();
        let why = status.and_then(|s| conditions::get(&s.conditions, reasons::BLOCKED));
        if let Some(why) = why.filter(|_| result == FailoverState::Blocked) {
            let labels = labels([("zone", zone), ("group", group), ("reason", &why.reason)]);
            self.blocked.entry(labels).or_default().inc();
        }
        let seconds = status.and_then(|s| s.duration_seconds);
        if let Some(seconds) = seconds.filter(|_| result == FailoverState::Completed) {
            let of_type = labels([("zone", zone), ("type", type_.as_str())]);
            let durations = self.durations.entry(of_type);
            durations
                .or_insert_with(|| Histogram::new(DURATIONS))
                .observe(seconds as f64);
        }
    }

    /// Adds the counts.
    pub(super) fn add(&self, figures: &mut Figures) {
        figures.add(
            "siterecovery_failover",
            "Failovers that ended, by their last state",
            self.failovers.clone(),
        );
        figures.add(
            "siterecovery_failover_blocked",
            "Failovers that ended because others were in the way, by the reason",
            self.blocked.clone(),
        );
        figures.add(
            "siterecovery_failover_duration_seconds",
            "Seconds that completed failovers took",
            self.durations.clone(),
        );
        figures.add(
            "siterecovery_rpo_violations",
            "Times that a group began to violate its objective",
            self.violations.clone(),
        );
    }
}

/// When and how a request ended, if it did.
fn end(request: &FailoverRequest) -> Option<(Timestamp, FailoverState)> {
    let status = request.status.as_ref()?;
    let state = status.state.filter(|s| s.is_terminal(request.spec.queue))?;
    let at = status.completion_time.as_ref()?;
    Some((at.0, state))
}

fn of(zone: &str, group: &str, type_: FailoverType, result: FailoverState) -> Labels {
    labels([
        ("zone", zone),
        ("group", group),
        ("type", type_.as_str()),
        ("result", result.as_str()),
    ])
}
