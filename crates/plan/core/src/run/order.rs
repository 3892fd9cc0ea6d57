//! Which actions begin, which are left out, and which workloads return.

use farshore_plan_api::plan::{Mode, OnFailure};
use farshore_plan_api::run::{Action, Stage, State, Task};

use super::{Round, step_of};
use crate::graph;

/// What becomes of a pending action.
enum Next {
    Wait,
    Begin,
    End(State, String),
}

impl Round<'_> {
    /// Repeats until nothing changes: a start that is left out also leaves out its stop, which comes earlier.
    pub(super) fn settle(&mut self) {
        if self.out.status.abort_reason.is_none() {
            let aborts =
                |task: &&Task| task.state == State::Failed && self.policy(task) == OnFailure::Abort;
            let failed = self.tasks.iter().find(aborts);
            self.out.status.abort_reason = failed.map(|task| format!("{} failed.", task.name));
        }
        // Nothing begins that the same round would leave out.
        while self.next_of_all(false) || self.add_rollback() {}
        self.next_of_all(true);
    }

    fn next_of_all(&mut self, may_begin: bool) -> bool {
        let mut changed = false;
        for index in 0..self.tasks.len() {
            match self.next(&self.tasks[index]) {
                Next::Begin if may_begin => self.set(index, State::Running, String::new()),
                Next::End(state, message) => {
                    self.set(index, state, message);
                    changed = true;
                }
                Next::Begin | Next::Wait => {}
            }
        }
        changed
    }

    fn policy(&self, task: &Task) -> OnFailure {
        let default = match self.scope.mode.stops_first() {
            true => OnFailure::Abort,
            // One VM does not keep the later steps down.
            false if !task.left_vms.is_empty() => OnFailure::Continue,
            false => OnFailure::SkipDependents,
        };
        match step_of(self.scope.plan, task) {
            _ if task.stage == Stage::Finish => OnFailure::SkipDependents,
            Some(step) => step.on_failure.unwrap_or(default),
            None => OnFailure::Abort,
        }
    }

    /// Whether `task` may follow an action that has ended.
    fn may_follow(&self, task: &Task, before: &Task) -> bool {
        let has_failed = |own: &Task| own.step == before.step && own.state == State::Failed;
        match before.state {
            State::Failed | State::Skipped => {
                task.step != before.step
                    && self.policy(before) == OnFailure::Continue
                    && self.tasks.iter().any(has_failed)
            }
            _ => true,
        }
    }

    fn next(&self, task: &Task) -> Next {
        if task.state != State::Pending {
            return Next::Wait;
        }
        let before = Vec::from_iter(task.depends_on.iter().filter_map(|name| self.find(name)));
        if task.stage == Stage::Finish {
            return self.next_to_finish(task, &before);
        }
        if self.out.status.abort_reason.is_some() {
            return Next::End(State::Skipped, "The run was aborted.".into());
        }
        let mut causes = before.clone();
        if task.action == Action::Stop {
            // Neither is a workload stopped whose start is left out, nor one whose resync has failed.
            let own = [Action::Start, Action::Resync].map(|action| graph::name(action, &task.step));
            causes.extend(own.iter().filter_map(|name| self.find(name)));
        }
        if let Some(cause) = causes.iter().find(|cause| !self.may_follow(task, cause)) {
            return Next::End(State::Skipped, format!("{} did not complete.", cause.name));
        }
        // Nor does the wait for consent to start it.
        let is_passed = |before: &&Task| {
            before.state.has_ended()
                || (!before.left_vms.is_empty() && self.policy(before) == OnFailure::Continue)
        };
        if !before.iter().all(is_passed) {
            return Next::Wait;
        }
        match self.run.spec.paused {
            true => Next::Wait,
            false => Next::Begin,
        }
    }

    fn next_to_finish(&self, task: &Task, before: &[&Task]) -> Next {
        let recovery = || self.tasks.iter().filter(|task| task.stage != Stage::Finish);
        let is_due = before.iter().all(|before| before.state.has_ended())
            && (task.action == Action::Rollback || recovery().all(|task| task.state.has_ended()));
        let own = before.first();
        let has_begun =
            own.is_some_and(|own| own.start_time.is_some() && own.state != State::NotTested);
        let has_moved =
            own.is_some_and(|own| matches!(own.state, State::Completed | State::Unchanged));
        let went_well =
            !recovery().any(|task| matches!(task.state, State::Failed | State::Skipped));
        match task.action {
            _ if !is_due => Next::Wait,
            Action::Rollback if self.awaits_other_restore(task) => Next::Wait,
            Action::Verify if !has_moved => {
                Next::End(State::Unchanged, "No point has started.".into())
            }
            Action::Cleanup if !has_begun => {
                Next::End(State::Unchanged, "Nothing was created.".into())
            }
            Action::Reprotect if !has_moved => Next::End(
                State::Skipped,
                "The application has not failed over.".into(),
            ),
            // After a failure you may want to undo, which needs the source's data.
            Action::Reprotect if !went_well || self.out.status.abort_reason.is_some() => {
                let message =
                    "The instance has no standby. Reprotect or undo it, or run the plan again.";
                Next::End(State::Skipped, message.into())
            }
            Action::Reprotect if self.run.spec.paused => Next::Wait,
            _ => Next::Begin,
        }
    }

    /// Whether a stopped workload may return depends on how the restores end that have begun.
    fn awaits_other_restore(&self, rollback: &Task) -> bool {
        let stop = self.find(&graph::name(Action::Stop, &rollback.step));
        let is_starting =
            |task: &Task| task.action == Action::Start && task.state == State::Running;
        self.scope.mode == Mode::Restore
            && stop.is_some_and(|stop| stop.state == State::Completed)
            && self.tasks.iter().any(is_starting)
    }

    /// Adds the rollback of a workload whose stop has begun and whose start never will. Those that it depends on return first.
    fn add_rollback(&mut self) -> bool {
        let of = |action, stop: &Task| self.find(&graph::name(action, &stop.step));
        let must_return = |stop: &&Task| {
            stop.action == Action::Stop
                && stop.start_time.is_some()
                && stop.state != State::Unchanged
                && of(Action::Start, stop)
                    .is_some_and(|start| start.state.has_ended() && start.start_time.is_none())
        };
        let returning = Vec::from_iter(self.tasks.iter().rev().filter(must_return));
        let is_next =
            |stop: &&&Task| stop.state.has_ended() && of(Action::Rollback, stop).is_none();
        let Some(stop) = returning.iter().find(is_next) else {
            return false;
        };
        let first = returning
            .iter()
            .filter(|other| other.depends_on.contains(&stop.name));
        let first = Vec::from_iter(first.map(|other| graph::name(Action::Rollback, &other.step)));
        // One of those is cancelled in the next round.
        if first.iter().any(|name| self.find(name).is_none()) {
            return false;
        }
        let rollback = graph::task(Action::Rollback, &stop.step, Stage::Finish, first);
        self.tasks.push(rollback);
        true
    }
}
