//! Replication health.

use std::collections::BTreeMap;
use std::sync::Arc;

use farshore_common::{Seen, conditions, status_differs};
use farshore_site_recovery_api::drbd::{ConnectionState, Protocol, ReplicationState, Role};
use farshore_site_recovery_api::replication_group_status::RpoStatus;
use farshore_site_recovery_api::rpo_event::RpoEventType;
use farshore_site_recovery_core::replication::{
    Decision, Observed, decide, is_event_of, is_news, known_loss, surplus,
};
use jiff::Timestamp;
use serde_json::json;

use crate::failover::world::{at, request, resource, vms};

struct Monitor {
    seen: Observed,
    now: Timestamp,
    events: Vec<farshore_site_recovery_api::RPOEvent>,
    writes: usize,
}

impl Monitor {
    fn new(objective: i64) -> Self {
        let monitor = serde_json::from_value(json!({
            "apiVersion": "siterecovery.trilio.io/v1alpha1", "kind": "ReplicationGroupStatus",
            "metadata": {"name": "shop-replication", "namespace": "dr-m", "uid": "u", "generation": 1, "labels": {"siterecovery.trilio.io/zone": "m"}},
            "spec": {"protectionGroupRef": {"name": "shop"}, "rpoObjectiveSeconds": objective},
        }))
        .unwrap();
        let resources = |cluster: &str, role| {
            Seen::Present(
                vms()
                    .into_iter()
                    .map(|vm| (vm.clone(), Arc::new(resource(&vm, cluster, role))))
                    .collect::<BTreeMap<_, _>>(),
            )
        };
        let seen = Observed {
            monitor,
            members: vms().iter().map(|vm| request(vm, "east").into()).collect(),
            unresolved: vec![],
            clusters: BTreeMap::from([
                ("east".into(), resources("east", Role::Primary)),
                ("west".into(), resources("west", Role::Secondary)),
            ]),
            lost_nodes: Default::default(),
            last_poll: None,
        };
        Self {
            seen,
            now: at(0),
            events: vec![],
            writes: 0,
        }
    }

    fn poll(&mut self) -> Decision {
        let decision = decide(&self.seen, self.now);
        self.events.extend(decision.event.clone());
        if status_differs(&self.seen.monitor.status, &Some(&decision.status)) {
            self.seen.monitor.status = Some(decision.status.clone());
            self.writes += 1;
        }
        if self.seen.clusters.values().any(|c| c.present().is_some()) {
            self.seen.last_poll = Some(self.now);
        }
        self.now += jiff::SignedDuration::try_from(decision.requeue).unwrap();
        decision
    }

    fn link(&mut self, up: bool) {
        for side in self.seen.clusters.values_mut() {
            let Seen::Present(all) = side else { continue };
            for resource in all.values_mut() {
                let status = Arc::make_mut(resource).status.as_mut().unwrap();
                for volume in &mut status.volumes {
                    volume.connection_state = if up {
                        ConnectionState::Connected
                    } else {
                        ConnectionState::Connecting
                    };
                    volume.replication_state = if up {
                        ReplicationState::Established
                    } else {
                        ReplicationState::Off
                    };
                    volume.out_of_sync_bytes = if up { 0 } else { 4096 };
                }
            }
        }
    }

    fn types(&self) -> Vec<RpoEventType> {
        self.events.iter().map(|e| e.spec.event_type).collect()
    }
}

#[test]
fn a_healthy_group_is_compliant_writes_once_and_tells_nothing() {
    let mut monitor = Monitor::new(0);
    for _ in 0..5 {
        let decision = monitor.poll();
        assert_eq!(
            (
                decision.status.rpo_status,
                decision.status.current_rpo_seconds
            ),
            (Some(RpoStatus::Compliant), Some(0))
        );
        assert_eq!(
            (decision.status.connected_vms, decision.status.total_vms),
            (Some(2), Some(2))
        );
    }
    assert_eq!((monitor.writes, monitor.events.len()), (1, 0));
}

#[test]
fn protocol_a_promises_no_rpo_of_zero() {
    for (objective, status) in [(0, RpoStatus::Violated), (5, RpoStatus::Compliant)] {
        let mut monitor = Monitor::new(objective);
        for member in &mut monitor.seen.members {
            Arc::make_mut(member).spec.replication_protocol = Protocol::A;
        }
        let told = monitor.poll().status;
        assert_eq!(
            (told.rpo_status, told.current_rpo_seconds),
            (Some(status), Some(1))
        );
    }
}

#[test]
fn the_rpo_rises_while_the_link_is_down_and_each_change_is_told_once() {
    let mut monitor = Monitor::new(60);
    monitor.poll();
    monitor.link(false);
    let rpos: Vec<_> = (0..6)
        .map(|_| monitor.poll().status.current_rpo_seconds.unwrap())
        .collect();
    assert_eq!(
        rpos,
        [15, 30, 45, 60, 75, 90],
        "counted from the last poll that saw both sides equal"
    );
    monitor.link(true);
    assert_eq!(monitor.poll().status.current_rpo_seconds, Some(0));
    monitor.poll();
    assert_eq!(
        monitor.types(),
        [
            RpoEventType::RPOAtRisk,
            RpoEventType::RPOViolated,
            RpoEventType::RPORecovered
        ]
    );
    let chain: Vec<_> = monitor
        .events
        .iter()
        .map(|e| (e.spec.previous_status, e.spec.new_status))
        .collect();
    assert!(chain.windows(2).all(|w| w[0].1 == w[1].0), "{chain:?}");
    insta::assert_yaml_snapshot!("rpo_event", monitor.events[1]);
}

#[test]
fn a_hold_for_a_test_is_recorded_and_is_no_warning() {
    // The VMs that are held, of two that are disconnected, and until when.
    for (held, until, is_warning) in [(2, 60, false), (1, 60, true), (0, 60, true), (2, 10, true)] {
        let mut monitor = Monitor::new(0);
        monitor.poll();
        monitor.link(false);
        let Some(Seen::Present(standby)) = monitor.seen.clusters.get_mut("west") else {
            unreachable!()
        };
        for resource in standby.values_mut().take(held) {
            Arc::make_mut(resource).spec.held_until = Some(farshore_common::meta::time(at(until)));
        }
        let decision = monitor.poll();
        assert_eq!(decision.status.rpo_status, Some(RpoStatus::Violated));
        assert_eq!(monitor.types(), [RpoEventType::RPOViolated]);
        assert_eq!(
            decision.notes[0].warning, is_warning,
            "{held} until {until}"
        );
    }
}

#[test]
fn after_a_restart_or_a_stale_poll_the_agents_tell_since_when() {
    for last_poll in [None, Some(at(86_395))] {
        let mut monitor = Monitor::new(60);
        monitor.poll();
        monitor.now = at(86_400);
        monitor.seen.last_poll = last_poll;
        monitor.link(false);
        for side in monitor.seen.clusters.values_mut() {
            let Seen::Present(all) = side else { continue };
            for resource in all.values_mut() {
                let conditions = &mut Arc::make_mut(resource).status.as_mut().unwrap().conditions;
                conditions::set(
                    conditions,
                    "Connected",
                    conditions::Truth::False,
                    "Connecting",
                    "",
                    None,
                    at(86_390),
                );
            }
        }
        assert_eq!(monitor.poll().status.current_rpo_seconds, Some(10));
    }
}

#[test]
fn one_silent_cluster_is_told_and_the_other_is_believed() {
    let mut monitor = Monitor::new(0);
    monitor.poll();
    monitor
        .seen
        .clusters
        .insert("east".into(), Seen::Unknown("no answer within 5 s".into()));
    let decision = monitor.poll();
    assert_eq!(
        decision.status.rpo_status,
        Some(RpoStatus::Compliant),
        "west still sees both disks equal"
    );
    let unread = |type_| conditions::get(&decision.status.conditions, type_).is_some();
    assert!(unread("Reachable.east") && !unread("Reachable.west"));
    assert_eq!(
        conditions::get(&decision.status.conditions, "Reachable")
            .unwrap()
            .status,
        "False"
    );
    monitor.link(false);
    assert_eq!(monitor.poll().status.rpo_status, Some(RpoStatus::Violated));
}

#[test]
fn silence_of_both_clusters_is_unknown_after_three_polls_and_the_rpo_rises() {
    let mut monitor = Monitor::new(0);
    for _ in 0..3 {
        monitor.poll();
    }
    let healthy = monitor.seen.clusters.clone();
    for side in monitor.seen.clusters.values_mut() {
        *side = Seen::Unknown("no answer within 5 s".into());
    }
    for (word, is_healthy, rpo) in [
        (RpoStatus::Compliant, "True", 15),
        (RpoStatus::Compliant, "True", 30),
        (RpoStatus::Unknown, "Unknown", 45),
        (RpoStatus::Unknown, "Unknown", 60),
    ] {
        let status = monitor.poll().status;
        assert_eq!(status.rpo_status, Some(word));
        let said = conditions::get(&status.conditions, "Healthy").unwrap();
        assert_eq!(said.status, is_healthy);
        assert_eq!(status.current_rpo_seconds, Some(rpo));
        assert_eq!(status.vms[0].current_rpo_seconds, Some(rpo));
    }
    monitor.seen.clusters = healthy;
    monitor.poll();
    assert_eq!(
        monitor.types(),
        [
            RpoEventType::ReplicationLost,
            RpoEventType::ReplicationRestored
        ]
    );
}

#[test]
fn a_vm_that_was_never_in_sync_violates_the_objective() {
    let mut monitor = Monitor::new(3600);
    for side in monitor.seen.clusters.values_mut() {
        *side = Seen::Present(BTreeMap::new());
    }
    let decision = monitor.poll();
    assert_eq!(
        (
            decision.status.rpo_status,
            decision.status.current_rpo_seconds
        ),
        (Some(RpoStatus::Violated), None)
    );
    assert_eq!(
        monitor.types(),
        [RpoEventType::RPOViolated],
        "the first word is told if it is bad"
    );
}

#[test]
fn a_group_without_protected_members_is_neither_good_nor_bad() {
    let mut monitor = Monitor::new(60);
    let phase = |monitor: &mut Monitor, phase: Option<&str>| {
        for member in &mut monitor.seen.members {
            Arc::make_mut(member).status =
                phase.map(|p| serde_json::from_value(json!({"phase": p})).unwrap());
        }
    };
    let present = monitor.seen.clusters.clone();
    for early in [
        None,
        Some("Pending"),
        Some("Validating"),
        Some("Failed"),
        Some("CreatingDRBD"),
        Some("Syncing"),
    ] {
        phase(&mut monitor, early);
        for side in monitor.seen.clusters.values_mut() {
            *side = Seen::Present(BTreeMap::new());
        }
        let status = monitor.poll().status;
        assert_eq!(status.rpo_status, Some(RpoStatus::Unknown), "{early:?}");
        let healthy = conditions::get(&status.conditions, "Healthy").unwrap();
        assert_eq!(
            (healthy.status.as_str(), healthy.reason.as_str()),
            ("Unknown", "NoProtectedMembers")
        );
        assert!(
            healthy
                .message
                .contains("kubectl -n dr-m get protectionrequests")
        );
    }
    monitor.seen.unresolved = vec!["VirtualMachine shop/ghost".into()];
    let members = std::mem::take(&mut monitor.seen.members);
    assert_eq!(monitor.poll().status.rpo_status, Some(RpoStatus::Unknown));
    assert_eq!(
        monitor.events,
        [],
        "nothing was ever replicated that could be lost"
    );

    monitor.seen.members = members;
    monitor.seen.clusters = present;
    phase(&mut monitor, Some("Protected"));
    assert_eq!(
        monitor.poll().status.rpo_status,
        Some(RpoStatus::Violated),
        "a member that is not protected beside one that is"
    );
    monitor.seen.unresolved.clear();
    assert_eq!(monitor.poll().status.rpo_status, Some(RpoStatus::Compliant));
}

#[test]
fn a_process_that_died_before_the_status_was_written_finds_its_event_again() {
    let mut monitor = Monitor::new(0);
    monitor.poll();
    monitor.link(false);
    let first = decide(&monitor.seen, monitor.now).event.unwrap();
    let later = decide(
        &monitor.seen,
        monitor.now + jiff::SignedDuration::from_secs(40),
    )
    .event
    .unwrap();
    assert!(is_event_of(first.metadata.name.as_deref().unwrap(), &later));
    monitor.poll();
    monitor.link(true);
    monitor.poll();
    monitor.link(false);
    monitor.poll();
    let again = monitor.events.last().unwrap();
    assert!(
        !is_event_of(first.metadata.name.as_deref().unwrap(), again),
        "the next loss is another event"
    );
}

#[test]
fn five_hundred_events_are_kept() {
    let mut monitor = Monitor::new(0);
    monitor.poll();
    monitor.link(false);
    let event = decide(&monitor.seen, monitor.now).event.unwrap();
    let many: Vec<_> = (0..503)
        .map(|i| {
            let mut event = event.clone();
            event.metadata.name = Some(format!("shop-{i}"));
            event.spec.timestamp =
                k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(at(1000 - i));
            event
        })
        .collect();
    assert_eq!(surplus(&many), ["shop-502", "shop-501", "shop-500"]);
    assert!(surplus(&many[..500]).is_empty());
}

#[test]
fn an_alarm_names_the_member_that_nothing_protects() {
    let mut monitor = Monitor::new(0);
    monitor.poll();
    monitor.seen.members.pop();
    monitor.seen.unresolved = vec!["ProtectionRequest web01".into()];
    let event = monitor.poll().event.unwrap();
    let message = event.spec.message;
    assert!(message.contains("ProtectionRequest web01"), "{message}");
    assert!(!message.contains("RPO 0 s"), "{message}");
}

#[test]
fn a_vm_that_left_its_replicated_disks_is_not_compliant_however_equal_they_are() {
    let mut monitor = Monitor::new(0);
    assert_eq!(monitor.poll().status.rpo_status, Some(RpoStatus::Compliant));
    let status = Arc::make_mut(&mut monitor.seen.members[0])
        .status
        .as_mut()
        .unwrap();
    conditions::set(
        &mut status.conditions,
        "Synced",
        conditions::Truth::False,
        "UnreplicatedVolume",
        "It runs from other disks.",
        None,
        monitor.now,
    );
    assert_ne!(monitor.poll().status.rpo_status, Some(RpoStatus::Compliant));
}

fn resources<'a>(
    monitor: &'a mut Monitor,
    cluster: &str,
) -> impl Iterator<Item = &'a mut farshore_site_recovery_api::DRBDResource> {
    match monitor.seen.clusters.get_mut(cluster) {
        Some(Seen::Present(all)) => all.values_mut().map(Arc::make_mut),
        other => panic!("{other:?}"),
    }
}

fn kill_agent(monitor: &mut Monitor, cluster: &str) {
    for resource in resources(monitor, cluster) {
        let all = &mut resource.status.as_mut().unwrap().conditions;
        conditions::set(
            all,
            "AgentReady",
            conditions::Truth::False,
            "AgentDown",
            "",
            None,
            at(0),
        );
    }
}

fn lose_east(monitor: &mut Monitor) {
    monitor
        .seen
        .clusters
        .insert("east".into(), Seen::Unknown("timed out".into()));
}

/// A standby that is disconnected does not know what it lacks.
fn cut_link(monitor: &mut Monitor) {
    monitor.link(false);
    resources(monitor, "west")
        .for_each(|r| r.status.as_mut().unwrap().volumes[0].out_of_sync_bytes = 0);
}

#[test]
fn known_loss_is_kept_with_its_age_until_the_sides_are_connected() {
    for lose in [lose_east, |m: &mut Monitor| kill_agent(m, "east")] {
        let mut monitor = Monitor::new(0);
        monitor.poll();
        let healthy = monitor.seen.clusters.clone();
        cut_link(&mut monitor);
        assert_eq!(monitor.poll().status.out_of_sync_bytes, Some(8192));
        lose(&mut monitor);
        monitor.poll();
        monitor.seen.last_poll = None;
        let status = monitor.poll().status;
        assert_eq!(status.out_of_sync_bytes, Some(8192));
        assert_eq!(
            Vec::from_iter(known_loss(&monitor.seen.monitor).into_values()),
            [4096, 4096]
        );
        let stale = conditions::get(&status.conditions, "Stale").unwrap();
        assert!(
            stale.message.contains("from before 2026-01-01T00:00:30Z"),
            "{}",
            stale.message
        );
        monitor.seen.clusters = healthy;
        let status = monitor.poll().status;
        assert_eq!(status.out_of_sync_bytes, Some(0));
        assert_eq!(conditions::get(&status.conditions, "Stale"), None);
    }
}

#[test]
fn loss_that_was_never_counted_is_not_zero() {
    let mut monitor = Monitor::new(0);
    monitor.poll();
    cut_link(&mut monitor);
    lose_east(&mut monitor);
    assert_eq!(monitor.poll().status.out_of_sync_bytes, None);
}

#[test]
fn the_last_report_of_a_dead_standby_proves_no_rpo_of_zero() {
    let lose_node = |m: &mut Monitor| m.seen.lost_nodes = [("west".into(), "west-1".into())].into();
    for kill in [lose_node, |m: &mut Monitor| kill_agent(m, "west")] {
        let mut monitor = Monitor::new(0);
        monitor.poll();
        lose_east(&mut monitor);
        kill(&mut monitor);
        let status = monitor.poll().status;
        assert_eq!(
            (
                status.rpo_status,
                status.current_rpo_seconds,
                status.connected_vms
            ),
            (Some(RpoStatus::Violated), Some(15), Some(0))
        );
    }
}

#[test]
fn a_vm_is_connected_only_if_both_sides_report_it() {
    let mut monitor = Monitor::new(0);
    monitor.poll();
    let east = monitor.seen.clusters["east"].clone();
    monitor.link(false);
    monitor.seen.clusters.insert("east".into(), east);
    let vm = monitor.poll().status.vms.remove(0);
    assert_eq!(
        (vm.connection_state, vm.replication_state),
        (
            Some(ConnectionState::Connecting),
            Some(ReplicationState::Off)
        )
    );
}

#[test]
fn a_rising_rpo_alone_is_no_news() {
    let mut monitor = Monitor::new(0);
    let healthy = monitor.poll().status;
    monitor.link(false);
    let (first, second) = (monitor.poll().status, monitor.poll().status);
    assert!(is_news(&healthy, &first) && !is_news(&first, &second));
}

#[test]
fn only_a_rejection_by_the_cluster_is_a_problem_of_the_credential() {
    use farshore_common::{Cause, CauseKind};
    use farshore_site_recovery_core::remedy::not_claimed;
    let mut monitor = Monitor::new(0);
    for (cause, reason) in [
        (
            Cause::new(CauseKind::Unauthorized, "401"),
            Some("AuthenticationFailed"),
        ),
        (Cause::new(CauseKind::Unreachable, "timed out"), None),
        (
            Cause::new(CauseKind::Forbidden, "403"),
            Some("InsufficientPermissions"),
        ),
        (not_claimed("dr-m", "m", "another hub has it".into()), None),
    ] {
        monitor
            .seen
            .clusters
            .insert("east".into(), Seen::Unknown(cause));
        let all = monitor.poll().status.conditions;
        let found = conditions::get(&all, "CredentialProblem.east");
        assert_eq!(found.map(|it| &*it.reason), reason);
    }
}
