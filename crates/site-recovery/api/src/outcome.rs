//! Where a failover, a test or a restore stands.

use farshore_common::conditions;
use farshore_common::outcome::{End, Outcome};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use crate::conditions::{failover, test};
use crate::failover_request::FailoverState;
use crate::restore_request::RestorePhase;
use crate::test_failover::TestPhase;
use crate::{FailoverRequest, RestoreRequest, TestFailover};

impl FailoverState {
    /// In a user's words.
    pub fn title(self) -> &'static str {
        match self {
            Self::Validating => "Running checks",
            Self::RunningPreHooks => "Running the pre-failover hooks",
            Self::StoppingOnSource => "Stopping VMs",
            Self::RemovingTaints => "Preparing the target",
            Self::PromotingTarget => "Promoting disks",
            Self::StartingOnTarget => "Starting VMs",
            Self::RunningPostHooks => "Running the post-failover hooks",
            Self::RollingBack => "Rolling back",
            Self::Pending | Self::Completed | Self::Failed | Self::Blocked => self.as_str(),
        }
    }
}

impl FailoverRequest {
    pub fn outcome(&self) -> Outcome {
        let Some(status) = &self.status else {
            return Outcome::running("Pending").because(Some("Waiting for the zone manager."));
        };
        let state = status.state.unwrap_or(FailoverState::Pending);
        // The API records an abort that worked as Failed.
        let is_aborted = status.rolled_back != Some(false)
            && conditions::is_true(&status.conditions, failover::ABORTED);
        let outcome = match state {
            FailoverState::Completed => {
                Outcome::completed(self.awaits_failback(), self.has_missed_failback())
            }
            FailoverState::Failed if is_aborted => Outcome::ended(End::Aborted, "Aborted"),
            FailoverState::Failed => Outcome::ended(End::Failed, state.title()),
            FailoverState::Blocked if !self.spec.queue => {
                Outcome::ended(End::Blocked, state.title())
            }
            _ => Outcome::running(state.title()),
        };
        outcome.because(status.message.as_deref())
    }
}

impl TestPhase {
    /// In a user's words.
    pub fn title(self) -> &'static str {
        match self {
            Self::Snapshotting => "Taking snapshots",
            Self::Provisioning => "Creating test VMs",
            Self::CleaningUp => "Cleaning up",
            _ => self.as_str(),
        }
    }
}

impl TestFailover {
    fn condition(&self, type_: &str, truth: &str) -> Option<&Condition> {
        let found = conditions::get(&self.status.as_ref()?.conditions, type_);
        found.filter(|condition| condition.status == truth)
    }

    /// Pending before the manager has seen it.
    pub fn phase(&self) -> TestPhase {
        let phase = self.status.as_ref().and_then(|status| status.phase);
        phase.unwrap_or(TestPhase::Pending)
    }

    /// Why it has failed. Its VMs may still run, for a look at them.
    pub fn fault(&self) -> Option<&Condition> {
        (self.condition(test::FAILED, "True"))
            .or_else(|| self.condition(test::VERIFIED, "False"))
            .or_else(|| self.condition(test::GUESTS_READY, "False"))
    }

    /// Whether every test VM was powered on.
    pub fn has_started(&self) -> bool {
        let Some(status) = &self.status else {
            return false;
        };
        let (vms, signs) = (
            &status.vm_statuses,
            self.condition(test::GUESTS_SEEN, "False"),
        );
        status.has_seen_guests()
            || signs.is_some_and(|signs| signs.reason == test::POWERED_ON)
            || (!vms.is_empty() && vms.iter().all(|vm| vm.end_time.is_some()))
    }

    /// Its result. That stays after the cleanup.
    pub fn outcome(&self) -> Outcome {
        let phase = self.phase();
        if let Some(fault) = self.fault() {
            return Outcome::ended(End::Failed, "Failed").because(Some(&fault.message));
        }
        let has_guests = self.condition(test::GUESTS_SEEN, "True").is_some();
        let message = |type_| {
            let found = conditions::get(&self.status.as_ref()?.conditions, type_)?;
            (found.status != "True").then_some(found.message.as_str())
        };
        match phase {
            TestPhase::Running | TestPhase::Completed if has_guests => {
                Outcome::ended(End::Succeeded, phase.title())
            }
            TestPhase::Running | TestPhase::Completed if self.has_started() => {
                let unknown = "The test has not recorded whether the guests booted.";
                Outcome::ended(End::Succeeded, "Powered on")
                    .because(message(test::GUESTS_SEEN).or(Some(unknown)))
            }
            TestPhase::Running | TestPhase::Completed if !self.spec.start_vms => {
                Outcome::ended(End::Succeeded, "Not started")
                    .because(Some("The test VMs were created, and not started."))
            }
            TestPhase::Running | TestPhase::Completed | TestPhase::Failed => {
                Outcome::ended(End::Failed, phase.title())
                    .because(Some("Some test VMs were not confirmed running."))
            }
            _ => Outcome::running(phase.title())
                .because(message(test::STARTED).or(message(test::COMPLETE))),
        }
    }

    /// Where the removal of its VMs stands.
    pub fn cleanup_outcome(&self) -> Outcome {
        if matches!(self.phase(), TestPhase::Completed | TestPhase::Failed) {
            return Outcome::ended(End::Succeeded, "Cleaned up");
        }
        let waits = self.condition(test::COMPLETE, "False");
        Outcome::running("Cleaning up").because(waits.map(|waits| waits.message.as_str()))
    }
}

impl RestoreRequest {
    pub fn outcome(&self) -> Outcome {
        let status = self.status.as_ref();
        let phase = status.and_then(|status| status.phase);
        let outcome = match phase.unwrap_or(RestorePhase::Pending) {
            RestorePhase::Completed => Outcome::ended(End::Succeeded, "Completed"),
            RestorePhase::Failed => Outcome::ended(End::Failed, "Failed"),
            phase => Outcome::running(phase.as_str()),
        };
        outcome.because(status.and_then(|status| status.message.as_deref()))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn condition(type_: &str, status: &str) -> Value {
        json!({ "type": type_, "status": status, "reason": "Any", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z" })
    }

    #[test]
    fn a_failover_ends_as_its_user_would_say() {
        let aborted = [condition(failover::ABORTED, "True")];
        for (queue, status, end) in [
            (false, json!({ "state": "PromotingTarget" }), None),
            (false, json!({ "state": "Completed" }), Some(End::Succeeded)),
            (false, json!({ "state": "Blocked" }), Some(End::Blocked)),
            (true, json!({ "state": "Blocked" }), None),
            (
                false,
                json!({ "state": "Failed", "conditions": aborted }),
                Some(End::Aborted),
            ),
            (
                false,
                json!({ "state": "Failed", "conditions": aborted, "rolledBack": false }),
                Some(End::Failed),
            ),
        ] {
            let spec = json!({ "protectionGroupRef": { "name": "shop" }, "targetCluster": "west", "failoverType": "planned", "queue": queue });
            let request = json!({ "metadata": {}, "spec": spec, "status": status });
            let request: FailoverRequest = serde_json::from_value(request).unwrap();
            assert_eq!(request.outcome().end, end, "{status}");
        }
    }

    #[test]
    fn a_test_succeeds_only_if_its_vms_have_started() {
        let seen = condition(test::GUESTS_SEEN, "True");
        let unready = condition(test::GUESTS_READY, "False");
        for (status, end) in [
            (json!({ "phase": "Starting" }), None),
            (
                json!({ "phase": "Running", "conditions": [seen] }),
                Some(End::Succeeded),
            ),
            (
                json!({ "phase": "Running", "conditions": [unready] }),
                Some(End::Failed),
            ),
            (json!({ "phase": "Completed" }), Some(End::Failed)),
        ] {
            let spec = json!({ "protectionGroupRef": { "name": "shop" } });
            let test = json!({ "metadata": {}, "spec": spec, "status": status });
            let test: TestFailover = serde_json::from_value(test).unwrap();
            assert_eq!(test.outcome().end, end, "{status}");
        }
    }
}
