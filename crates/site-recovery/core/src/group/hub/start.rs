//! A group's start does not wait for a standby that is slow or unreachable. The site starts a VM only where its disks are Primary.

use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::protection_group::{CurrentState, DesiredState};
use serde_json::json;

use super::{Observed, Step};

/// The active cluster of a group that is stopped and shall run.
pub fn due_on(group: &ProtectionGroup) -> Option<&str> {
    let status = group.status.as_ref()?;
    let is_due = group.spec.desired_state == DesiredState::Running
        && status.current_state == Some(CurrentState::Stopped);
    status.active_cluster.as_deref().filter(|_| is_due)
}

/// Leaves the steps beside a start to the next reconcile, except a stop. A start that keeps failing does not hold them up.
pub fn defer_others(seen: &Observed, steps: &mut Vec<Step>) {
    let sets = |step: &Step, state: DesiredState| matches!(step, Step::PatchMirror { patch, .. } if patch["spec"]["desiredState"] == json!(state));
    if seen.trouble.is_none() && steps.iter().any(|step| sets(step, DesiredState::Running)) {
        steps.retain(|step| {
            matches!(step, Step::AddFinalizer)
                || sets(step, DesiredState::Running)
                || sets(step, DesiredState::Stopped)
        });
    }
}
