//! Where the action of a DRPlacementControl, or a DRTest, stands.

use farshore_common::conditions;
use farshore_common::outcome::{End, Outcome};

use crate::conditions::{AVAILABLE, CANCELLED, PEER_READY, PROTECTED, ROLLED_BACK};
use crate::drpc::{Phase, Progression, Stage};
use crate::test::TestPhase;
use crate::{Action, DRPlacementControl, DRTest};

impl Phase {
    /// In a user's words.
    pub fn title(self) -> &'static str {
        match self {
            Self::WaitForUser => "Waiting for you",
            Self::Initiating => "Starting",
            Self::FailingOver => "Failing over",
            Self::FailedOver => "Failed over",
            _ => self.as_str(),
        }
    }
}

impl Progression {
    /// In a user's words.
    pub fn title(self) -> &'static str {
        match self {
            Self::CreatingMw => "Setting up replication",
            Self::UpdatingPlRule => "Placing the application",
            Self::WaitForReadiness => "Waiting for the volumes",
            Self::CleaningUp => "Cleaning up the old site",
            Self::WaitOnUserToCleanUp => "Waiting for you to remove the old copy",
            Self::CheckingFailoverPrerequisites => "Running checks",
            Self::FailingOverToCluster => "Promoting volumes",
            Self::WaitForFencing => "Waiting for fencing",
            Self::WaitForStorageMaintenanceActivation => "Preparing the storage",
            Self::PreparingFinalSync => "Preparing the last sync",
            Self::ClearingPlacement => "Stopping the application",
            Self::RunningFinalSync => "Syncing the last writes",
            Self::EnsuringVolumesAreSecondary => "Demoting volumes",
            Self::WaitOnGlobalAction => "Waiting for its group",
            Self::WaitingForResourceRestore => "Restoring resources",
            Self::Completed | Self::Deleting | Self::Paused => self.as_str(),
        }
    }
}

impl DRPlacementControl {
    /// Where its action stands, or without one its first deployment. An action has succeeded when the application is placed:
    /// the cleanup of a lost site may come days later.
    pub fn outcome(&self) -> Outcome {
        // An older status is about the action before.
        let status = self.status.as_ref();
        let Some(status) = status.filter(|old| old.observed_generation == self.metadata.generation)
        else {
            return Outcome::running("Pending").because(Some("Waiting for the hub operator."));
        };
        let (all, action, target) = (&status.conditions, self.spec.action, self.spec.target());
        if action == Some(Action::Relocate)
            && let Some(back) = conditions::get(all, ROLLED_BACK)
            && back.status == "True"
        {
            return Outcome::ended(End::Failed, "Rolled back").because(Some(&back.message));
        }
        let needed = match action {
            Some(_) => &[AVAILABLE][..],
            None => &[AVAILABLE, PROTECTED],
        };
        let lacking = needed.iter().find(|type_| !conditions::is_true(all, type_));
        let is_placed = (status.primary.as_ref())
            .map(|primary| primary.stage == Stage::Placed && primary.cluster == target);
        // A site that is lost afterwards does not undo the action.
        let has_completed = action.is_some()
            && status.progression == Some(Progression::Completed)
            && is_placed != Some(false);
        let phase = status.phase.map_or("Pending", Phase::title);
        if has_completed || (is_placed == Some(true) && lacking.is_none()) {
            let is_cancelled = conditions::is_true(all, CANCELLED);
            let state = if is_cancelled { "Cancelled" } else { phase };
            let message = format!("The application is placed on {target}.");
            return Outcome::ended(End::Succeeded, state).because(Some(&message));
        }
        let step = status
            .progression
            .filter(|step| *step != Progression::Completed);
        let waits = conditions::get(all, lacking.unwrap_or(&PEER_READY));
        let waits = waits.filter(|condition| condition.status != "True");
        Outcome::running(step.map_or(phase, Progression::title))
            .because(waits.map(|condition| condition.message.as_str()))
    }

    /// The end of the failover that a DRPC still makes while it is being deleted, because its primary is lost.
    /// `before` is the DRPC when that was requested. None until then, and if it has no such failover.
    pub fn failover_before_deletion(&self, before: &Self) -> Option<Outcome> {
        let (old, target) = (before.status.as_ref()?, before.spec.target());
        let is_asked = before.spec.action == Some(Action::Failover)
            && old.phase == Some(Phase::Deleting)
            && before.placed_on() != Some(target);
        let phase = self.status.as_ref()?.phase;
        let is_placed = self.placed_on() == Some(target) && phase != Some(Phase::FailingOver);
        let message = "The application is placed, and the deletion continues.";
        (is_asked && is_placed)
            .then(|| Outcome::ended(End::Succeeded, "Failed over").because(Some(message)))
    }
}

impl DRTest {
    /// Its result. That stays after the cleanup.
    pub fn outcome(&self) -> Outcome {
        let Some(status) = &self.status else {
            return Outcome::running("Pending");
        };
        let outcome = match status.phase.unwrap_or(TestPhase::Pending) {
            TestPhase::Succeeded if status.volumes_only => {
                Outcome::ended(End::Succeeded, "Volumes only")
            }
            TestPhase::Succeeded => Outcome::ended(End::Succeeded, "Succeeded"),
            TestPhase::Failed => Outcome::ended(End::Failed, "Failed"),
            phase => Outcome::running(phase.as_str()),
        };
        outcome.because(Some(&status.message))
    }

    /// Where the removal of its copy stands.
    pub fn cleanup_outcome(&self) -> Outcome {
        let status = self.status.as_ref();
        let outcome = match status.and_then(|status| status.cleanup_time.as_ref()) {
            Some(_) => Outcome::ended(End::Succeeded, "Cleaned up"),
            None => Outcome::running("Cleaning up"),
        };
        outcome.because(status.map(|status| status.cleanup_message.as_str()))
    }
}
