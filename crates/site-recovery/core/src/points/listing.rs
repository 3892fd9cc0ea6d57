//! What a mirror's status shows of its points. All lists are oldest first.

use std::collections::BTreeSet;

use farshore_common::meta;
use farshore_common::object::annotation;
use farshore_common::points::Point;
use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::conditions::group::POINT_FAILED;
use farshore_site_recovery_api::protection_group::PointFailure;
use farshore_site_recovery_api::recovery_points::{PointDetails, RequestPhase, RequestedPoint};
use jiff::Timestamp;

use super::record::{Record, State, VERIFIED};
use super::work::{Decision, Observed, Stored};
use crate::drbd::point_due::Due;

/// The most VMs in one list of a point's details, so that the status stays small.
const NAMED: usize = 20;

pub(super) fn summary(stored: &Stored) -> Point {
    let point = &stored.record.point;
    Point {
        verified_at: annotation(&stored.object, VERIFIED)
            .parse()
            .ok()
            .map(meta::time),
        partial: point.partial || stored.has_lost_snapshots(),
        ..point.clone()
    }
}

/// Adds what the status shows beside the list of points.
pub(super) fn describe(
    seen: &Observed,
    listed: &[&Stored],
    now: Timestamp,
    decision: &mut Decision,
) {
    decision.requested = answer(seen, now);
    decision.details = details(seen, listed);
    decision.costs.clone_from(&seen.costs);
    if listed
        .iter()
        .any(|it| it.record.inventory.as_ref().is_some_and(|it| !it.kept))
    {
        decision.not_retained_on.push(seen.cluster.clone());
    }
}

fn answer(seen: &Observed, now: Timestamp) -> Option<RequestedPoint> {
    let name = seen.requested()?;
    let found = seen.points.iter().find(|it| it.record.point.name == name);
    let failure = found.and_then(|it| match it.record.state {
        State::Deleting => Some(format!(
            "An earlier point {name} is being deleted. Choose another name."
        )),
        _ => Some(failure_of(&it.record).or(loss_of(it))?.message),
    });
    let phase = match (&failure, found) {
        (Some(_), _) => RequestPhase::Failed,
        (None, Some(it)) if it.is_listed() => RequestPhase::Ready,
        (None, _) => RequestPhase::Taking,
    };
    let before = seen
        .mirror
        .status
        .as_ref()
        .and_then(|it| it.requested_point.as_ref())
        .filter(|it| it.name == name);
    let since = before.map_or(meta::time(now), |it| it.since.clone());
    Some(RequestedPoint::new(
        name,
        phase,
        since,
        failure.unwrap_or_default(),
    ))
}

fn details(seen: &Observed, listed: &[&Stored]) -> Vec<PointDetails> {
    let members = BTreeSet::from_iter(
        seen.mirror
            .spec
            .members
            .iter()
            .filter_map(|it| it.vm_ref.as_ref()),
    );
    let only_in = |one: &BTreeSet<&VmRef>, other: &BTreeSet<&VmRef>| {
        Vec::from_iter(
            one.iter()
                .copied()
                .filter(|vm| !other.contains(*vm))
                .take(NAMED)
                .cloned(),
        )
    };
    let mut all: Vec<(PointDetails, Vec<String>)> = Vec::new();
    for stored in listed {
        let mut own = PointDetails {
            on_demand: stored.record.is_requested(),
            problem: problem(stored),
            ..PointDetails::default()
        };
        if let Some(inventory) = &stored.record.inventory {
            let vms = BTreeSet::from_iter(&inventory.vms);
            (own.lacks, own.former_members) = (only_in(&members, &vms), only_in(&vms, &members));
        }
        let name = stored.record.point.name.clone();
        match all.iter_mut().find(|(it, _)| *it == own) {
            Some((_, points)) => points.push(name),
            None => all.push((own, vec![name])),
        }
    }
    all.retain(|(it, _)| *it != PointDetails::default());
    let named = all.into_iter().map(|(mut details, points)| {
        details.points = points;
        details
    });
    named.collect()
}

/// Why the site's points are not current. A point on demand reports only to its request.
pub(super) fn failure(seen: &Observed, all: &[&Stored]) -> Option<PointFailure> {
    // A primary takes no later point that would end its report of a failure.
    if !seen.is_standby() && seen.resources.values().all(|it| Due::of(it).is_none()) {
        return None;
    }
    let mut ended = all
        .iter()
        .rev()
        .filter(|it| it.record.has_ended() && !it.record.is_requested());
    let scheduled = ended.clone().find(|it| it.record.is_scheduled());
    let newest = ended.next().and_then(|it| failure_of(&it.record));
    newest.or(scheduled.and_then(|it| loss_of(it).or(failure_of(&it.record))))
}

fn failure_of(record: &Record) -> Option<PointFailure> {
    match &record.state {
        State::Failed(failure) => Some(failure.clone()),
        _ => record.lacks.clone(),
    }
}

/// Why a ready point cannot be restored completely, as a clause.
fn problem(stored: &Stored) -> Option<String> {
    if let Some(obstacle) = stored.obstacles.values().next() {
        return Some(obstacle.to_string());
    }
    let total = stored.record.snapshots;
    stored
        .has_lost_snapshots()
        .then(|| format!("it has lost {} of its {total} disks", total - stored.usable))
}

fn loss_of(stored: &Stored) -> Option<PointFailure> {
    let Point { name, site, .. } = &stored.record.point;
    Some(PointFailure {
        reason: POINT_FAILED.into(),
        message: format!(
            "Point {name} on {site} cannot be restored completely: {}.",
            problem(stored)?
        ),
    })
}
