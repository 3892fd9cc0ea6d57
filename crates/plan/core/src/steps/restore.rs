//! Keeps the damaged workloads stopped once a run has begun to restore another: they would spread the damage to it.
//!
//! Their requests stay held for good, so neither the end of the run nor the loss of the operator restarts them. Nor does
//! an engine whose own restore fails.

use farshore_common::hold::{HOLD_UNTIL, Hold, NO_ROLLBACK, forbids_rollback};
use farshore_common::{meta, words};
use farshore_plan_api::plan::Mode;
use farshore_plan_api::run::{Action, Task};
use farshore_testudo_api::operation::OperationState;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;
use serde_json::json;

use super::request::{Context, Halt, Outcome};
use super::work;
use crate::facts::{Command, Key};

/// A hold must have a time.
const NEVER: &str = "9999-01-01T00:00:00Z";

/// How far a request has come with the stop of its workload.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stop {
    NotBegun,
    Begun,
    /// The workload has stopped, and waits for the release.
    Held,
}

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
        // The start of a workload without a point does nothing.
        let points = self.scope.points;
        let has_point = |task: &&Task| points.is_some_and(|it| it.contains_key(&task.step));
        self.scope.mode == Mode::Restore
            && self
                .run
                .tasks()
                .iter()
                .filter(has_begun)
                .filter(has_point)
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

    /// Steers a request that has not ended. The rollback of a workload that must stay stopped is skipped.
    pub(super) fn steer_request(
        &mut self,
        key: &Key,
        request: &ObjectMeta,
        action: Action,
        stop: Stop,
    ) -> Outcome<()> {
        let hold = Hold::of(request, self.scope.now);
        if hold == Hold::Expired || !self.restores_another() {
            self.steer_hold(key, request, action);
            return Ok(());
        }
        if action == Action::Rollback && stop == Stop::NotBegun && hold != Hold::Released {
            self.cancel_before_stop(key, request);
            return Ok(());
        }
        let until = if action == Action::Start || hold == Hold::Released {
            None
        } else {
            Some(NEVER)
        };
        if !forbids_rollback(request) || meta::entry(&request.annotations, HOLD_UNTIL) != until {
            let wanted = json!({ NO_ROLLBACK: "true", HOLD_UNTIL: until });
            let patch = json!({ "metadata": { "uid": request.uid, "annotations": wanted } });
            self.commands.push(Command::Patch(key.clone(), patch));
        } else if action == Action::Rollback && stop == Stop::Held && until.is_some() {
            return Err(Halt::Skip(format!(
                "It stays stopped, because its present data could damage what is restored. To start that data regardless, set the annotation below to a past time. To restore its point, remove it. Run: kubectl -n {} annotate {} {} {HOLD_UNTIL}-",
                key.namespace, key.kind.plural, key.name
            )));
        }
        Ok(())
    }

    /// An abort stops no workload that still runs. The write fails if the engine has begun the stop since it was read.
    fn cancel_before_stop(&mut self, key: &Key, request: &ObjectMeta) {
        let expired = json!({ HOLD_UNTIL: words::moment(Timestamp::UNIX_EPOCH) });
        let patch = json!({ "metadata": { "resourceVersion": request.resource_version, "annotations": expired } });
        self.commands.push(Command::Patch(key.clone(), patch));
    }
}
