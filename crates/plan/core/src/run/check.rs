//! The actions `check` and `recheck`: nothing is requested until every step has passed.

use farshore_common::{meta, words};
use farshore_plan_api::RecoveryRun;
use farshore_plan_api::plan::{CheckResult, Mode, Step};
use farshore_plan_api::run::{Action, State, Task};

use super::{Round, is_older};
use crate::graph::{is_in, is_workload};
use crate::steps::{Halt, Outcome, Scope, catch_up};
use crate::{access, checks, loss, points};

/// Seconds for which a check that fails is repeated: the engines report a recent change with some delay.
const TIMEOUT: i32 = 60;
/// The same while a recovery point is the cause.
const CATCH_UP_TIMEOUT: i32 = 300;

impl Round<'_> {
    /// In seconds, by the checks that the last round has stored.
    pub(super) fn check_timeout(&self) -> i32 {
        let mut stored = self.out.status.checks.iter().flatten();
        if stored.any(|check| catch_up::explains(&self.scope, check)) {
            CATCH_UP_TIMEOUT
        } else {
            TIMEOUT
        }
    }

    pub(super) fn check(&mut self, task: &Task) -> Outcome {
        let Scope { mode, plan, .. } = self.scope;
        let steps = plan.steps.iter().filter(|step| is_in(step, mode));
        let needed = steps.flat_map(|step| {
            access::to_run(
                step,
                self.scope.namespace,
                mode,
                self.scope.target,
                self.scope.facts,
            )
        });
        self.allowed(needed.collect())?;
        self.wait_for_turn()?;
        self.wait_for_reprotection(task)?;
        // In a disaster most checks fail because the source is lost, and one step must not keep the others down.
        if mode == Mode::Unplanned {
            return Ok("The user may run every step.".into());
        }
        let last = self
            .tasks
            .iter()
            .rfind(|other| other.action == Action::Check);
        let scope = Scope {
            is_last_check: last.is_some_and(|last| last.name == task.name),
            ..self.scope
        };
        let mut all = checks::of_steps(&scope, |step| is_in(step, mode));
        let count = all.len();
        let untestable = all.iter().filter(|check| check.name == "Testable").count();
        all.retain(|check| check.result != CheckResult::Passed);
        self.out.status.checks = Some(all.clone()).filter(|all| !all.is_empty());
        let workloads = plan
            .steps
            .iter()
            .filter(|step| is_in(step, mode) && is_workload(step));
        if mode == Mode::Test && workloads.count() == untestable {
            let why = checks::summary(&all).unwrap_or_default();
            return Err(Halt::Fail(format!(
                "No workload of the plan can be tested. {why}"
            )));
        }
        if mode == Mode::Restore && self.scope.points.is_none_or(|it| it.is_empty()) {
            return Err(Halt::Fail(points::NONE.into()));
        }
        let warnings = all.len();
        all.retain(checks::blocks);
        match checks::summary(&all) {
            Some(problem) => Err(Halt::Wait(problem)),
            None => Ok(format!(
                "{}, {}.",
                words::count(count, "check"),
                words::count(warnings, "warning")
            )),
        }
    }

    /// An overtaken run finishes the failovers that it has begun. A second request would be refused, or undo the first.
    pub(super) fn wait_for_overtaken(&self, task: &Task, step: &Step) -> Outcome<()> {
        // The first may be stuck for want of force. Only Testudo's requests name no target.
        let is_urgent = self.scope.force && step.disaster_instance.is_none();
        if task.action != Action::Failover || task.requested || is_urgent {
            return Ok(());
        }
        let others = self.others();
        let earlier = others.present().into_iter().flatten().find(|other| {
            is_older(other, self.run)
                && loss::target_of(other) == Some(self.scope.target.name.as_str())
                && loss::failover_of(other, step).is_some_and(|it| it.state == State::Running)
        });
        earlier.map_or(Ok(()), |other| {
            let (namespace, name) = meta::namespace_and_name(&other.metadata);
            Err(Halt::Wait(format!(
                "Run {name} is failing it over. Run: kubectl dr -n {namespace} run status {name}"
            )))
        })
    }

    /// Of two runs of a plan, the one that supersedes the other goes first, and else the older.
    fn wait_for_turn(&self) -> Outcome<()> {
        let unread = |cause| Halt::Wait(format!("Cannot list the other runs: {cause}."));
        let others = self.others().known().map_err(unread)?.unwrap_or_default();
        // One that has begun counts as older than one that has not.
        let age = |run: &RecoveryRun| {
            let has_begun = run.tasks().first().is_some_and(|t| t.state.has_ended());
            let created = run.metadata.creation_timestamp.clone();
            (!has_begun, created, run.metadata.name.clone())
        };
        let is_ahead = |other: &&RecoveryRun| {
            if loss::gives_way(self.run) {
                return !loss::gives_way(other) || age(other) < age(self.run);
            }
            // An automatic run exists because no other meets its loss.
            !self.run.spec.automatic
                && !loss::overtakes(&self.scope, other)
                && (age(other) < age(self.run)
                    || loss::supersedes(other.spec.mode, self.scope.mode))
        };
        others.iter().find(is_ahead).map_or(Ok(()), |other| {
            let name = meta::name(&other.metadata);
            Err(Halt::Wait(format!(
                "Run {name} of this plan has not ended. Wait for it, or abort it. Run: kubectl dr -n {} run status {name}",
                self.scope.namespace
            )))
        })
    }
}
