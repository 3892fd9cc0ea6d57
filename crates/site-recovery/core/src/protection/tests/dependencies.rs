//! What a VM refers to beside its disks.

use farshore_common::Seen;
use serde_json::json;

use super::world::{EAST, WEST, World, observed};
use crate::needs;
use crate::protection::{Found, Step, WAITING, decide};

/// A settled pair whose VM refers to these; the standby side has nothing of them.
fn refers(volumes: serde_json::Value) -> World {
    let mut world = World::new(observed());
    world.settle();
    for cluster in [EAST, WEST] {
        let Seen::Present(vm) = &mut world.side(cluster).vm else {
            panic!("no VM")
        };
        let all = vm.pointer_mut("/spec/template/spec/volumes").unwrap();
        let more = volumes.as_array().unwrap().iter().cloned();
        all.as_array_mut().unwrap().extend(more);
    }
    let vm = world.seen.sides[EAST].vm.present().unwrap().clone();
    for need in needs::of(&vm) {
        let found = Found {
            version: "a/1".into(),
            copied_from: None,
            digest: None,
            metadata: None,
        };
        world
            .side(EAST)
            .needs
            .insert(need.title(), Seen::Present(found));
        world.side(WEST).needs.insert(need.title(), Seen::Absent);
    }
    world
}

fn copies(world: &World) -> Vec<(String, String)> {
    let steps = decide(&world.seen, world.now).steps;
    let copied = |step| match step {
        Step::CopyNeed { need, origin, .. } => Some((need.title(), origin.unwrap_or_default())),
        _ => None,
    };
    steps.into_iter().filter_map(copied).collect()
}

#[test]
fn what_the_standby_lacks_is_told_until_it_is_there() {
    let mut world = refers(json!([{"name": "a", "secret": {"secretName": "keys"}}]));
    world.seen.request.spec.copy_dependencies = false;
    let decision = decide(&world.seen, world.now);
    let told: Vec<&str> = decision.notes.iter().map(|n| n.reason.as_str()).collect();
    assert_eq!(told, ["DependenciesMissing"]);
    assert!(copies(&world).is_empty(), "nobody asked for copies");
    world.settle();
    let (status, _, message) = world.says("DependenciesMissing").unwrap();
    assert_eq!(status, "True");
    insta::assert_snapshot!("dependencies_missing", message);
    let decision = decide(&world.seen, world.now);
    assert!(decision.notes.is_empty());
    assert_eq!(decision.requeue, Some(WAITING));

    // A cluster that does not answer takes nothing back.
    let key = "Secret shop/keys".to_owned();
    let unknown = Seen::Unknown("no answer".into());
    world.side(WEST).needs.insert(key.clone(), unknown);
    world.settle();
    assert!(world.says("DependenciesMissing").is_some());

    let made = Found {
        version: "b/1".into(),
        copied_from: None,
        digest: None,
        metadata: None,
    };
    world.side(WEST).needs.insert(key, Seen::Present(made));
    world.settle();
    assert!(world.says("DependenciesMissing").is_none());
}

#[test]
fn an_image_that_the_standbys_internal_registry_lacks_is_missing_and_not_copied() {
    let image = format!("{}:5000/os/tools", farshore_common::internal_registry::HOST);
    let mut world = refers(json!([{"name": "a", "containerDisk": {"image": image}}]));
    assert!(copies(&world).is_empty());
    world.settle();
    let (_, _, message) = world.says("DependenciesMissing").unwrap();
    assert!(message.contains(&format!("cluster west has no image {image}")));
}

#[test]
fn a_vm_starts_without_what_is_optional() {
    let volumes = json!([{"name": "a", "configMap": {"name": "conf", "optional": true}}]);
    let mut world = refers(volumes);
    world.seen.request.spec.copy_dependencies = false;
    world.settle();
    assert!(world.says("DependenciesMissing").is_none());
}

#[test]
fn copies_follow_their_original_and_what_somebody_else_made_is_left_alone() {
    let mut world = refers(json!([
        {"name": "a", "secret": {"secretName": "keys"}},
        {"name": "b", "serviceAccount": {"serviceAccountName": "db"}},
    ]));
    world.seen.request.spec.copy_networking = Some(false);
    let title = "Secret shop/keys".to_owned();
    assert_eq!(copies(&world), [(title.clone(), "east/a/1".into())]);
    world.settle();
    let (_, _, message) = world.says("DependenciesMissing").unwrap();
    assert!(
        message.contains("ServiceAccount shop/db") && !message.contains("Secret"),
        "{message}"
    );
    assert!(copies(&world).is_empty());

    let changed = |copied_from| {
        Seen::Present(Found {
            version: "a/2".into(),
            copied_from,
            digest: None,
            metadata: None,
        })
    };
    world.side(EAST).needs.insert(title.clone(), changed(None));
    assert_eq!(copies(&world), [(title.clone(), "east/a/2".into())]);
    world.side(WEST).needs.insert(title, changed(None));
    assert!(copies(&world).is_empty(), "it is somebody's own");
}

#[test]
fn an_original_follows_its_copy_unless_it_has_changed_itself() {
    let mut world = refers(json!([{"name": "a", "secret": {"secretName": "keys"}}]));
    world.seen.request.spec.copy_networking = Some(false);
    let title = "Secret shop/keys".to_owned();
    let found = |version: &str, copied_from: Option<&str>, digest: &str| {
        Seen::Present(Found {
            version: version.into(),
            copied_from: copied_from.map(Into::into),
            digest: Some(digest.into()),
            metadata: None,
        })
    };
    let copy = found("c/2", Some("west/o/1"), "new");
    world.side(EAST).needs.insert(title.clone(), copy);
    let original = found("o/1", None, "old");
    world.side(WEST).needs.insert(title.clone(), original);
    assert_eq!(copies(&world), [(title.clone(), String::new())]);

    let changed = found("o/2", None, "theirs");
    world.side(WEST).needs.insert(title, changed);
    assert!(copies(&world).is_empty());
    world.settle();
    let (status, reason, message) = world.says("Recoverable").unwrap();
    assert_eq!((&*status, &*reason), ("False", "DependenciesDiffer"));
    assert!(message.contains("Secret shop/keys"), "{message}");
    let accepted = ("farshore.io/accept".into(), "Secret/keys".into());
    world.seen.request.metadata.annotations = Some([accepted].into());
    world.settle();
    assert_eq!(world.says("Recoverable").unwrap().0, "True");
}

#[test]
fn every_missing_dependency_is_named() {
    let secret =
        |n: u8| json!({"name": format!("v{n}"), "secret": {"secretName": format!("s{n}")}});
    let mut world = refers((0..5).map(secret).collect());
    world.seen.request.spec.copy_dependencies = false;
    world.settle();
    for type_ in ["DependenciesMissing", "Recoverable"] {
        let (_, _, message) = world.says(type_).unwrap();
        assert!(
            (0..5).all(|n| message.contains(&format!("shop/s{n}"))),
            "{message}"
        );
    }
}

#[test]
fn labels_go_back_to_an_original_only_from_a_copy_that_was_made_with_them() {
    let mut world = refers(json!([{"name": "a", "secret": {"secretName": "keys"}}]));
    let title = "Secret shop/keys".to_owned();
    let mut written = |primary: (Option<&str>, Option<&str>), standby| {
        for (cluster, (copied_from, metadata)) in [(EAST, primary), (WEST, standby)] {
            let found = Found {
                version: "a/1".into(),
                copied_from: copied_from.map(Into::into),
                digest: None,
                metadata: metadata.map(Into::into),
            };
            world
                .side(cluster)
                .needs
                .insert(title.clone(), Seen::Present(found));
        }
        Vec::from_iter(copies(&world).into_iter().map(|(_, origin)| origin))
    };
    let original = (None, Some("old"));
    assert_eq!(written(original, (Some("east/a/1"), None)), ["east/a/1"]);
    assert_eq!(written((Some("west/a/1"), Some("new")), original), [""]);
    assert!(written((Some("west/a/1"), None), original).is_empty());
    assert!(
        written((Some("west/a/0"), Some("new")), original).is_empty(),
        "both were changed"
    );
}
