//! Which claims the hub lets a standby overwrite, and which it deletes.

use farshore_common::Seen;
use farshore_common::storage::Volume;
use farshore_common::storage::mark::{self, Mark, Role};
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, from_value, json};

use super::world::{EAST, WEST, World, claim, observed};
use crate::binding;

const ROOT: &str = "db01-root";

fn settled() -> World {
    let mut world = World::new(observed());
    world.settle();
    world
}

fn marked(world: &World, role: Role) -> Value {
    let resource = world.resource(EAST).unwrap().metadata.name.as_ref();
    json!(binding::mark(resource.unwrap(), role).annotations())
}

fn root<'a>(world: &'a mut World, cluster: &str) -> Option<&'a mut ObjectMeta> {
    match world.side(cluster).pvcs.get_mut(ROOT)? {
        Seen::Present(claim) => Some(&mut claim.metadata),
        _ => None,
    }
}

fn put_on_west(world: &mut World, annotations: &Value) {
    let mut found = claim(ROOT, "Block");
    found["metadata"]["uid"] = json!("c1");
    found["metadata"]["annotations"] = annotations.clone();
    let found = Seen::Present(from_value(found).unwrap());
    world.side(WEST).pvcs.insert(ROOT.into(), found);
}

fn annotate(world: &mut World, key: &str, value: &str) {
    let all = &mut world.seen.request.metadata.annotations;
    all.get_or_insert_default().insert(key.into(), value.into());
}

#[test]
fn a_standby_is_recreated_only_on_a_claim_that_was_its_replica_or_has_a_consent() {
    let [primary, standby] = [Role::Primary, Role::Standby].map(|it| marked(&settled(), it));
    for (annotations, is_taken) in [
        (json!({}), false),
        (primary, false),
        (standby, true),
        (json!({mark::OVERWRITE: "c1"}), true),
    ] {
        let mut world = settled();
        // It was for the claims of its time.
        annotate(&mut world, annotations::REUSE_STANDBY, "true");
        put_on_west(&mut world, &annotations);
        world.side(WEST).resource = Seen::Absent;
        world.reconcile();
        assert_eq!(world.resource(WEST).is_some(), is_taken, "{annotations}");
        let (_, _, message) = world.says("Protected").unwrap();
        assert_eq!(
            message.contains("farshore.io/overwrite=c1"),
            !is_taken,
            "{message}"
        );
    }
}

#[test]
fn a_reused_claim_has_the_mark_while_it_is_protected() {
    let mut world = World::new(observed());
    put_on_west(&mut world, &json!({}));
    annotate(&mut world, annotations::REUSE_STANDBY, "true");
    let role = |world: &mut World| Mark::read(&*root(world, WEST).unwrap()).map(|it| it.role);
    world.settle();
    assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
    assert_eq!(role(&mut world), Some(Role::Standby));
    world.delete();
    world.settle();
    assert!(world.gone);
    assert_eq!(role(&mut world), None);
}

#[test]
fn a_vm_or_claim_of_another_engine_is_refused() {
    let of_testudo = json!({mark::OWNER: "testudo/shop", mark::OVERWRITE: "c1"});
    let ramen = json!({"ramendr.openshift.io/owner-name": "shop"});
    let mut worlds: [World; 3] = std::array::from_fn(|_| World::new(observed()));
    root(&mut worlds[0], EAST).unwrap().labels = from_value(ramen.clone()).unwrap();
    put_on_west(&mut worlds[1], &of_testudo);
    if let Seen::Present(machine) = &mut worlds[2].side(EAST).vm {
        machine["metadata"]["labels"] = ramen;
    }
    for (mut world, engine) in worlds.into_iter().zip(["Ramen", "Testudo", "Ramen"]) {
        annotate(&mut world, annotations::REUSE_STANDBY, "true");
        for _ in 0..6 {
            world.reconcile();
        }
        let (_, _, message) = world.says("Validated").unwrap();
        assert!(
            message.contains(&format!("is protected by {engine}")),
            "{message}"
        );
        assert!(world.resource(EAST).is_none());
    }
}

#[test]
fn a_replica_on_the_primarys_storage_is_never_attached() {
    let mut world = World::new(observed());
    for cluster in [EAST, WEST] {
        let folder = json!({"metadata": {"name": cluster}, "spec": {"nfs": {"server": "filer", "path": "/shop/db01-root"}}});
        let folder: Volume = from_value(folder).unwrap();
        world.side(cluster).volumes.insert(ROOT.into(), folder);
    }
    for _ in 0..20 {
        world.reconcile();
        for cluster in [EAST, WEST] {
            world.agent(cluster);
            world.kubevirt(cluster);
        }
    }
    let (_, _, message) = world.says("Protected").unwrap();
    assert!(
        message.contains("storage that production uses"),
        "{message}"
    );
    assert!(world.seen.sides[WEST].options().staged && world.runs(EAST));
}

#[test]
fn unprotecting_keeps_a_former_primary_that_an_unplanned_failover_has_left() {
    for (role, has_consent, stays) in [
        (Role::Primary, false, true),
        (Role::Primary, true, false),
        (Role::Standby, false, false),
    ] {
        let mut world = settled();
        let mark = from_value(marked(&world, role)).unwrap();
        root(&mut world, WEST).unwrap().annotations = mark;
        annotate(&mut world, annotations::FORCE_PRIMARY, "1");
        if has_consent {
            annotate(&mut world, annotations::GIVE_UP_COPY, "true");
        }
        world.delete();
        world.settle();
        assert!(world.gone);
        assert_eq!(
            root(&mut world, WEST).is_some(),
            stays,
            "{role:?} {has_consent}"
        );
    }
}
