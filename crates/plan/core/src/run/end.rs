//! A run's phase and message, and the record at its end.

use farshore_common::conditions::{self, Truth};
use farshore_common::problem::split_command;
use farshore_common::progress::Progress;
use farshore_common::{Note, words};
use farshore_plan_api::RecoveryRun;
use farshore_plan_api::plan::Mode;
use farshore_plan_api::run::{Action, Phase, Stage, State, Task, condition, has_seen_guests};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use serde_json::Value;

use super::{Decision, Round, SLOW_POLL, failback, step_of};
use crate::facts::{DRPC, GROUP, INSTANCE, Key};
use crate::graph::is_move;
use crate::predict::seconds;
use crate::steps::locations;
use crate::steps::request::{listed, was_on_target};
use crate::validate::workloads;

/// For how long after its request has completed a workload may still report its old site.
pub(super) const REPORT_DELAY: SignedDuration = SignedDuration::from_secs(60);

/// A workload as `kubectl dr` takes it.
fn reference(key: &Key) -> String {
    let kinds = [(GROUP, "pg"), (INSTANCE, "di"), (DRPC, "drpc")];
    let kind = kinds.iter().find(|(kind, _)| *kind == key.kind);
    let kind = kind.map_or("dg", |it| it.1);
    format!("{kind}/{}/{}", key.namespace, key.name)
}

pub(super) fn end(
    out: &mut Decision,
    run: &RecoveryRun,
    phase: Phase,
    message: String,
    now: Timestamp,
) {
    let (status, generation) = (&mut out.status, run.metadata.generation);
    let is_complete = phase == Phase::Completed;
    let mut set = |type_, truth| {
        conditions::set(
            &mut status.conditions,
            type_,
            truth,
            phase.as_str(),
            &message,
            generation,
            now,
        );
    };
    set(condition::COMPLETE, is_complete.into());
    if !is_complete {
        set(condition::FAILED, Truth::True);
    }
    out.notes.push(Note {
        warning: !is_complete,
        reason: phase.to_string(),
        message: message.clone(),
    });
    (status.phase, status.message) = (Some(phase), Some(message));
    status.completion_time = Some(MicroTime(now));
    out.status.progress = None;
    out.again = None;
}

impl Round<'_> {
    pub(super) fn close(mut self) -> Decision {
        let is_running = |name: &String| {
            self.tasks
                .iter()
                .any(|task| task.name == *name && task.state == State::Running)
        };
        self.out
            .status
            .last_progress_times
            .retain(|name, _| is_running(name));
        if self.tasks.iter().all(|task| task.state.has_ended()) {
            self.record();
        } else {
            self.report_progress();
        }
        self.out.status.steps = Some(self.tasks);
        self.out
    }

    fn names(&self, of: impl Fn(&Task) -> bool) -> Vec<&str> {
        let tasks = self.tasks.iter().filter(|task| of(task));
        tasks.map(|task| task.step.as_str()).collect()
    }

    /// Whether the run reports that this action has failed a workload over.
    fn has_failed_over(&self, task: &Task) -> bool {
        !matches!(self.scope.mode, Mode::Test | Mode::Restore)
            && is_move(task)
            && matches!(task.state, State::Completed | State::Unchanged)
    }

    /// Whether its engine reports a workload of this action on another site than the target.
    fn is_elsewhere(&self, task: &Task) -> bool {
        let sites = step_of(self.scope.plan, task).map(|it| locations(it, self.scope.facts));
        let mut sites = sites.into_iter().flatten();
        sites.any(|site| site != self.scope.target.name)
    }

    fn workloads_of(&self, task: &Task) -> Vec<Key> {
        let all = step_of(self.scope.plan, task).map(workloads);
        all.into_iter().flatten().map(|(_, key)| key).collect()
    }

    fn is_unread(&self, task: &Task) -> bool {
        let is_unknown = |key: &Key| self.scope.facts.get::<Value>(key).unknown().is_some();
        self.workloads_of(task).iter().any(is_unknown)
    }

    /// Whether a workload has left the target since this action. A run can stay open for a day.
    fn has_left(&self, task: &Task) -> bool {
        let ended = task.end_time.as_ref();
        self.has_failed_over(task)
            && ended.is_none_or(|it| self.scope.now.duration_since(it.0) >= REPORT_DELAY)
            && self.is_elsewhere(task)
    }

    /// The command for the workloads that a failed step has kept down.
    fn way_on(&self) -> Option<String> {
        let is_superseded = self.out.status.abort_reason.is_some()
            && self.others().present().is_some_and(|it| !it.is_empty());
        if is_superseded {
            return None;
        }
        let down = self.tasks.iter().filter(|task| {
            (task.action, task.state) == (Action::Failover, State::Skipped)
                && self.is_elsewhere(task)
        });
        let down = down.flat_map(|task| self.workloads_of(task));
        let names = Vec::from_iter(down.map(|key| reference(&key)));
        (!names.is_empty()).then(|| {
            format!(
                "The other workloads can start without the plan. Run: kubectl dr failover {} --to {} --type unplanned --ignore-recovery-plans",
                names.join(" "),
                self.scope.target.name
            )
        })
    }

    fn report_progress(&mut self) {
        let running = Vec::from_iter(
            self.tasks
                .iter()
                .filter(|task| task.state == State::Running),
        );
        let approval = running.iter().find(|task| task.action == Action::Approval);
        let ended = self
            .tasks
            .iter()
            .filter(|task| task.state.has_ended())
            .count();
        let mut message = format!(
            "{ended} of {} done. Running: {}.",
            self.tasks.len(),
            words::list_by(&running, |task| task.name.clone())
        );
        self.out.status.progress = Progress::sum(&self.copying);
        if let Some(progress) = &self.out.status.progress {
            message += &format!(" Copied {progress}.");
        }
        let waits_for_user = running.iter().all(|task| {
            let consent = self.consent_of(task);
            task.action == Action::Approval || consent.is_some_and(|it| it.state == State::Running)
        });
        let status = &mut self.out.status;
        let phase = match (&status.abort_reason, approval) {
            (Some(why), _) => {
                message = format!("{why} {message}");
                Phase::Aborting
            }
            _ if self.run.spec.paused => Phase::Paused,
            (_, Some(approval)) => {
                message = approval.message.clone().unwrap_or(message);
                Phase::WaitingForApproval
            }
            _ => Phase::Running,
        };
        if let Some(cause) = self.last_error {
            message = format!("Last error: {cause}. {message}");
        }
        if waits_for_user {
            self.out.again = Some(SLOW_POLL);
        }
        if status.phase != Some(phase) {
            self.out.notes.push(Note::normal(phase.as_str(), &message));
        }
        let (generation, now) = (self.run.metadata.generation, self.scope.now);
        let all = &mut status.conditions;
        conditions::set(
            all,
            condition::COMPLETE,
            Truth::False,
            phase.as_str(),
            "The run has not ended.",
            generation,
            now,
        );
        (status.phase, status.message) = (Some(phase), Some(message));
    }

    fn record(&mut self) {
        let failed = self.tasks.iter().find(|task| task.state == State::Failed);
        let was_cut_short = self
            .tasks
            .iter()
            .any(|t| t.state == State::Skipped && t.stage != Stage::Finish);
        let target = &self.scope.target.name;
        let (phase, cause) = match (failed, &self.out.status.abort_reason) {
            (Some(task), _) => {
                let cause = task.message.as_deref().unwrap_or_default();
                let cause = match self.way_on().filter(|_| task.action != Action::Check) {
                    // The step keeps its own command.
                    Some(way_on) => format!("{} {way_on}", split_command(cause).0),
                    None => cause.into(),
                };
                (Phase::Failed, format!(" {} failed: {cause}", task.name))
            }
            (_, Some(why)) if was_cut_short => (Phase::Aborted, format!(" {why}")),
            _ if self.tasks.iter().any(|task| self.has_left(task)) => {
                let (namespace, name) = (self.scope.namespace, self.scope.name);
                let next = format!(" Run: kubectl dr status plan/{namespace}/{name}");
                (Phase::Failed, next)
            }
            _ => {
                let late = self.names(|task| self.has_failed_over(task) && self.is_elsewhere(task));
                if let Some(message) = listed(&format!("Not yet reported on {target}"), &late) {
                    self.out.status.phase = Some(Phase::Running);
                    self.out.status.message = Some(message);
                    return;
                }
                (Phase::Completed, String::new())
            }
        };
        let message = self.outcome() + &cause;
        let moved = self
            .tasks
            .iter()
            .filter(|t| is_move(t) && t.state == State::Completed);
        let losses: Option<Vec<i64>> = moved.map(|task| task.data_loss.as_ref()?.seconds).collect();
        self.out.status.rpo_seconds = losses.and_then(|all| all.into_iter().max());
        let has_recovered = self.tasks.iter().all(|task| {
            task.stage == Stage::Finish || !matches!(task.state, State::Failed | State::Skipped)
        });
        self.out.status.rto_seconds = self.rto().filter(|_| has_recovered);
        end(&mut self.out, self.run, phase, message, self.scope.now);
        if phase == Phase::Completed {
            failback::announce(self.run, &mut self.out, self.scope.now);
        }
    }

    fn rto(&self) -> Option<i64> {
        if !has_seen_guests(self.scope.plan, &self.tasks) {
            return None;
        }
        let tasks = || {
            self.tasks
                .iter()
                .filter(|t| t.stage == Stage::Recover && t.state == State::Completed)
        };
        tasks().find(|task| is_move(task))?;
        let first = tasks()
            .filter_map(|task| Some(task.start_time.as_ref()?.0))
            .min()?;
        let last = tasks()
            .filter_map(|task| Some(task.end_time.as_ref()?.0))
            .max()?;
        Some(seconds(
            last.duration_since(first).as_millis().try_into().ok()?,
        ))
    }

    /// Where the workloads are.
    fn outcome(&self) -> String {
        let has_touched = |task: &Task| task.action != Action::Check && task.start_time.is_some();
        if !self.tasks.iter().any(has_touched) {
            return "Nothing was changed.".into();
        }
        let target = &self.scope.target.name;
        let is_there = |t: &Task| {
            matches!(t.state, State::Completed | State::Unchanged)
                || (t.state == State::Skipped && was_on_target(&self.tasks, t))
        };
        let lacks_point = |t: &Task| {
            self.scope.mode == Mode::Restore
                && self
                    .scope
                    .points
                    .is_some_and(|it| !it.contains_key(&t.step))
        };
        let is_meant = |t: &Task| is_move(t) && !lacks_point(t);
        let arrived = self.names(|t| is_meant(t) && is_there(t) && !self.has_left(t));
        let behind = self.names(|t| is_meant(t) && t.state == State::Skipped && !is_there(t));
        let failed =
            self.names(|t| is_meant(t) && t.state == State::Failed && t.left_vms.is_empty());
        let left_vms = self.tasks.iter().flat_map(|t| &t.left_vms);
        let (there, not_there, not_running) = match self.scope.mode {
            Mode::Test => (
                format!("Tested on {target}"),
                "Not started",
                "Failed to start",
            ),
            Mode::Restore => (
                format!("Restored on {target}"),
                "Not restored",
                "Not recovered",
            ),
            _ => (format!("On {target}"), "Not failed over", "Not recovered"),
        };
        let unprotected = |t: &Task| match t.action {
            Action::Reprotect => {
                arrived.contains(&&*t.step) && matches!(t.state, State::Failed | State::Skipped)
            }
            _ => false,
        };
        let parts = [
            (there, arrived.clone()),
            (
                format!("Partly on {target}"),
                self.names(|t| !t.left_vms.is_empty()),
            ),
            (
                "VMs not started".into(),
                left_vms.map(String::as_str).collect(),
            ),
            (
                format!("No longer on {target}"),
                self.names(|t| self.has_left(t)),
            ),
            (
                "Not verified at the end".into(),
                self.names(|t| self.has_failed_over(t) && self.is_unread(t)),
            ),
            (
                "Without a point, and not restored".into(),
                self.names(|t| is_move(t) && lacks_point(t)),
            ),
            (
                "Kept off by their owners".into(),
                self.names(|t| t.kept_off),
            ),
            (not_there.into(), behind),
            (not_running.into(), failed),
            (
                "Rolled back".into(),
                self.names(|t| t.action == Action::Rollback && t.state == State::Completed),
            ),
            (
                "Left stopped".into(),
                self.names(|t| t.action == Action::Rollback && t.state == State::Skipped),
            ),
            (
                "Not tested".into(),
                self.names(|t| t.state == State::NotTested),
            ),
            ("Without a standby".into(), self.names(unprotected)),
            ("May still run".into(), self.names(|t| t.may_still_run)),
        ];
        let parts = parts
            .iter()
            .filter_map(|(label, names)| listed(label, names));
        let parts = Vec::from_iter(parts);
        if parts.is_empty() {
            "The plan has no workload.".into()
        } else {
            parts.join(" ")
        }
    }
}
