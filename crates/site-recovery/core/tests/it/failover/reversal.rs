//! A planned failover that stalls after the role change.

use std::sync::Arc;

use farshore_site_recovery_api::drbd::{ConnectionState, Role};
use farshore_site_recovery_api::failover_request::FailoverState::{self, *};
use farshore_site_recovery_api::failover_request::FailoverType;
use farshore_site_recovery_api::protection_group::{CurrentState, DesiredState};
use farshore_site_recovery_core::failover::{Side, Step};

use super::world::{UID, World, at, complain, fault, set_role};

fn reach(state: FailoverState) -> World {
    let mut world = World::new();
    while world.state() != state {
        world.settle();
        world.round();
    }
    world.round();
    world
}

/// The target was told to start, and no VM does. The timeout is over.
fn not_starting() -> World {
    let mut world = reach(StartingOnTarget);
    World::report(&mut world.seen.target, CurrentState::Mixed);
    complain(&mut world.seen.target, "its instance is unschedulable");
    world.budget_is_over();
    world.trace.clear();
    world
}

fn disconnect(side: &mut Side) {
    let resource = World::each_resource(side).next().unwrap();
    resource.status.as_mut().unwrap().connection_state = Some(ConnectionState::Connecting);
}

fn returns_roles(world: &World) -> bool {
    world
        .trace
        .iter()
        .any(|s| matches!(s, Step::SetSourceCluster { .. }))
}

/// Only the first VM's disks are promoted on the target.
fn half_promoted() -> World {
    let mut world = reach(PromotingTarget);
    set_role(&mut world.seen.source, Role::Secondary);
    let first = World::each_resource(&mut world.seen.target).next();
    first.unwrap().status.as_mut().unwrap().role = Some(Role::Primary);
    world
}

#[test]
fn the_target_is_told_to_run_after_the_first_promotion_unless_a_disk_is_in_doubt() {
    let told = |mut world: World| {
        world.round();
        assert_eq!(world.state(), PromotingTarget);
        World::mirror(&mut world.seen.target).spec.desired_state
    };
    assert_eq!(told(reach(PromotingTarget)), DesiredState::Stopped);
    assert_eq!(told(half_promoted()), DesiredState::Running);
    let mut world = half_promoted();
    disconnect(&mut world.seen.source);
    assert_eq!(told(world), DesiredState::Stopped);
}

#[test]
fn a_promotion_that_stalls_after_some_vms_have_started_stops_them_before_the_roles_go_back() {
    let mut world = half_promoted();
    world.round();
    World::report(&mut world.seen.target, CurrentState::Mixed);
    world.budget_is_over();
    world.trace.clear();
    for _ in 0..3 {
        world.round();
    }
    assert_eq!(world.state(), RollingBack);
    assert_eq!(
        World::mirror(&mut world.seen.target).spec.desired_state,
        DesiredState::Stopped
    );
    assert!(!returns_roles(&world), "the target has not stopped yet");
    assert_eq!(world.run(), Failed);
    assert_eq!(world.status().rolled_back, Some(true));
}

#[test]
fn vms_that_do_not_start_on_the_target_run_on_the_source_again() {
    let mut world = not_starting();
    for _ in 0..3 {
        world.round();
    }
    assert_eq!(world.state(), RollingBack);
    assert_eq!(
        World::mirror(&mut world.seen.target).spec.desired_state,
        DesiredState::Stopped
    );
    assert!(!returns_roles(&world), "the target has not stopped yet");
    assert_eq!(world.run(), Failed);
    assert_eq!(world.status().rolled_back, Some(true));
    assert!(!world.seen.any_flipped());
    let (_, message) = world.condition("Failed");
    assert!(
        message.contains("running on east") && message.contains("unschedulable"),
        "{message}"
    );
}

#[test]
fn roles_stay_on_a_target_whose_last_writes_may_not_be_on_the_source() {
    let mut world = not_starting();
    world.round();
    assert_eq!(world.state(), RollingBack);
    disconnect(&mut world.seen.target);
    assert_eq!(world.run(), Failed);
    assert!(!returns_roles(&world));
    assert_eq!(
        (world.status().rolled_back, world.status().resumable),
        (Some(false), Some(true))
    );
}

#[test]
fn a_start_is_not_reversed_unless_that_is_safe_and_helps() {
    type Spoil = fn(&mut World);
    let spoils: [(&str, Spoil); 7] = [
        ("unplanned", |w| {
            w.seen.request.spec.failover_type = FailoverType::Unplanned
        }),
        ("source unreachable", |w| {
            w.seen.source = Side::unknown("east", "timed out")
        }),
        ("disconnected", |w| disconnect(&mut w.seen.source)),
        ("agent down", |w| {
            fault(&mut w.seen.source, "AgentReady", "AgentDown")
        }),
        ("source runs", |w| {
            World::report(&mut w.seen.source, CurrentState::Mixed)
        }),
        ("did not run on the source", |w| {
            w.guests(&serde_json::json!({}));
            Arc::make_mut(&mut w.seen.guests)
                .values_mut()
                .for_each(|guest| guest.running = false);
        }),
        ("merely slow", |w| {
            w.now = at(290);
            w.hold_lock(UID, w.now);
            World::mirror(&mut w.seen.target)
                .status
                .as_mut()
                .unwrap()
                .vms[1]
                .state = CurrentState::Running;
            w.round();
            w.budget_is_over();
        }),
    ];
    for (name, spoil) in spoils {
        let mut world = not_starting();
        spoil(&mut world);
        world.round();
        assert_eq!(
            (world.state(), world.status().resumable),
            (Failed, Some(true)),
            "{name}"
        );
    }
}

#[test]
fn a_promotion_that_stalls_with_disks_in_sync_is_reversed() {
    let mut world = reach(PromotingTarget);
    set_role(&mut world.seen.source, Role::Secondary);
    let first = World::each_resource(&mut world.seen.target).next().unwrap();
    first.status.as_mut().unwrap().role = Some(Role::Primary);
    world.budget_is_over();
    world.round();
    assert_eq!(world.state(), RollingBack);
    assert_eq!(world.run(), Failed);
    assert_eq!(world.status().rolled_back, Some(true));
    assert!(!world.seen.any_flipped());
}
