//! A planned failover waits until the zone has room for its VMs.

use farshore_site_recovery_api::conditions::failover::{COMPLETE, WAITING_FOR_TURN};
use farshore_site_recovery_api::failover_request::FailoverState::*;
use farshore_site_recovery_api::failover_request::FailoverType;

use super::world::{UID, World, at};

/// A request that has waited until this second.
fn waiting(seconds: i64) -> World {
    let mut world = World::in_state(Validating);
    world.seen.full_at = Some(50);
    round_at(&mut world, 1);
    round_at(&mut world, seconds);
    world
}

fn round_at(world: &mut World, second: i64) {
    world.now = at(second);
    world.hold_lock(UID, world.now);
    world.round();
}

#[test]
fn the_wait_stops_nothing_and_leaves_the_whole_timeout() {
    let mut world = waiting(1000);
    assert_eq!(world.state(), Validating);
    assert_eq!(world.condition(COMPLETE).0, WAITING_FOR_TURN);
    assert!(!world.touched_production());
    world.seen.full_at = None;
    round_at(&mut world, 1001);
    assert_eq!(world.state(), StoppingOnSource);
    assert_eq!(world.condition(WAITING_FOR_TURN).0, "Ended");
    assert_eq!(world.status().deadline.unwrap().0, at(1301));
}

#[test]
fn a_queue_that_advances_extends_the_wait() {
    let mut world = waiting(3000);
    world.seen.queue_advanced_at = Some(at(3100));
    for (second, state) in [(3200, Validating), (6599, Validating), (6600, Failed)] {
        round_at(&mut world, second);
        assert_eq!(world.state(), state, "{second}");
    }
}

#[test]
fn the_wait_has_a_limit_of_its_own() {
    assert_eq!(waiting(3599).state(), Validating);
    let world = waiting(3600);
    assert_eq!(world.state(), Failed);
    assert_eq!(world.condition(COMPLETE).0, "PendingTooLong");
    assert!(!world.touched_production());
}

#[test]
fn a_check_that_fails_meanwhile_has_its_usual_time_and_then_frees_the_group() {
    for full_at in [None, Some(50)] {
        let mut world = waiting(1000);
        world.seen.full_at = full_at;
        world.cut_link();
        for (second, state) in [(1001, Validating), (1060, Validating), (1061, Failed)] {
            round_at(&mut world, second);
            assert_eq!(world.state(), state, "at {second} s");
        }
        assert!(!world.touched_production());
    }
}

#[test]
fn an_unplanned_failover_waits_for_no_turn() {
    let mut world = World::in_state(Validating);
    world.seen.request.spec.failover_type = FailoverType::Unplanned;
    world.seen.full_at = Some(50);
    world.round();
    assert_eq!(world.state(), StoppingOnSource);
}

#[test]
fn a_request_that_waits_gives_way_to_an_unplanned_one_of_its_group() {
    let mut world = waiting(1000);
    world.seen.urgent = Some("lost".into());
    round_at(&mut world, 1001);
    assert_eq!(world.state(), Failed);
    assert_eq!(world.condition(COMPLETE).0, "Aborted");
    assert_eq!(world.status().duration_seconds, Some(0));
    assert!(!world.touched_production());
}

#[test]
fn the_wait_is_no_part_of_the_duration() {
    let mut world = waiting(1000);
    world.seen.full_at = None;
    round_at(&mut world, 1001);
    assert_eq!(world.run(), Completed);
    let seconds = world.now.duration_since(at(1001)).as_secs();
    assert!(world.status().duration_seconds.unwrap() <= seconds);
}

#[test]
fn a_request_that_continues_a_failover_waits_for_no_turn() {
    let mut world = World::in_state(Validating);
    world.source_has_stopped();
    world.flip_all();
    world.seen.full_at = Some(50);
    world.round();
    assert_ne!(world.state(), Validating);
}

#[test]
fn a_busy_zone_does_not_change_the_plan() {
    let mut world = World::new();
    let plan = world.plan();
    world.seen.full_at = Some(50);
    assert_eq!(world.plan(), plan);
}

#[test]
fn a_request_whose_checks_fail_gives_way_to_an_unplanned_one_at_once() {
    let mut world = World::in_state(Validating);
    world.cut_link();
    world.seen.urgent = Some("lost".into());
    world.round();
    assert_eq!(world.condition(COMPLETE).0, "Aborted");
}

#[test]
fn a_vm_that_has_just_left_the_group_is_not_stopped_with_it() {
    let mut world = World::in_state(Validating);
    world.seen.members.pop();
    world.round();
    assert_eq!(world.condition(COMPLETE).0, "MirrorNotReady");
}
