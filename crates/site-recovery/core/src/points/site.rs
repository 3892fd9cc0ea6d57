//! Which points a site begins, keeps and expires. It needs neither the hub nor the other site.

use std::collections::BTreeSet;

use farshore_common::kind::CONFIG_MAP;
use farshore_common::meta;
use farshore_common::object::{annotation, name};
use farshore_common::points::{Point, PointReason};
use farshore_site_recovery_api::conditions::group::{POINT_FAILED, TOO_MANY_POINTS};
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, labels};
use farshore_site_recovery_api::protection_group::{PointFailure, PointsOnSite};
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup, VmRef, names};
use jiff::{SignedDuration, Timestamp};

use super::record::{self, Record, State, TAKE, VERIFIED};
use super::settings::Settings;
use super::taking;
use super::work::{self, Observed, Step, Stored, Work};
use crate::activity::{Activity, Lock};
use crate::drbd::hold::{HELD, held_by_test};
use crate::drbd::point_due::{ANSWER, Due};

/// Most points of a group for each reason, so that their list fits into its status.
const MOST: usize = 500;
/// Retention of a point before a restore, if the group has no settings.
const DEFAULT_RETENTION: SignedDuration = SignedDuration::from_hours(24);
/// Longest pause after a scheduled point has failed, or has lost snapshots.
const RETRY: SignedDuration = SignedDuration::from_mins(15);
/// The same for the point that a split brain's resolution waits for.
const RETRY_DISCARD: SignedDuration = SignedDuration::from_mins(1);

/// What to do about the points of a group.
#[derive(Debug, Default)]
pub struct Decision {
    /// The writes, for each point that has any.
    pub work: Vec<Work>,
    /// The VMs whose replication stays held.
    pub holding: BTreeSet<VmRef>,
    /// The usable points, oldest first.
    pub points: Vec<Point>,
    /// What else the mirror reports. None once nothing is stored.
    pub report: Option<PointsOnSite>,
    /// When a point is next due or expires.
    pub next: Option<Timestamp>,
}

impl Decision {
    /// Whether this time has come. Otherwise the site decides again then.
    fn has_come(&mut self, time: Timestamp, now: Timestamp) -> bool {
        if time > now {
            self.next = Some(self.next.map_or(time, |next| next.min(time)));
        }
        time <= now
    }

    /// Whether a ready point is past its retention and its pins, and an intact later one takes its place.
    fn has_expired(&mut self, stored: &Stored, later: &[&Stored], now: Timestamp) -> bool {
        let it = &stored.record;
        let is_replaced = later.iter().any(|l| {
            l.is_listed() && !l.has_lost_snapshots() && (is_complete(&l.record) || !is_complete(it))
        });
        let end = record::pinned_until(&stored.object)
            .map_or(it.expires_at, |pin| pin.max(it.expires_at));
        is_replaced && self.has_come(end, now)
    }

    fn write(&mut self, step: Step) {
        self.work.push(Work {
            steps: Vec::new(),
            then: Some(step),
        });
    }
}

/// Whether a mirror has or wants points. A namespace's user may be allowed to create groups, but not in these two namespaces.
pub fn has_points(mirror: &ProtectionGroup) -> bool {
    let (of, home) = (&mirror.metadata, meta::namespace(&mirror.metadata));
    (home == WORKLOAD_NAMESPACE || home == names::zone_namespace(meta::label(of, labels::ZONE)))
        && (mirror
            .status
            .as_ref()
            .is_some_and(|status| status.points_on_site.is_some())
            || !meta::annotation(of, TAKE).is_empty()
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

/// Decides about the points of one group.
pub fn decide(seen: &Observed, now: Timestamp) -> Decision {
    let mut decision = Decision::default();
    let mut all = Vec::from_iter(&seen.points);
    all.sort_by_key(|it| it.record.point.time.0);
    let is_standby = seen
        .resources
        .values()
        .all(|r| r.spec.role != Role::Primary);
    let lock = Lock::on_mirror(&seen.mirror);
    let may_schedule = is_standby && !lock.is_some_and(|it| it.blocks(Activity::Point));
    let asked = meta::annotation(&seen.mirror.metadata, TAKE);
    for (at, stored) in all.iter().enumerate() {
        let (it, id) = (&stored.record, name(&stored.object));
        let mut later = all[at + 1..].iter().map(|later| &later.record);
        let is_wanted = match it.point.reason {
            PointReason::Scheduled => may_schedule,
            // After an aborted restore the VMs run again, and the next restore must not wait for this point.
            PointReason::BeforeRestore => it.point.name == asked,
            PointReason::BeforeResync | PointReason::BeforeDiscard => true,
        };
        match &it.state {
            State::Taking if !is_wanted => decision.work.push(stored.delete()),
            State::Taking => {
                let (work, holding) = taking::advance(seen, stored, now);
                decision.work.push(work);
                decision.holding.extend(holding);
            }
            State::Deleting => decision.work.push(stored.delete()),
            State::Failed(_) => {
                let is_replaced = later.any(|l| {
                    has_ended(l) && (is_scheduled(l) || l.point.reason == it.point.reason)
                });
                if is_replaced && it.point.name != asked {
                    decision.write(work::delete_record(id));
                }
            }
            State::Ready => {
                if it.point.name != asked && decision.has_expired(stored, &all[at + 1..], now) {
                    decision.work.push(stored.delete());
                } else if stored.is_listed() {
                    let verified_at = annotation(&stored.object, VERIFIED)
                        .parse()
                        .ok()
                        .map(meta::time);
                    decision.points.push(Point {
                        verified_at,
                        partial: it.point.partial || stored.has_lost_snapshots(),
                        ..it.point.clone()
                    });
                }
            }
        }
    }
    let refusal = begin(seen, &all, may_schedule, now, &mut decision);
    // A primary takes no later point that would end its report of a failure.
    let reports = is_standby || seen.resources.values().any(|r| Due::of(r).is_some());
    let mut ended = all
        .iter()
        .rev()
        .copied()
        .filter(|it| reports && has_ended(&it.record));
    let scheduled = ended.clone().find(|it| is_scheduled(&it.record));
    let failure = refusal
        .or(ended.next().and_then(|it| failure_of(&it.record)))
        .or(scheduled.and_then(|it| loss_of(it).or(failure_of(&it.record))));
    let held = !decision.holding.is_empty() || scheduled.is_some_and(|it| it.record.held);
    let has_any = !all.is_empty() || !decision.work.is_empty();
    decision.report = has_any.then_some(PointsOnSite { failure, held });
    decision
}

/// Expires the points of a group that has no mirror any more.
pub fn decide_orphans(points: &[Stored], now: Timestamp) -> Decision {
    let mut decision = Decision::default();
    let mut all = Vec::from_iter(points);
    all.sort_by_key(|it| it.record.point.time.0);
    for (at, stored) in all.iter().enumerate() {
        if stored.record.state != State::Ready || decision.has_expired(stored, &all[at + 1..], now)
        {
            decision.work.push(stored.delete());
        }
    }
    decision
}

fn is_scheduled(record: &Record) -> bool {
    record.point.reason == PointReason::Scheduled
}

/// Only such a point can take the place of the last such point.
fn is_complete(record: &Record) -> bool {
    is_scheduled(record) && !record.point.partial
}

fn has_ended(record: &Record) -> bool {
    matches!(record.state, State::Ready | State::Failed(_))
}

fn failure_of(record: &Record) -> Option<PointFailure> {
    match &record.state {
        State::Failed(failure) => Some(failure.clone()),
        _ => record.lacks.clone(),
    }
}

fn loss_of(stored: &Stored) -> Option<PointFailure> {
    let (point, total) = (&stored.record.point, stored.record.snapshots);
    if let Some(obstacle) = stored.obstacles.values().next() {
        let message = format!(
            "Point {} on {} cannot be restored completely: {obstacle}.",
            point.name, point.site
        );
        return Some(PointFailure {
            reason: POINT_FAILED.into(),
            message,
        });
    }
    stored.has_lost_snapshots().then(|| PointFailure {
        reason: POINT_FAILED.into(),
        message: format!(
            "Point {} on {} has lost {} of {total} VolumeSnapshots: they were deleted, or are no longer ready.",
            point.name,
            point.site,
            total - stored.usable
        ),
    })
}

/// Begins the points that are due, one at a time for each reason. Returns why one cannot be begun.
fn begin(
    seen: &Observed,
    all: &[&Stored],
    may_schedule: bool,
    now: Timestamp,
    decision: &mut Decision,
) -> Option<PointFailure> {
    use PointReason::{BeforeDiscard, BeforeRestore, BeforeResync, Scheduled};
    let (group, asked) = (
        meta::name(&seen.mirror.metadata),
        meta::annotation(&seen.mirror.metadata, TAKE),
    );
    let settings = Settings::of_mirror(&seen.mirror);
    let mut refusal = None;
    for (reason, suffix) in [
        (Scheduled, ""),
        (BeforeResync, "-resync"),
        (BeforeDiscard, "-discarded"),
        (BeforeRestore, ""),
    ] {
        let same = Vec::from_iter(all.iter().filter(|it| it.record.point.reason == reason));
        let last = same.last().map(|it| &it.record);
        let failed = same
            .last()
            .filter(|it| matches!(it.record.state, State::Failed(_)) || it.has_lost_snapshots())
            .map(|it| it.record.point.time.0);
        let is_awaited = seen
            .resources
            .values()
            .any(|r| Due::of(r).is_some_and(|due| due.reason == reason));
        let due = match (reason, &settings) {
            _ if last.is_some_and(|it| !has_ended(it)) => None,
            (BeforeRestore, _) => (!asked.is_empty()
                && all.iter().all(|it| it.record.point.name != asked))
            .then_some(now),
            (Scheduled, Some(settings)) if may_schedule => {
                let tick = last.map_or(Some(now), |it| settings.schedule.next(it.point.time.0));
                tick.into_iter().chain(failed.map(|at| at + RETRY)).min()
            }
            (BeforeResync, Some(_)) if is_awaited => Some(now),
            (BeforeDiscard, Some(_)) if is_awaited => {
                Some(failed.map_or(now, |at| at + RETRY_DISCARD))
            }
            _ => None,
        };
        if !due.is_some_and(|at| decision.has_come(at, now)) {
            continue;
        }
        if same.len() >= MOST {
            let message = format!(
                "Cluster {} has {MOST} points with the reason {reason}, and takes no more until one expires. Take points less often, or shorten their retention.",
                seen.cluster
            );
            refusal = Some(PointFailure {
                reason: TOO_MANY_POINTS.into(),
                message,
            });
            continue;
        }
        let point = match reason {
            BeforeRestore => asked.to_owned(),
            _ => format!("{}-{}{suffix}", seen.cluster, now.strftime("%Y%m%d-%H%M%S")),
        };
        let mut object =
            work::config_map(&record::id(group, &point), labels::PROTECTION_GROUP, group);
        let retention = settings
            .as_ref()
            .map_or(DEFAULT_RETENTION, |it| it.retention);
        object["data"] = record::data(&Record {
            group_copy: crate::hub_copy::read(&seen.mirror.metadata).unwrap_or_default(),
            ..Record::new(
                Point::new(&point, now, reason, &seen.cluster),
                State::Taking,
                now + retention,
            )
        });
        decision.write(Step::Create(CONFIG_MAP, object));
    }
    refusal
}
