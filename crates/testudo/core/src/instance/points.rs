//! An instance's recovery points: which syncs become one, and how long it stays.
//!
//! The instance alone writes the list. The syncs delete no backup that is in it, and the sites' copies carry it.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::points::{Point, PointReason};
use farshore_common::retention::{MOST_POINTS, RECOVERY_POINTS_LIMITED, Retention, displaced};
use farshore_common::verdict::Verdict;
use farshore_common::{Note, conditions, meta, time};
use farshore_testudo_api::app_restore::Volume;
use farshore_testudo_api::drill::{DisasterDrill, DrillState};
use farshore_testudo_api::instance::{DisasterInstance, DisasterInstanceStatus, StandbyLock};
use farshore_testudo_api::names;
use farshore_testudo_api::operation::{DisasterOperation, OperationType};
use farshore_testudo_api::points::{
    KeepPoint, KeptPoint, PointClaims, RECOVERY_POINTS_CURRENT, reason,
};
use farshore_testudo_api::sync::{Cause, Run};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::Observed;
use super::lost_points::all_points;
use crate::app_backup::manifests::list_command;
use crate::schedule::{RETENTION_TOO_SHORT, Schedule};
use crate::sync::points::goes_with;
use crate::volumes::left_behind;
use crate::{queue, readiness};

/// How many of the newest points stay, whatever their age.
const NEWEST: usize = 10;
/// A condition that is present from the removal of `spec.recoveryPoints` until the points are discarded.
const POINTS_TURNED_OFF: &str = "RecoveryPointsOff";
/// How long that takes, so that a mistake in Git can be reverted.
pub(super) const GRACE: SignedDuration = SignedDuration::from_hours(24);

/// The requests that name a point of the instance.
#[derive(Clone, Debug, Default)]
pub struct Requests {
    /// The points of the operations that have not ended.
    pub operations: Vec<String>,
    /// The point of the restore that is running.
    pub restoring: Option<String>,
    /// The operations that have asked for a point on demand.
    pub on_demand: Vec<(KeepPoint, DisasterOperation)>,
    /// The drills, each with its point.
    pub drills: Vec<(String, DisasterDrill)>,
}

/// Brings the points up to date in the status that [`super::decide`] has made.
pub fn update(
    seen: &Observed,
    requests: &Requests,
    status: &mut DisasterInstanceStatus,
    now: Timestamp,
) {
    let instance = &seen.instance;
    let (mut all, mut since) = (all_points(status), None);
    let lost = BTreeSet::from_iter(
        status
            .lost_recovery_points
            .iter()
            .map(|it| it.summary.name.clone()),
    );
    let is_lost = |point: &KeptPoint| lost.contains(&point.summary.name);
    add_undo_point(seen, &mut all, &mut status.recovery_point_claims);
    verify(&mut all, &requests.drills);
    let mut kept = BTreeSet::from_iter(requests.operations.iter().cloned());
    let unexpired = (all.iter()).filter(|it| it.keep_until.as_ref().is_some_and(|at| now < at.0));
    kept.extend(unexpired.map(|it| it.summary.name.clone()));
    // These do not show production, so they neither count as the newest point nor displace one.
    let discarded = all.extract_if(.., |it| it.summary.reason == PointReason::BeforeDiscard);
    let discarded = Vec::from_iter(discarded);
    // The lock outlasts a restore that has failed, was deleted or was lost with its hub.
    if requests.restoring.is_some() || status.standby_lock != Some(StandbyLock::Failover) {
        status.restoring_point.clone_from(&requests.restoring);
    }
    kept.extend(status.restoring_point.clone());
    let drilled =
        (requests.drills.iter()).filter(|(_, it)| state(it) != Some(DrillState::CleanedUp));
    kept.extend(drilled.map(|(point, _)| point.clone()));
    if let Some(settings) = &instance.spec.recovery_points {
        conditions::remove(&mut status.conditions, POINTS_TURNED_OFF);
        since = status
            .recovery_points_since
            .clone()
            .or(Some(meta::time(now)));
        if let Some(new) = latest(seen)
            && all.last().is_none_or(|newest| is_after(&new, newest))
        {
            record_claims(
                &mut status.recovery_point_claims,
                &new.summary.name,
                volumes_in(seen, &new),
            );
            all.push(new);
        }
        let thinning = instance.spec.recovery_point_thinning.as_ref();
        let rule = farshore_testudo_api::points::retention(settings, thinning).ok();
        let retention = settings.retention.as_deref();
        // A retention that cannot be read expires nothing.
        let in_force = rule.unwrap_or(Retention::plain(SignedDuration::MAX));
        let mut summaries = Vec::from_iter(all.iter().map(|it| it.summary.clone()));
        for point in &summaries {
            if let Some(until) = wanted_until(point, &requests.on_demand, in_force) {
                let on_demand = &mut status.on_demand_points;
                on_demand.entry(point.name.clone()).or_insert(until);
            }
        }
        for point in all.iter_mut().map(|it| &mut it.summary) {
            if point.reason == PointReason::Scheduled
                && status.on_demand_points.contains_key(&point.name)
            {
                point.reason = PointReason::Requested;
            }
        }
        kept.extend(retained(&summaries, in_force, &status.on_demand_points));
        // A lost point must not take the place of one that can be restored.
        summaries.retain(|it| !lost.contains(&it.name));
        kept.extend(retained(&summaries, in_force, &status.on_demand_points));
        let (why, message) = health(
            seen,
            status,
            all.is_empty(),
            all.last().is_some_and(is_lost),
        );
        let mut report = readiness::Report::new(&mut status.conditions, &instance.metadata, now);
        report.set(
            RECOVERY_POINTS_CURRENT,
            why == reason::POINT_TAKEN,
            why,
            &message,
        );
        report.warn(
            RETENTION_TOO_SHORT,
            retention.and_then(|it| short_retention(seen, it)),
        );
        report.warn(
            RECOVERY_POINTS_LIMITED,
            rule.and_then(|it| beyond_limit(seen, it)),
        );
    } else {
        conditions::remove(&mut status.conditions, RECOVERY_POINTS_LIMITED);
        conditions::remove(&mut status.conditions, RETENTION_TOO_SHORT);
        conditions::remove(&mut status.conditions, RECOVERY_POINTS_CURRENT);
        let was_on = status.recovery_points_since.is_some();
        let stored = conditions::get(&status.conditions, POINTS_TURNED_OFF);
        let off_since = stored
            .map(|it| it.last_transition_time.0)
            .or(was_on.then_some(now));
        let still_keeps = !all.is_empty() && off_since.is_some_and(|it| now < it + GRACE);
        if still_keeps {
            kept.extend(all.iter().map(|it| it.summary.name.clone()));
        }
        let message = still_keeps.then(|| {
            "spec.recoveryPoints was removed. The recovery points are discarded 24h after that, unless you set it again.".into()
        });
        readiness::Report::new(&mut status.conditions, &instance.metadata, now)
            .warn(POINTS_TURNED_OFF, message);
    }
    all.extend(discarded);
    all.sort_by_key(|it| it.summary.time.0);
    all.retain(|it| kept.contains(&it.summary.name));
    let is_listed = |name: &String| all.iter().any(|it| it.summary.name == *name);
    status.on_demand_points.retain(|name, _| is_listed(name));
    let site = match status.standby_lock {
        Some(StandbyLock::FormerPrimary) => &status.primary_cluster,
        _ => &status.secondary_cluster,
    };
    for point in &mut all {
        point.summary.site = site.clone().unwrap_or_default();
    }
    follow_claims(
        &mut status.recovery_point_claims,
        &mut all,
        &seen.syncs.data.status.volumes,
    );
    (status.lost_recovery_points, status.recovery_points) = all.into_iter().partition(is_lost);
    status.recovery_points_since = since;
}

/// Takes over the point of the reprotect that is running.
fn add_undo_point(seen: &Observed, all: &mut Vec<KeptPoint>, claims: &mut Vec<PointClaims>) {
    let holder = queue::holder(&seen.instance, &seen.operations);
    let Some(undo) = holder.and_then(|it| it.status.as_ref()?.undo_point.as_ref()) else {
        return;
    };
    let name = &undo.point.summary.name;
    if all.iter().any(|it| it.summary.name == *name) {
        return;
    }
    all.push(undo.point.clone());
    claims.push(PointClaims {
        points: vec![name.clone()],
        copied: undo.copied.clone(),
        skipped: undo.skipped.clone(),
    });
}

/// The name of a point from this time.
pub(crate) fn point_name(time: Timestamp) -> String {
    time.strftime("%Y%m%d-%H%M%S").to_string()
}

fn data_schedule(seen: &Observed) -> Option<Schedule> {
    Schedule::parse(seen.syncs.data.trigger.schedule.as_ref()?, None).ok()
}

fn beyond_limit(seen: &Observed, retention: Retention) -> Option<String> {
    let cause = format!("an instance keeps at most {MOST_POINTS}");
    let fact = retention.beyond_limit(&data_schedule(seen)?, MOST_POINTS, &cause)?;
    Some(format!(
        "spec.recoveryPointThinning asks for too much: {fact}."
    ))
}

fn short_retention(seen: &Observed, retention: &str) -> Option<String> {
    let fact = data_schedule(seen)?.short_retention("spec.recoveryPoints.retention", retention)?;
    Some(format!(
        "{fact} of the data sync. At times only the {NEWEST} newest points are kept."
    ))
}

/// The event for an instance that stops keeping points. Velero expires none of the backups that Testudo cannot delete.
pub fn discarded(before: &DisasterInstance) -> Option<Note> {
    if before.status.as_ref()?.recovery_points_since.is_none()
        || before.spec.recovery_points.is_some()
    {
        return None;
    }
    let instance = meta::name(&before.metadata);
    let command = list_command(&[
        names::data_backup(&names::data_sync(instance)),
        names::resource_backup(&names::resource_sync(instance)),
    ]);
    let message = format!(
        "The recovery points are discarded in 24h, unless you set spec.recoveryPoints again. Their backups then stay for ten years, unless later syncs delete them. Check both clusters. Run: {command}"
    );
    Some(Note::warning("PointsDiscarded", message))
}

/// The ways out of a restore that has locked the standby, and has not ended well.
pub(crate) fn unfinished_restore(
    instance: &str,
    point: &str,
    (primary, standby): (&str, &str),
) -> String {
    format!(
        "The restore of instance {instance} to point {point} stopped halfway. The application may be down, and syncs are stopped. If it already runs on {standby}, keep that with a reset operation. A cancel operation starts the data from before the restore on {primary}. Otherwise restore again, with --type unplanned if {primary} is lost. Run: kubectl dr restore di/{instance} --point {point} --wait"
    )
}

/// A later backup of the objects makes no second point of the same data.
fn is_after(new: &KeptPoint, newest: &KeptPoint) -> bool {
    new.summary.time > newest.summary.time
        && (new.data_backup.is_none() || new.data_backup != newest.data_backup)
}

/// The PVCs of a new point, unless a later run has already replaced their record.
fn volumes_in<'a>(seen: &'a Observed, point: &KeptPoint) -> &'a [Volume] {
    let data = &seen.syncs.data;
    match data.status.history.last() {
        _ if point.summary.reason == PointReason::BeforeRestore => &data.status.undo_volumes,
        Some(run) if run.backup_name == point.data_backup => &data.status.volumes,
        _ => &[],
    }
}

fn claim_path(volume: &Volume) -> String {
    format!("{}/{}", volume.namespace, volume.pvc)
}

pub(super) fn record_claims(all: &mut Vec<PointClaims>, point: &str, volumes: &[Volume]) {
    if volumes.is_empty() {
        return;
    }
    let mut new = PointClaims::default();
    new.points.push(point.into());
    new.copied.extend(
        volumes
            .iter()
            .filter(|it| it.state.is_carried())
            .map(claim_path),
    );
    new.skipped
        .extend(left_behind(volumes).into_iter().map(claim_path));
    match all
        .iter_mut()
        .find(|it| it.copied == new.copied && it.skipped == new.skipped)
    {
        Some(same) => same.points.append(&mut new.points),
        None => all.push(new),
    }
}

/// Forgets the points that have expired, and marks those whose restore would leave later data in a PVC.
///
/// A skipped PVC alone makes no point partial. One that a StatefulSet has left unused would then hide all points from `--before`.
fn follow_claims(all: &mut Vec<PointClaims>, points: &mut [KeptPoint], standby: &[Volume]) {
    for claims in all.iter_mut() {
        claims
            .points
            .retain(|name| points.iter().any(|it| it.summary.name == *name));
        let skipped = standby
            .iter()
            .filter(|it| claims.skipped.contains(&claim_path(it)));
        let copied_at = skipped
            .filter_map(|it| Some(it.backup_time.as_ref()?.0))
            .max();
        for point in points.iter_mut().map(|it| &mut it.summary) {
            if copied_at >= Some(point.end()) && claims.points.contains(&point.name) {
                point.partial = true;
            }
        }
    }
    all.retain(|it| !it.points.is_empty());
}

/// The point that the last successes of both syncs make, or their backups of the source that a restore has stopped.
fn latest(seen: &Observed) -> Option<KeptPoint> {
    let status = seen.instance.status.as_ref()?;
    let (syncs, since) = (&seen.syncs, status.recovery_points_since.as_ref()?);
    let restore = queue::holder(&seen.instance, &seen.operations)
        .filter(|it| it.spec.operation_type == OperationType::Restore);
    let undo = restore.and_then(queue::last_sync_trigger);
    let [data, resources] = [&syncs.data, &syncs.resources].map(|sync| match &undo {
        Some(trigger) => sync.status.answer_to(trigger).filter(|run| run.succeeded()),
        None => sync.current_success(status),
    });
    let (data, resources) = (data?, resources?);
    let leading = data.backup_name.as_ref().map_or(resources, |_| data);
    let is_unfit = |run: &Run| run.backup_time < *since || run.is_of_point();
    if is_unfit(leading)
        || is_unfit(resources)
        || leading.storage_repository != resources.storage_repository
        || !goes_with(resources, leading)
        || (data.backup_name.is_some() && awaits_resources(seen, data))
    {
        return None;
    }
    let why = undo.map_or(PointReason::Scheduled, |_| PointReason::BeforeRestore);
    // Both backups have every write from before the earlier one.
    let time = leading.backup_time.0.min(resources.backup_time.0);
    let mut summary = Point::new(&point_name(time), time, why, "");
    // A backup reads files for as long as it runs. Only the end of its sync is by the hub's clock.
    summary.completed_at = (leading.completion_time.clone()).max(resources.completion_time.clone());
    Some(KeptPoint {
        summary,
        source_cluster: leading.source_cluster.clone(),
        storage_repository: leading.storage_repository.clone(),
        data_backup: data.backup_name.clone(),
        resource_backup: resources.backup_name.clone()?,
        resource_time: resources.backup_time.clone(),
        scope_hash: status.scope_hash.clone(),
        keep_until: None,
    })
}

/// Whether the run of resources that was requested with this run of data has yet to end.
fn awaits_resources(seen: &Observed, data: &Run) -> bool {
    let sync = &seen.syncs.resources;
    data.trigger == Cause::Manual
        && sync.trigger.manual == data.manual
        && (data.manual.as_ref()).is_some_and(|it| sync.status.answer_to(it).is_none())
}

fn state(drill: &DisasterDrill) -> Option<DrillState> {
    drill.status.as_ref()?.state
}

/// Of several drills of a point, the last to complete decides.
fn verify(points: &mut [KeptPoint], drills: &[(String, DisasterDrill)]) {
    let mut passed = Vec::from_iter(drills.iter().filter_map(|(point, drill)| {
        let status = drill.status.as_ref().filter(|it| it.reason.is_none())?;
        let at = status.completion_time.as_ref()?;
        (status.state != Some(DrillState::CleanedUp)).then_some((
            at.0,
            Verdict::of(&drill.metadata),
            point,
        ))
    }));
    passed.sort();
    for (at, verdict, name) in passed {
        if let Some(point) = points.iter_mut().find(|it| it.summary.name == *name) {
            let before = point.summary.verified_at.take();
            point.summary.verified_at = verdict.verified(before, meta::time(at));
        }
    }
}

/// Until when a point stays that was taken during an operation which has asked for one.
fn wanted_until(
    point: &Point,
    requests: &[(KeepPoint, DisasterOperation)],
    retention: Retention,
) -> Option<Time> {
    let length = |(asked, operation): &(KeepPoint, DisasterOperation)| {
        let status = operation.status.as_ref()?;
        let is_during = status.start_time.as_ref()? <= &point.time
            && (status.completion_time.as_ref()).is_none_or(|end| point.time <= *end);
        let own = asked.retention.as_deref().map(time::signed_duration);
        is_during.then(|| own.and_then(Result::ok).unwrap_or(retention.length()))
    };
    let longest = requests.iter().filter_map(length).max()?;
    point.time.0.checked_add(longest).ok().map(meta::time)
}

/// The names of the points that stay. Ages count from the newest, so nothing expires while no sync succeeds.
fn retained(
    oldest_first: &[Point],
    retention: Retention,
    on_demand: &BTreeMap<String, Time>,
) -> Vec<String> {
    let newest = oldest_first.last().map(|it| it.time.0).unwrap_or_default();
    let last_test = oldest_first
        .iter()
        .filter_map(|it| it.verified_at.as_ref())
        .max();
    let is_special = |point: &Point| {
        point.reason == PointReason::BeforeRestore
            || (last_test.is_some() && point.verified_at.as_ref() == last_test)
    };
    let (mut kept, mut earlier) = (Vec::new(), Vec::new());
    for (index, point) in oldest_first.iter().enumerate() {
        let time = point.time.0;
        let thinned = retention.lifetime(time, &earlier);
        earlier.push((time, thinned));
        let is_wanted = on_demand.get(&point.name).is_some_and(|it| newest <= it.0);
        let lifetime = if is_special(point) {
            retention.length()
        } else {
            thinned
        };
        if is_wanted
            || newest.duration_since(time) <= lifetime
            || index + NEWEST >= oldest_first.len()
        {
            kept.push(point);
        }
    }
    while kept.len() > MOST_POINTS {
        let times = Vec::from_iter(kept.iter().map(|it| it.time.0));
        let may_go = |index: usize| {
            index + NEWEST < kept.len()
                && !is_special(kept[index])
                && !on_demand.contains_key(&kept[index].name)
        };
        let index = displaced(&times, may_go).unwrap_or(0);
        kept.remove(index);
    }
    kept.into_iter().map(|it| it.name.clone()).collect()
}

/// The reason and message of the condition. A sync that hangs times out, and then has failed.
fn health(
    seen: &Observed,
    status: &DisasterInstanceStatus,
    has_none: bool,
    is_newest_lost: bool,
) -> (&'static str, String) {
    let syncs = &seen.syncs;
    if status.standby_lock.is_some() || syncs.both().any(|sync| sync.paused) {
        let message = "No recovery point is taken while syncs are paused or there is no standby.";
        (reason::POINT_LATE, message.into())
    } else if let Some(sync) = syncs.both().find(|it| it.current_failure(status).is_some()) {
        let command = sync
            .object(meta::namespace(&seen.instance.metadata))
            .describe_command();
        (
            reason::POINT_FAILED,
            format!("The recovery points are out of date: {sync} failed. Run: {command}"),
        )
    } else if is_newest_lost {
        let message = "The backups of the newest recovery point are missing from the bucket. To take a new point, create a synconce operation.";
        (reason::POINT_LOST, message.into())
    } else if has_none {
        let message = "The first recovery point needs a new run of both syncs. To sync now, create a synconce operation.";
        (reason::NO_POINT_YET, message.into())
    } else {
        (
            reason::POINT_TAKEN,
            "Each successful data sync yields a recovery point.".into(),
        )
    }
}

#[cfg(test)]
mod tests {
    use farshore_testudo_api::points::{PointSettings, retention};

    use super::*;

    const HOUR: i64 = 3600;

    fn default_for(length: &str) -> Retention {
        retention(
            &PointSettings {
                retention: Some(length.into()),
            },
            None,
        )
        .unwrap()
    }

    #[test]
    fn at_the_limit_the_points_keep_their_reach_and_new_ones_are_kept() {
        let point = |n: i64| {
            Point::new(
                &n.to_string(),
                Timestamp::from_second(n * HOUR).unwrap(),
                PointReason::Scheduled,
                "west",
            )
        };
        let kept = retained(
            &Vec::from_iter((0..502).map(point)),
            Retention::plain(SignedDuration::MAX),
            &BTreeMap::new(),
        );
        assert_eq!(kept[..4], ["0", "2", "4", "5"]);
        assert_eq!(kept[MOST_POINTS - 1..], ["501"]);
    }

    #[test]
    fn older_points_thin_out_to_hours_and_days_but_the_verified_the_undo_and_the_wanted_points_stay()
     {
        let mut all = Vec::new();
        let until = |hour: i64| meta::time(Timestamp::from_second(hour * HOUR).unwrap());
        let wanted = BTreeMap::from([("3".into(), until(120)), ("5".into(), until(119))]);
        let retained = |all: &[Point], retention| retained(all, retention, &wanted);
        // One every half hour for five days, with a retention of four.
        for n in 0..=240_i64 {
            let time = Timestamp::from_second(n * HOUR / 2).unwrap();
            let why = if n == 51 {
                PointReason::BeforeRestore
            } else {
                PointReason::Scheduled
            };
            let mut point = Point::new(&n.to_string(), time, why, "west");
            point.verified_at = [61, 71].contains(&n).then(|| meta::time(time));
            all.push(point);
            let kept = retained(&all, default_for("4d"));
            all.retain(|it| kept.contains(&it.name));
        }
        let expected = [3, 48, 51, 71, 96]
            .into_iter()
            .chain((144..=230).step_by(2))
            .chain(231..=240);
        assert_eq!(
            retained(&all, default_for("4d")),
            Vec::from_iter(expected.map(|n: i64| n.to_string()))
        );
        assert_eq!(retained(&all[..2], default_for("1h")), ["3", "48"]);
    }
}
