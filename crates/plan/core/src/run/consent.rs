//! The approval that a run adds when an engine asks for consent. The failover stays open meanwhile.

use farshore_plan_api::run::{Action, Stage, State, Task};
use jiff::Timestamp;

use super::{Round, step_of};
use crate::graph;
use crate::steps::consent;

impl Round<'_> {
    /// The approval that a failover has asked for.
    pub(super) fn consent_of(&self, task: &Task) -> Option<&Task> {
        if task.action != Action::Failover {
            return None;
        }
        self.find(&graph::name(Action::Approval, &consent::name(&task.step)))
    }

    /// From when the timeout of a failover counts that has asked. The wait for a person has its own.
    pub(super) fn consent_time(&self, task: &Task) -> Option<Timestamp> {
        let approval = self.consent_of(task)?;
        if !approval.state.has_ended() {
            return Some(self.scope.now);
        }
        approval.end_time.as_ref().map(|time| time.0)
    }

    /// The state and message of a failover whose engine needs consent to this risk.
    pub(super) fn ask_for_consent(&mut self, task: &mut Task, risk: &str) -> (State, String) {
        let is_aborting = self.out.status.abort_reason.is_some();
        if !is_aborting && consent::is_given(self.run, &task.step) {
            (task.forced, task.requested) = (true, false);
            return (State::Running, "Continuing with force.".into());
        }
        let asked = self.consent_of(task).map(|it| it.state);
        if is_aborting || asked.is_some_and(State::has_ended) {
            // A DRPC keeps its action, and goes on if its cause ends.
            let step = step_of(self.scope.plan, task);
            task.may_still_run = step.is_some_and(|it| !it.dr_placement_controls.is_empty());
            let message = format!("It needs force, which was not approved. {risk}");
            return (State::Failed, message);
        }
        let name = consent::name(&task.step);
        if asked.is_none() {
            let question = format!("Step {} needs force. {risk}", task.step);
            let step = consent::approval(name.clone(), question);
            let user = self.run.spec.requested_by.iter();
            self.tasks.push(Task {
                owners: user.map(|it| it.username.clone()).collect(),
                timeout_seconds: Some(step.timeout_seconds),
                ..graph::task(Action::Approval, &name, Stage::Recover, Vec::new())
            });
            if let Some(plan) = &mut self.out.status.plan {
                plan.steps.push(step);
            }
        }
        (State::Running, format!("Waiting for the approval {name}."))
    }
}
