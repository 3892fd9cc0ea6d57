//! What an unplanned failover would do if the group's site were lost now: the answer of [`super::decide`] to a request
//! that is at its checks.

use std::collections::BTreeSet;
use std::sync::Arc;

use farshore_common::problem::split_command;
use farshore_common::{Cause, CauseKind, conditions, meta, words};
use farshore_site_recovery_api::conditions::failover::{
    COMPLETE, IN_PROGRESS, TARGET_INCONSISTENT,
};
use farshore_site_recovery_api::failover_request::{FailoverRequestStatus, FailoverState};
use farshore_site_recovery_api::forecast::{FailoverForecast, ForecastOutcome};
use farshore_site_recovery_api::{
    FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone,
};
use jiff::Timestamp;
use serde_json::json;

use super::journal::Journal;
use super::lock::{self, LockState};
use super::members::LEAVE_AFTER;
use super::plan::dry_run;
use super::{Observed, Side, decide, turn};
use crate::activity::{Activity, Lock};
use crate::message::without_command;

/// No stored request can have this name, so none is taken for an earlier run of it.
const NAME: &str = "(forecast)";

/// The requests to forecast: for the loss of the active cluster, and of the other if members run there too. A group without
/// members has none, nor has one that is being deleted.
pub fn requests(
    group: &ProtectionGroup,
    zone: &ProtectionZone,
    members: &[Arc<ProtectionRequest>],
) -> Vec<FailoverRequest> {
    if group.metadata.deletion_timestamp.is_some() {
        return Vec::new();
    }
    // The status can be older than the members' roles.
    let reported = group
        .status
        .as_ref()
        .and_then(|it| it.active_cluster.as_ref());
    let sources = BTreeSet::from_iter(members.iter().map(|it| &it.spec.source_cluster));
    let mut sources = Vec::from_iter(sources);
    sources.sort_by_key(|it| Some(*it) != reported);
    let sources = sources.into_iter();
    sources.filter_map(|it| request(group, zone, it)).collect()
}

fn request(
    group: &ProtectionGroup,
    zone: &ProtectionZone,
    source: &str,
) -> Option<FailoverRequest> {
    let target = zone.spec.clusters.iter().find(|it| it.name != source)?;
    let request = json!({
        "apiVersion": "siterecovery.trilio.io/v1alpha1",
        "kind": "FailoverRequest",
        "metadata": {"name": NAME, "namespace": meta::namespace(&group.metadata), "uid": NAME},
        "spec": {
            "protectionGroupRef": {"name": meta::name(&group.metadata)},
            "targetCluster": target.name,
            "failoverType": "unplanned",
        },
    });
    serde_json::from_value(request).ok()
}

/// Whether the group has a forecast although this request holds its lock. It waits in its checks for a resync, a clone or
/// an obstacle, which can take hours, and an unplanned failover would end it. One that only waits for room has passed stricter checks.
pub fn ignores(holder: &FailoverRequest) -> bool {
    let lock = Lock::held_by(holder);
    let status = holder.status.as_ref();
    let result = status.and_then(|it| conditions::get(&it.conditions, COMPLETE));
    let is_slow = holder.point().is_some() || result.is_some_and(|it| it.reason != IN_PROGRESS);
    lock.is_checking
        && lock.yields_to(Activity::UnplannedFailover)
        && is_slow
        && !turn::waits(holder)
}

/// The forecast for the request in `world`. None while another failover holds the lock.
pub fn after_site_loss(mut world: Observed, now: Timestamp) -> Option<FailoverForecast> {
    if matches!(lock::observed_state(&world, now), LockState::Held { .. }) {
        return None;
    }
    let lost = Cause::new(CauseKind::Unreachable, "its site is lost");
    world.source = Side::unknown(&world.source.cluster, lost);
    dry_run::lose_peers(&mut world.target);
    // Requests that have not begun only delay it.
    (world.ahead, world.urgent) = (None, None);
    let take = lock::take(&world, now);
    dry_run::take(&mut world, &take);
    // It has waited for the members that cannot start, so one look decides.
    let since = now - LEAVE_AFTER;
    let mut journal = Journal::open(&world, since);
    journal.locked(&world, since);
    journal.enter(FailoverState::Validating, "the group is locked");
    world.request.status = Some(journal.status().clone());
    let status = decide(&world, now).status;
    summarize(world.target.cluster, &status)
}

fn summarize(target: String, status: &FailoverRequestStatus) -> Option<FailoverForecast> {
    use FailoverState::{Blocked, Failed, Pending, RollingBack, Validating};
    let subject = format!("An unplanned failover to {target}");
    let (outcome, reason, message) = match (status.state?, status.left_vms.first()) {
        (Pending | Validating | Blocked | RollingBack | Failed, first) => {
            let reason = conditions::get(&status.conditions, COMPLETE).map(|it| it.reason.clone());
            let (whole, command) = split_command(status.message.as_deref().unwrap_or_default());
            // A member's message lacks the sentences about the wait of a request that does not exist.
            let why = first.map_or(whole, |it| without_command(&it.message));
            let mut message = format!("{subject} would not begin. {why}");
            // The way around such disks discards data, and the site may not be lost at all.
            if reason.as_deref() != Some(TARGET_INCONSISTENT)
                && let Some(command) = command
            {
                message += &format!(" Run: {command}");
            }
            (ForecastOutcome::Blocked, reason, Some(message))
        }
        (_, Some(first)) => {
            // Its command may be right only after the others have failed over.
            let vms = words::list_by(&status.left_vms, |it| it.vm.to_string());
            let message = format!(
                "{subject} would start every VM but {vms}. {}",
                without_command(&first.message)
            );
            let reason = Some(first.reason.clone());
            (ForecastOutcome::Partial, reason, Some(message))
        }
        (_, None) => (ForecastOutcome::Complete, None, None),
    };
    Some(FailoverForecast {
        target_cluster: target,
        outcome,
        reason,
        message,
    })
}
