//! A VM that runs on both sites is reported also by a request that has no pair.

use farshore_common::Seen;
use farshore_site_recovery_api::conditions::request::{RUNS_ON_BOTH_CLUSTERS, ZONE_NOT_VALIDATED};
use farshore_site_recovery_api::protection_request::ProtectionPhase;

use super::world::{EAST, WEST, World, machine, observed};
use crate::protection::Side;

#[test]
fn an_unprotected_original_that_returns_is_reported_and_left_alone() {
    let mut world = World::new(observed());
    *world.side(WEST) = Side::unreachable("timeout");
    for _ in 0..4 {
        world.reconcile();
    }
    assert_eq!(world.says(RUNS_ON_BOTH_CLUSTERS), None);

    *world.side(WEST) = observed().sides[EAST].clone();
    world.settle();
    assert_eq!(world.phase(), Some(ProtectionPhase::Failed));
    let (status, _, message) = world.says(RUNS_ON_BOTH_CLUSTERS).unwrap();
    assert_eq!(status, "True");
    assert!(message.contains("Farshore stops neither"), "{message}");
    for cluster in [EAST, WEST] {
        assert_eq!(world.seen.sides[cluster].vm, Seen::Present(machine()));
    }

    world.side(WEST).vmi = Seen::Absent;
    world.reconcile();
    assert_eq!(world.says(RUNS_ON_BOTH_CLUSTERS), None);
}

#[test]
fn two_instances_are_reported_while_the_zone_is_not_validated() {
    let mut world = World::new(observed());
    world.seen.zone.as_mut().unwrap().status = None;
    *world.side(WEST) = observed().sides[EAST].clone();
    for _ in 0..4 {
        world.reconcile();
    }
    assert_eq!(world.says("Validated").unwrap().1, ZONE_NOT_VALIDATED);
    assert_eq!(world.says(RUNS_ON_BOTH_CLUSTERS).unwrap().0, "True");
    assert!(!world.reconcile());

    world.side(WEST).vmi = Seen::Absent;
    world.reconcile();
    assert_eq!(world.says(RUNS_ON_BOTH_CLUSTERS), None);
}
