//! A request whose VM was deleted, and comes back from a recovery point.

use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::annotations::REUSE_STANDBY;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::restore_request::RESTORED_BY;
use kube::ResourceExt;

use super::world::{EAST, WEST, World, observed, side};
use crate::protection::{Step, decide, restored};

fn protected() -> World {
    let mut world = World::new(observed());
    world.settle();
    world
}

fn annotate(world: &mut World, key: &str, value: &str) {
    world
        .seen
        .request
        .annotations_mut()
        .insert(key.into(), value.into());
}

/// What a RestoreRequest does.
fn restore_on_west(world: &mut World) {
    *world.side(WEST) = observed().sides[EAST].clone();
    world.copied = 0;
    world.seen.request.spec.source_cluster = WEST.into();
    annotate(world, RESTORED_BY, "r-1");
}

#[test]
fn only_a_vm_that_is_known_to_be_gone_on_both_sites_leads_to_a_restore() {
    let mut world = protected();
    (*world.side(EAST), *world.side(WEST)) = (side(), side());
    world.seen.group = farshore_common::Seen::Present("shop".into());
    world.act(&decide(&world.look(&[EAST]), world.now), 1);
    assert!(!world.seen.request.is_vm_gone());
    world.settle();
    assert!(world.seen.request.is_vm_gone());
    let (_, reason, message) = world.says("Protected").unwrap();
    assert_eq!(reason, "ResourceMissing");
    assert!(
        message.contains("Run: kubectl dr restore pg/shop "),
        "{message}"
    );

    restore_on_west(&mut world);
    world.settle();
    assert_eq!(
        (world.phase(), world.role(WEST)),
        (Some(ProtectionPhase::Protected), Some(Role::Primary))
    );
    assert!(!restored::is_requested(&world.seen.request));
}

#[test]
fn a_site_that_returns_with_the_earlier_vm_stops_it_and_keeps_its_data() {
    let mut world = protected();
    restore_on_west(&mut world);
    for unreachable in [&[EAST][..], &[EAST], &[EAST], &[], &[]] {
        world.act(&decide(&world.look(unreachable), world.now), usize::MAX);
        world.kubevirt(EAST);
    }
    assert!(world.runs(WEST) && !world.runs(EAST));
    assert_eq!(decide(&world.seen, world.now).steps, []);
    annotate(&mut world, REUSE_STANDBY, "true");
    assert_eq!(
        decide(&world.seen, world.now).steps,
        [Step::DeleteResource {
            cluster: EAST.into()
        }]
    );
}

#[test]
fn the_annotation_does_not_reset_a_pair_that_exists() {
    let mut world = protected();
    let before = world.seen.request.clone();
    annotate(&mut world, RESTORED_BY, "r-1");
    world.settle();
    assert_eq!(world.seen.request.status, before.status);
    assert!(!restored::is_requested(&world.seen.request));
}
