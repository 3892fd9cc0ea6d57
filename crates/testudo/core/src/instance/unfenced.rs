//! Stops the application on a cluster that a forced operation went on without, when that cluster is back.
//!
//! Only workloads and automation are held. The volumes keep their data, and the standby stays locked until a reprotect has
//! saved that. It is done once, so what you start there later keeps running.

use farshore_common::{Note, Seen};
use farshore_testudo_api::instance::{DisasterInstanceStatus, StandbyLock};

use super::{Action, Observed};
use crate::application::Application;
use crate::{fence, queue};

/// Sets `status.clusterToStop` from the operation that has the turn, and clears it when that cluster is seen stopped.
pub(super) fn follow(seen: &Observed, status: &mut DisasterInstanceStatus) -> Option<Note> {
    if status.standby_lock != Some(StandbyLock::FormerPrimary) {
        status.cluster_to_stop = None;
        return None;
    }
    let secondary = status.secondary_cluster.clone()?;
    if let Some(holder) = queue::holder(&seen.instance, &seen.operations)
        && let Some(is_owed) = fence::owes_stop(holder, &secondary)
    {
        status.cluster_to_stop = is_owed.then(|| secondary.clone());
    }
    status.cluster_to_stop.take_if(|it| *it != secondary);
    let [_, Seen::Present(left)] = applications(seen, status)? else {
        return None;
    };
    if !is_stopped(left) {
        return None;
    }
    status.cluster_to_stop = None;
    if let Some(pods) = left.left_running() {
        let message = format!(
            "The workloads have stopped on cluster {secondary}, but not {pods}, which Testudo cannot stop. Stop each yourself."
        );
        return Some(Note::warning("NotFenced", message));
    }
    let message = format!(
        "The application is stopped on cluster {secondary}. Its volumes there keep their data."
    );
    Some(Note::normal("FormerPrimaryStopped", message))
}

/// Nothing is stopped unless the primary is seen to run the application: the other cluster may be all that is left.
pub(super) fn stop(seen: &Observed, status: &DisasterInstanceStatus) -> Option<Action> {
    let [Seen::Present(primary), Seen::Present(left)] = applications(seen, status)? else {
        return None;
    };
    let automation = left.automation.iter().filter(|it| it.hold.is_some());
    let automation = Vec::from_iter(automation.cloned());
    let workloads = Vec::from_iter(left.next_to_stop().into_iter().cloned());
    if !primary.runs() || (automation.is_empty() && workloads.is_empty()) {
        return None;
    }
    Some(Action::Stop {
        cluster: status.cluster_to_stop.clone()?,
        automation,
        workloads,
    })
}

/// Automation and pods are read only for an instance whose stored status names the cluster already.
fn applications<'a>(
    seen: &'a Observed,
    status: &DisasterInstanceStatus,
) -> Option<&'a [Seen<Application>; 2]> {
    if seen.instance.cluster_to_stop()? != status.cluster_to_stop.as_deref()? {
        return None;
    }
    seen.applications.as_ref()
}

fn is_stopped(application: &Application) -> bool {
    !application.runs()
        && application.pods.is_empty()
        && application.automation_unread.is_none()
        && application.automation.iter().all(|it| it.hold.is_none())
}
