//! Where an operation, a drill or a new instance stands.

use farshore_common::outcome::{End, Outcome};

use crate::drill::DrillState;
use crate::drill::reason::CLEANUP_FAILED;
use crate::instance::FsmState;
use crate::operation::{OperationState, StepName};
use crate::{DisasterDrill, DisasterInstance, DisasterOperation};

impl StepName {
    /// In a user's words.
    pub fn title(self) -> &'static str {
        match self {
            Self::PreCheck => "Running checks",
            Self::PauseSchedules => "Pausing syncs",
            Self::FinalSync => "Syncing the last writes",
            Self::ScaleDownSource => "Stopping on the source",
            Self::ScaleUpTarget => "Starting on the target",
            Self::CheckReplicas => "Waiting for pods",
            Self::SwitchRoles => "Changing roles",
            Self::ScaleDownTarget => "Stopping on the target",
            Self::ScaleUpSource => "Starting on the source",
            Self::ResumeSchedules => "Resuming syncs",
            Self::Sync => "Syncing",
            Self::ObserveRoles => "Checking roles",
            Self::RestoreResource => "Restoring resources",
            Self::RestoreData => "Restoring data",
            Self::ScaleUp => "Starting workloads",
            Self::Cleanup => "Cleaning up",
            Self::UndoPoint => "Taking the undo point",
        }
    }
}

impl DisasterOperation {
    pub fn outcome(&self) -> Outcome {
        let status = self.status.as_ref();
        let step = status.and_then(|status| status.current_step);
        let outcome = match self.state() {
            OperationState::Completed => {
                Outcome::completed(self.awaits_failback(), self.has_missed_failback())
            }
            OperationState::Failed => Outcome::ended(End::Failed, "Failed"),
            state => Outcome::running(step.map_or(state.as_str(), StepName::title)),
        };
        outcome.because(status.and_then(|status| status.message.as_deref()))
    }
}

impl DisasterDrill {
    /// Pending before the operator has seen it.
    pub fn state(&self) -> DrillState {
        let state = self.status.as_ref().and_then(|status| status.state);
        state.unwrap_or(DrillState::Pending)
    }

    /// Its result. That stays after the cleanup.
    pub fn outcome(&self) -> Outcome {
        let Some(status) = &self.status else {
            return Outcome::running("Pending");
        };
        // A drill that was cleaned up keeps the reason of its failure.
        let has_passed = status.completion_time.is_some() && status.reason.is_none();
        let outcome = match self.state() {
            DrillState::Completed if status.reason.is_none() => {
                Outcome::ended(End::Succeeded, "Completed")
            }
            DrillState::Completed | DrillState::Failed => Outcome::ended(End::Failed, "Failed"),
            DrillState::CleanedUp if has_passed => Outcome::ended(End::Succeeded, "Cleaned up"),
            DrillState::CleanedUp => Outcome::ended(End::Failed, "Cleaned up"),
            DrillState::CleaningUp => Outcome::running("Cleaning up"),
            DrillState::Executing => {
                Outcome::running(status.current_step.map_or("Running", StepName::title))
            }
            state @ (DrillState::Pending | DrillState::Ready) => Outcome::running(state.as_str()),
        };
        outcome.because(status.message.as_deref())
    }

    /// Where the removal of its copy stands.
    pub fn cleanup_outcome(&self) -> Outcome {
        let status = self.status.as_ref();
        let reason = status.and_then(|status| status.reason.as_deref());
        let outcome = match self.state() {
            DrillState::CleanedUp => Outcome::ended(End::Succeeded, "Cleaned up"),
            DrillState::Failed if reason == Some(CLEANUP_FAILED) => {
                Outcome::ended(End::Failed, "Failed")
            }
            _ => Outcome::running("Cleaning up"),
        };
        outcome.because(status.and_then(|status| status.message.as_deref()))
    }
}

impl DisasterInstance {
    /// Where its first syncs stand. It retries what fails, but only the user can fix its configuration.
    pub fn outcome(&self) -> Outcome {
        let outcome = match self.state() {
            FsmState::Protected => Outcome::ended(End::Succeeded, "Protected"),
            FsmState::ConfigError => Outcome::ended(End::Failed, "Invalid configuration"),
            FsmState::FailingOver => Outcome::running("Failing over"),
            FsmState::FailingBack => Outcome::running("Failing back"),
            state => Outcome::running(state.as_str()),
        };
        let status = self.status.as_ref();
        outcome.because(status.and_then(|status| status.message.as_deref()))
    }
}
