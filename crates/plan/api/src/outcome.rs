//! Where a run stands.

use farshore_common::outcome::{End, Outcome};

use crate::RecoveryRun;
use crate::run::Phase;

impl RecoveryRun {
    pub fn outcome(&self) -> Outcome {
        let outcome = match self.phase() {
            None => Outcome::running("Pending"),
            Some(Phase::WaitingForApproval) => Outcome::running("Waiting for approval"),
            Some(phase @ (Phase::Running | Phase::Paused | Phase::Aborting)) => {
                Outcome::running(phase.as_str())
            }
            Some(Phase::Completed) => {
                Outcome::completed(self.awaits_failback(), self.has_missed_failback())
            }
            Some(Phase::Aborted) => Outcome::ended(End::Aborted, "Aborted"),
            Some(Phase::Failed) => Outcome::ended(End::Failed, "Failed"),
        };
        let status = self.status.as_ref();
        outcome.because(status.and_then(|status| status.message.as_deref()))
    }
}
