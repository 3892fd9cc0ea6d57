//! The points in the status of the hub's group, and its condition `RecoveryPointsCurrent`.

use std::collections::BTreeMap;

use farshore_common::points::PointReason;
use farshore_common::{Seen, conditions, words};
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::conditions::group::{self as condition, RECOVERY_POINTS_CURRENT};
use farshore_site_recovery_api::protection_group::ProtectionGroupStatus;
use farshore_site_recovery_api::recovery_points::PointSettings;
use jiff::{SignedDuration, Timestamp};

use super::settings::{Settings, timeout};
use crate::new_condition::NewCondition;

type Mirrors = BTreeMap<String, Seen<ProtectionGroup>>;

/// Time for a site to report the cause of a timeout, before the point counts as late.
const GRACE: SignedDuration = SignedDuration::from_mins(1);

/// Puts what the sites report into a status. The points of an unreachable site stay.
pub(crate) fn update(
    status: &mut ProtectionGroupStatus,
    group: &ProtectionGroup,
    settings: Option<&PointSettings>,
    mirrors: &Mirrors,
    now: Timestamp,
) {
    let points = &mut status.recovery_points;
    points.retain(|point| {
        mirrors
            .get(&point.site)
            .is_none_or(|mirror| mirror.unknown().is_some())
    });
    for (cluster, mirror) in mirrors {
        let reported = mirror.present().and_then(|mirror| mirror.status.as_ref());
        let reported = reported.into_iter().flat_map(|it| &it.recovery_points);
        points.extend(reported.filter(|point| point.site == *cluster).cloned());
    }
    points.sort_by_key(|point| (point.time.0, point.name.clone()));
    let Some(given) = settings else {
        return conditions::remove(&mut status.conditions, RECOVERY_POINTS_CURRENT);
    };
    let found = match Settings::in_force(given, group) {
        Err(message) => NewCondition::unmet(condition::POINT_SETTINGS_INVALID, message),
        Ok(settings) => judge(
            status,
            &settings,
            &settings.warnings(given),
            mirrors,
            timeout(group.spec.members.len()) + GRACE,
            now,
        ),
    };
    found.set(
        &mut status.conditions,
        RECOVERY_POINTS_CURRENT,
        group.metadata.generation,
        now,
    );
}

/// The hub judges lateness itself, because a site that is down reports nothing.
fn judge(
    status: &ProtectionGroupStatus,
    settings: &Settings,
    warnings: &[String],
    mirrors: &Mirrors,
    limit: SignedDuration,
    now: Timestamp,
) -> NewCondition {
    let reports = mirrors
        .values()
        .filter_map(|m| m.present()?.status.as_ref()?.points_on_site.as_ref());
    let reports = Vec::from_iter(reports);
    if let Some(failure) = reports.iter().find_map(|report| report.failure.as_ref()) {
        return NewCondition::unmet(&failure.reason, &failure.message);
    }
    let newest = status
        .recovery_points
        .iter()
        .rfind(|p| p.reason == PointReason::Scheduled && !p.partial);
    let late = |what: String| {
        let message = format!("{what} Check the standby's cluster and its workload manager.");
        NewCondition::unmet(condition::POINT_LATE, message)
    };
    let Some(newest) = newest else {
        let is_late =
            conditions::get(&status.conditions, RECOVERY_POINTS_CURRENT).is_some_and(|c| {
                c.reason == condition::POINT_LATE
                    || (c.reason == condition::POINT_PENDING
                        && now.duration_since(c.last_transition_time.0) > limit)
            });
        return match is_late {
            true => late("The first recovery point is late.".into()),
            false => {
                NewCondition::unknown(condition::POINT_PENDING, "Taking the first recovery point.")
            }
        };
    };
    // GitOps shows no warning of a webhook.
    let met = |reason, message: &str| {
        let warnings = String::from_iter(warnings.iter().map(|it| format!(" Warning: {it}.")));
        NewCondition::met(reason, format!("{message}{warnings}"))
    };
    match settings.schedule.next(newest.time.0) {
        Some(due) if now.duration_since(due) > limit => late(format!(
            "The recovery point of {} is late.",
            words::moment(due)
        )),
        _ if reports.iter().any(|report| report.held) => met(
            condition::REPLICATION_HELD,
            "Points are taken on schedule. Each briefly holds the replication of VMs with several disks.",
        ),
        _ => met(
            condition::ON_SCHEDULE,
            "Points are taken on schedule, without holding replication.",
        ),
    }
}
