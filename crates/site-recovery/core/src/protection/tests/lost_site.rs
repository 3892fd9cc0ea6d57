//! Unprotecting with a standby site that is destroyed.

use farshore_common::Seen;
use farshore_site_recovery_api::drbd::DiskState;
use farshore_site_recovery_api::meta::annotations::{ABANDON_STANDBY, GIVE_UP_COPY};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use serde_json::json;

use super::world::{EAST, WEST, World, observed};
use crate::protection::manifest::disks;
use crate::protection::{Step, decide};

/// A deleted request whose primary has lost its peer.
fn deleted() -> World {
    let mut world = World::new(observed());
    world.settle();
    world.link = false;
    world.agent(EAST);
    world.delete();
    world
}

fn annotate(world: &mut World, key: &str, value: &str) {
    let notes = &mut world.seen.request.metadata.annotations;
    notes
        .get_or_insert_default()
        .insert(key.into(), value.into());
}

fn run_without_west(world: &mut World) {
    for _ in 0..20 {
        let decision = decide(&world.look(&[WEST]), world.now);
        world.act(&decision, usize::MAX);
        world.agent(EAST);
        world.kubevirt(EAST);
    }
}

fn begins(world: &World, unreachable: &[&str]) -> bool {
    let decision = decide(&world.look(unreachable), world.now);
    decision.status.phase == Some(ProtectionPhase::Unprotecting)
}

#[test]
fn the_annotation_in_the_message_ends_the_wait_for_a_destroyed_standby() {
    // The site is lost before the removal begins, before the VM stops, or after that.
    for reconciles in 0..3 {
        let mut world = deleted();
        for _ in 0..reconciles {
            world.reconcile();
        }
        let west = json!(world.seen.sides[WEST]);
        run_without_west(&mut world);
        let (_, _, message) = world.says("Unprotected").unwrap();
        assert!(
            !world.gone && message.contains(ABANDON_STANDBY),
            "{message}"
        );

        annotate(&mut world, ABANDON_STANDBY, WEST);
        run_without_west(&mut world);
        let east = &world.seen.sides[EAST];
        assert!(world.gone && world.runs(EAST) && east.resource.is_absent());
        assert!(disks::is_restored(east.vm.present().unwrap()));
        assert!(east.pvcs.values().all(|claim| claim.present().is_some()));
        assert_eq!(json!(world.seen.sides[WEST]), west);
    }
}

#[test]
fn a_standby_that_is_alive_is_not_abandoned() {
    let mut world = deleted();
    annotate(&mut world, ABANDON_STANDBY, WEST);
    assert!(begins(&world, &[WEST]) && !begins(&world, &[EAST, WEST]));
    world.link = true;
    world.agent(EAST);
    assert!(!begins(&world, &[WEST]));
    world.settle();
    assert!(world.gone && world.seen.sides[WEST].vm.is_absent());
}

#[test]
fn abandoning_what_may_be_the_last_replica_needs_a_second_choice() {
    for lacks_claim in [false, true] {
        let mut world = deleted();
        annotate(&mut world, ABANDON_STANDBY, WEST);
        let status = world.seen.request.status.as_mut().unwrap();
        status.last_in_sync_time = None;
        let east = world.side(EAST);
        if lacks_claim {
            east.pvcs.insert("db01-data".into(), Seen::Absent);
        } else if let Seen::Present(resource) = &mut east.resource {
            resource.status.as_mut().unwrap().disk_state = Some(DiskState::Outdated);
        }
        assert!(!begins(&world, &[WEST]));
        annotate(&mut world, GIVE_UP_COPY, "true");
        assert!(begins(&world, &[WEST]));
    }
}

#[test]
fn an_annotation_that_comes_early_or_names_another_cluster_is_removed() {
    for (value, is_early) in [(WEST, true), (EAST, false), ("true", false)] {
        let mut world = deleted();
        if is_early {
            world.seen.request.metadata.deletion_timestamp = None;
        }
        let annotation = ABANDON_STANDBY;
        annotate(&mut world, annotation, value);
        let steps = decide(&world.look(&[WEST]), world.now).steps;
        assert!(steps.contains(&Step::Forget { annotation }), "{value}");
        assert!(!begins(&world, &[WEST]));
    }
}
