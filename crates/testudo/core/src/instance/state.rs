//! Which state an instance is in: the first of these that applies.

use crate::queue;
use farshore_common::meta::{name, namespace};
use farshore_common::{Cause, Problem, conditions};
use farshore_testudo_api::app_restore::Part;
use farshore_testudo_api::config::ConfigPhase;
use farshore_testudo_api::instance::{
    DisasterInstanceStatus, FsmState, StandbyLock, condition, reason,
};
use farshore_testudo_api::operation::{OperationState, OperationType};
use farshore_testudo_api::sync::condition::SYNC_FAILED;

use super::{Observed, points};

pub(super) struct Verdict {
    pub state: FsmState,
    /// Set when a person should look.
    pub reason: Option<String>,
    pub message: String,
}

fn fine(state: FsmState, message: String) -> Verdict {
    Verdict {
        state,
        reason: None,
        message,
    }
}

fn wrong(state: FsmState, reason: &str, message: String) -> Verdict {
    Verdict {
        state,
        reason: Some(reason.into()),
        message,
    }
}

pub(super) fn of(seen: &Observed, status: &DisasterInstanceStatus) -> Verdict {
    moving(seen, status)
        .or_else(|| stopped_halfway(seen, status))
        // Before the config: that is never Ready while the cluster that was left is down.
        .or_else(|| active(status))
        .or_else(|| misconfigured(seen))
        .or_else(|| overlapping(status))
        .or_else(|| drifted(status))
        .unwrap_or_else(|| by_syncs(seen, status))
}

fn roles(status: &DisasterInstanceStatus) -> [&str; 2] {
    [&status.primary_cluster, &status.secondary_cluster]
        .map(|cluster| cluster.as_deref().unwrap_or_default())
}

fn moving(seen: &Observed, status: &DisasterInstanceStatus) -> Option<Verdict> {
    let operation = queue::holder(&seen.instance, &seen.operations)
        .filter(|op| op.state() == OperationState::Running)?;
    let state = match (operation.spec.operation_type, status.standby_lock) {
        (OperationType::Failover | OperationType::Restore, _)
        | (OperationType::Cancel, Some(StandbyLock::Failover)) => FsmState::FailingOver,
        (OperationType::Reprotect | OperationType::Undo, _)
        | (OperationType::Cancel, Some(StandbyLock::Undo)) => FsmState::FailingBack,
        _ => return None,
    };
    let (kind, name) = (operation.spec.operation_type, name(&operation.metadata));
    Some(fine(
        state,
        format!("Running {kind} (DisasterOperation {name})."),
    ))
}

fn stopped_halfway(seen: &Observed, status: &DisasterInstanceStatus) -> Option<Verdict> {
    let (kind, failed, missing) = match status.standby_lock? {
        StandbyLock::Failover => (
            OperationType::Failover,
            reason::FAILOVER_OPERATION_FAILED,
            reason::FAILOVER_OPERATION_MISSING,
        ),
        StandbyLock::Undo => (
            OperationType::Undo,
            reason::FAILBACK_OPERATION_FAILED,
            reason::FAILBACK_OPERATION_MISSING,
        ),
        StandbyLock::FormerPrimary => return None,
    };
    let deleted = seen.instance.current_operation().is_some()
        && queue::holder(&seen.instance, &seen.operations).is_none();
    let (reason, how) = if deleted || status.reason.as_deref() == Some(missing) {
        (missing, "was deleted")
    } else {
        (failed, "stopped")
    };
    let [primary, secondary] = roles(status);
    if let Some(point) = &status.restoring_point {
        let message =
            points::unfinished_restore(name(&seen.instance.metadata), point, (primary, secondary));
        return Some(wrong(FsmState::Failed, reason, message));
    }
    let message = format!(
        "The {kind} {how} halfway. The application may be down, and syncs are stopped. To run it on {secondary}, create another {kind} operation. To run it on {primary}, create a cancel operation."
    );
    Some(wrong(FsmState::Failed, reason, message))
}

fn active(status: &DisasterInstanceStatus) -> Option<Verdict> {
    status.standby_lock?;
    let [primary, secondary] = roles(status);
    let mut message = format!(
        "The application runs on cluster {primary} without a standby. To sync its data to {secondary}, create a reprotect operation. To return to the older data on {secondary}, create an undo operation."
    );
    let stopping = status.cluster_to_stop.as_ref().map(|cluster| {
        format!(" Testudo stops the application on {cluster} when that cluster is reachable.")
    });
    message.extend(stopping);
    // A lost cluster comes back with its workloads running: an alarm until they are stopped, but no failure.
    let drift = conditions::get(&status.conditions, condition::ROLE_DRIFT);
    if let Some(both) = drift.filter(|drift| drift.reason == reason::BOTH_ACTIVE_OBSERVED) {
        return Some(wrong(FsmState::Active, &both.reason, both.message.clone()));
    }
    Some(drifted(status).unwrap_or(fine(FsmState::Active, message)))
}

/// What is wrong with the instance's spec, config or policies.
pub(super) fn misconfigured(seen: &Observed) -> Option<Verdict> {
    let error = |reason, message| Some(wrong(FsmState::ConfigError, reason, message));
    let spec = &seen.instance.spec;
    let unfit = |namespace: &String| {
        namespace.contains(['*', '?', '['])
            || ["", "velero", "kube-system"].contains(&namespace.as_str())
    };
    if spec.namespaces.is_empty() || spec.namespaces.iter().any(unfit) {
        return error(reason::INVALID_SPEC, "spec.namespaces must list each protected namespace by name. Patterns, velero and kube-system cannot be protected.".into());
    }
    let name = &spec.config;
    let Some(config) = &seen.config else {
        return error(
            reason::CONFIG_NOT_FOUND,
            format!("DisasterConfig {name} does not exist. Create it, or change spec.config."),
        );
    };
    let pair = (
        config.spec.source_cluster.as_str(),
        config.spec.target_cluster.as_str(),
    );
    if let Some((a, b)) = seen.instance.roles()
        && pair != (a, b)
        && pair != (b, a)
    {
        return error(
            reason::CONFIG_ERROR,
            format!(
                "DisasterConfig {name} does not pair the instance's clusters {a} and {b}. To change clusters, create a new instance."
            ),
        );
    }
    let waiting = if seen.instance.roles().is_some() {
        FsmState::ConfigError
    } else {
        FsmState::Pending
    };
    let status = config.status.clone().unwrap_or_default();
    let message = format!(
        "DisasterConfig {name} is not Ready: {}",
        status
            .message
            .as_deref()
            .unwrap_or("it has not been checked yet.")
    );
    match status.status {
        None | Some(ConfigPhase::Pending) => Some(fine(waiting, message)),
        Some(ConfigPhase::NotReady) => error(reason::CONFIG_NOT_READY, message),
        Some(ConfigPhase::Error) => error(reason::CONFIG_ERROR, message),
        Some(ConfigPhase::Ready) => {
            let why = seen
                .syncs
                .both()
                .find_map(|sync| seen.policy(sync.part).err())?;
            Some(wrong(waiting, reason::POLICY_NOT_READY, why))
        }
    }
}

/// Whether it stands back for another instance, or cannot tell yet.
pub(super) fn overlapping(status: &DisasterInstanceStatus) -> Option<Verdict> {
    let overlap = conditions::get(&status.conditions, condition::OVERLAP)?;
    let state = match &*overlap.status {
        "True" => FsmState::ConfigError,
        _ => FsmState::Pending,
    };
    Some(wrong(state, &overlap.reason, overlap.message.clone()))
}

fn drifted(status: &DisasterInstanceStatus) -> Option<Verdict> {
    let drift = conditions::get(&status.conditions, condition::ROLE_DRIFT)
        .filter(|drift| drift.status == "True")?;
    Some(wrong(
        FsmState::Failed,
        reason::ROLE_DRIFT_DETECTED,
        drift.message.clone(),
    ))
}

fn by_syncs(seen: &Observed, status: &DisasterInstanceStatus) -> Verdict {
    let [primary, secondary] = roles(status);
    let namespace = namespace(&seen.instance.metadata);
    if seen.syncs.paused() {
        return fine(
            FsmState::Paused,
            format!(
                "Syncs are paused, so the standby on {secondary} falls behind. To continue, create a resume operation."
            ),
        );
    }
    if let Some((sync, run)) = seen
        .syncs
        .both()
        .find_map(|sync| Some((sync, sync.current_failure(status)?)))
    {
        let reason = run.reason.as_deref().unwrap_or(match sync.part {
            _ if sync.status.last_success.is_none() => reason::INITIALIZATION_FAILED,
            Part::Data => reason::DATA_SYNC_FAILED,
            Part::Resources => reason::RESOURCE_SYNC_FAILED,
        });
        let cause = Cause::from(format!("{sync} failed ({reason})")).about(sync.object(namespace));
        let problem = Problem::new("The standby is not up to date", cause);
        let mut message = problem
            .advise("The next successful sync restores protection")
            .to_string();
        if let Some(failure) = conditions::get(&sync.status.conditions, SYNC_FAILED) {
            message = format!("{message}\n{}", failure.message);
        }
        return wrong(FsmState::Failed, reason, message);
    }
    match seen
        .syncs
        .both()
        .find(|sync| sync.current_success(status).is_none())
    {
        Some(sync) => fine(
            FsmState::Initializing,
            format!("Waiting for {sync} to sync from {primary} to {secondary}."),
        ),
        None => fine(
            FsmState::Protected,
            format!("The application on cluster {primary} has a standby on {secondary}."),
        ),
    }
}
