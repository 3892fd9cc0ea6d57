//! Farshore's own work does not block an unplanned failover.

use std::sync::Arc;

use farshore_common::conditions;
use farshore_common::points::{Point, PointReason};
use farshore_site_recovery_api::drbd::{DiskState, Role};
use farshore_site_recovery_api::failover_request::FailoverState::*;
use farshore_site_recovery_api::witness::TERM;
use farshore_site_recovery_core::drbd::skew::{Alignment, Skew};
use farshore_site_recovery_core::failover::Side;
use farshore_site_recovery_core::failover::replica::{self, Flaw, Start};

use super::unplanned::{alone, lost, two_disks, unplanned};
use super::world::{World, at, time, vms};

fn judge(world: &World) -> Start {
    replica::judge(&world.seen, &world.seen.members[0])
}

#[test]
fn a_held_replica_starts_without_force_and_the_loss_has_its_time() {
    let mut world = lost();
    alone(&mut world, DiskState::Outdated);
    for member in &mut world.seen.members {
        let status = Arc::make_mut(member).status.get_or_insert_default();
        status.last_in_sync_time = Some(time(at(-90)));
    }
    assert_eq!(world.run(), Completed);
    let status = world.status();
    let risk = conditions::get(&status.conditions, "DataAtRisk").unwrap();
    assert_eq!(
        (&*risk.status, &*risk.reason),
        ("True", "ReplicationStopped")
    );
    assert!(risk.message.contains(&at(-90).to_string()), "{risk:?}");
}

#[test]
fn several_held_disks_need_the_record_that_they_stopped_together() {
    let unconfirmed = || Start::NeedsForce(Flaw::Skew(Skew::Unconfirmed));
    for (record, expected) in [
        (Some(Alignment::StoppedTogether), Start::Behind),
        (Some(Alignment::Aligned), unconfirmed()),
        (Some(Alignment::Unobserved), unconfirmed()),
        (None, unconfirmed()),
    ] {
        let mut world = lost();
        alone(&mut world, DiskState::Outdated);
        let stored = record.map(|disks| (Role::Secondary, disks));
        two_disks(&mut world.seen.target, 0, stored);
        assert_eq!(judge(&world), expected, "{record:?}");
    }
}

#[test]
fn a_loss_needs_force_while_the_source_can_send_the_rest() {
    let mut world = unplanned();
    alone(&mut world, DiskState::Outdated);
    assert_eq!(judge(&world), Start::NeedsForce(Flaw::SourceHasMore));
}

#[test]
fn an_automatic_failover_does_not_take_a_held_replica() {
    let mut world = lost();
    let notes = &mut world.seen.request.metadata.annotations;
    notes
        .get_or_insert_default()
        .insert(TERM.into(), "1".into());
    assert_eq!(judge(&world), Start::Current);
    alone(&mut world, DiskState::Outdated);
    assert_eq!(judge(&world), Start::Never(Flaw::LossNotAccepted));
}

#[test]
fn a_refusal_during_a_resync_offers_the_newest_point_of_the_target() {
    let mut world = lost();
    alone(&mut world, DiskState::Inconsistent);
    let group = world.seen.group.as_mut().unwrap();
    group.status.get_or_insert_default().recovery_points = vec![
        Point::new("old", at(-400), PointReason::Scheduled, "west"),
        Point::new("before", at(-300), PointReason::BeforeResync, "west"),
        Point::new("discarded", at(-200), PointReason::BeforeDiscard, "west"),
        Point::new("lost", at(-100), PointReason::Scheduled, "east"),
    ];
    let flawed = [(vms().remove(0), judge(&world).flaw(false).unwrap())];
    let command = replica::problem(&world.seen, &flawed).unwrap().command;
    let command = command.unwrap();
    assert!(
        command.ends_with("--point before --vm shop/db01 --type unplanned --force"),
        "{command}"
    );
}

#[test]
fn a_planned_failover_that_waits_for_a_lost_source_makes_way() {
    for state in [StoppingOnSource, RemovingTaints, PromotingTarget] {
        let mut world = World::in_state(state);
        if state == PromotingTarget {
            world.flipping();
            world.flip_all();
        }
        world.seen.source = Side::unknown("east", "connection refused");
        world.round();
        assert_eq!(world.state(), state);
        world.seen.urgent = Some("lost".into());
        world.round();
        assert_eq!(world.state(), Failed, "{state}");
        assert_eq!(world.condition("Failed").0, "Aborted");
    }
}

#[test]
fn a_failover_makes_way_only_for_the_loss_of_a_site() {
    let mut world = World::in_state(StoppingOnSource);
    world.seen.urgent = Some("lost".into());
    world.round();
    assert_eq!(world.state(), StoppingOnSource);
    world.seen.target = Side::unknown("west", "connection refused");
    world.round();
    assert_eq!(world.state(), RollingBack);
}
