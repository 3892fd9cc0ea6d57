//! The condition RoleDrift: whether the application runs on the primary cluster only.

use farshore_common::conditions::Truth;

use farshore_common::{Problem, Seen, words};
use farshore_testudo_api::app_restore::{Volume, VolumeState};
use farshore_testudo_api::instance::reason;

use crate::application::Application;
use crate::readiness::cluster_ref;

/// The condition `RoleDrift`, from what the primary and the secondary cluster have, and the volumes that are synced.
pub(super) fn evaluate(
    (primary, secondary): (&str, &str),
    seen: &[Seen<Application>; 2],
    synced: &[Volume],
) -> (Truth, &'static str, String) {
    let [Seen::Present(on_primary), Seen::Present(on_secondary)] = seen else {
        let unreachable = if seen[0].present().is_none() {
            primary
        } else {
            secondary
        };
        let cause = format!("the workloads on {unreachable} cannot be read");
        let problem = Problem::new("Cannot check where the application runs", cause);
        let message = problem
            .run(cluster_ref(unreachable).describe_command())
            .into();
        return (Truth::Unknown, reason::CHECK_FAILED, message);
    };
    // An operator starts its database as soon as the custom resource is restored, without any workload.
    let is_synced = |claim: &str| {
        synced
            .iter()
            .filter(|v| !matches!(v.state, VolumeState::Excluded | VolumeState::Gone))
            .any(|v| claim.split_once('/') == Some((&v.namespace, &v.pvc)))
    };
    if !on_secondary.runs()
        && let Some((claim, pod)) = on_secondary
            .unmanaged_writes
            .iter()
            .find(|(claim, _)| is_synced(claim))
    {
        let message = format!(
            "{pod} can write to the standby's PVC {claim} on cluster {secondary}. Stop the pod and its controller, then sync the data again."
        );
        return (Truth::True, reason::BOTH_ACTIVE_OBSERVED, message);
    }
    let stray = words::list_by(
        &on_secondary.running().collect::<Vec<_>>(),
        ToString::to_string,
    );
    match (on_primary.runs(), on_secondary.runs()) {
        (true, false) => (
            Truth::False,
            reason::EXPECTED_ROLE_MATCHED,
            format!("The application runs only on cluster {primary}."),
        ),
        (true, true) => (
            Truth::True,
            reason::BOTH_ACTIVE_OBSERVED,
            format!(
                "The application runs on both clusters: {stray} should be stopped on {secondary}. Scale down there, or create a reprotect operation. That saves the data on {secondary} as a point, then overwrites it."
            ),
        ),
        (false, true) => (
            Truth::True,
            reason::ROLE_REVERSED,
            format!(
                "The application runs on the secondary cluster {secondary} ({stray}), not on {primary}. To make {secondary} the primary, create a reset operation."
            ),
        ),
        (false, false) if on_primary.workloads.is_empty() && on_secondary.workloads.is_empty() => (
            Truth::Unknown,
            reason::NO_WORKLOAD_OBSERVED,
            "The instance selects no Deployment and no StatefulSet.".into(),
        ),
        // A recreated instance does not know where the application ran last.
        (false, false) if synced.is_empty() && !on_secondary.workloads.is_empty() => (
            Truth::True,
            reason::BOTH_STANDBY,
            format!(
                "The application runs on neither cluster. Check whether {primary} or {secondary} has its newest data before you start it."
            ),
        ),
        (false, false) => (
            Truth::True,
            reason::BOTH_STANDBY,
            format!(
                "The application runs on neither cluster. Volumes without a running pod cannot be backed up. Scale the application up on {primary}."
            ),
        ),
    }
}
