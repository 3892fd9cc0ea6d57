//! Requests that come back from a backup or from Git.

use farshore_site_recovery_api::failover_request::FailoverState::*;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;

use super::world::{World, at};

fn annotate(metadata: &mut ObjectMeta, patch: &Value) {
    let all = metadata.annotations.get_or_insert_default();
    for (key, value) in patch["metadata"]["annotations"].as_object().unwrap() {
        match value.as_str() {
            Some(value) => all.insert(key.clone(), value.into()),
            None => all.remove(key),
        };
    }
}

fn remember(world: &mut World) {
    let mirror = world.seen.target.mirror.present().unwrap();
    if let Some(patch) = world.seen.origin().reminder(mirror, world.now) {
        annotate(&mut World::mirror(&mut world.seen.target).metadata, &patch);
    }
}

fn is_refused(mut world: World) -> bool {
    if world.run() == Completed {
        return false;
    }
    assert_eq!(world.condition("Failed").0, "Restored");
    assert!(!world.touched_production());
    true
}

#[test]
fn a_request_from_a_backup_does_not_run_and_a_copy_under_another_name_does() {
    for mut world in [World::new(), World::in_state(StoppingOnSource)] {
        let mark = world.seen.origin().mark().unwrap();
        annotate(&mut world.seen.request.metadata, &mark);
        assert!(!is_refused(world.clone()));
        world.seen.request.metadata.uid = Some("new".into());
        assert_eq!(world.seen.origin().mark(), None);
        assert!(is_refused(world.clone()));
        world.seen.request.status = None;
        world.seen.request.metadata.name = Some("shop-2".into());
        assert!(!is_refused(world));
    }
    let mut unmarked = World::new();
    unmarked.seen.request.metadata.labels =
        Some([("velero.io/restore-name".into(), "r".into())].into());
    assert!(is_refused(unmarked));
}

#[test]
fn a_name_is_refused_once_after_the_hub_was_rebuilt_and_never_before() {
    let mut world = World::new();
    remember(&mut world);
    world.seen.request.metadata.uid = Some("created again".into());
    assert!(!is_refused(world.clone()));
    world.seen.group.as_mut().unwrap().metadata.uid = Some("restored".into());
    assert!(is_refused(world.clone()));
    remember(&mut world);
    assert!(!is_refused(world));
}

#[test]
fn a_mirror_forgets_its_oldest_requests() {
    let mut world = World::new();
    for n in 0..250 {
        world.seen.request.metadata.name = Some(format!("shop-{n}"));
        world.now = at(n);
        remember(&mut world);
    }
    let all = World::mirror(&mut world.seen.target)
        .metadata
        .annotations
        .clone()
        .unwrap();
    assert_eq!(all.len(), 200);
    assert!(
        all.values()
            .min()
            .unwrap()
            .starts_with("2026-01-01T00:00:50Z")
    );
}
