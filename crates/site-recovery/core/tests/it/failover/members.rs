//! Failovers in which not every member takes part.

use std::sync::Arc;

use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState};
use farshore_site_recovery_api::failover_request::FailoverState::*;
use farshore_site_recovery_api::failover_request::plan::Line;
use farshore_site_recovery_api::failover_request::{FailoverType, VmFailoverPhase};
use farshore_site_recovery_api::protection_group::CurrentState;
use farshore_site_recovery_core::failover::plan::plan;
use farshore_site_recovery_core::failover::{Side, Step};
use serde_json::json;

use super::world::{World, at, vms};

fn db() -> VmRef {
    vms().remove(0)
}

fn web() -> VmRef {
    vms().remove(1)
}

/// East is lost, and db01's replica on west is in this state.
fn lost(disk_of_db: DiskState) -> World {
    let mut world = World::new();
    world.seen.request.spec.failover_type = FailoverType::Unplanned;
    world.seen.source = Side::unknown("east", "connection refused");
    let resources = World::each_resource(&mut world.seen.target);
    for (resource, disk) in resources.zip([disk_of_db, DiskState::Consistent]) {
        let status = resource.status.as_mut().unwrap();
        status.connection_state = Some(ConnectionState::Connecting);
        status.disk_state = Some(disk);
        status.volumes[0].connection_state = ConnectionState::Connecting;
        status.volumes[0].disk_state = disk;
    }
    world
}

/// A new request for the whole group follows the one that has ended.
fn next_request(world: &mut World) {
    world.seen.request.status = None;
    world.seen.request.spec.vms = None;
    world.trace.clear();
}

fn running(side: &Side) -> Vec<VmRef> {
    let mirror = side.mirror.present().unwrap();
    vms().into_iter().filter(|vm| mirror.runs(vm)).collect()
}

/// Each role change, with whether it is forced.
fn flips(world: &World) -> Vec<(&str, bool)> {
    let mut all = Vec::new();
    for step in &world.trace {
        if let Step::SetSourceCluster {
            protection_request,
            consistent_only,
            ..
        } = step
        {
            all.push((protection_request.as_str(), !consistent_only));
        }
    }
    all
}

/// Runs the request, and checks after each round that this VM is told to run on this cluster and not on the other.
fn run_beside(world: &mut World, vm: &VmRef, cluster: &str) {
    while !world.ended() {
        world.settle();
        let decision = world.round();
        world.pass(decision.requeue.unwrap_or_default());
        for side in [&world.seen.source, &world.seen.target] {
            let runs = side.mirror.present().is_some_and(|it| it.runs(vm));
            assert_eq!(runs, side.cluster == cluster, "{:?}", world.trace);
        }
    }
    world.run();
}

#[test]
fn a_member_that_cannot_start_is_left_and_the_result_says_so() {
    for (disk, needs_force) in [
        (DiskState::Inconsistent, true),
        (DiskState::Diskless, false),
    ] {
        let mut world = lost(disk);
        let planned = plan(&world.seen, world.now);
        let lines = planned.lines(&world.seen);
        assert_eq!(Line::from(&lines[0]), Line::LeftBehind, "{lines:#?}");
        assert!(lines.contains(&"Start VM shop/web01 on west.".to_owned()));

        assert_eq!(world.run(), Failed);
        assert_eq!(world.condition("Failed").0, "VMsLeft");
        assert_eq!(flips(&world), [("web01", false)]);
        assert_eq!(running(&world.seen.target), [web()]);
        let status = world.status();
        assert_eq!((planned.ends, &planned.left), (Failed, &status.left_vms));
        let left = &status.left_vms[0];
        assert_eq!((&left.vm, left.needs_force), (&db(), needs_force));
        assert_eq!(left.reason, "TargetInconsistent");
        assert_eq!(status.vm_statuses.len(), 1);
        assert_eq!(status.vm_statuses[0].phase, VmFailoverPhase::Running);
    }
}

#[test]
fn a_flaw_that_ends_by_itself_is_waited_for_longer() {
    for (ends_after, end) in [(30, Completed), (50, Failed)] {
        let mut world = lost(DiskState::Negotiating);
        while world.now < at(ends_after) && !world.state().is_past_flip() {
            let decision = world.round();
            world.pass(decision.requeue.unwrap_or_default());
        }
        world.seen.target.resources = lost(DiskState::Consistent).seen.target.resources;
        assert_eq!(world.run(), end);
        assert_eq!(
            running(&world.seen.target).contains(&db()),
            end == Completed
        );
        assert!(running(&world.seen.target).contains(&web()));
    }
}

#[test]
fn force_reaches_a_member_that_an_earlier_request_could_not_promote() {
    let mut world = lost(DiskState::Consistent);
    while !world.seen.all_flipped() {
        let decision = world.round();
        world.pass(decision.requeue.unwrap_or_default());
    }
    next_request(&mut world);
    world.seen.request.spec.force = true;
    while world.trace.is_empty() && !world.ended() {
        let decision = world.round();
        world.pass(decision.requeue.unwrap_or_default());
    }
    assert_eq!(world.status().forced_vms, vms());
    assert_eq!(flips(&world), [("db01", true), ("web01", true)]);
}

#[test]
fn a_later_request_takes_only_the_member_that_was_left() {
    let mut world = lost(DiskState::Inconsistent);
    world.run();
    next_request(&mut world);
    run_beside(&mut world, &web(), "west");
    assert_eq!(world.condition("Failed").0, "TargetInconsistent");
    assert!(world.status().left_vms[0].needs_force);

    next_request(&mut world);
    world.seen.request.spec.force = true;
    run_beside(&mut world, &web(), "west");
    assert_eq!(world.state(), Completed);
    assert_eq!(flips(&world), [("db01", true)]);
    assert_eq!(running(&world.seen.target), vms());
}

#[test]
fn force_is_given_only_to_the_member_that_needs_it() {
    let mut world = lost(DiskState::Inconsistent);
    world.seen.request.spec.force = true;
    assert_eq!(world.run(), Completed);
    assert_eq!(flips(&world), [("db01", true), ("web01", false)]);
    assert_eq!(world.status().forced_vms, [db()]);
}

#[test]
fn a_site_that_returns_keeps_only_the_member_that_was_left() {
    let mut world = lost(DiskState::Inconsistent);
    while world.state() != PromotingTarget {
        world.settle();
        let decision = world.round();
        world.pass(decision.requeue.unwrap_or_default());
    }
    world.round();
    world.seen.source = World::new().seen.source;
    world.run();
    assert_eq!(running(&world.seen.source), [db()]);
    assert_eq!(running(&world.seen.target), [web()]);
}

#[test]
fn the_link_of_a_member_that_is_left_shows_that_its_site_is_alive() {
    let mut world = lost(DiskState::Inconsistent);
    let first = World::each_resource(&mut world.seen.target).next().unwrap();
    first.status.as_mut().unwrap().connection_state = Some(ConnectionState::Connected);
    assert_eq!(world.run(), Failed);
    assert!(flips(&world).is_empty());
}

#[test]
fn an_absent_request_is_no_member_of_an_unplanned_failover() {
    let mut world = lost(DiskState::Consistent);
    world.seen.unresolved = vec!["ProtectionRequest retired".into()];
    assert_eq!(world.run(), Completed);
    assert!(world.condition("VMsLeftOut").1.contains("retired"));
}

#[test]
fn one_vm_fails_over_alone_and_a_failover_of_the_group_joins_it() {
    let mut world = World::new();
    world.hooks(json!({"postFailover": [{"name": "dns", "namespace": "ops", "jobTemplate": {}}]}));
    world.seen.request.spec.vms = Some(vec![web()]);
    run_beside(&mut world, &db(), "east");
    assert_eq!(world.state(), Completed);
    assert_eq!(running(&world.seen.target), [web()]);
    assert!(!world.states.contains(&RunningPostHooks));

    let mut back = world.clone();
    next_request(&mut world);
    run_beside(&mut world, &web(), "west");
    assert_eq!(world.state(), Completed);
    assert_eq!(running(&world.seen.target), vms());

    next_request(&mut back);
    back.seen.request.spec.target_cluster = "east".into();
    std::mem::swap(&mut back.seen.source, &mut back.seen.target);
    let node = back.seen.nodes["west-1"].clone();
    back.seen.nodes.insert("east-1".into(), node);
    run_beside(&mut back, &db(), "east");
    assert_eq!(back.state(), Completed);
    assert_eq!(running(&back.seen.target), vms());
    assert!(running(&back.seen.source).is_empty());
}

#[test]
fn one_vm_that_does_not_stop_is_rolled_back_alone() {
    let mut world = World::new();
    world.seen.request.spec.vms = Some(vec![web()]);
    while world.state() != RollingBack {
        let decision = world.round();
        World::report(&mut world.seen.source, CurrentState::Running);
        world.pass(decision.requeue.unwrap_or_default());
    }
    assert_eq!(running(&world.seen.source), [db()]);
    run_beside(&mut world, &db(), "east");
    assert_eq!(world.status().rolled_back, Some(true));
    assert_eq!(running(&world.seen.source), vms());
}

#[test]
fn a_vm_that_is_no_member_moves_nothing() {
    for mut world in [World::new(), World::in_state(Validating)] {
        world.seen.request.spec.vms = Some(vec![web()]);
        Arc::make_mut(&mut world.seen.members[1]).spec.vm_name = "another".into();
        assert_eq!(world.run(), Failed);
        assert_eq!(world.condition("Failed").0, "VMNotInGroup");
        assert!(!world.touched_production());
    }
}
