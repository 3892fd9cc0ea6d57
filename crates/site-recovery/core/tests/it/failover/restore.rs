//! A FailoverRequest that names a recovery point.

use std::sync::Arc;

use farshore_common::Seen;
use farshore_common::hold::{HOLD_UNTIL, NO_ROLLBACK};
use farshore_common::points::{Point, PointReason};
use farshore_site_recovery_api::FailoverRequest;
use farshore_site_recovery_api::drbd::DiskState;
use farshore_site_recovery_api::failover_request::FailoverState::{
    Completed, Failed, Pending, Validating,
};
use farshore_site_recovery_api::failover_request::FailoverType;
use farshore_site_recovery_api::failover_request::plan::Line;
use farshore_site_recovery_api::meta::annotations::INTERRUPTED;
use farshore_site_recovery_api::protection_group::DesiredState::{Running, Stopped};
use farshore_site_recovery_api::restore::{
    FAILED_BACK, POINT, POINT_INCOMPLETE, POINT_NOT_FOUND, POINT_RESTORED, RESTORE_VMS,
    SKIP_UNDO_POINT,
};
use farshore_site_recovery_core::drbd::restore::{MARK, Phase, Restore, STANDBY_PREDATES_RESTORE};
use farshore_site_recovery_core::failover::plan::plan;
use farshore_site_recovery_core::failover::{Step, turn, way_back};
use farshore_site_recovery_core::points::contents::{Contents, RESTORE_FROM};
use farshore_site_recovery_core::points::record::Snapshot;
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

fn annotate(world: &mut World, key: &str, value: &str) {
    let all = world
        .seen
        .request
        .metadata
        .annotations
        .get_or_insert_default();
    all.insert(key.into(), value.into());
}

fn until_the_stop(world: &mut World) {
    while !world.touched_production() && !world.ended() {
        world.settle();
        world.round();
        world.pass(std::time::Duration::from_secs(1));
    }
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
fn the_plan_names_the_loss_and_the_standby_is_left_alone() {
    let mut world = restoring(|_| {});
    let planned = plan(&world.seen, world.now);
    let lines = planned.lines(&world.seen);
    let has = |kind: Line| lines.iter().any(|line| Line::from(line) == kind);
    assert!(has(Line::Risk) && !has(Line::NoRisk), "{lines:#?}");
    assert_eq!((planned.ends, world.run()), (Completed, Completed));
    assert_eq!(marked(&world), ["west", "west"]);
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
        let group = world.seen.group.as_mut().unwrap();
        group.status.as_mut().unwrap().recovery_points[0].partial = true;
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
        assert_eq!(marked(&world), ["west"]);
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
fn the_vms_that_are_left_out_are_named_and_need_no_force() {
    let [first, second] = [0, 1].map(|at| vms()[at].to_string());
    let mut changed = restoring(|point| {
        let (mut vm, record) = point.vms.pop_last().unwrap();
        vm.name = "ledger".into();
        point.vms.insert(vm, record);
    });
    let mut selected = restoring(|_| {});
    annotate(&mut selected, RESTORE_VMS, &first);
    annotate(&mut selected, SKIP_UNDO_POINT, "true");
    for (world, named) in [
        (&mut changed, "--point noon --vm shop/ledger"),
        (&mut selected, "not selected"),
    ] {
        let planned = world.plan();
        assert_eq!(world.run(), Completed);
        assert_eq!(marked(world), ["west"]);
        for told in [planned, world.status().message.unwrap()] {
            assert!(
                told.contains(named) && told.contains(&format!("data: {second}")),
                "{told}"
            );
        }
    }
    assert_eq!(selected.status().undo_point, None);
    for wrong in ["", "db01", "shop/unknown"] {
        let mut world = restoring(|_| {});
        annotate(&mut world, RESTORE_VMS, wrong);
        assert_eq!((world.run(), world.touched_production()), (Failed, false));
    }
}

#[test]
fn the_deadline_counts_from_the_release_also_if_the_target_is_lost() {
    let mut world = restoring(|_| {});
    until_the_stop(&mut world);
    annotate(&mut world, HOLD_UNTIL, "9999-01-01T00:00:00Z");
    for _ in 0..6 {
        world.settle();
        world.round();
    }
    let while_held = world.status().deadline.unwrap().0;
    world.seen.target.resources = Seen::Unknown("unreachable".into());
    annotate(&mut world, HOLD_UNTIL, "");
    world.round();
    assert!(world.status().deadline.unwrap().0 < while_held);
}

#[test]
fn without_rollback_the_group_stays_stopped_until_the_next_restore() {
    let desired = |world: &World| world.seen.group.as_ref().unwrap().spec.desired_state;
    for (hold, end) in [
        ("9999-12-30T22:00:00Z", Stopped),
        ("2000-01-01T00:00:00Z", Running),
    ] {
        let mut world = restoring(|_| {});
        annotate(&mut world, NO_ROLLBACK, "true");
        until_the_stop(&mut world);
        annotate(&mut world, HOLD_UNTIL, hold);
        for _ in 0..3 {
            world.settle();
            world.round();
        }
        world.seen.request.spec.abort = true;
        assert_eq!((world.run(), desired(&world)), (Failed, end));
        assert_eq!(world.status().rolled_back, Some(end == Running));
        assert_eq!(
            World::mirror(&mut world.seen.source).spec.desired_state,
            end
        );
    }
    for (mark, end) in [("restore", Running), ("", Stopped)] {
        let mut world = restoring(|_| {});
        let group = world.seen.group.as_mut().unwrap();
        group.spec.desired_state = Stopped;
        group.metadata.annotations = Some([(INTERRUPTED.into(), mark.into())].into());
        assert_eq!((world.run(), desired(&world)), (Completed, end));
        assert_eq!(
            World::mirror(&mut world.seen.target).spec.desired_state,
            end
        );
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
    until_the_stop(&mut world);
    let resources = World::resources(&mut world.seen.target);
    let resource = Arc::make_mut(resources.get_mut(&vms()[0]).unwrap());
    let uids = &mut resource.status.as_mut().unwrap().backing_uids;
    uids.insert(resource.spec.volumes[0].pvc_name.clone(), "another".into());
    assert_eq!(world.run(), Failed);
    assert_eq!(world.condition("Complete").0, POINT_INCOMPLETE);
    assert_eq!(marked(&world), Vec::<&str>::new());
}

#[test]
fn a_failover_to_the_data_that_a_restore_has_replaced_needs_force_or_a_point() {
    for (mut world, force, end) in [
        (World::new(), false, Failed),
        (World::new(), true, Completed),
        (restoring(|_| {}), false, Completed),
    ] {
        let spec = &mut world.seen.request.spec;
        (spec.failover_type, spec.force) = (FailoverType::Unplanned, force);
        let condition = json!({"type": STANDBY_PREDATES_RESTORE, "status": "True", "reason": "", "message": "", "lastTransitionTime": world.now});
        let status = Arc::make_mut(&mut world.seen.members[0])
            .status
            .as_mut()
            .unwrap();
        status
            .conditions
            .push(serde_json::from_value(condition).unwrap());
        assert_eq!(world.run(), end);
    }
}

#[test]
fn an_order_that_no_agent_can_carry_out_is_withdrawn_when_the_request_ends() {
    let mut world = restoring(|_| {});
    while marked(&world).is_empty() && !world.ended() {
        world.settle();
        world.round();
    }
    for resource in World::each_resource(&mut world.seen.target) {
        let stuck = resource.spec.restore.as_mut().unwrap();
        stuck.reach(Phase::Readable);
        stuck.agent.error = Some("no metadata".into());
        resource.metadata.annotations = Some([(MARK.into(), "noon".into())].into());
    }
    world.seen.request.spec.abort = true;
    assert_eq!(world.run(), Failed);
    let unmarks = |step: &&Step| matches!(step, Step::Annotate { patch, .. } if patch["metadata"]["annotations"].get(MARK) == Some(&json!(null)));
    assert_eq!(world.trace.iter().filter(unmarks).count(), 2);
}

#[test]
fn a_restore_over_half_restored_disks_keeps_them_in_a_partial_undo_point() {
    let mut world = restoring(|_| {});
    let resources = World::resources(&mut world.seen.target);
    let first = Arc::make_mut(resources.get_mut(&vms()[0]).unwrap());
    let all = first.metadata.annotations.get_or_insert_default();
    all.insert(MARK.into(), "dawn".into());
    assert_eq!(world.run(), Completed);
    assert!(world.status().undo_point.is_some());
    for resource in World::each_resource(&mut world.seen.target) {
        let order = Restore::of(resource).unwrap().order.unwrap();
        assert!(order.keeps_disks && order.is_partial);
    }
}

#[test]
fn shared_storage_blocks_only_a_restore_that_promises_an_undo_point() {
    let mut waived = restoring(|_| {});
    annotate(&mut waived, SKIP_UNDO_POINT, "true");
    for (mut world, end) in [
        (World::new(), Completed),
        (restoring(|_| {}), Failed),
        (waived, Completed),
    ] {
        world.seen.request.spec.failover_type = FailoverType::Unplanned;
        let shared = json!({"type": "SharedStorage", "status": "True", "reason": "", "message": "", "lastTransitionTime": world.now});
        for member in &mut world.seen.members {
            let all = &mut Arc::make_mut(member).status.as_mut().unwrap().conditions;
            all.push(serde_json::from_value(shared.clone()).unwrap());
        }
        assert_eq!(world.run(), end);
        assert_eq!(world.touched_production(), end == Completed);
    }
}

fn failing_back() -> World {
    let mut world = restoring(|_| {});
    world.seen.request.spec.fail_back = Some(true);
    world
}

fn failbacks(world: &World) -> Vec<FailoverRequest> {
    let all = world.trace.iter().filter_map(|step| match step {
        Step::CreateFailback { request } => serde_json::from_value(request.clone()).ok(),
        _ => None,
    });
    all.collect()
}

#[test]
fn only_a_restore_that_asks_for_it_and_has_moved_its_vms_fails_back() {
    for (fail_back, expected) in [(Some(true), 1), (Some(false), 0), (None, 0)] {
        let mut world = restoring(|_| {});
        world.seen.request.spec.fail_back = fail_back;
        assert_eq!(world.plan().contains("back to east"), expected == 1);
        assert_eq!(world.run(), Completed);
        assert_eq!(failbacks(&world).len(), expected);
    }
    let mut in_place = failing_back();
    in_place.roles_have_flipped();
    in_place.source_has_stopped();
    assert_eq!(in_place.run(), Completed);
    assert!(failbacks(&in_place).is_empty());
}

#[test]
fn a_restore_reports_how_its_failback_has_ended_and_never_repeats_it() {
    for (state, expected) in [
        (Some("Completed"), "FailedBack"),
        (Some("Failed"), "Failed"),
        (Some("Validating"), "InProgress"),
        (None, "Deleted"),
    ] {
        let mut world = failing_back();
        world.run();
        let mut request = failbacks(&world).remove(0);
        let spec = &request.spec;
        assert_eq!((spec.target_cluster.as_str(), &spec.vms), ("east", &None));
        request.status =
            serde_json::from_value(json!({"state": state, "message": "As it is."})).unwrap();
        world.seen.way_back = state.map(|_| Box::new(request));
        assert_eq!(world.run(), Completed);
        assert_eq!(world.condition(FAILED_BACK).0, expected);
        assert_eq!(failbacks(&world).len(), 1);
        let message = world.status().message.unwrap();
        assert_eq!(message.ends_with("As it is."), state.is_some(), "{message}");
    }
}

#[test]
fn the_abort_of_a_completed_restore_reaches_its_failback() {
    let mut world = failing_back();
    world.run();
    world.seen.request.spec.abort = true;
    assert_eq!(world.run(), Completed);
    assert!(
        !world
            .status()
            .conditions
            .iter()
            .any(|it| it.type_ == "Aborted")
    );
    assert!(world.seen.way_back.unwrap().spec.abort);
}

#[test]
fn a_failback_that_cannot_be_created_keeps_no_lock_and_is_not_tried_for_ever() {
    let mut world = failing_back();
    while !world.ended() {
        world.settle();
        let decision = world.round();
        world.pass(decision.requeue.unwrap_or_default());
    }
    let decision = world.round();
    assert!(matches!(
        decision.steps[..2],
        [Step::CreateFailback { .. }, Step::WriteLock { .. }]
    ));
    assert!(!decision.steps[0].blocks_later_steps(&world.seen.request));
    world.seen.way_back = None;
    world.pass(std::time::Duration::from_secs(600));
    assert!(world.round().steps.is_empty());
    assert!(world.seen.request.has_missed_failback());
}

#[test]
fn one_vm_is_restored_on_the_other_site_alone_and_without_the_hooks_of_its_group() {
    let mut world = failing_back();
    world.hooks(json!({"postFailover": [{"name": "dns", "namespace": "ops", "jobTemplate": {}}]}));
    annotate(&mut world, RESTORE_VMS, &vms()[1].to_string());
    while !world.ended() {
        world.settle();
        let decision = world.round();
        world.pass(decision.requeue.unwrap_or_default());
        assert!(World::mirror(&mut world.seen.source).runs(&vms()[0]));
        assert!(!World::mirror(&mut world.seen.target).runs(&vms()[0]));
    }
    assert_eq!(world.run(), Completed);
    assert!(World::mirror(&mut world.seen.target).runs(&vms()[1]));
    assert!(
        !world
            .trace
            .iter()
            .any(|it| matches!(it, Step::CreateHookJob { .. }))
    );
    assert_eq!(failbacks(&world)[0].spec.vms, Some(vec![vms()[1].clone()]));
}

#[test]
fn a_failback_that_waits_gives_way_and_the_next_restore_takes_its_vms_back() {
    for state in [Pending, Validating] {
        let mut first = failing_back();
        first.run();
        let mut waiting = failbacks(&first).remove(0);
        waiting.status.get_or_insert_default().state = Some(state);

        let mut second = failing_back();
        second.roles_have_flipped();
        second.source_has_stopped();
        let of_group = [waiting];
        let displaced = way_back::displaced(&second.seen.request, &of_group);
        second.seen.way_back = displaced.cloned().map(Box::new);
        second.round();
        let pending = [second.seen.request.clone()];
        assert!(turn::urgent(&of_group[0], &pending).is_some());
        assert_eq!(second.run(), Completed);
        assert_eq!(second.status().failback.unwrap().cluster, "east");
    }
}

#[test]
fn an_unplanned_restore_leaves_a_member_that_it_cannot_restore_or_start() {
    let without_snapshots = restoring(|point| point.damaged.extend([vms()[0].clone()]));
    let mut diskless = restoring(|_| {});
    let first = World::each_resource(&mut diskless.seen.target)
        .next()
        .unwrap();
    first.status.as_mut().unwrap().volumes[0].disk_state = DiskState::Diskless;
    for (mut world, why) in [
        (without_snapshots, POINT_INCOMPLETE),
        (diskless, "TargetInconsistent"),
    ] {
        world.seen.request.spec.failover_type = FailoverType::Unplanned;
        let mut selected = world.clone();
        assert_eq!(world.run(), Failed);
        assert_eq!(world.condition("Failed").0, "VMsLeft");
        let left = world.status().left_vms.remove(0);
        assert_eq!((&left.vm, left.reason.as_str()), (&vms()[0], why));
        assert_eq!(marked(&world), ["west"]);
        assert!(World::mirror(&mut world.seen.target).runs(&vms()[1]));

        // The others are not moved for nothing.
        annotate(&mut selected, RESTORE_VMS, &vms()[0].to_string());
        assert_eq!(
            (selected.run(), selected.touched_production()),
            (Failed, false)
        );
    }
}

#[test]
fn a_promoted_disk_is_replaced_only_when_it_has_the_last_writes_of_the_source() {
    let mut world = restoring(|_| {});
    while !world.seen.all_flipped() {
        world.settle();
        let decision = world.round();
        world.pass(decision.requeue.unwrap_or_default());
    }
    world.settle();
    let report = |world: &mut World, state: DiskState| {
        for resource in World::each_resource(&mut world.seen.target) {
            resource.status.as_mut().unwrap().disk_state = Some(state);
        }
    };
    report(&mut world, DiskState::Inconsistent);
    for _ in 0..5 {
        world.settle();
        world.round();
    }
    assert!(marked(&world).is_empty() && !world.ended());
    report(&mut world, DiskState::UpToDate);
    assert_eq!(world.run(), Completed);
    assert_eq!(marked(&world), ["west", "west"]);
}
