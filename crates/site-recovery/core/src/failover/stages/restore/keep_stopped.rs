//! A restore with the annotation `no-rollback` never restarts the damaged data. Once its lock is released, the group's own
//! `desiredState` decides whether the VMs run. So it stops the group when it fails, and the next restore starts that again.

use farshore_common::conditions::Truth;
use farshore_common::{Problem, hold, meta};
use farshore_site_recovery_api::conditions::failover as reason;
use farshore_site_recovery_api::failover_request::FailoverState as State;
use farshore_site_recovery_api::meta::annotations::INTERRUPTED;
use farshore_site_recovery_api::protection_group::DesiredState;

use super::super::{Next, Stage, wanted};
use super::{behind, is_pending};
use crate::drbd::restore::Phase;
use crate::failover::context::FailoverContext;
use crate::failover::journal::{Failure, Journal};
use crate::failover::step::Step;

/// Reason of `TargetRunning=False`.
const KEPT_STOPPED: &str = "KeptStopped";

/// Whether a failure now has to leave the VMs off.
pub(in crate::failover) fn applies(seen: &FailoverContext, journal: &Journal) -> bool {
    let state = journal.state();
    hold::forbids_rollback(&seen.request.metadata)
        && is_pending(journal)
        && (matches!(state, State::StoppingOnSource | State::RemovingTaints)
            || state.is_past_flip())
        && seen.group.is_some()
        && (seen.target.resources.present().is_none() || behind(seen, Phase::Detached).is_some())
}

/// Turns a rollback or a failure into one that leaves the VMs off.
pub(in crate::failover) fn instead_of(next: Next, stage: &Stage, journal: &mut Journal) -> Next {
    let cause = match next {
        Next::RollBack(cause) | Next::Fail { cause, .. } if stage.keeps_stopped(cause.reason) => {
            cause
        }
        other => return other,
    };
    let outcome = format!(
        "The group stays stopped, because of the annotation {}. Another restore starts it.",
        hold::NO_ROLLBACK
    );
    if wanted(stage.seen).0 == DesiredState::Running {
        journal.fact(reason::TARGET_RUNNING, Truth::False, KEPT_STOPPED, &outcome);
    }
    let message = format!("{outcome} {}", cause.message);
    Next::fail_in_place(Failure::new(cause.reason, message), Some(true))
}

/// The step that comes before the release of the lock.
pub(in crate::failover) fn stop_group(journal: &Journal) -> Option<Step> {
    let is_due = journal.reason_of(reason::TARGET_RUNNING) == Some(KEPT_STOPPED);
    is_due.then_some(Step::InterruptGroup { stopped: true })
}

/// Stays until a group is started that an earlier request, or the rebuild of the hub, has left stopped.
pub(super) fn start_group(stage: &Stage) -> Option<Next> {
    let group = stage.seen.group.as_ref()?;
    if group.spec.desired_state == DesiredState::Running
        || meta::annotation(&group.metadata, INTERRUPTED).is_empty()
        || stage.now >= stage.deadline
    {
        return None;
    }
    let problem = Problem::new("The group is not started", "its desiredState is stopped");
    let steps = vec![Step::InterruptGroup { stopped: false }];
    Some(stage.progress("Starting the group".into(), problem, steps))
}
