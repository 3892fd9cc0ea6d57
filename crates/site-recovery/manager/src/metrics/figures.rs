//! How the zone stands now. What is not known is not told: a missing sample can be alerted on, a wrong one
//! cannot.

use std::collections::BTreeMap;

use farshore_common::conditions;
use farshore_common::points::newest_before;
use farshore_runtime::metrics::{Application, Figures, labels};
use farshore_site_recovery_api::conditions::{group, test};
use farshore_site_recovery_api::protection_group::ProtectionGroupStatus;
use farshore_site_recovery_api::replication_group_status::RpoStatus;
use farshore_site_recovery_api::test_failover::TestPhase;
use farshore_site_recovery_api::{
    ProtectionGroup, ReplicationGroupStatus, TestFailover, names, witness,
};
use farshore_site_recovery_core::explain::symptom::runs_on_both_clusters;
use farshore_site_recovery_core::failover::lock;
use farshore_site_recovery_core::surroundings::ADVISORY;
use jiff::Timestamp;
use kube::ResourceExt;

use super::Seen;

/// Adds the figures of a zone.
pub(super) fn add(figures: &mut Figures, seen: &Seen, now: Timestamp) {
    protection(figures, seen);
    replication(figures, seen);
    failovers(figures, seen, now);
    points(figures, seen);
    witnesses(figures, seen);
    test_results(figures, seen);
    let groups = seen.groups.iter().map(|group| application(group, seen));
    figures.applications("site-recovery", &Vec::from_iter(groups));
}

fn application<'a>(group: &'a ProtectionGroup, seen: &Seen) -> Application<'a> {
    let name = group.name_any();
    let all = group.status.as_ref().map_or(&[][..], |s| &s.conditions);
    let mut replication = seen.replication.iter();
    let replication = replication.find(|r| r.spec.protection_group_ref.name == name);
    let rpo_status = replication.and_then(|r| r.status.as_ref()?.rpo_status);
    let tests = seen.tests.iter();
    let tests = tests
        .filter(|test| test.spec.protection_group_ref.name == name)
        .filter(|test| test.status.as_ref().is_some_and(|it| it.has_seen_guests()));
    Application {
        metadata: &group.metadata,
        is_protected: conditions::is_true(all, group::MEMBERS_PROTECTED)
            && conditions::get(all, group::RECOVERABLE)
                .is_none_or(|c| c.status != "False" || ADVISORY.contains(&c.reason.as_str()))
            && matches!(rpo_status, Some(RpoStatus::Compliant | RpoStatus::AtRisk)),
        rpo_seconds: replication.and_then(rpo_seconds),
        last_verified: tests.filter_map(passed_at).max(),
    }
}

fn rpo_seconds(replication: &ReplicationGroupStatus) -> Option<i64> {
    let status = replication.status.as_ref()?;
    let known = status.rpo_status.is_some_and(|s| s != RpoStatus::Unknown);
    status.current_rpo_seconds.filter(|_| known)
}

/// When all test VMs had started, and the hooks had verified them if there are any.
fn passed_at(test: &TestFailover) -> Option<Timestamp> {
    let has_hooks = (test.spec.hooks.as_ref()).is_some_and(|hooks| !hooks.verify.is_empty());
    let last = if has_hooks {
        test::VERIFIED
    } else {
        test::STARTED
    };
    let condition = conditions::get(&test.status.as_ref()?.conditions, last)?;
    (condition.status == "True").then_some(condition.last_transition_time.0)
}

/// A test's result and its time. Both are known before the cleanup, which may come days later.
fn test_result(failover: &TestFailover) -> Option<(TestPhase, Timestamp)> {
    let all = &failover.status.as_ref()?.conditions;
    let hooks = conditions::get(all, test::VERIFIED).filter(|c| c.status == "False");
    let failed = conditions::get(all, test::FAILED)
        .filter(|c| c.status == "True" && !test::INTERRUPTIONS.contains(&c.reason.as_str()));
    match hooks.or(failed) {
        Some(failure) => Some((TestPhase::Failed, failure.last_transition_time.0)),
        None => Some((TestPhase::Completed, passed_at(failover)?)),
    }
}

fn test_results(figures: &mut Figures, seen: &Seen) {
    let zone = seen.zone.name_any();
    let samples = seen.tests.iter().filter_map(|failover| {
        let (result, at) = test_result(failover)?;
        let name = failover.name_any();
        let of_test = labels([
            ("zone", zone.as_str()),
            ("group", failover.spec.protection_group_ref.name.as_str()),
            ("test", name.as_str()),
            ("result", result.as_str()),
        ]);
        Some((of_test, at.as_second()))
    });
    figures.gauge(
        "siterecovery_test_failover_end_timestamp_seconds",
        "When a test failover passed or failed",
        samples,
    );
}

fn protection(figures: &mut Figures, seen: &Seen) {
    let zone = seen.zone.name_any();
    let mut phases = BTreeMap::new();
    for request in &seen.requests {
        let phase = request.status.as_ref().and_then(|s| s.phase);
        *phases
            .entry(phase.map_or("Pending", |p| p.as_str()))
            .or_insert(0) += 1;
    }
    figures.gauge(
        "siterecovery_protected_vms",
        "ProtectionRequests by phase",
        phases
            .into_iter()
            .map(|(phase, count)| (labels([("zone", &zone), ("phase", phase)]), count)),
    );
    let of_zone = || labels([("zone", &zone)]);
    let twice = seen.requests.iter().filter_map(runs_on_both_clusters);
    figures.gauge(
        "siterecovery_vms_on_both_clusters",
        "VMs that run on both clusters at once",
        [(of_zone(), twice.count() as i64)],
    );
    let in_use = seen.zone.status.as_ref().and_then(|s| s.ports_in_use);
    figures.gauge(
        "siterecovery_ports_in_use",
        "TCP ports of the zone that replicated disks hold",
        in_use.map(|ports| (of_zone(), ports.into())),
    );
    let ports = &seen.zone.spec.ports;
    figures.gauge(
        "siterecovery_ports_total",
        "TCP ports that the zone has for replicated disks",
        [(of_zone(), i64::from(ports.end) - i64::from(ports.start) + 1)],
    );
}

fn replication(figures: &mut Figures, seen: &Seen) {
    let zone = seen.zone.name_any();
    let each = |value: &dyn Fn(&ReplicationGroupStatus) -> Option<i64>| {
        let sample = |r: &ReplicationGroupStatus| {
            let group = &r.spec.protection_group_ref.name;
            Some((labels([("zone", &zone), ("group", group)]), value(r)?))
        };
        seen.replication
            .iter()
            .filter_map(sample)
            .collect::<Vec<_>>()
    };
    figures.gauge(
        "siterecovery_rpo_seconds",
        "Seconds of data that a disaster would cost now; there is none while that is not known",
        each(&rpo_seconds),
    );
    figures.gauge(
        "siterecovery_rpo_objective_seconds",
        "Seconds of data that a disaster may cost",
        each(&|r| Some(r.spec.rpo_objective_seconds)),
    );
    figures.gauge(
        "siterecovery_rpo_violated",
        "Whether a disaster would cost more data than it may",
        each(&|r| match r.status.as_ref()?.rpo_status? {
            RpoStatus::Unknown => None,
            status => Some((status == RpoStatus::Violated).into()),
        }),
    );
}

fn points(figures: &mut Figures, seen: &Seen) {
    let zone = seen.zone.name_any();
    let each = |value: &dyn Fn(&ProtectionGroupStatus) -> Option<i64>| {
        let sample = |it: &ProtectionGroup| {
            Some((
                labels([("zone", &zone), ("group", &it.name_any())]),
                value(it.status.as_ref()?)?,
            ))
        };
        Vec::from_iter(seen.groups.iter().filter_map(sample))
    };
    figures.gauge(
        "siterecovery_recovery_point_failing",
        "Whether the group's last recovery point has failed or is late",
        each(&|status| {
            let current = conditions::get(&status.conditions, group::RECOVERY_POINTS_CURRENT)?;
            Some((current.status == "False").into())
        }),
    );
    figures.gauge(
        "siterecovery_recovery_point_timestamp_seconds",
        "When the group's newest complete recovery point was taken",
        each(&|status| {
            Some(
                newest_before(&status.recovery_points, Timestamp::MAX)?
                    .time
                    .0
                    .as_second(),
            )
        }),
    );
}

fn witnesses(figures: &mut Figures, seen: &Seen) {
    let zone = seen.zone.name_any();
    let each = |type_: &str| {
        let sample = |it: &ProtectionGroup| {
            let found = conditions::get(&it.status.as_ref()?.conditions, type_)?;
            let of = [
                ("zone", &*zone),
                ("group", &it.name_any()),
                ("reason", &found.reason),
            ];
            Some((labels(of), i64::from(found.status == "True")))
        };
        Vec::from_iter(seen.groups.iter().filter_map(sample))
    };
    figures.gauge(
        "siterecovery_witness_armed",
        "Whether the group's witness is armed",
        each(witness::ARMED),
    );
    figures.gauge(
        "siterecovery_witness_failover_due",
        "Whether the group's site is lost, and its standby can take over with every write",
        each(witness::FAILOVER_DUE),
    );
}

fn failovers(figures: &mut Figures, seen: &Seen, now: Timestamp) {
    let zone = seen.zone.name_any();
    let groups = || seen.groups.iter().map(ResourceExt::name_any);
    let of_group = |group: &str| labels([("zone", &zone), ("group", group)]);
    figures.gauge(
        "siterecovery_failover_lock_held",
        "Whether a failover holds the lock of the group",
        groups().map(|group| {
            let name = names::failover_lock(&group);
            let lease = seen.leases.iter().find(|l| l.name_any() == name);
            (of_group(&group), lock::is_held(lease, now).into())
        }),
    );
    let running = seen.failovers.iter().filter_map(|request| {
        let status = request.status.as_ref()?;
        let deadline = status.deadline.as_ref()?.0;
        let runs = status.completion_time.is_none();
        let group = &request.spec.protection_group_ref.name;
        let labels = labels([
            ("zone", &zone),
            ("group", group),
            ("failover", &request.name_any()),
        ]);
        runs.then(|| (labels, deadline.as_second() - now.as_second()))
    });
    figures.gauge(
        "siterecovery_failover_budget_left_seconds",
        "Seconds until a running failover times out; negative after its deadline",
        running,
    );
    let active = |group: &str| {
        let of_group = |t: &&TestFailover| t.spec.protection_group_ref.name == group;
        let active = |t: &&TestFailover| {
            let phase = t.status.as_ref().and_then(|s| s.phase);
            !matches!(phase, None | Some(TestPhase::Completed | TestPhase::Failed))
        };
        seen.tests.iter().filter(of_group).filter(active).count()
    };
    figures.gauge(
        "siterecovery_test_failover_active",
        "Test failovers of the group whose test VMs may exist",
        groups().map(|group| (of_group(&group), active(&group) as i64)),
    );
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The result of a test with these conditions: type, status and reason. Each is one second after the one before.
    fn result(all: &[(&str, &str, &str)]) -> Option<(TestPhase, i64)> {
        let all = all.iter().enumerate().map(|(second, (type_, status, reason))| {
            let time = format!("1970-01-01T00:00:0{second}Z");
            json!({ "type": type_, "status": status, "reason": reason, "message": "", "lastTransitionTime": time })
        });
        let all = Vec::from_iter(all);
        let failover = json!({
            "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "TestFailover", "metadata": { "name": "friday" },
            "spec": { "protectionGroupRef": { "name": "shop" } }, "status": { "conditions": all },
        });
        let (phase, at) = test_result(&serde_json::from_value(failover).unwrap())?;
        Some((phase, at.as_second()))
    }

    #[test]
    fn a_test_has_its_result_before_its_cleanup_and_none_if_it_is_interrupted() {
        let started = (test::STARTED, "True", "Running");
        let starting = (test::STARTED, "False", test::IN_PROGRESS);
        let hook = (test::VERIFIED, "False", test::HOOK_FAILED);
        let failed = |reason: &'static str| (test::FAILED, "True", reason);
        assert_eq!(result(&[starting]), None);
        assert_eq!(result(&[started]), Some((TestPhase::Completed, 0)));
        assert_eq!(result(&[started, hook]), Some((TestPhase::Failed, 1)));
        let cleaned_up = [started, hook, failed(test::HOOK_FAILED)];
        assert_eq!(result(&cleaned_up), Some((TestPhase::Failed, 1)));
        let timed_out = [starting, failed(test::SNAPSHOT_TIMEOUT)];
        assert_eq!(result(&timed_out), Some((TestPhase::Failed, 1)));
        assert_eq!(result(&[starting, failed(test::FAILOVER_STARTED)]), None);
    }
}
