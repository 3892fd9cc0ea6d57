//! When a ready point expires, and which one makes room at a limit. All lists are oldest first.
//!
//! A point's time is fixed when it is taken, and a new point displaces at most one other. So neither new settings nor a
//! pool that has filled can empty the list.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::object::annotation;
use farshore_common::points::PointReason;
use farshore_common::retention::{self, Retention};
use farshore_site_recovery_api::VmRef;
use jiff::{SignedDuration, Timestamp};

use super::record::{self, Record, State, VERIFIED};
use super::restorable::Obstacle;
use super::work::Stored;

/// How much longer the last point of a replica stays once its VM has another. GitOps recreates a deleted VM with empty disks,
/// and the points of that VM are no replacement.
const AFTER_RECREATION: SignedDuration = SignedDuration::from_hours(30 * 24);

/// For each VM, the marks of the replicas that later points can restore. A mark that was not recorded is empty.
type Restorable<'a> = BTreeMap<&'a VmRef, BTreeSet<&'a str>>;

/// When each point expires. None while no later point takes its place, and for what is not a ready snapshot point.
pub(super) fn ends(all: &[&Stored]) -> Vec<Option<Timestamp>> {
    let (mut in_any, mut in_scheduled) = (Restorable::new(), Restorable::new());
    let (mut has_complete, mut displaced, mut ends) =
        (false, BTreeSet::new(), vec![None; all.len()]);
    let mut obstructed = BTreeMap::new();
    for (index, stored) in all.iter().enumerate().rev() {
        let it = &stored.record;
        if it.state != State::Ready || it.replaced {
            continue;
        }
        let is_scheduled = it.is_scheduled() || it.is_requested();
        let is_complete = is_scheduled && !it.point.partial && !stored.has_lost_snapshots();
        // A disconnected replica is behind production, so its point replaces no scheduled one.
        let later = if is_scheduled { &in_scheduled } else { &in_any };
        if has_complete || !is_complete {
            let end = if displaced.contains(&it.point.name) {
                Timestamp::UNIX_EPOCH
            } else {
                it.expires_at
            };
            ends[index] = end_of(stored, later, &obstructed, end)
                .map(|end| end.max(record::pinned_until(&stored.object).unwrap_or(end)));
        }
        has_complete |= is_complete;
        // Until its storage is retained, a point does not know which of its VMs have lost snapshots.
        let knows_losses =
            it.inventory.as_ref().is_some_and(|it| it.kept) || stored.usable >= it.snapshots;
        if stored.is_listed() && knows_losses {
            displaced.extend(it.displaces.clone());
            if is_scheduled {
                obstructed.extend(&stored.obstacles);
            }
            for vm in it
                .vms()
                .iter()
                .filter(|vm| !stored.obstacles.contains_key(*vm))
            {
                in_any.entry(vm).or_default().insert(replica(it, vm));
                if is_scheduled {
                    in_scheduled.entry(vm).or_default().insert(replica(it, vm));
                }
            }
        }
    }
    ends
}

fn replica<'a>(record: &'a Record, vm: &VmRef) -> &'a str {
    record
        .replicas
        .get(&vm.to_string())
        .map_or("", String::as_str)
}

/// `obstructed` has what keeps later points from restoring a VM. One with the same obstacle is as good as this one.
fn end_of(
    stored: &Stored,
    later: &Restorable,
    obstructed: &BTreeMap<&VmRef, &Obstacle>,
    mut end: Timestamp,
) -> Option<Timestamp> {
    let it = &stored.record;
    if later.is_empty() {
        return None;
    }
    if stored.usable == 0 {
        return Some(end);
    }
    for vm in &it.inventory.as_ref()?.vms {
        if let Some(obstacle) = stored.obstacles.get(vm)
            && (matches!(obstacle, Obstacle::DataGone(_)) || obstructed.get(vm) == Some(&obstacle))
        {
            continue;
        }
        let (own, others) = (replica(it, vm), later.get(vm)?);
        if !own.is_empty() && !others.contains(own) {
            end = it.expires_at + AFTER_RECREATION;
        }
    }
    Some(end)
}

/// When a scheduled point that has just become ready expires. A partial point stands for no period that has a complete one.
pub(super) fn thinned(new: &Record, points: &[Stored], retention: Retention) -> Timestamp {
    let intact = points
        .iter()
        .filter(|it| it.is_listed() && !it.has_lost_snapshots())
        .map(|it| &it.record);
    let as_good = intact.filter(|it| it.is_scheduled() && (new.point.partial || !it.point.partial));
    let mut earlier = Vec::from_iter(as_good.map(|it| {
        (
            it.point.time.0,
            it.expires_at.duration_since(it.point.time.0),
        )
    }));
    earlier.sort();
    new.expires_at
        .min(new.point.time.0 + retention.lifetime(new.point.time.0, &earlier))
}

/// Whether another point fits.
pub(super) enum Room {
    Free,
    /// Once it is ready, the point of this name expires.
    Displacing(String),
    Full,
}

/// The room for a new point, if a group may have `limit`.
pub(super) fn room(all: &[&Stored], limit: usize, on_demand: bool, now: Timestamp) -> Room {
    let mut kept = Vec::from_iter(all.iter().copied().zip(ends(all)));
    kept.retain(|(it, end)| {
        it.is_listed() && !it.record.replaced && end.is_none_or(|end| end > now)
    });
    // The newest waits only for the new point.
    kept.pop_if(|(it, end)| end.is_none() && it.record.expires_at <= now);
    if kept.len() < limit {
        return Room::Free;
    }
    // Points on demand are never displaced, so they must not crowd out the schedule.
    if on_demand
        && kept
            .iter()
            .filter(|(it, _)| it.record.is_requested())
            .count()
            >= limit.div_ceil(4)
    {
        return Room::Full;
    }
    let verified = kept
        .iter()
        .rposition(|(it, _)| !annotation(&it.object, VERIFIED).is_empty());
    let may_go = |index: usize| {
        let (Stored { record, .. }, end) = kept[index];
        // The newest has no replacement yet, but the new point will be one.
        end.map_or(index + 1 == kept.len(), |end| end == record.expires_at)
            && (record.is_scheduled() || record.point.reason == PointReason::BeforeResync)
            && verified != Some(index)
            && all.iter().all(|it| {
                it.record.state != State::Taking
                    || it.record.displaces.as_ref() != Some(&record.point.name)
            })
    };
    let times = Vec::from_iter(
        kept.iter()
            .map(|(it, _)| it.record.point.time.0)
            .chain([now]),
    );
    match retention::displaced(&times, may_go) {
        Some(index) => Room::Displacing(kept[index].0.record.point.name.clone()),
        None => Room::Full,
    }
}
