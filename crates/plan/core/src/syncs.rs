//! Estimates the syncs in the stops of a planned run, from the engines' latest measurements.

use std::collections::BTreeMap;

use farshore_common::conditions;
use farshore_plan_api::plan::{Mode, ObjectRef, RecoveryPlanSpec, Step};
use farshore_plan_api::run::{Action, Task};
use farshore_ramen_api::DRPlacementControl;
use farshore_ramen_api::conditions::PROTECTED;
use farshore_testudo_api::DisasterInstance;
use jiff::SignedDuration;

use crate::facts::{DRPC, Facts, INSTANCE, Key};

/// Shorter syncs do not decide how long a stop takes.
const SHORTEST_SECONDS: i64 = 60;

/// The seconds that a step's copies would take alone.
#[derive(Clone, Copy, Default)]
struct Alone {
    backup: i64,
    restore: i64,
    mirror: i64,
}

/// The milliseconds of each stop with long syncs, by its name.
pub(crate) fn estimate(
    plan: &RecoveryPlanSpec,
    mode: Mode,
    target: &str,
    tasks: &[Task],
    facts: &Facts,
) -> BTreeMap<String, i64> {
    if !mode.is_planned() {
        return BTreeMap::new();
    }
    // Stops with equally many stops before them are taken to run at the same time.
    let mut stops = BTreeMap::<&String, (usize, Alone)>::new();
    for task in tasks.iter().filter(|task| task.action == Action::Stop) {
        let before = task.depends_on.iter().filter_map(|name| stops.get(name));
        let depth = before.map(|(depth, _)| depth + 1).max().unwrap_or(0);
        let step = plan.steps.iter().find(|step| step.name == task.step);
        let own = step.and_then(|step| alone(step, target, facts));
        stops.insert(&task.name, (depth, own.unwrap_or_default()));
    }
    let mut estimates = BTreeMap::new();
    for (&name, &(depth, own)) in &stops {
        let concurrent = stops.values().filter(|(other, _)| *other == depth);
        let seconds = shared(own, concurrent.map(|(_, other)| *other));
        if seconds >= SHORTEST_SECONDS {
            estimates.insert(name.clone(), seconds * 1000);
        }
    }
    estimates
}

/// The seconds of a stop among `all` that run at the same time, which include it.
fn shared(own: Alone, all: impl Iterator<Item = Alone> + Clone) -> i64 {
    // On a link that is shared fairly, each other copy delays this one until either ends.
    let on_link = |seconds: i64| -> i64 {
        all.clone()
            .map(|other| (other.backup + other.mirror).min(seconds))
            .sum()
    };
    if own.restore == 0 {
        return on_link(own.mirror);
    }
    // A lossless failover syncs before and after its stop. Velero runs one restore at a time, beside the next backup.
    let restores: i64 = all.clone().map(|other| other.restore).sum();
    let mirrors: i64 = all
        .map(|other| other.mirror.min(own.backup + own.restore))
        .sum();
    mirrors + (2 * (own.backup + own.restore)).max(own.backup + 2 * restores)
}

fn alone(step: &Step, target: &str, facts: &Facts) -> Option<Alone> {
    let Some(at) = &step.disaster_instance else {
        let each = step
            .dr_placement_controls
            .iter()
            .filter_map(|at| mirror_seconds(at, target, facts));
        return Some(Alone {
            mirror: each.max()?,
            ..Alone::default()
        });
    };
    let instance = facts.get::<DisasterInstance>(&Key::of(INSTANCE, at));
    let instance = instance.present()?;
    if instance.roles()?.0 == target {
        return None;
    }
    let status = instance.status.as_ref()?;
    Some(Alone {
        backup: plausible(status.expected_backup_seconds?),
        restore: plausible(status.expected_restore_seconds?),
        mirror: 0,
    })
}

fn mirror_seconds(at: &ObjectRef, target: &str, facts: &Facts) -> Option<i64> {
    let drpc = facts.get::<DRPlacementControl>(&Key::of(DRPC, at));
    let drpc = drpc.present()?;
    // The sync that made it Protected has copied whole volumes.
    let protected = conditions::get(drpc.conditions(), PROTECTED)?;
    if drpc.placed_on() == Some(target)
        || drpc.recovery_point()?.0 <= protected.last_transition_time.0
    {
        return None;
    }
    let last: SignedDuration = drpc
        .status
        .as_ref()?
        .last_group_sync_duration
        .parse()
        .ok()?;
    // On average, a stop comes halfway through the interval.
    Some(plausible(last.as_secs() / 2))
}

/// At most a month, so that no reported value makes a sum overflow.
fn plausible(seconds: i64) -> i64 {
    seconds.clamp(0, 30 * 86_400)
}
