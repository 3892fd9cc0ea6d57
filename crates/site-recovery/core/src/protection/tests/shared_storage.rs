//! A pair that replicates already, and whose sides turn out to be one file.

use farshore_common::Seen;
use farshore_common::storage::address::SEPARATE_STORAGE;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::annotations::{FORCE_PRIMARY, RESOLVE_SPLIT_BRAIN};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use serde_json::{from_value, json};

use super::world::{EAST, WEST, World, observed};
use crate::points::reclaim;
use crate::protection::{Step, decide};

const ROOT: &str = "db01-root";

/// Puts the root disk of both sites into one folder.
pub(super) fn share(world: &mut World) {
    for cluster in [EAST, WEST] {
        let spec = json!({"persistentVolumeReclaimPolicy": "Delete", "nfs": {"server": "filer", "path": "/shop/root"}});
        let folder = from_value(json!({"metadata": {"name": cluster}, "spec": spec})).unwrap();
        let side = world.side(cluster);
        side.volumes.insert(ROOT.into(), folder);
        side.has_all_volumes = true;
    }
}

fn shared() -> World {
    let mut world = World::new(observed());
    world.settle();
    share(&mut world);
    world.settle();
    world
}

fn annotate(world: &mut World, key: &str, value: &str) {
    let all = &mut world.seen.request.metadata.annotations;
    all.get_or_insert_default().insert(key.into(), value.into());
}

#[test]
fn it_stays_connected_and_is_not_recoverable_until_the_storage_is_declared_separate() {
    let mut world = shared();
    assert_eq!(world.says("Protected").unwrap().1, "SharedStorage");
    assert_eq!(world.says("Recoverable").unwrap().0, "False");
    assert_eq!(world.says("Connected").unwrap().0, "True");
    assert!(world.says("SharedStorage").unwrap().2.contains(ROOT));
    assert!(world.seen.sides[WEST].options().shares_storage);

    let volume = world.side(WEST).volumes.get_mut(ROOT).unwrap();
    volume.metadata.annotations = Some([(SEPARATE_STORAGE.into(), "true".into())].into());
    world.settle();
    assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
    assert_eq!(world.says("SharedStorage"), None);
    assert!(!world.seen.sides[WEST].options().shares_storage);
}

#[test]
fn the_finding_outlasts_a_site_and_blocks_no_unplanned_failover() {
    let mut world = shared();
    for cluster in [EAST, WEST] {
        world.side(cluster).volumes.clear();
        world.side(cluster).has_all_volumes = false;
    }
    world.seen.request.spec.source_cluster = WEST.into();
    annotate(&mut world, FORCE_PRIMARY, "2");
    for _ in 0..5 {
        let decision = decide(&world.look(&[EAST]), world.now);
        world.act(&decision, usize::MAX);
        world.agent(WEST);
    }
    assert_eq!(world.role(WEST), Some(Role::Primary));
    assert_eq!(world.says("SharedStorage").unwrap().0, "True");
}

#[test]
fn its_standby_is_not_recreated() {
    let mut gone = shared();
    gone.side(WEST).resource = Seen::Absent;
    gone.reconcile();
    assert!(gone.resource(WEST).is_none());
    assert_eq!(gone.says("Protected").unwrap().1, "SharedStorage");

    let mut bypassed = shared();
    bypassed.seen.request.status.as_mut().unwrap().bypassed = true;
    annotate(&mut bypassed, RESOLVE_SPLIT_BRAIN, EAST);
    let steps = decide(&bypassed.seen, bypassed.now).steps;
    let deletes = |step: &Step| matches!(step, Step::DeleteResource { .. });
    assert!(!steps.iter().any(deletes), "{steps:?}");
}

#[test]
fn unprotecting_retains_the_volume_before_it_deletes_the_standbys_claim() {
    let mut world = shared();
    world.delete();
    world.settle();
    assert!(world.gone);
    let west = &world.seen.sides[WEST];
    assert!(west.pvcs[ROOT].is_absent());
    let policy = &west.volumes[ROOT].spec.persistent_volume_reclaim_policy;
    assert_eq!(policy, "Retain");
}

#[test]
fn a_volume_that_a_point_retains_stays_retained_after_that_point() {
    let mut world = shared();
    let volume = world.side(WEST).volumes.get_mut(ROOT).unwrap();
    volume.spec.persistent_volume_reclaim_policy = "Retain".into();
    volume.metadata.annotations = Some([(reclaim::OWN_POLICY.into(), "Delete".into())].into());
    world.delete();
    world.settle();
    assert!(world.gone);
    let volume = &world.seen.sides[WEST].volumes[ROOT];
    assert_eq!(reclaim::policy_of(volume), "Retain");
}
