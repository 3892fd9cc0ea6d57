//! How long a relocation keeps an application stopped: what to expect, and when it rolls back.

use farshore_common::meta::{annotation, path};
use farshore_common::progress::Timeout;
use farshore_ramen_api::conditions::{PROTECTED, SYNCING};
use farshore_ramen_api::drpc::Stage;
use farshore_ramen_api::meta::annotations::{RELOCATION_TIMEOUT, STEP_TIMEOUT};
use farshore_ramen_api::policy::DrType;
use farshore_ramen_api::{DRPlacementControl, DRPolicy};
use jiff::{SignedDuration, Timestamp};

use super::underway::is_under_way;
use crate::policy::interval_seconds;

/// For all but the last sync. GitOps alone may take minutes to notice a placement.
pub(super) const DEFAULT_TIMEOUT: SignedDuration = SignedDuration::from_mins(15);
/// Detaching, demoting, restoring and promoting, and the reports of each to the hub, as measured in the lab.
const ROLE_CHANGE_SECONDS: i64 = 8;

fn last_sync_duration(drpc: &DRPlacementControl) -> Option<SignedDuration> {
    drpc.status.as_ref()?.last_group_sync_duration.parse().ok()
}

/// The timeout of the plan's step that asked for the running relocation. The annotation outlives it, and binds no later one.
fn step_timeout(drpc: &DRPlacementControl) -> Option<SignedDuration> {
    let (generation, seconds) = annotation(&drpc.metadata, STEP_TIMEOUT).split_once('/')?;
    let seconds: u32 = seconds.parse().ok()?;
    (drpc.metadata.generation == Some(generation.parse().ok()?) && is_under_way(drpc))
        .then(|| SignedDuration::from_secs(seconds.into()))
}

/// The timeout that the user chose, or why it is invalid.
pub fn chosen_timeout(drpc: &DRPlacementControl) -> Result<Option<SignedDuration>, String> {
    let text = annotation(&drpc.metadata, RELOCATION_TIMEOUT);
    match farshore_common::time::signed_duration(text) {
        Ok(timeout) if timeout.is_positive() => Ok(Some(timeout)),
        _ if text.is_empty() => Ok(None),
        _ => Err(format!(
            "annotation {RELOCATION_TIMEOUT} is {text:?}, not a duration such as 45m, 1h30m or 1d"
        )),
    }
}

/// A step only lengthens a default. A relocation that may still complete does not roll back because its step has timed out.
pub(super) fn lengthened_by_step(
    drpc: &DRPlacementControl,
    default: SignedDuration,
) -> SignedDuration {
    default.max(step_timeout(drpc).unwrap_or_default())
}

/// How long the application may stay stopped. It allows for the writes of a whole interval, so that it does not depend on
/// the moment of the request.
pub fn limit(drpc: &DRPlacementControl, all: &[&DRPlacementControl]) -> SignedDuration {
    // Nothing defaults the annotation, so every value is a choice.
    if let Ok(Some(chosen)) = chosen_timeout(drpc) {
        return chosen;
    }
    let alone = last_sync_duration(drpc).unwrap_or_default().as_secs_f64();
    let copy = SignedDuration::from_secs(on_shared_link(drpc, alone, all));
    lengthened_by_step(
        drpc,
        Timeout::new(None, DEFAULT_TIMEOUT).while_stopped(copy),
    )
}

/// The seconds from a stop at `now` to the placement on the target, if the storage has reported a regular sync. `all` are
/// the hub's DRPCs.
pub fn predict(
    drpc: &DRPlacementControl,
    policy: &DRPolicy,
    all: &[&DRPlacementControl],
    now: Timestamp,
) -> Option<i64> {
    if policy.status.as_ref()?.dr_type == Some(DrType::Metro) {
        return Some(ROLE_CHANGE_SECONDS);
    }
    let interval = interval_seconds(&policy.spec.scheduling_interval)?;
    let (synced, took) = (
        drpc.recovery_point()?.0,
        last_sync_duration(drpc)?.as_secs_f64(),
    );
    // An earlier sync has copied whole volumes or a backlog, which shows nothing about the rate of writes.
    let protected = drpc.condition(PROTECTED)?;
    if interval == 0 || protected.status != "True" || synced <= protected.last_transition_time.0 {
        return None;
    }
    let age = now.duration_since(synced).as_secs_f64().max(0.0);
    let alone = took * age / took.max(interval as f64);
    Some(ROLE_CHANGE_SECONDS.saturating_add(on_shared_link(drpc, alone, all)))
}

/// The seconds of a copy that would take `alone` at the rate of the last sync. That rate includes whatever shared the link
/// then. Copies that have begun since take their share on top.
fn on_shared_link(drpc: &DRPlacementControl, alone: f64, all: &[&DRPlacementControl]) -> i64 {
    let synced = drpc.recovery_point().map_or(Timestamp::MIN, |at| at.0);
    let volumes = |it: &DRPlacementControl| {
        it.vrg_meta()
            .map_or(1, |vrg| vrg.protectedpvcs.len().max(1)) as f64
    };
    let (mut own, mut delay) = (volumes(drpc), 0.0);
    for other in all {
        if other.placed_on() != drpc.placed_on() || path(&other.metadata) == path(&drpc.metadata) {
            continue;
        }
        if drpc.global_group().is_some() && other.global_group() == drpc.global_group() {
            own += volumes(other);
        } else {
            delay += volumes(other) * new_load(other, synced).min(alone);
        }
    }
    (alone + delay / own).round() as i64
}

/// For how many seconds another application will use the link with a copy that began after `since`.
fn new_load(other: &DRPlacementControl, since: Timestamp) -> f64 {
    if other
        .primary()
        .is_some_and(|it| it.stage == Stage::Vacating)
    {
        return last_sync_duration(other).unwrap_or_default().as_secs_f64();
    }
    match other.condition(SYNCING) {
        Some(sync) if sync.status == "True" && sync.last_transition_time.0 > since => f64::INFINITY,
        _ => 0.0,
    }
}
