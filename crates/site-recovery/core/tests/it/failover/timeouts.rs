//! Large disks and slow guests.

use std::sync::Arc;

use farshore_site_recovery_api::drbd::ReplicationState;
use farshore_site_recovery_api::failover_request::FailoverState::*;
use farshore_site_recovery_api::failover_request::FailoverType;
use farshore_site_recovery_api::protection_group::{CurrentState, DesiredState};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use serde_json::json;

use super::world::{UID, World, at, told};

fn round_at(world: &mut World, second: i64) {
    world.now = at(second);
    world.hold_lock(UID, world.now);
    world.round();
}

/// The first VM has so many GiB of 4 TiB left to resync.
fn resync(world: &mut World, left: i64) {
    let (state, phase) = match left {
        0 => (ReplicationState::Established, ProtectionPhase::Protected),
        _ => (ReplicationState::SyncTarget, ProtectionPhase::Degraded),
    };
    let resource = World::each_resource(&mut world.seen.target).next().unwrap();
    resource.spec.volumes[0].size_bytes = 4 << 40;
    let volume = &mut resource.status.as_mut().unwrap().volumes[0];
    (volume.replication_state, volume.out_of_sync_bytes) = (state, left << 30);
    Arc::make_mut(&mut world.seen.members[0])
        .status
        .as_mut()
        .unwrap()
        .phase = Some(phase);
}

#[test]
fn a_resync_is_waited_for_while_it_shrinks() {
    type Change = fn(&mut World, i64);
    let cases: [(&str, Change, _); 6] = [
        ("shrinks", |_, _| {}, (StoppingOnSource, 100)),
        (
            "stored default",
            |w, _| w.seen.request.spec.timeout_seconds = Some(300),
            (StoppingOnSource, 100),
        ),
        (
            "chosen",
            |w, _| w.seen.request.spec.timeout_seconds = Some(299),
            (Failed, 5),
        ),
        (
            "stalls",
            |w, minute| resync(w, 100 - minute.min(20)),
            (Failed, 25),
        ),
        (
            "repeats",
            |w, minute| resync(w, 100 - minute % 3),
            (Failed, 7),
        ),
        (
            "disaster",
            |w, minute| w.seen.urgent = (minute == 30).then(|| "now".into()),
            (Failed, 30),
        ),
    ];
    for (name, change, expected) in cases {
        let mut world = World::in_state(Validating);
        let minute = (0..=100).find(|minute| {
            resync(&mut world, 100 - minute);
            change(&mut world, *minute);
            round_at(&mut world, minute * 60);
            world.state() != Validating
        });
        assert_eq!((world.state(), minute.unwrap()), expected, "{name}");
        assert!(!world.touched_production(), "{name}");
        if !world.ended() {
            assert_eq!(world.status().deadline.unwrap().0, at(6300), "{name}");
        }
    }
}

#[test]
fn the_wait_for_room_begins_after_the_resync() {
    let mut world = World::in_state(Validating);
    world.seen.full_at = Some(1);
    for minute in 0..=100 {
        resync(&mut world, 100 - minute);
        round_at(&mut world, minute * 60);
    }
    for (second, state) in [(9599, Validating), (9600, Failed)] {
        round_at(&mut world, second);
        assert_eq!(world.state(), state, "{second}");
    }
}

#[test]
fn the_deadline_allows_for_slow_guests_and_is_in_the_plan() {
    for (grace, second_order, timeout, seconds) in [
        (30, 0, None, 300),
        (180, 0, None, 600),
        (180, 1, None, 1260),
        (3600, 0, None, 840),
        (180, 1, Some(400), 400),
    ] {
        let mut world = World::new();
        world.seen.request.spec.timeout_seconds = timeout;
        world.guests(&json!({"terminationGracePeriodSeconds": grace}));
        World::mirror(&mut world.seen.source).spec.members[1].start_order = second_order;
        let plan = world.plan();
        assert!(
            plan.contains(&format!("deadline, after {seconds} s")),
            "{plan}"
        );
        assert_eq!(world.run(), Completed);
        assert_eq!(world.status().deadline.unwrap().0, at(seconds));
    }
}

#[test]
fn a_rollback_waits_for_guests_that_are_still_shutting_down() {
    let mut world = World::in_state(StoppingOnSource);
    world.guests(&json!({"terminationGracePeriodSeconds": 180}));
    world.round();
    World::report(&mut world.seen.source, CurrentState::Mixed);
    world.seen.request.spec.abort = true;
    for second in [1, 2, 200] {
        round_at(&mut world, second);
    }
    assert_eq!(world.run(), Failed);
    assert_eq!(world.status().rolled_back, Some(true));
}

#[test]
fn an_unplanned_failover_times_out_from_the_last_start_of_a_vm() {
    let mut world = World::in_state(StartingOnTarget);
    world.seen.request.spec.failover_type = FailoverType::Unplanned;
    world.source_has_stopped();
    world.roles_have_flipped();
    told(&mut world.seen.target, DesiredState::Running);
    World::report(&mut world.seen.target, CurrentState::Mixed);
    let status = World::mirror(&mut world.seen.target).status.as_mut();
    status.unwrap().vms[0].state = CurrentState::Running;
    for (second, state) in [
        (250, StartingOnTarget),
        (549, StartingOnTarget),
        (550, Failed),
    ] {
        round_at(&mut world, second);
        assert_eq!(world.state(), state, "{second}");
    }
}
