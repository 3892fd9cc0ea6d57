//! The forecast for a lost site, beside the failover that follows the real loss.

use farshore_common::Seen;
use farshore_site_recovery_api::drbd::DiskState;
use farshore_site_recovery_api::failover_request::FailoverState;
use farshore_site_recovery_api::forecast::{FailoverForecast, ForecastOutcome};
use farshore_site_recovery_api::protection_group::CurrentState;
use farshore_site_recovery_core::failover::plan::dry_run;
use farshore_site_recovery_core::failover::{Side, forecast};

use super::world::{World, vms};

/// A world whose request is the forecast's own.
fn healthy() -> World {
    let mut world = World::new();
    let seen = &mut world.seen;
    let group = seen.group.as_ref().unwrap();
    seen.request = forecast::requests(group, &seen.zone, &seen.members).remove(0);
    world
}

fn forecast_for(world: &World) -> Option<FailoverForecast> {
    forecast::after_site_loss(world.seen.clone(), world.now)
}

fn damage_first_replica(world: &mut World) {
    let resource = World::each_resource(&mut world.seen.target).next().unwrap();
    let status = resource.status.as_mut().unwrap();
    status.disk_state = Some(DiskState::Inconsistent);
    status.volumes[0].disk_state = DiskState::Inconsistent;
}

fn lose_agents(world: &mut World) {
    world.seen.agents = Seen::Present(Default::default());
}

fn add_conflict(world: &mut World) {
    world.taint(&["siterecovery.trilio.io/quorum-lost"]);
    world.neighbour("mail", Some(CurrentState::Running));
}

#[test]
fn the_forecast_is_what_the_failover_does_after_the_loss() {
    use ForecastOutcome::{Blocked, Complete, Partial};
    type Change = fn(&mut World);
    let cases: [(Change, ForecastOutcome, Option<&str>); 4] = [
        (|_| {}, Complete, None),
        (damage_first_replica, Partial, Some("TargetInconsistent")),
        (lose_agents, Blocked, Some("StandbyNotReady")),
        (add_conflict, Blocked, Some("ConflictingGroups")),
    ];
    for (change, outcome, reason) in cases {
        let mut world = healthy();
        change(&mut world);
        let found = forecast_for(&world).unwrap();
        assert_eq!((found.outcome, found.reason.as_deref()), (outcome, reason));
        assert_eq!(found.target_cluster, "west");
        // A message that changed with the time would be written again and again.
        world.now += jiff::SignedDuration::from_secs(77);
        assert_eq!(forecast_for(&world).as_ref(), Some(&found));

        world.seen.source = Side::unknown("east", "connection refused");
        dry_run::lose_peers(&mut world.seen.target);
        let has_completed = world.run() == FailoverState::Completed;
        assert_eq!(has_completed, outcome == Complete, "{found:?}");
        assert_eq!(world.seen.any_flipped(), outcome != Blocked, "{found:?}");
    }
}

#[test]
fn a_forecast_proposes_no_way_around_inconsistent_disks() {
    let mut world = healthy();
    world.seen.members.truncate(1);
    damage_first_replica(&mut world);
    let found = forecast_for(&world).unwrap();
    assert_eq!(found.outcome, ForecastOutcome::Blocked);
    let message = found.message.unwrap();
    assert!(message.contains("inconsistent disks"), "{message}");
    assert!(!message.contains("Run: "), "{message}");
}

#[test]
fn a_group_on_both_sites_has_a_forecast_for_the_loss_of_each() {
    let mut world = World::new();
    world.seen.request.spec.vms = Some(vms().split_off(1));
    assert_eq!(world.run(), FailoverState::Completed);
    let node = world.seen.nodes["west-1"].clone();
    world.seen.nodes.insert("east-1".into(), node);
    let group = world.seen.group.as_mut().unwrap();
    group.status.get_or_insert_default().active_cluster = Some("east".into());
    let requests = forecast::requests(group, &world.seen.zone, &world.seen.members);
    let mut found = Vec::new();
    for request in requests {
        world.seen.request = request;
        let whole = forecast_for(&world).unwrap();
        let mut without_agents = world.clone();
        lose_agents(&mut without_agents);
        let outcome = forecast_for(&without_agents).unwrap().outcome;
        assert_eq!(outcome, ForecastOutcome::Blocked);
        found.push((whole.target_cluster, whole.message));
        std::mem::swap(&mut world.seen.source, &mut world.seen.target);
    }
    assert_eq!(found, [("west".into(), None), ("east".into(), None)]);
}

#[test]
fn there_is_no_forecast_during_another_failover() {
    let mut world = healthy();
    world.hold_lock("uid-of-shop-0", world.now);
    assert_eq!(forecast_for(&world), None);
}

#[test]
fn a_planned_failover_that_waits_in_its_checks_hides_no_forecast() {
    let mut waiting = World::in_state(FailoverState::Validating);
    waiting.cut_link();
    waiting.round();
    assert!(forecast::ignores(&waiting.seen.request));
    for state in [FailoverState::Validating, FailoverState::StoppingOnSource] {
        assert!(!forecast::ignores(&World::in_state(state).seen.request));
    }
}
