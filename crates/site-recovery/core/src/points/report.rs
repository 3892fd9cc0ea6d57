//! The points in the status of the hub's group, and its conditions about them.

use std::collections::BTreeMap;

use farshore_common::points::PointReason;
use farshore_common::retention::RECOVERY_POINTS_LIMITED;
use farshore_common::{Seen, conditions, words};
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::conditions::group::{self as condition, RECOVERY_POINTS_CURRENT};
use farshore_site_recovery_api::protection_group::ProtectionGroupStatus;
use farshore_site_recovery_api::recovery_points::PointCosts;
use jiff::{SignedDuration, Timestamp};

use super::preview::{Preview, round_seconds};
use super::request::{self, Standby};
use super::settings::{Settings, TIMEOUT};
use crate::new_condition::NewCondition;

type Mirrors = BTreeMap<String, Seen<ProtectionGroup>>;

/// Time for a site to report the cause of a timeout, before the point counts as late.
const GRACE: SignedDuration = SignedDuration::from_mins(1);

/// Takes over the details and costs of the sites' points, and the answer to a request. What an unreachable site has reported stays.
pub(crate) fn gather(
    status: &mut ProtectionGroupStatus,
    group: &ProtectionGroup,
    mirrors: &Mirrors,
    now: Timestamp,
) {
    let reports = || {
        mirrors
            .values()
            .filter_map(|it| it.present()?.status.as_ref())
    };
    let listed = status.recovery_points.iter();
    let unread = Vec::from_iter(
        listed
            .filter(|it| is_unread(mirrors, &it.site))
            .map(|it| &it.name),
    );
    let details = &mut status.point_details;
    details.retain(|it| it.points.iter().any(|name| unread.contains(&name)));
    details.extend(reports().flat_map(|it| it.point_details.clone()));
    details.sort_by(|a, b| a.points.cmp(&b.points));
    let sites = &mut status.points_not_retained_on;
    sites.retain(|site| is_unread(mirrors, site));
    sites.extend(reports().flat_map(|it| it.points_not_retained_on.clone()));
    sites.sort();

    let active = status.active_cluster.as_ref();
    let standby = active.and_then(|active| mirrors.iter().find(|(cluster, _)| *cluster != active));
    let present = standby.and_then(|(_, mirror)| mirror.present());
    let reported = present.and_then(|mirror| mirror.status.as_ref());
    if present.is_some() {
        status.point_costs = reported.and_then(|it| it.point_costs.clone());
    }
    let is_standby = |cluster: &String| {
        active.is_some_and(|active| active != cluster || !status.away_vms.is_empty())
    };
    let standbys = mirrors.iter().filter(|(cluster, _)| is_standby(cluster));
    let standbys = Vec::from_iter(standbys.map(|(cluster, mirror)| {
        let reported = mirror.present().and_then(|it| it.status.as_ref());
        Standby {
            cluster,
            mirror,
            answer: reported.and_then(|it| it.requested_point.as_ref()),
            limit: time_limit(reported.and_then(|it| it.point_costs.as_ref())),
        }
    }));
    status.requested_point = request::follow(group, status, &standbys, now);
}

fn is_unread(mirrors: &Mirrors, site: &str) -> bool {
    mirrors
        .get(site)
        .is_none_or(|mirror| mirror.unknown().is_some())
}

/// How long after it is due a point must be there. It may be the last in its site's queue, on storage that is slower than
/// the snapshot controller.
fn time_limit(costs: Option<&PointCosts>) -> SignedDuration {
    TIMEOUT + GRACE + SignedDuration::from_secs(2 * costs.map_or(0, round_seconds))
}

/// Puts what the sites report into a status. The points of an unreachable site stay.
pub(crate) fn update(
    status: &mut ProtectionGroupStatus,
    group: &ProtectionGroup,
    mirrors: &Mirrors,
    now: Timestamp,
) {
    let points = &mut status.recovery_points;
    points.retain(|point| is_unread(mirrors, &point.site));
    for (cluster, mirror) in mirrors {
        let reported = mirror.present().and_then(|mirror| mirror.status.as_ref());
        let reported = reported.into_iter().flat_map(|it| &it.recovery_points);
        points.extend(reported.filter(|point| point.site == *cluster).cloned());
    }
    points.sort_by_key(|point| (point.time.0, point.name.clone()));
    let settings = group.spec.recovery_points.as_ref().map(|given| {
        (
            given,
            Settings::parse(given).map_err(|(_, message)| message),
        )
    });
    let limits = match &settings {
        Some((_, Ok(settings))) => {
            Preview::new(settings, &status.point_costs.clone().unwrap_or_default()).warnings
        }
        _ => Vec::new(),
    };
    match limited(&limits, &status.points_not_retained_on) {
        Some(found) => found.set(
            &mut status.conditions,
            RECOVERY_POINTS_LIMITED,
            group.metadata.generation,
            now,
        ),
        None => conditions::remove(&mut status.conditions, RECOVERY_POINTS_LIMITED),
    }
    let Some((given, settings)) = settings else {
        return conditions::remove(&mut status.conditions, RECOVERY_POINTS_CURRENT);
    };
    let found = match settings {
        Err(message) => NewCondition::unmet(condition::POINT_SETTINGS_INVALID, message),
        Ok(settings) => judge(status, &settings, &settings.warnings(given), mirrors, now),
    };
    found.set(
        &mut status.conditions,
        RECOVERY_POINTS_CURRENT,
        group.metadata.generation,
        now,
    );
}

fn limited(limits: &[String], not_retained_on: &[String]) -> Option<NewCondition> {
    let (mut reason, mut sentences) = (RECOVERY_POINTS_LIMITED, Vec::new());
    if !limits.is_empty() {
        sentences.push(format!(
            "spec.recoveryPoints asks for too much: {}.",
            limits.join(". Also, ")
        ));
    }
    if let Some(site) = not_retained_on.first() {
        reason = condition::POINTS_NOT_PERMITTED;
        sentences.push(format!(
            "Points on {site} are deleted with their VMs' namespaces. Run: kubectl --context {site} apply -f charts/zone-points-access.yaml"
        ));
    }
    (!sentences.is_empty()).then(|| NewCondition::met(reason, sentences.join(" ")))
}

/// The hub judges lateness itself, because a site that is down reports nothing.
fn judge(
    status: &ProtectionGroupStatus,
    settings: &Settings,
    warnings: &[String],
    mirrors: &Mirrors,
    now: Timestamp,
) -> NewCondition {
    let reports = mirrors
        .values()
        .filter_map(|m| m.present()?.status.as_ref()?.points_on_site.as_ref());
    let reports = Vec::from_iter(reports);
    if let Some(failure) = reports.iter().find_map(|report| report.failure.as_ref()) {
        return NewCondition::unmet(&failure.reason, &failure.message);
    }
    let limit = time_limit(status.point_costs.as_ref());
    let scheduled =
        || (status.recovery_points.iter()).filter(|p| p.reason == PointReason::Scheduled);
    let newest = if status.away_vms.is_empty() {
        scheduled().rfind(|p| !p.partial)
    } else {
        // Each site takes partial points, of the VMs that run on the other.
        let of_site = |site: &String| scheduled().rfind(|p| p.site == *site);
        let of_sites: Option<Vec<_>> = mirrors.keys().map(of_site).collect();
        of_sites.and_then(|all| all.into_iter().min_by_key(|p| p.time.0))
    };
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
