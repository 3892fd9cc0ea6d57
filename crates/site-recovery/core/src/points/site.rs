//! Which points a site begins, keeps and expires. It needs neither the hub nor the other site.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::kind::CONFIG_MAP;
use farshore_common::meta;
use farshore_common::object::{deletion_time, name};
use farshore_common::points::PointReason;
use farshore_site_recovery_api::conditions::group::POINT_FAILED;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, labels};
use farshore_site_recovery_api::protection_group::{PointFailure, PointsOnSite};
use farshore_site_recovery_api::recovery_points::REQUEST;
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup, names};
use jiff::{SignedDuration, Timestamp};

use super::begin::Begin;
use super::queue::Grant;
use super::record::{Record, State};
use super::settings::Settings;
use super::work::{self, Decision, Observed, Step, Stored, Work};
use super::{expiry, listing, taking};
use crate::activity::{Activity, Lock};
use crate::drbd::hold::{HELD, held_by_test};
use crate::drbd::point_due::ANSWER;

/// How long an expired point waits for the site to be idle.
const OVERDUE: SignedDuration = SignedDuration::from_mins(15);
/// The queue goes on without a snapshot whose deletion takes longer.
const TO_DELETE: SignedDuration = SignedDuration::from_secs(10);

/// Whether a mirror has or wants points. `recorded` are the groups of the site's records, which outlive their mirrors. A
/// namespace's user may be allowed to create groups, but not in these two namespaces.
pub fn has_points(mirror: &ProtectionGroup, recorded: &BTreeSet<String>) -> bool {
    let (of, home) = (&mirror.metadata, meta::namespace(&mirror.metadata));
    (home == WORKLOAD_NAMESPACE || home == names::zone_namespace(meta::label(of, labels::ZONE)))
        && (mirror
            .status
            .as_ref()
            .is_some_and(|status| status.points_on_site.is_some())
            || recorded.contains(meta::name(of))
            || !meta::annotation(of, REQUEST).is_empty()
            || Settings::of_mirror(mirror).is_some())
}

/// Ends a hold that no point needs, and has the agent wait for points only while they are taken. This is apart from
/// [`decide`], because it also applies to a VM whose group is gone.
pub fn mark(resource: &DRBDResource, gets_points: bool, is_holding: bool) -> Option<Step> {
    if !is_holding && !meta::annotation(&resource.metadata, HELD).is_empty() {
        return Some(match held_by_test(resource) {
            None => work::hold(resource, None),
            Some(_) => work::annotate(resource, HELD, None),
        });
    }
    let is_on = !meta::annotation(&resource.metadata, ANSWER).is_empty();
    (is_on != gets_points)
        .then(|| work::annotate(resource, ANSWER, gets_points.then(|| "none".into())))
}

/// Decides about the points of one group. With an empty grant, the decision shows what the group asks of the queue.
pub fn decide(seen: &Observed, grant: &Grant, now: Timestamp) -> Decision {
    let (mut decision, all) = (Decision::default(), oldest_first(&seen.points));
    let lock = Lock::on_mirror(&seen.mirror);
    let may_schedule = seen.is_standby() && !lock.is_some_and(|it| it.blocks(Activity::Point));
    for (at, stored) in all.iter().enumerate() {
        let it = &stored.record;
        let is_wanted = match it.point.reason {
            PointReason::Scheduled | PointReason::Requested => may_schedule,
            // An undo point consists of volumes, not of snapshots.
            PointReason::BeforeRestore => false,
            PointReason::BeforeResync | PointReason::BeforeDiscard => true,
        };
        match &it.state {
            State::Taking if is_wanted => taking::advance(seen, stored, grant, now, &mut decision),
            State::Taking if it.is_requested() => decision.work.push(interrupt(stored)),
            State::Taking => decision.work.push(stored.delete()),
            State::Failed(_) if !is_reported(seen, it, &all[at + 1..]) => {
                decision.write(work::delete_record(name(&stored.object)))
            }
            _ => {}
        }
    }
    let listed = expire(&all, seen.requested(), grant, now, &mut decision);

    let (begin, settings) = (
        Begin {
            seen,
            all: &all,
            now,
        },
        Settings::of_mirror(&seen.mirror),
    );
    let mut refusal = None;
    begin.requested(settings.as_ref(), &mut decision);
    if let Some(settings) = &settings {
        begin.awaited(settings, &mut decision);
        if may_schedule {
            refusal = begin.scheduled(settings, grant, &mut decision);
        }
    }

    decision.points = listed.iter().copied().map(listing::summary).collect();
    if !all.is_empty() || !decision.work.is_empty() || decision.demand.is_active() {
        let newest = all
            .iter()
            .rfind(|it| it.record.is_scheduled() && it.record.has_ended());
        let held = !decision.holding.is_empty()
            || (seen.is_standby() && newest.is_some_and(|it| it.record.held));
        decision.report = Some(PointsOnSite {
            failure: refusal.or(listing::failure(seen, &all)),
            held,
        });
        listing::describe(seen, &listed, now, &mut decision);
    }
    decision
}

/// Expires the points of a group that has no mirror any more.
pub fn decide_orphans(points: &[Stored], grant: &Grant, now: Timestamp) -> Decision {
    let (mut decision, all) = (Decision::default(), oldest_first(points));
    expire(&all, None, grant, now, &mut decision);
    let unfinished = all
        .iter()
        .filter(|it| matches!(it.record.state, State::Taking | State::Failed(_)));
    decision.work.extend(unfinished.map(|it| it.delete()));
    decision
}

fn oldest_first(points: &[Stored]) -> Vec<&Stored> {
    let mut all = Vec::from_iter(points);
    all.sort_by_key(|it| it.record.point.time.0);
    all
}

/// A point on demand does not wait for a failover, after which this site may be the primary.
fn interrupt(stored: &Stored) -> Work {
    let message = format!(
        "Point {} was not taken: the group is failing over, or has lost its standby.",
        stored.record.point.name
    );
    let state = State::Failed(PointFailure {
        reason: POINT_FAILED.into(),
        message,
    });
    Work {
        steps: stored.discard_all_but(&BTreeMap::new()),
        then: Some(stored.write(&Record {
            state,
            ..stored.record.clone()
        })),
    }
}

/// Whether the record of a failed point is still needed for its message.
fn is_reported(seen: &Observed, failed: &Record, later: &[&Stored]) -> bool {
    if failed.is_requested() {
        return seen.requested() == Some(failed.point.name.as_str());
    }
    let mut ended = later
        .iter()
        .map(|it| &it.record)
        .filter(|it| it.has_ended() && !it.is_requested());
    !ended.any(|it| it.is_scheduled() || it.point.reason == failed.point.reason)
}

/// Deletes what has expired, as far as the queue grants. Returns the points to list: one stays usable until its turn.
fn expire<'a>(
    all: &[&'a Stored],
    requested: Option<&str>,
    grant: &Grant,
    now: Timestamp,
    decision: &mut Decision,
) -> Vec<&'a Stored> {
    let (mut room, mut listed) = (grant.deletions, Vec::new());
    for stored in all.iter().filter(|it| it.record.state == State::Deleting) {
        delete(stored, &mut room, now, decision);
    }
    for (stored, end) in all.iter().zip(expiry::ends(all)) {
        if let Some(end) = end
            && requested != Some(stored.record.point.name.as_str())
            && decision.has_come(end, now)
        {
            let snapshots = stored.record.snapshots.max(1);
            decision.demand.to_delete += snapshots;
            decision.demand.is_overdue |= now >= end + OVERDUE;
            if room > 0 {
                room = room.saturating_sub(snapshots);
                decision.work.push(stored.delete());
                continue;
            }
        }
        if stored.is_listed() {
            listed.push(*stored);
        }
    }
    listed
}

/// Deletes a point's snapshots a few at a time, because that also costs the snapshot controller requests. The records go last.
fn delete(stored: &Stored, room: &mut usize, now: Timestamp, decision: &mut Decision) {
    let is_snapshot = |step: &Step| matches!(step, Step::Delete(kind, ..) if *kind != CONFIG_MAP);
    let snapshots = stored
        .snapshots
        .iter()
        .chain(stored.groups.iter().map(|(_, it)| it));
    let deleting = snapshots
        .filter(|it| deletion_time(*it) > Some(now - TO_DELETE))
        .count();
    let mut work = stored.delete();
    if deleting > 0 || work.steps.iter().any(is_snapshot) {
        work.then = None;
        work.steps.retain(is_snapshot);
        decision.demand.deleting += deleting;
        decision.demand.to_delete += work.steps.len();
        // One that goes before its time was displaced or interrupted, and its room is needed.
        let expiry = stored.record.expires_at;
        decision.demand.is_overdue |= !(expiry..expiry + OVERDUE).contains(&now);
        work.steps.truncate(*room);
        *room -= work.steps.len();
    }
    decision.work.push(work);
}
