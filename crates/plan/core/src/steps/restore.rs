//! Keeps the damaged workloads stopped once a run has begun to restore another: they would spread the damage to it.
//!
//! Their requests stay held for good, so neither the end of the run nor the loss of the operator restarts them.

use farshore_common::hold::{HOLD_UNTIL, Hold, NO_ROLLBACK, forbids_rollback};
use farshore_common::meta;
use farshore_plan_api::plan::Mode;
use farshore_plan_api::run::{Action, Task};
use farshore_testudo_api::operation::OperationState;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;

use super::request::{Context, Halt, Outcome};
use super::work;
use crate::facts::Key;

/// A hold must have a time.
const NEVER: &str = "9999-01-01T00:00:00Z";

/// A FailoverRequest or a DisasterOperation.
#[derive(Deserialize)]
struct Request {
    #[serde(default)]
    status: Status,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    rolled_back: Option<bool>,
    auto_cancel_status: Option<OperationState>,
}

impl Context<'_> {
    /// Whether another step's start has begun, and is not known to have been rolled back.
    fn restores_another(&self) -> bool {
        let has_begun = |task: &&Task| {
            task.action == Action::Start && task.start_time.is_some() && task.step != self.step.name
        };
        self.scope.mode == Mode::Restore
            && self
                .run
                .tasks()
                .iter()
                .filter(has_begun)
                .any(|start| !self.is_rolled_back(start))
    }

    fn is_rolled_back(&self, start: &Task) -> bool {
        let mut steps = self.scope.plan.steps.iter();
        let Some(step) = steps.find(|step| step.name == start.step) else {
            return false;
        };
        let other = Context {
            scope: self.scope,
            run: self.run,
            step,
            commands: &mut Vec::new(),
            last_error: None,
        };
        work::requests(&other, Action::Start)
            .iter()
            .all(|key| match self.earlier(key) {
                Ok(Some(Request { status })) => {
                    status.rolled_back == Some(true)
                        || status.auto_cancel_status == Some(OperationState::Completed)
                }
                _ => false,
            })
    }

    /// Steers the hold of a request that has not ended. `is_held` is whether its workload has stopped and waits. The rollback
    /// of one that must stay stopped is skipped.
    pub fn steer_request(
        &mut self,
        key: &Key,
        request: &ObjectMeta,
        action: Action,
        is_held: bool,
    ) -> Outcome<()> {
        let stays_stopped = is_held
            && action != Action::Start
            && matches!(Hold::of(request, self.scope.now), Hold::Until(_))
            && self.restores_another();
        if !stays_stopped {
            self.steer_hold(key, request, action);
        } else if meta::annotation(request, HOLD_UNTIL) != NEVER {
            self.annotate(key, request, HOLD_UNTIL, NEVER.into());
        } else if action == Action::Rollback {
            return Err(Halt::Skip(format!(
                "It stays stopped, because its present data could damage what is restored. To start that data regardless, set the annotation below to a past time. To restore its point, remove it. Run: kubectl -n {} annotate {} {} {HOLD_UNTIL}-",
                key.namespace, key.kind.plural, key.name
            )));
        }
        Ok(())
    }

    /// Keeps Testudo from restarting the source if the point does not start.
    pub fn forbid_rollback(&mut self, key: &Key, operation: &ObjectMeta) {
        if !forbids_rollback(operation) && self.restores_another() {
            self.annotate(key, operation, NO_ROLLBACK, "true".into());
        }
    }
}
