//! A zone whose LVMS would take a DRBD device.

use farshore_common::conditions::Truth;
use farshore_site_recovery_api::conditions::zone::{DEVICE_DISCOVERY_SAFE, LVMS_TAKES_DEVICES};
use farshore_site_recovery_api::protection_request::ProtectionPhase::{
    CreatingDRBD, Protected, Validating,
};

use super::world::{EAST, WEST, World, observed};
use crate::new_condition::NewCondition;

fn report(world: &mut World, truth: Truth) {
    let status = world.seen.zone.as_mut().unwrap().status.as_mut().unwrap();
    let found = NewCondition::new(truth, LVMS_TAKES_DEVICES, "LVMS takes devices. Run: fix");
    found.set(
        &mut status.conditions,
        DEVICE_DISCOVERY_SAFE,
        None,
        world.now,
    );
    world.settle();
}

#[test]
fn lvms_keeps_a_new_protection_waiting_and_ends_none() {
    for (phase, type_) in [(Validating, "Validated"), (CreatingDRBD, "Protected")] {
        let mut world = World::new(observed());
        assert!((0..10).any(|_| world.reconcile() && world.phase() == Some(phase)));
        report(&mut world, Truth::False);
        assert_eq!(world.phase(), Some(phase));
        assert!(world.says(type_).unwrap().2.ends_with("Run: fix"));
        assert!(world.runs(EAST));
        for cluster in [EAST, WEST] {
            assert!(
                world
                    .resource(cluster)
                    .is_none_or(|r| r.spec.options.staged)
            );
        }
        for truth in [Truth::Unknown, Truth::False] {
            report(&mut world, truth);
            assert_eq!(world.phase(), Some(Protected));
        }
    }
}
