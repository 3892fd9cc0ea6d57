//! A FailoverRequest that names a recovery point.

use std::sync::Arc;

use farshore_common::Seen;
use farshore_common::points::{Point, PointReason};
use farshore_site_recovery_api::failover_request::FailoverState::{Completed, Failed};
use farshore_site_recovery_api::failover_request::plan::Line;
use farshore_site_recovery_api::restore::{
    POINT, POINT_INCOMPLETE, POINT_NOT_FOUND, POINT_RESTORED, UNDO_POINT_FAILED,
};
use farshore_site_recovery_core::drbd::restore::{ANNOTATION, MARK, Restore};
use farshore_site_recovery_core::failover::Step;
use farshore_site_recovery_core::failover::plan::plan;
use farshore_site_recovery_core::points::contents::{Contents, RESTORE_FROM};
use farshore_site_recovery_core::points::record::{Snapshot, State};
use farshore_site_recovery_core::points::restorable::Site;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::json;

use super::world::{World, vms};

/// A claim that was created at this hour. The point is from noon.
fn claim_from(hour: u8, restore_from: &str) -> Seen<ObjectMeta> {
    let metadata = json!({"creationTimestamp": format!("2026-01-01T{hour}:00:00Z"), "annotations": {RESTORE_FROM: restore_from}});
    Seen::Present(serde_json::from_value(metadata).unwrap())
}

fn restoring(change: impl FnOnce(&mut Contents)) -> World {
    let mut world = World::new();
    let seen = &mut world.seen;
    seen.request.metadata.annotations = Some([(POINT.into(), "noon".into())].into());
    let status = seen.group.as_mut().unwrap().status.get_or_insert_default();
    status.recovery_points = vec![Point::new(
        "noon",
        world.now,
        PointReason::Scheduled,
        "west",
    )];
    let records = World::resources(&mut seen.target)
        .iter()
        .map(|(vm, resource)| {
let data = json!({"source": {"snapshot": Snapshot::default()}, "volume": "pv", "bytes": 1, "location": {"storageClass": "fast"}, "takenAt": "2026-01-01T12:00:00Z"});
let disk = json!({"volume": resource.spec.volumes[0], "options": {}, "snapshot": "root", "data": data});
            let record = json!({"vm": vm, "manifest": {}, "disks": [disk]});
            (vm.clone(), serde_json::from_value(record).unwrap())
        });
    let node = json!({"status": {"conditions": [{"type": "Ready", "status": "True"}]}});
    let mut point = Contents {
        config_map: json!({}),
        vms: records.collect(),
        damaged: Default::default(),
        site: Site {
            nodes: vec![Arc::new(serde_json::from_value(node).unwrap())],
            classes: ["fast".into()].into(),
        },
        claims: Default::default(),
    };
    for record in point.vms.values() {
        let path = format!("shop/{}", record.disks[0].volume.pvc_name);
        point.claims.insert(path, vec![claim_from(11, "")]);
    }
    change(&mut point);
    seen.point = Seen::Present(point);
    world
}

/// The cluster of each write that marks disks as half restored.
fn marked(world: &World) -> Vec<&str> {
    let all = world.trace.iter().filter_map(|step| match step {
        Step::Annotate { cluster, patch, .. }
            if patch["metadata"]["annotations"][MARK].is_string() =>
        {
            Some(cluster.as_str())
        }
        _ => None,
    });
    all.collect()
}

#[test]
fn the_plan_names_the_loss_and_the_standby_is_marked_first() {
    let mut world = restoring(|_| {});
    let planned = plan(&world.seen, world.now);
    let lines = planned.lines(&world.seen);
    let has = |kind: Line| lines.iter().any(|line| Line::from(line) == kind);
    assert!(has(Line::Risk) && !has(Line::NoRisk), "{lines:#?}");
    assert_eq!((planned.ends, world.run()), (Completed, Completed));
    assert_eq!(marked(&world), ["east", "east", "west", "west"]);
    assert!(world.status().undo_point.is_some());
}

#[test]
fn a_point_that_does_not_fit_stops_nothing_and_force_accepts_only_a_partial_one() {
    let partial: fn(&mut Contents) = |point| drop(point.vms.pop_last());
    let without_snapshots: fn(&mut Contents) = |point| point.damaged.extend(vms());
    let larger: fn(&mut Contents) = |point| {
        point.vms.get_mut(&vms()[0]).unwrap().disks[0]
            .volume
            .size_bytes += 1
    };
    for (change, force) in [(partial, false), (without_snapshots, true), (larger, true)] {
        let mut world = restoring(change);
        world.seen.request.spec.force = force;
        assert_eq!((world.run(), world.touched_production()), (Failed, false));
        assert_eq!(world.condition("Complete").0, POINT_INCOMPLETE);
    }
    let replaced: fn(&mut Contents) = |point| {
        point.vms.get_mut(&vms()[0]).unwrap().disks[0]
            .volume
            .pvc_name = "earlier".into();
    };
    for change in [partial, replaced] {
        let mut world = restoring(change);
        world.seen.request.spec.force = true;
        assert_eq!(world.run(), Completed);
        assert_eq!(marked(&world), ["east", "west"]);
    }

    let mut expired = restoring(|_| {});
    expired.seen.point = Seen::Absent;
    assert_eq!(
        (expired.run(), expired.touched_production()),
        (Failed, false)
    );
    assert_eq!(expired.condition("Complete").0, POINT_NOT_FOUND);
}

#[test]
fn the_plan_names_a_disk_that_has_been_removed() {
    let mut world = restoring(|point| {
        let then = &mut point.vms.get_mut(&vms()[0]).unwrap().disks[0].volume;
        (then.name, then.pvc_name) = ("archive".into(), "archive".into());
    });
    world.seen.request.spec.force = true;
    let told = world.plan();
    assert!(told.contains("archive"), "{told}");
}

#[test]
fn nothing_is_written_without_an_undo_point_and_nothing_stopped_if_that_is_foreseen() {
    for is_late in [false, true] {
        let mut world = restoring(|_| {});
        while is_late && !world.touched_production() && !world.ended() {
            world.settle();
            world.round();
            world.pass(std::time::Duration::from_secs(1));
        }
        world.seen.undo_point = Seen::Present(State::Failed(Default::default()));
        assert_eq!((world.run(), world.touched_production()), (Failed, is_late));
        assert_eq!(world.condition("Complete").0, UNDO_POINT_FAILED);
        assert_eq!(marked(&world), Vec::<&str>::new());
    }
}

#[test]
fn a_restore_stays_one_when_its_annotation_is_removed() {
    let mut world = restoring(|_| {});
    world.round();
    world.seen.request.metadata.annotations = None;
    assert_eq!(world.run(), Completed);
    assert_eq!(world.condition(POINT_RESTORED).0, POINT_RESTORED);
}

#[test]
fn a_point_is_written_only_to_the_claim_that_it_was_taken_of_or_with_consent() {
    let (old, new) = (|| claim_from(11, ""), || claim_from(13, ""));
    let lost = Seen::Unknown("unreachable".into());
    // Whether the claim has another name, that claim on both sites, and whether it is written.
    for (is_renamed, claims, is_written) in [
        (false, [new(), old()], true),
        (false, [new(), new()], false),
        (false, [new(), lost], false),
        (false, [claim_from(13, "noon"), new()], true),
        (false, [claim_from(13, "dawn"), new()], false),
        (true, [old(), old()], false),
        (true, [claim_from(11, "noon"), old()], true),
    ] {
        let end = if is_written { Completed } else { Failed };
        for force in [false, true] {
            let mut world = restoring(|point| {
                point
                    .claims
                    .values_mut()
                    .for_each(|it| *it = claims.to_vec());
                if is_renamed {
                    for record in point.vms.values_mut() {
                        record.disks[0].volume.pvc_name = "earlier".into();
                    }
                }
            });
            world.seen.request.spec.force = force;
            assert_eq!(world.run(), end, "{claims:?} {force}");
            assert_eq!(world.touched_production(), end == Completed);
            assert_eq!(!marked(&world).is_empty(), is_written, "{claims:?} {force}");
        }
    }
}

#[test]
fn a_claim_that_is_replaced_during_a_restore_ends_it_before_anything_is_written() {
    let mut world = restoring(|_| {});
    while !world.touched_production() && !world.ended() {
        world.settle();
        world.round();
        world.pass(std::time::Duration::from_secs(1));
    }
    let resources = World::resources(&mut world.seen.target);
    let resource = Arc::make_mut(resources.get_mut(&vms()[0]).unwrap());
    let uids = &mut resource.status.as_mut().unwrap().backing_uids;
    uids.insert(resource.spec.volumes[0].pvc_name.clone(), "another".into());
    assert_eq!(world.run(), Failed);
    assert_eq!(world.condition("Complete").0, POINT_INCOMPLETE);
    assert_eq!(marked(&world), Vec::<&str>::new());
}

#[test]
fn an_order_of_release_0_2_is_carried_out_unless_its_index_has_another_claim() {
    let mut world = World::new();
    let mut resource = (*World::resources(&mut world.seen.source)[&vms()[0]]).clone();
    let disk = json!({"index": 0, "volume": resource.spec.volumes[0], "snapshot": "root", "claimBytes": 1, "offset": 0});
    let order = json!({"request": "r", "point": "noon", "phase": "Writing", "until": world.now, "disks": [disk]});
    resource.metadata.annotations = Some(
        [
            (ANNOTATION.into(), order.to_string()),
            (MARK.into(), "noon".into()),
        ]
        .into(),
    );
    assert!(Restore::active(&resource, world.now).is_some());
    resource.spec.volumes[0].pvc_name = "archive".into();
    assert_eq!(Restore::active(&resource, world.now), None);
}
