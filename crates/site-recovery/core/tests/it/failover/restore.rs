//! A FailoverRequest that names a recovery point.

use farshore_common::Seen;
use farshore_common::points::{Point, PointReason};
use farshore_site_recovery_api::failover_request::FailoverState::{Completed, Failed};
use farshore_site_recovery_api::failover_request::plan::Line;
use farshore_site_recovery_api::restore::{
    POINT, POINT_INCOMPLETE, POINT_NOT_FOUND, POINT_RESTORED, UNDO_POINT_FAILED,
};
use farshore_site_recovery_core::drbd::restore::MARK;
use farshore_site_recovery_core::failover::Step;
use farshore_site_recovery_core::failover::plan::plan;
use farshore_site_recovery_core::points::contents::Contents;
use farshore_site_recovery_core::points::record::{Disk, State};
use serde_json::json;

use super::world::{World, vms};

fn restoring(change: fn(&mut Contents)) -> World {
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
            let disk = Disk {
                volume: resource.spec.volumes[0].clone(),
                options: Default::default(),
                snapshot: "root".into(),
            };
            let record = json!({"vm": vm, "manifest": {}, "disks": [disk]});
            (vm.clone(), serde_json::from_value(record).unwrap())
        });
    let mut point = Contents {
        config_map: json!({}),
        vms: records.collect(),
        snapshots: [("shop/root".into(), json!({}))].into(),
    };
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
    let without_snapshots: fn(&mut Contents) = |point| point.snapshots.clear();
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
    let mut world = restoring(partial);
    world.seen.request.spec.force = true;
    assert_eq!(world.run(), Completed);
    assert_eq!(marked(&world), ["east", "west"]);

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
        point.vms.get_mut(&vms()[0]).unwrap().disks[0].volume.name = "archive".into();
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
