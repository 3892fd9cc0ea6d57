//! The guests' grace periods.

use farshore_site_recovery_api::failover_request::FailoverState::*;
use farshore_site_recovery_api::failover_request::FailoverType;
use farshore_site_recovery_api::protection_group::{CurrentState, DesiredState};
use farshore_site_recovery_core::failover::Step;
use serde_json::json;

use super::world::{UID, World, at, told};

/// Guests that never shut down: the second at which the failover first powers one off, and at which it rolls back.
fn hang(mut world: World) -> (Option<i64>, i64) {
    told(&mut world.seen.source, DesiredState::Stopped);
    World::report(&mut world.seen.source, CurrentState::Mixed);
    let mut power_off = None;
    for second in 0..=300 {
        world.now = at(second);
        world.hold_lock(UID, world.now);
        if world
            .round()
            .steps
            .iter()
            .any(|s| matches!(s, Step::PowerOff { .. }))
        {
            power_off.get_or_insert(second);
        }
        if world.state() == RollingBack {
            return (power_off, second);
        }
    }
    panic!("still {}", world.state())
}

fn with_grace(mut world: World, type_: FailoverType, seconds: i64) -> World {
    world.seen.request.spec.failover_type = type_;
    world.guests(&json!({"terminationGracePeriodSeconds": seconds}));
    world
}

#[test]
fn the_stop_waits_for_the_grace_period_as_far_as_the_timeout_allows() {
    use FailoverType::{Planned, Unplanned};
    for (type_, grace, expected) in [
        (Planned, 30, (None, 120)),
        (Planned, 180, (None, 210)),
        (Planned, 3600, (None, 300)),
        (Planned, i64::MAX, (None, 300)),
        (Unplanned, 30, (None, 60)),
        (Unplanned, 180, (None, 210)),
        (Unplanned, 3600, (Some(60), 90)),
    ] {
        let world = with_grace(World::in_state(StoppingOnSource), type_, grace);
        assert_eq!(hang(world), expected, "{type_} {grace}");
    }
}

#[test]
fn start_orders_stop_one_after_the_other() {
    let mut world = with_grace(
        World::in_state(StoppingOnSource),
        FailoverType::Planned,
        100,
    );
    World::mirror(&mut world.seen.source).spec.members[1].start_order = 1;
    assert_eq!(hang(world), (None, 230));
}

#[test]
fn a_timeout_that_is_too_short_is_reported_before_the_stop() {
    for (type_, grace, own, words) in [
        (
            FailoverType::Planned,
            3600,
            None,
            "raise spec.timeoutSeconds",
        ),
        (
            FailoverType::Planned,
            180,
            Some(60),
            "raise spec.failover.vmStopTimeoutSeconds",
        ),
        (
            FailoverType::Unplanned,
            3600,
            None,
            "after 60 s are powered off",
        ),
    ] {
        let mut world = with_grace(World::in_state(Validating), type_, grace);
        let own = own.map(|s: i32| json!({"vmStopTimeoutSeconds": s}));
        world.seen.group.as_mut().unwrap().spec.failover =
            serde_json::from_value(json!(own)).unwrap();
        assert!(world.plan().contains(words), "{}", world.plan());
        let decision = world.round();
        assert!(!world.touched_production());
        assert!(
            decision
                .notes
                .iter()
                .any(|n| n.warning && n.message.contains(words))
        );
        assert!(world.condition("GracePeriodTooLong").1.contains(words));
    }
    let plan = with_grace(World::new(), FailoverType::Planned, 180).plan();
    assert!(
        plan.contains("The guests may take up to 180 s to shut down."),
        "{plan}"
    );
}
