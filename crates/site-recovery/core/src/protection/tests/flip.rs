//! The roles change sides, and what is told of it.

use farshore_common::Seen;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::annotations::FORCE_PRIMARY;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use kube::ResourceExt;
use serde_json::json;

use super::bring_up::story;
use super::world::{EAST, WEST, World, claim, observed, stop_both};
use crate::protection::manifest::disks::OVERWRITTEN;
use crate::protection::pair::role_change::{Next, RoleChange};
use crate::protection::{Side, Step, decide};

#[test]
fn a_brisk_flip_writes_the_status_twice_and_a_slow_one_says_who_is_slow() {
    let mut world = World::new(observed());
    world.settle();
    for source in [WEST, EAST] {
        stop_both(&mut world);
        world.seen.request.spec.source_cluster = source.into();
        let generation = world.seen.request.metadata.generation;
        world.seen.request.metadata.generation = generation.map(|g| g + 1);
        world.status_writes = 0;
        for _ in 0..20 {
            let now = world.now;
            world.reconcile();
            world.now = now + jiff::SignedDuration::from_millis(200);
            for cluster in [EAST, WEST] {
                world.agent(cluster);
                world.kubevirt(cluster);
            }
        }
        assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
        assert_eq!(world.status_writes, 2, "to {source}");
        let status = world.seen.request.status.clone().unwrap();
        assert_eq!(status.source_node, Some(format!("{source}-1")));
    }
    // From here on nobody carries anything out.
    stop_both(&mut world);
    world.seen.request.spec.source_cluster = WEST.into();
    for _ in 0..5 {
        world.reconcile();
    }
    let (_, reason, message) = world.says("Protected").unwrap();
    assert_eq!(reason, "NotSecondary");
    assert!(
        message.contains("DRBD on east is not Secondary"),
        "{message}"
    );
    world.agent(EAST);
    for _ in 0..5 {
        world.reconcile();
    }
    let (_, reason, message) = world.says("Protected").unwrap();
    assert_eq!(reason, "NotPrimary");
    assert!(message.contains("DRBD on west is not Primary"), "{message}");
}

fn short_path(world: &World) -> Option<Next<'_>> {
    let (change, sides) = (
        RoleChange::of(&world.seen.request, false, world.now)?,
        &world.seen.sides,
    );
    change.next(&sides[change.source], &sides[change.target])
}

/// A world whose new epoch has just been stored.
fn flipped() -> World {
    let mut world = World::new(observed());
    world.settle();
    stop_both(&mut world);
    world.seen.request.spec.source_cluster = WEST.into();
    assert_eq!(short_path(&world), None);
    world.act(&decide(&world.seen, world.now), usize::MAX);
    world
}

fn change_resource(world: &mut World, cluster: &str, change: impl FnOnce(&mut DRBDResource)) {
    let Seen::Present(resource) = &mut world.side(cluster).resource else {
        panic!("no DRBDResource")
    };
    change(resource);
}

#[test]
fn the_short_path_writes_what_the_whole_decision_would() {
    let mut world = flipped();
    for expected in [EAST, WEST] {
        let whole = decide(&world.seen, world.now);
        let Some(Next::Patch(cluster, patch)) = short_path(&world) else {
            panic!("no patch for {expected}")
        };
        assert_eq!(cluster, expected);
        assert!(whole.steps.iter().any(|step| {
            matches!(step, Step::PatchResource { cluster: of, basis: crate::protection::Basis::Caches, .. } if of == cluster)
                && step.patch(&world.seen).as_ref() == Some(&patch)
        }));
        world.act(&whole, usize::MAX);
        let agent_has_seen = |world: &mut World, seen| {
            change_resource(world, expected, |resource| {
                resource.metadata.generation = Some(9);
                resource.status.as_mut().unwrap().observed_generation = Some(seen);
            });
        };
        agent_has_seen(&mut world, 8);
        assert_eq!(short_path(&world), Some(Next::Wait));
        // It has answered without the role.
        agent_has_seen(&mut world, 9);
        assert_eq!(short_path(&world), None);
        world.agent(expected);
    }
    assert_eq!(short_path(&world), None);
}

#[test]
fn the_short_path_leaves_what_is_not_routine() {
    let changes: [fn(&mut World); 6] = [
        |w| w.now += jiff::SignedDuration::from_secs(10),
        |w| w.delete(),
        |w| drop((w.seen.request.annotations_mut()).insert(FORCE_PRIMARY.into(), "2".into())),
        |w| w.side(WEST).resource = Seen::Unknown("timeout".into()),
        |w| change_resource(w, WEST, |r| r.spec.role_epoch = 5),
        |w| {
            change_resource(w, EAST, |r| {
                drop(r.annotations_mut().insert(FORCE_PRIMARY.into(), "1".into()))
            })
        },
    ];
    for (nth, change) in changes.into_iter().enumerate() {
        let mut world = flipped();
        assert!(short_path(&world).is_some());
        change(&mut world);
        assert_eq!(short_path(&world), None, "change {nth}");
    }
}

/// `kubectl wait` takes a condition of an older generation for none.
#[test]
fn no_condition_grows_old_when_the_roles_have_moved() {
    let mut world = World::new(observed());
    world.settle();
    stop_both(&mut world);
    world.seen.request.spec.source_cluster = WEST.into();
    world.seen.request.metadata.generation = Some(2);
    world.settle();
    let status = world.seen.request.status.clone().unwrap();
    for condition in &status.conditions {
        assert_eq!(
            condition.observed_generation,
            Some(2),
            "{}",
            condition.type_
        );
    }
    let (_, _, message) = world.says("Validated").unwrap();
    assert!(message.contains("on west can be protected"), "{message}");
}

/// The side that gives way was deleted by hand while the roles moved: there is nothing left that could
/// be Primary, so the VM goes on where it shall run, and the copy is made anew.
#[test]
fn a_flip_whose_old_side_is_gone_goes_on_and_makes_it_anew() {
    let mut world = World::new(observed());
    world.settle();
    stop_both(&mut world);
    world.side(EAST).resource = Seen::Absent;
    world.seen.request.spec.source_cluster = WEST.into();
    // Not while the VM is not seen stopped there.
    for vmi in [Seen::Present(json!({})), Seen::Unknown("timeout".into())] {
        world.side(EAST).vmi = vmi;
        for _ in 0..6 {
            world.reconcile();
            world.agent(WEST);
        }
        assert_ne!(world.role(WEST), Some(Role::Primary));
        let (_, _, message) = world.says("Protected").unwrap();
        assert!(
            message.contains("DRBDResource on east is gone"),
            "{message}"
        );
    }
    world.side(EAST).vmi = Seen::Absent;
    world.settle();
    assert_eq!(world.role(WEST), Some(Role::Primary));
    // Nothing shows any more that west has all of east's writes.
    assert_eq!(world.role(EAST), None);
    world.consent_to_overwrite(EAST);
    world.settle();
    assert_eq!(world.role(EAST), Some(Role::Secondary));
    assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
}

/// The side that shall run the VM was deleted by hand while the roles moved: it is not waited for, and
/// the words lead back to the copy.
#[test]
fn a_flip_whose_new_side_is_gone_says_how_to_go_on() {
    let mut world = World::new(observed());
    world.settle();
    stop_both(&mut world);
    world.seen.request.spec.source_cluster = WEST.into();
    world.reconcile();
    world.side(WEST).resource = Seen::Absent;
    for _ in 0..4 {
        world.reconcile();
        world.agent(EAST);
    }
    assert_eq!(world.phase(), Some(ProtectionPhase::Degraded));
    let (_, reason, message) = world.says("Protected").unwrap();
    assert_eq!(reason, "ResourceMissing");
    assert!(
        message.contains("set spec.sourceCluster to east"),
        "{message}"
    );
    world.seen.request.spec.source_cluster = EAST.into();
    world.settle();
    assert_eq!(world.role(EAST), Some(Role::Primary));
    assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
}

#[test]
fn a_flip_is_told_epoch_by_epoch() {
    let mut world = World::new(observed());
    world.settle();
    stop_both(&mut world);
    world.seen.request.spec.source_cluster = WEST.into();
    let (world, told) = story(world);
    insta::assert_snapshot!(told);
    assert_eq!(world.role(WEST), Some(Role::Primary));
    assert_eq!(world.role(EAST), Some(Role::Secondary));
    assert_eq!(world.phase(), Some(ProtectionPhase::Protected));
}

#[test]
fn a_role_change_has_an_event_only_if_it_is_forced() {
    let mut world = World::new(observed());
    world.settle();
    stop_both(&mut world);
    world.seen.request.spec.source_cluster = WEST.into();
    assert!(decide(&world.seen, world.now).notes.is_empty());
    let marks = world
        .seen
        .request
        .metadata
        .annotations
        .get_or_insert_default();
    marks.insert(
        farshore_site_recovery_api::meta::annotations::FORCE_PRIMARY.into(),
        "2".into(),
    );
    let notes = decide(&world.seen, world.now).notes;
    let told = notes.iter().find(|n| n.reason == "FailingOver").unwrap();
    for part in [
        "Protected → FailingOver",
        "east is not waited for",
        "Promoting the disks on west",
        "role epoch 2",
    ] {
        assert!(told.message.contains(part), "{part}: {}", told.message);
    }
}

#[test]
fn a_flip_is_carried_out_although_the_request_is_being_deleted() {
    let mut world = World::new(observed());
    world.settle();
    stop_both(&mut world);
    world.seen.request.spec.source_cluster = WEST.into();
    world.seen.lock = Seen::Present(crate::activity::Lock::named("move-shop"));
    world.seen.request.metadata.deletion_timestamp = Some(
        k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(world.now),
    );
    world.settle();
    assert!(!world.gone);
    assert_eq!(
        (world.role(EAST), world.role(WEST)),
        (Some(Role::Secondary), Some(Role::Primary))
    );
    world.seen.lock = Seen::Absent;
    world.settle();
    assert!(world.gone, "it goes once the failover has ended");
}

#[test]
fn a_last_edit_is_carried_over_unless_it_needs_an_unchecked_object() {
    for (field, is_carried) in [("hostname", true), ("priorityClassName", false)] {
        let mut world = World::new(observed());
        world.settle();
        stop_both(&mut world);
        let Seen::Present(machine) = &mut world.side(EAST).vm else {
            panic!("no VM")
        };
        machine["spec"]["template"]["spec"][field] = json!("new");
        world.seen.request.spec.source_cluster = WEST.into();
        world.settle();
        let [east, west] = [EAST, WEST].map(|site| world.seen.sides[site].vm.present().unwrap());
        for machine in [east, west] {
            assert_eq!(
                machine["spec"]["template"]["spec"][field] == "new",
                is_carried
            );
        }
        assert_eq!(
            crate::vm::annotation(east, OVERWRITTEN).is_none(),
            is_carried
        );
    }
}

#[test]
fn a_claim_that_was_enlarged_too_late_is_reported_until_the_primary_follows() {
    let mut world = flipped();
    let mut grown = claim("db01-data", "Block");
    grown["spec"]["resources"]["requests"]["storage"] = json!("3Gi");
    grown["status"]["capacity"]["storage"] = json!("3Gi");
    for (site, expected) in [(EAST, Some("EnlargedOnStandby")), (WEST, None)] {
        let grown = Seen::Present(serde_json::from_value(grown.clone()).unwrap());
        world.side(site).pvcs.insert("db01-data".into(), grown);
        world.settle();
        let reason = world.says("ResizePending").map(|it| it.1);
        assert_eq!(reason.as_deref(), expected);
    }
}

#[test]
fn a_resize_that_the_new_primarys_claim_has_missed_asks_for_that_claim() {
    let mut world = flipped();
    world.settle();
    let volumes = &mut world.seen.request.status.as_mut().unwrap().volumes;
    let data = volumes.iter_mut().find(|it| it.pvc == "db01-data").unwrap();
    let real = std::mem::replace(&mut data.size_bytes, 3 << 30);
    let mut grown = claim("db01-data", "Block");
    grown["spec"]["resources"]["requests"]["storage"] = json!("3Gi");
    grown["status"]["capacity"]["storage"] = json!("3Gi");
    let grown = Seen::Present(serde_json::from_value(grown).unwrap());
    world.side(EAST).pvcs.insert("db01-data".into(), grown);
    world.reconcile();
    let volumes = &world.seen.request.status.as_ref().unwrap().volumes;
    let data = volumes.iter().find(|it| it.pvc == "db01-data").unwrap();
    assert_eq!(data.size_bytes, real, "a new standby gets this size");
    let (_, reason, message) = world.says("ResizePending").unwrap();
    assert_eq!(reason, "EnlargedOnStandby");
    assert!(message.contains("raise its request on west"), "{message}");
}

#[test]
fn a_large_group_reports_a_promotion_after_its_starts() {
    let mut world = flipped();
    for cluster in [EAST, WEST] {
        let Some(Next::Patch(_, patch)) = short_path(&world) else {
            panic!("no order for {cluster}")
        };
        change_resource(&mut world, cluster, |resource| {
            resource.spec.role = serde_json::from_value(patch["spec"]["role"].clone()).unwrap();
            resource.spec.role_epoch = patch["spec"]["roleEpoch"].as_i64().unwrap();
        });
        world.agent(cluster);
    }
    let waits = |in_large_group, seconds| {
        let now = world.now + std::time::Duration::from_secs(seconds);
        let change = RoleChange::of(&world.seen.request, in_large_group, now);
        let sides = &world.seen.sides;
        change.and_then(|it| it.next(&sides[WEST], &sides[EAST])) == Some(Next::Wait)
    };
    assert!(!waits(false, 0));
    assert!(waits(true, 0));
    assert!(waits(true, 600));
}

#[test]
fn a_forced_change_in_a_large_group_waits_only_with_its_order_and_while_the_old_site_is_lost() {
    let mut world = flipped();
    let epoch = world.seen.request.status.as_ref().unwrap().role_epoch;
    let epoch = epoch.unwrap();
    (world.seen.request.annotations_mut()).insert(FORCE_PRIMARY.into(), epoch.to_string());
    let lost = Side::unreachable("it has no power");
    let waits = |world: &World, in_large_group, old: &Side| {
        let change = RoleChange::of(&world.seen.request, in_large_group, world.now);
        let next = change.and_then(|it| it.next(&world.seen.sides[WEST], old));
        assert!(!matches!(next, Some(Next::Patch(..))), "{next:?}");
        next.is_some()
    };
    assert!(!waits(&world, true, &lost));
    change_resource(&mut world, WEST, |resource| {
        (resource.spec.role, resource.spec.role_epoch) = (Role::Primary, epoch);
        resource.metadata.generation = Some(100);
    });
    assert!(waits(&world, true, &lost));
    assert!(!waits(&world, false, &lost));
    assert!(!waits(&world, true, &world.seen.sides[EAST]));
    // The agent has seen the order, and could not carry it out.
    change_resource(&mut world, WEST, |resource| {
        resource.status.as_mut().unwrap().observed_generation = Some(100);
    });
    assert!(!waits(&world, true, &lost));
    change_resource(&mut world, WEST, |resource| {
        let status = resource.status.as_mut().unwrap();
        (status.role, status.role_epoch) = (Some(Role::Primary), Some(epoch));
    });
    assert!(waits(&world, true, &lost));
}
