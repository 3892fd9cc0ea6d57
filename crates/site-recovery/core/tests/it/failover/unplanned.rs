//! Failovers whose source is lost, or cannot be asked.

use std::sync::Arc;

use farshore_common::conditions::{self, Truth};
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, Protocol, Role};
use farshore_site_recovery_api::failover_request::FailoverState::*;
use farshore_site_recovery_api::failover_request::FailoverType;
use farshore_site_recovery_api::protection_group::{CurrentState, DesiredState};
use farshore_site_recovery_core::drbd::skew::{Alignment, Interruption};
use farshore_site_recovery_core::failover::plan::plan;
use farshore_site_recovery_core::failover::{Side, Step, unplanned};

use super::world::{World, told};

/// A request for west while east runs the group.
pub(super) fn unplanned() -> World {
    let mut world = World::new();
    world.seen.request.spec.failover_type = FailoverType::Unplanned;
    world
}

/// East is lost with everything in it.
pub(super) fn lost() -> World {
    let mut world = unplanned();
    world.seen.source = Side::unknown("east", "connection refused");
    alone(&mut world, DiskState::Consistent);
    world
}

/// West has lost its peer, and its disks are like this.
pub(super) fn alone(world: &mut World, disk: DiskState) {
    for resource in World::each_resource(&mut world.seen.target) {
        let status = resource.status.as_mut().unwrap();
        status.connection_state = Some(ConnectionState::Connecting);
        status.disk_state = Some(disk);
        for volume in &mut status.volumes {
            volume.connection_state = ConnectionState::Connecting;
            volume.disk_state = disk;
        }
    }
}

fn reason(world: &World, type_: &str) -> Option<(String, String)> {
    let status = world.status();
    let condition = conditions::get(&status.conditions, type_)?;
    Some((condition.status.clone(), condition.reason.clone()))
}

fn said(status: &str, reason: &str) -> Option<(String, String)> {
    Some((status.into(), reason.into()))
}

fn flips(world: &World) -> Vec<Option<i64>> {
    let flip = |step: &Step| match step {
        Step::SetSourceCluster { answers_for, .. } => Some(*answers_for),
        _ => None,
    };
    world.trace.iter().filter_map(flip).collect()
}

#[test]
fn the_time_that_a_source_was_unreachable_before_the_request_counts() {
    for (before, left) in [(60, 0), (6, 4)] {
        let mut world = lost();
        let (begin, since) = (world.now, super::world::at(-before).to_string());
        let east = serde_json::json!({"cluster": "east", "currentState": "unknown", "unreachableSince": since});
        let status = serde_json::from_value(serde_json::json!({"clusters": [east]}));
        world.seen.group.as_mut().unwrap().status = Some(status.unwrap());
        while !world.state().is_past_flip() {
            let decision = world.round();
            world.pass(decision.requeue.unwrap());
        }
        assert_eq!(world.now.duration_since(begin).as_secs(), left);
    }
}

#[test]
fn a_lost_target_is_named_and_no_vm_is_stopped_for_it() {
    for (state, next) in [(StoppingOnSource, Failed), (RemovingTaints, RemovingTaints)] {
        let mut world = World::in_state(state);
        world.seen.request.spec.failover_type = FailoverType::Unplanned;
        if state == RemovingTaints {
            world.source_has_stopped();
        }
        world.seen.target = Side::unknown("west", "connection refused");
        world.round();
        let (reason, message) = world.condition("Complete");
        assert_eq!(reason, "ClusterUnreachable", "{message}");
        assert_eq!(world.state(), next);
        assert!(!world.touched_production());
    }
}

#[test]
fn a_lost_source_is_not_waited_for() {
    let mut world = lost();
    let begin = world.now;
    assert_eq!(world.run(), Completed);
    assert!(world.seen.all_flipped());
    // Each flip answers for the epoch that it begins.
    assert_eq!(flips(&world), [Some(2), Some(2)]);
    assert!(world.now >= begin + unplanned::UNREACHABLE_TIMEOUT);
    assert_eq!(
        reason(&world, "SourceStopped"),
        said("Unknown", "ClusterUnreachable")
    );
    assert_eq!(
        reason(&world, "DataAtRisk"),
        said("Unknown", "ClusterUnreachable")
    );
}

/// Protocol A acknowledges what the other side does not have yet.
#[test]
fn a_lost_source_that_did_not_wait_for_its_copy_may_have_written_more() {
    for protocol in [Protocol::C, Protocol::A] {
        let mut world = lost();
        for member in &mut world.seen.members {
            Arc::make_mut(member).spec.replication_protocol = protocol;
        }
        assert_eq!(world.run(), Completed);
        let status = world.status();
        let risk = conditions::get(&status.conditions, "DataAtRisk").unwrap();
        let told = risk.message.contains("may also lack its last writes");
        assert_eq!(told, protocol == Protocol::A, "{}", risk.message);
    }
}

/// It would stop the VMs where they run, and start them from disks that are not Primary.
#[test]
fn a_hub_with_old_roles_moves_nobody_away_from_where_they_run() {
    let mut world = unplanned();
    for member in &mut world.seen.members {
        let status = Arc::make_mut(member).status.get_or_insert_default();
        let reason = "HubBehind";
        let (truth, now) = (Truth::False, world.now);
        conditions::set(
            &mut status.conditions,
            "Protected",
            truth,
            reason,
            "",
            None,
            now,
        );
    }
    assert_eq!(world.run(), Failed);
    let touches = |s: &Step| {
        matches!(
            s,
            Step::SetDesiredState { .. } | Step::SetSourceCluster { .. }
        )
    };
    assert!(!world.trace.iter().any(touches), "{:?}", world.trace);
}

#[test]
fn what_is_planned_for_a_lost_source_is_what_runs() {
    let mut world = lost();
    let planned = plan(&world.seen, world.now);
    assert_eq!(world.run(), planned.ends);
    let names = |steps: &[Step]| {
        let name = |s: &Step| serde_json::to_value(s).unwrap()["step"].clone();
        steps.iter().map(name).collect::<Vec<_>>()
    };
    assert_eq!(names(&world.trace), names(&planned.steps));
}

#[test]
fn a_preview_foresees_the_witness_and_promises_no_loss_only_if_it_vouches() {
    for lossless in [true, false] {
        let mut world = lost();
        let record = serde_json::json!({"state": "Armed", "term": 7, "holder": "00000000000000aa", "activeCluster": "east", "lossless": lossless});
        let group = world.seen.group.as_mut().unwrap();
        group.status.get_or_insert_default().witness = serde_json::from_value(record).unwrap();
        let planned = plan(&world.seen, world.now);
        assert_eq!(planned.ends, Completed);
        assert_eq!(planned.unknown.is_empty(), lossless);
    }
}

#[test]
fn a_source_that_answers_is_stopped_first() {
    let mut world = unplanned();
    assert_eq!(world.run(), Completed);
    let stopped = |s: &Step| matches!(s, Step::SetDesiredState { desired: DesiredState::Stopped, cluster, .. } if cluster == "east");
    let flips = |s: &Step| matches!(s, Step::SetSourceCluster { .. });
    let first = |what: fn(&Step) -> bool| world.trace.iter().position(what);
    assert!(first(stopped) < first(flips));
    assert_eq!(reason(&world, "SourceStopped"), said("True", "Stopped"));
    assert_eq!(
        reason(&world, "DataAtRisk"),
        said("False", "NothingMissing")
    );
}

/// A cluster that answers is no lost site: its VMs are not started a second time.
#[test]
fn a_source_that_answers_and_does_not_stop_keeps_the_group() {
    let mut world = unplanned();
    while !world.ended() {
        let decision = world.round();
        if world.state() == RollingBack {
            told(&mut world.seen.source, DesiredState::Running);
        }
        World::report(&mut world.seen.source, CurrentState::Running);
        world.pass(decision.requeue.unwrap_or_default());
    }
    assert_eq!(world.state(), Failed);
    assert_eq!(reason(&world, "Failed"), said("True", "VMStopTimeout"));
    assert_eq!(world.status().rolled_back, Some(true));
    assert!(flips(&world).is_empty());
}

#[test]
fn disks_that_hold_no_whole_state_are_taken_by_force_alone() {
    let mut world = lost();
    alone(&mut world, DiskState::Inconsistent);
    assert_eq!(world.run(), Failed);
    assert_eq!(reason(&world, "Failed"), said("True", "TargetInconsistent"));
    assert!(flips(&world).is_empty());

    let mut world = lost();
    alone(&mut world, DiskState::Inconsistent);
    world.seen.request.spec.force = true;
    assert_eq!(world.run(), Completed);

    let mut world = lost();
    alone(&mut world, DiskState::Diskless);
    world.seen.request.spec.force = true;
    assert_eq!(world.run(), Failed);
}

#[test]
fn a_split_brain_that_the_source_alone_has_found_is_in_the_way() {
    for (force, end) in [(false, Failed), (true, Completed)] {
        let mut world = unplanned();
        alone(&mut world, DiskState::Consistent);
        world.seen.request.spec.force = force;
        for resource in World::each_resource(&mut world.seen.source) {
            resource.status.as_mut().unwrap().split_brain = Some(true);
        }
        assert_eq!(world.run(), end);
    }
}

#[test]
fn what_a_source_wrote_alone_is_told_before_it_is_left_behind() {
    let mut world = unplanned();
    alone(&mut world, DiskState::Consistent);
    for resource in World::each_resource(&mut world.seen.source) {
        let status = resource.status.as_mut().unwrap();
        status.connection_state = Some(ConnectionState::Connecting);
        status.volumes[0].out_of_sync_bytes = 3 << 20;
    }
    assert_eq!(world.run(), Completed);
    assert_eq!(reason(&world, "DataAtRisk"), said("True", "BlocksMissing"));
}

/// Its node died, and what it reported last stands there still.
#[test]
fn the_last_report_of_a_dead_source_is_no_word_about_its_data() {
    let mut world = unplanned();
    alone(&mut world, DiskState::Consistent);
    assert_eq!(world.run(), Completed);
    assert_eq!(reason(&world, "DataAtRisk"), said("Unknown", "NotCounted"));
}

/// The storage link is up although the source's API server is silent: DRBD there is Primary as before, and lets nobody be
/// it beside it. Unless the target's node is gone, and what it said last is old.
#[test]
fn a_silent_source_whose_disks_are_connected_is_not_left() {
    for (its_node_reports, ends) in [
        (Some(true), Failed),
        (Some(false), Completed),
        (None, Completed),
    ] {
        let mut world = unplanned();
        world.seen.source = Side::unknown("east", "connection refused");
        let reports = its_node_reports.map(|reports| ("west-1".into(), reports));
        world.seen.target.nodes = reports.into_iter().collect();
        assert_eq!(world.run(), ends, "{its_node_reports:?}");
        match ends {
            Failed => assert!(flips(&world).is_empty()),
            _ => {
                let told = said("Unknown", "ClusterUnreachable");
                assert_eq!(reason(&world, "DataAtRisk"), told);
            }
        }
    }
}

#[test]
fn a_source_that_answers_again_is_told_to_stop_at_once() {
    let mut world = lost();
    while world.state() != PromotingTarget {
        world.settle();
        let decision = world.round();
        world.pass(decision.requeue.unwrap_or_default());
    }
    world.round();
    world.seen.source = World::new().seen.source;
    let decision = world.round();
    assert!(
        decision.steps.iter().any(|s| matches!(s, Step::SetDesiredState { cluster, desired: DesiredState::Stopped, .. } if cluster == "east")),
        "{:?}",
        decision.steps
    );
}

/// A planned failover had changed the roles when the source was lost: nobody was to be Primary without the
/// other's word, and now somebody answers for it.
#[test]
fn a_failover_that_lost_its_source_half_way_is_continued() {
    let mut world = lost();
    world.flip_all();
    assert_eq!(world.run(), Completed);
    assert_eq!(flips(&world).len(), 2);
    assert!(flips(&world).iter().all(Option::is_some));
}

#[test]
fn without_a_source_that_answers_nothing_is_rolled_back() {
    let mut world = lost();
    while world.state() != StoppingOnSource {
        world.settle();
        world.round();
    }
    world.seen.request.spec.abort = true;
    world.round();
    assert_eq!(world.state(), Failed);
    assert_eq!(world.status().rolled_back, Some(false));
}

/// It counts what its peer misses only now and then while it writes.
#[test]
fn a_parted_source_that_tells_of_nothing_missing_is_believed_only_when_it_has_given_way() {
    let parted = |role: Role| {
        let mut world = unplanned();
        for side in [&mut world.seen.source, &mut world.seen.target] {
            for resource in World::each_resource(side) {
                resource.status.as_mut().unwrap().connection_state =
                    Some(ConnectionState::Connecting);
            }
        }
        super::world::set_role(&mut world.seen.source, role);
        let plan = plan(&world.seen, world.now);
        (plan.missing.len(), plan.unknown.len())
    };
    assert_eq!(parted(Role::Primary), (0, 2));
    assert_eq!(parted(Role::Secondary), (0, 0));
}

#[test]
fn what_vms_refer_to_must_be_on_the_target_unless_the_source_is_lost() {
    for mut world in [World::new(), lost()] {
        let status = Arc::make_mut(&mut world.seen.members[0])
            .status
            .get_or_insert_default();
        conditions::set(
            &mut status.conditions,
            "DependenciesMissing",
            Truth::True,
            "NotOnStandby",
            "Secret shop/keys",
            None,
            world.now,
        );
        let told = plan(&world.seen, world.now).lines(&world.seen).join("\n");
        let planned = !unplanned::is(&world.seen);
        assert_eq!(told.contains("DependenciesMissing"), planned, "{told}");
    }
}

#[test]
fn a_policy_that_may_be_missing_blocks_only_a_planned_failover() {
    for (truth, reason, fact) in [
        (
            Truth::True,
            "PoliciesMissing",
            "without one of its policies",
        ),
        (Truth::Unknown, "NotCompared", "are not yet known to be on"),
    ] {
        for mut world in [World::new(), lost()] {
            let status = Arc::make_mut(&mut world.seen.members[0])
                .status
                .get_or_insert_default();
            let (all, type_) = (&mut status.conditions, "ObjectsNotCarried");
            conditions::set(all, type_, truth, reason, "A policy.", None, world.now);
            let told = plan(&world.seen, world.now).lines(&world.seen).join("\n");
            assert_eq!(told.contains(fact), !unplanned::is(&world.seen), "{told}");
        }
    }
}

#[test]
fn who_is_blocked_hears_that_force_takes_bad_disks_too() {
    let mut world = lost();
    world.taint(&["drbd.linbit.com/lost-quorum"]);
    world.neighbour("billing", Some(CurrentState::Running));
    assert_eq!(world.run(), Blocked);
    let message = world.status().message.unwrap_or_default();
    assert!(
        message.contains("also accepts outdated or inconsistent disks"),
        "{message}"
    );
}

/// In the first seconds nothing tells a lost site from one whose API server alone is away.
#[test]
fn a_plan_tells_both_ends_while_drbd_has_not_noticed_a_loss() {
    let mut world = unplanned();
    world.seen.source = Side::unknown("east", "connection refused");
    let resources = World::resources(&mut world.seen.target).values();
    let nodes = resources
        .map(|r| (r.spec.node_name.clone().unwrap(), true))
        .collect();
    world.seen.target.nodes = nodes;
    let early = plan(&world.seen, world.now).lines(&world.seen);
    assert!(
        early[0].contains("lasts 60 s more, the failover ends as Failed"),
        "{early:#?}"
    );
    alone(&mut world, DiskState::Consistent);
    assert_eq!(early[1..], plan(&world.seen, world.now).lines(&world.seen));
    assert_eq!(world.run(), Completed);
}

/// Each VM has two disks, and the first so many of them are connected on this side.
pub(super) fn two_disks(side: &mut Side, connected: usize, record: Option<(Role, Alignment)>) {
    for resource in World::each_resource(side) {
        resource.spec.volumes.push(resource.spec.volumes[0].clone());
        let status = resource.status.as_mut().unwrap();
        status.volumes.push(status.volumes[0].clone());
        for (volume, index) in status.volumes.iter_mut().zip(0..) {
            volume.connection_state = match index < connected {
                true => ConnectionState::Connected,
                false => ConnectionState::Connecting,
            };
        }
        let since = jiff::Timestamp::UNIX_EPOCH;
        let record = record.map(|(role, disks)| Interruption { since, role, disks });
        Interruption::store(record, &mut status.conditions, None);
    }
}

#[test]
fn disks_from_different_moments_are_taken_by_force_alone() {
    use Alignment::*;
    // The standby's record, whether the hub remembers the primary's report of a skew, and the protocol.
    for (record, remembered, protocol, end) in [
        (Some(Aligned), false, Protocol::C, Completed),
        (Some(Aligned), true, Protocol::C, Failed),
        (Some(Skewed), false, Protocol::C, Failed),
        (Some(Unobserved), false, Protocol::C, Completed),
        (Some(Unobserved), true, Protocol::C, Failed),
        (None, false, Protocol::C, Completed),
        (None, true, Protocol::C, Failed),
        (Some(Aligned), false, Protocol::A, Failed),
    ] {
        for force in [false, true] {
            let mut world = lost();
            world.seen.request.spec.force = force;
            let stored = record.map(|disks| (Role::Secondary, disks));
            two_disks(&mut world.seen.target, 0, stored);
            for member in &mut world.seen.members {
                Arc::make_mut(member).spec.replication_protocol = protocol;
                let all = &mut Arc::make_mut(member)
                    .status
                    .get_or_insert_default()
                    .conditions;
                if remembered {
                    let why = "ReplicatedSeparately";
                    conditions::set(all, "DisksSkewed", Truth::True, why, "", None, world.now);
                }
            }
            let case = format!("{record:?} {remembered} {protocol} {force}");
            let lines = plan(&world.seen, world.now).lines(&world.seen).concat();
            assert_eq!(
                lines.contains("different moments"),
                end == Failed,
                "{case}: {lines}"
            );
            assert_eq!(
                lines.contains("protocol A"),
                protocol == Protocol::A,
                "{case}"
            );
            assert_eq!(world.run(), if force { Completed } else { end }, "{case}");
            if end == Failed && !force {
                assert_eq!(reason(&world, "Failed"), said("True", "TargetInconsistent"));
                assert!(flips(&world).is_empty());
            }
        }
    }
}

/// An agent of an earlier release keeps no record.
#[test]
fn a_source_that_is_connected_on_one_disk_is_not_left() {
    for (force, why) in [(false, "TargetInconsistent"), (true, "ClusterUnreachable")] {
        let mut world = lost();
        world.seen.request.spec.force = force;
        two_disks(&mut world.seen.target, 1, None);
        assert_eq!(world.run(), Failed);
        assert_eq!(reason(&world, "Failed"), said("True", why));
    }
}

#[test]
fn the_primary_reports_a_skew_that_no_agent_of_the_standby_has_seen() {
    let mut world = unplanned();
    alone(&mut world, DiskState::Consistent);
    two_disks(
        &mut world.seen.target,
        0,
        Some((Role::Secondary, Alignment::Unobserved)),
    );
    two_disks(
        &mut world.seen.source,
        0,
        Some((Role::Primary, Alignment::Skewed)),
    );
    assert_eq!(world.run(), Failed);
}

#[test]
fn protocol_a_needs_no_force_if_the_source_stops_and_sends_the_rest() {
    let mut world = unplanned();
    two_disks(&mut world.seen.target, 2, None);
    two_disks(&mut world.seen.source, 2, None);
    for member in &mut world.seen.members {
        Arc::make_mut(member).spec.replication_protocol = Protocol::A;
    }
    assert_eq!(world.run(), Completed);
}
