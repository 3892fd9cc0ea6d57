//! The source is lost between the first sync and the phase Protected.

use farshore_common::Seen;
use farshore_common::conditions::{self, Truth};
use farshore_site_recovery_api::conditions::resource::UP_TO_DATE;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::annotations::{FORCE_PRIMARY, RESTART};
use farshore_site_recovery_api::protection_request::ProtectionPhase;

use super::bring_up::stopped_for_its_first_sync;
use super::world::{EAST, WEST, World};
use crate::protection::decide;
use crate::protection::manifest::disks;
use crate::protection::protect::interrupted::SETUP_INTERRUPTED;
use crate::vm;

fn run_without_east(world: &mut World) {
    for _ in 0..5 {
        let decision = decide(&world.look(&[EAST]), world.now);
        world.act(&decision, usize::MAX);
    }
}

/// East was lost while the VM was stopped, and still had its own disks.
fn interrupted() -> World {
    let mut world = stopped_for_its_first_sync();
    run_without_east(&mut world);
    assert_eq!(world.phase(), Some(ProtectionPhase::Syncing));

    world.copied = 100;
    world.agent(WEST);
    let now = world.now;
    let Seen::Present(replica) = &mut world.side(WEST).resource else {
        panic!("no DRBDResource")
    };
    let all = &mut replica.status.as_mut().unwrap().conditions;
    conditions::set(all, UP_TO_DATE, Truth::True, UP_TO_DATE, "", None, now);
    run_without_east(&mut world);
    assert_eq!(world.phase(), Some(ProtectionPhase::Degraded));
    world
}

#[test]
fn the_protection_continues_when_its_source_returns() {
    let mut world = interrupted();
    world.settle();
    assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
    assert!(world.runs(EAST));
    assert_eq!(world.says(SETUP_INTERRUPTED), None);
}

#[test]
fn the_vm_fails_over_and_its_former_source_becomes_a_standby() {
    // The source may return before the failover has changed the roles.
    for has_returned in [false, true] {
        let mut world = interrupted();
        if has_returned {
            world.reconcile();
            assert_eq!(world.phase(), Some(ProtectionPhase::Syncing));
        }
        let request = &mut world.seen.request;
        request.spec.source_cluster = WEST.into();
        request.metadata.annotations = Some([(FORCE_PRIMARY.into(), "2".into())].into());
        run_without_east(&mut world);
        assert_eq!(world.resource(WEST).unwrap().spec.role, Role::Primary);
        assert_eq!(world.says(SETUP_INTERRUPTED), None);
        assert_eq!(world.says("VMStopped"), None);

        world.settle();
        assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
        let standby = world.seen.sides[EAST].vm.present().unwrap();
        assert!(vm::is_halted(standby));
        assert!(disks::is_swapped(standby, world.seen.request.volumes()));
        assert_eq!(vm::annotation(standby, RESTART), None);
    }
}
