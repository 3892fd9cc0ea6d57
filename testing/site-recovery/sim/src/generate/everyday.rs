//! Adds everyday tasks to a schedule, most of them close to a failover or a fault.

use farshore_lab::rng::Rng;
use farshore_lab::topology::SITES;

use crate::schedule::{Event, EventKind, Incident, Schedule, Task, Variant};

/// Every zone gets edits. One with webhooks and a spare node, which all tasks together need, gets many of the others.
pub(super) fn add_tasks(mut schedule: Schedule) -> Schedule {
    let (zone, drill) = (&schedule.checkpoint, &mut schedule.drill.events);
    let rng = &mut Rng::new(schedule.seed, "tasks");
    let has_spare = zone.nodes > 1;
    let is_equipped = zone.webhooks && has_spare;
    let odds = if is_equipped { 35 } else { 4 };
    let group = &rng.one_of(&zone.groups).name;
    let on = |cluster: &str, task| EventKind::Task {
        group: group.clone(),
        cluster: cluster.into(),
        task,
    };
    let drain = |rng: &mut Rng| {
        let cluster = *rng.one_of(&SITES);
        EventKind::Drain {
            cluster: cluster.into(),
            node: format!("{cluster}-{}", rng.between(1, zone.nodes as u64)),
            for_ms: rng.between(2_000, 90_000),
        }
    };
    let mut tasks = Vec::new();
    for site in SITES {
        let server_side = rng.chance(50);
        for (task, is_drawn) in [
            (Task::Edit, rng.chance(70)),
            // Without the webhooks, the manual forbids it.
            (Task::Apply { server_side }, rng.chance(70) && zone.webhooks),
            (Task::MoveReplica, rng.chance(50) && has_spare),
            (Task::CopyVm, rng.chance(odds / 2)),
        ] {
            tasks.extend(is_drawn.then(|| on(site, task)));
        }
    }
    if rng.chance(odds) {
        tasks.push(drain(rng));
    }
    if rng.chance(odds) {
        let (group, for_ms) = (group.clone(), rng.between(2_000, 90_000));
        tasks.push(EventKind::Plug { group, for_ms });
    }
    if rng.chance(odds) {
        let group = group.clone();
        tasks.push(EventKind::Grow { group });
    }
    let times = Vec::from_iter(drill.iter().map(|event| event.at_ms));
    for what in tasks {
        let near = *rng.one_of(&times);
        let at_ms = match rng.chance(75) {
            true => (near + rng.between(0, 20_000)).saturating_sub(10_000),
            false => rng.between(0, near + 30_000),
        };
        drill.push(Event { at_ms, what });
    }
    drill.sort_by_key(|event| event.at_ms);

    if let Some(unprotection) = &mut schedule.unprotection {
        let (site, events) = (*rng.one_of(&SITES), &mut unprotection.meanwhile.events);
        let (at_ms, what) = match rng.between(0, 2) {
            // A request that is being deleted begins no move.
            0 if has_spare => (0, on(site, Task::MoveReplica)),
            1 if zone.webhooks => (rng.between(0, 10_000), drain(rng)),
            _ => (rng.between(0, 10_000), on(site, Task::Edit)),
        };
        events.push(Event { at_ms, what });
        events.sort_by_key(|event| event.at_ms);
    }
    let is_strict = zone.groups.iter().any(|group| group.is(Variant::Strict));
    if is_equipped && !is_strict && rng.chance(15) {
        schedule.incident.get_or_insert(Incident::ClusterUpgrade);
    }
    schedule
}
