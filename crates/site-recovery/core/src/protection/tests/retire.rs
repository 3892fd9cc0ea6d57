//! A VM that is to be deleted leaves its protection and its group without a reboot.

use farshore_site_recovery_api::meta::annotations::RETIRE;
use jiff::SignedDuration;

use super::world::{EAST, WEST, World, observed};
use crate::protection::manifest::disks;
use crate::vm;

#[test]
fn a_retired_vm_is_stopped_once_and_keeps_its_disks_however_long_each_step_takes() {
    for minutes in [0, 10] {
        let mut world = World::new(observed());
        world.settle();
        let notes = &mut world.seen.request.metadata.annotations;
        notes
            .get_or_insert_default()
            .insert(RETIRE.into(), "true".into());
        world.delete();
        let mut running = vec![world.runs(EAST)];
        for _ in 0..60 {
            if world.gone {
                break;
            }
            world.reconcile();
            world.now += SignedDuration::from_mins(minutes);
            for cluster in [EAST, WEST] {
                world.agent(cluster);
                world.kubevirt(cluster);
            }
            running.push(world.runs(EAST));
        }
        running.dedup();
        assert_eq!(running, [true, false]);
        assert!(world.gone && world.seen.sides[WEST].vm.is_absent());
        let east = &world.seen.sides[EAST];
        let left = east.vm.present().unwrap();
        assert!(vm::is_halted(left) && disks::is_restored(left));
        for claim in ["db01-root", "db01-data"] {
            assert!(east.pvcs[claim].present().is_some(), "{claim}");
        }
    }
}

#[test]
fn a_request_stays_until_its_rule_has_removed_the_member_but_the_vm_does_not_wait() {
    let mut world = World::new(observed());
    world.settle();
    world.seen.is_listed_by_rule = true;
    world.delete();
    world.settle();
    assert!(!world.gone && world.runs(EAST) && world.resource(EAST).is_none());
    world.seen.is_listed_by_rule = false;
    world.settle();
    assert!(world.gone);
}
