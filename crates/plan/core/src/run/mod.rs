//! The state machine of a RecoveryRun.
//!
//! - An action acts only once the stored status shows it Running, and its request has a fixed name. So the operator may
//!   die at any write.
//! - The plan is copied into the status when the run begins.
//! - Until `start/…` releases its hold, a workload can return. One whose start will not come gets a `rollback/…`.

mod begin;
mod check;
mod consent;
mod end;
mod failback;
mod order;
mod reprotection;

use std::time::Duration;

use farshore_common::progress::Progress;
use farshore_common::{Cause, Note, meta, words};
use farshore_plan_api::plan::{DEFAULT_TIMEOUT_SECONDS, Mode, RecoveryPlanSpec, Step};
use farshore_plan_api::run::{Action, RecoveryRunStatus, Stage, State, Task};
use farshore_plan_api::{ABORTED_BY, RecoveryPlan, RecoveryRun};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;

pub(crate) use self::begin::target;
use crate::access::{self, Refused};
use crate::facts::{Command, Facts, Key, PLAN, RUN, Settings};
use crate::points::Chosen;
use crate::steps::automatic;
use crate::steps::job::Cancelled;
use crate::steps::request::was_on_target;
use crate::steps::work::{self, Work};
use crate::steps::{self, Context, Halt, Scope};
use crate::{copies, graph, loss, timeout};

/// Sites are not watched, and timeouts wake no one.
const POLL: Duration = Duration::from_secs(2);
/// The same while a run waits only for a person.
const SLOW_POLL: Duration = Duration::from_secs(15);
/// How far the last progress of an action must advance to be stored, which costs a write.
const PROGRESS_STEP: SignedDuration = SignedDuration::from_secs(30);
/// How long a deleted Job may take to end. A pod's default grace period is 30 s.
const CANCEL_TIMEOUT: SignedDuration = SignedDuration::from_secs(90);

/// What to write: the status first, then the commands.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision {
    pub status: RecoveryRunStatus,
    pub commands: Vec<Command>,
    pub notes: Vec<Note>,
    /// When to decide again. None once the run has ended, and has no failback to report.
    pub again: Option<Duration>,
}

/// One decision about a run that has begun.
struct Round<'a> {
    run: &'a RecoveryRun,
    scope: Scope<'a>,
    /// Why the last decision's commands failed.
    last_error: Option<&'a Cause>,
    tasks: Vec<Task>,
    /// The copies that the running actions wait for.
    copying: Vec<Progress>,
    out: Decision,
}

/// Decides what a run does next. `last_error` is why the last decision's commands failed.
pub fn decide(
    run: &RecoveryRun,
    facts: &Facts,
    settings: &Settings,
    last_error: Option<&Cause>,
    now: Timestamp,
) -> Decision {
    let mut out = Decision {
        status: run.status.clone().unwrap_or_default(),
        commands: Vec::new(),
        notes: Vec::new(),
        again: None,
    };
    if run.has_ended() {
        failback::follow(run, facts, last_error, &mut out, now);
        return out;
    }
    out.again = Some(POLL);
    let stored = run.status.as_ref();
    let Some((plan, target)) = stored.and_then(|s| s.plan.as_ref().zip(s.target_cluster.as_ref()))
    else {
        begin::begin(run, facts, &mut out, now);
        return out;
    };
    let none = Chosen::new();
    let points = stored.and_then(|s| s.points.as_ref()).unwrap_or(&none);
    let is_for_a_time = run.spec.before.is_some() || run.spec.mode == Mode::Restore;
    let scope = Scope {
        plan,
        namespace: meta::namespace(&run.metadata),
        name: &run.spec.plan_ref.name,
        mode: run.spec.mode,
        target: plan.pair(target).0,
        facts,
        settings,
        now,
        is_last_check: false,
        is_preview: false,
        points: is_for_a_time.then_some(points),
        force: run.spec.force,
    };
    let mut round = Round {
        run,
        scope,
        last_error,
        tasks: run.tasks().to_vec(),
        copying: Vec::new(),
        out,
    };
    loss::note_terms(run, &scope, &mut round.tasks);
    if round.out.status.abort_reason.is_none() {
        round.out.status.abort_reason = round.interruption();
    }
    for index in 0..round.tasks.len() {
        round.advance(index);
    }
    round.settle();
    round.close()
}

pub(crate) fn step_of<'a>(plan: &'a RecoveryPlanSpec, task: &Task) -> Option<&'a Step> {
    plan.steps.iter().find(|step| step.name == task.step)
}

/// Whether the first run has ended its check before the second. Creation times have only whole seconds.
fn is_older(one: &RecoveryRun, other: &RecoveryRun) -> bool {
    let rank = |run: &RecoveryRun| {
        let checked = run.tasks().first().and_then(|it| it.end_time.as_ref());
        let checked = checked.map_or(Timestamp::MAX, |time| time.0);
        (
            checked,
            run.metadata.creation_timestamp.clone(),
            run.metadata.name.clone(),
        )
    };
    rank(one) < rank(other)
}

impl<'a> Round<'a> {
    /// The other runs of the plan that have not ended.
    fn others(&self) -> farshore_common::Seen<Vec<RecoveryRun>> {
        let Scope {
            facts, namespace, ..
        } = self.scope;
        let is_other = |other: &&RecoveryRun| {
            other.spec.plan_ref == self.run.spec.plan_ref
                && other.metadata.uid != self.run.metadata.uid
                && !other.has_ended()
        };
        let all = facts.list_shared::<RecoveryRun>(RUN, namespace);
        all.map_into(|all| all.iter().filter(is_other).cloned().collect())
    }

    fn interruption(&self) -> Option<String> {
        if self.run.metadata.deletion_timestamp.is_some() {
            return Some("The run is being deleted.".into());
        }
        if self.run.spec.abort {
            return Some(match meta::annotation(&self.run.metadata, ABORTED_BY) {
                "" => "spec.abort is set.".into(),
                user => format!("Aborted by {user}."),
            });
        }
        let plan = Key::new(PLAN, self.scope.namespace, &self.run.spec.plan_ref.name);
        let plan = self.scope.facts.get::<RecoveryPlan>(&plan);
        // The engines refuse this hub too, but its Jobs would still run.
        if let Some(why) = plan.present().and_then(copies::refused) {
            return Some(why.into());
        }
        if let Some(why) = automatic::called_off(self.run, &self.scope) {
            return Some(why);
        }
        let others = self.others();
        // Its check has passed, so its user may run this plan.
        let is_authorized = |other: &RecoveryRun| {
            other
                .tasks()
                .first()
                .is_some_and(|t| t.state == State::Completed)
        };
        // A later unplanned run passes its check only by overtaking this one.
        let goes_first = |other: &RecoveryRun| {
            if loss::gives_way(other) {
                return false;
            }
            loss::gives_way(self.run)
                || loss::supersedes(other.spec.mode, self.scope.mode)
                || (other.spec.mode == Mode::Unplanned && is_older(self.run, other))
        };
        let mut others = others.present()?.iter();
        let new = others.find(|other| goes_first(other) && is_authorized(other))?;
        Some(format!("Superseded by run {}.", meta::name(&new.metadata)))
    }

    fn find(&self, name: &str) -> Option<&Task> {
        self.tasks.iter().find(|task| task.name == name)
    }

    fn context<'b>(&'b mut self, step: &'a Step) -> Context<'b> {
        Context {
            scope: self.scope,
            run: self.run,
            step,
            commands: &mut self.out.commands,
            last_error: self.last_error,
        }
    }

    /// Whether a running action is cancelled. What has gone too far to return runs to its end.
    fn is_cancelled(&self, task: &Task) -> bool {
        let goes_on = task.stage == Stage::Finish
            || (matches!(
                task.action,
                Action::Start | Action::Failover | Action::Resync
            ) && !was_on_target(&self.tasks, task));
        let start = self.find(&graph::name(Action::Start, &task.step));
        let is_in_vain = task.action == Action::Stop && start.is_some_and(|s| s.state.has_ended());
        !goes_on && (self.out.status.abort_reason.is_some() || is_in_vain)
    }

    fn advance(&mut self, index: usize) {
        let mut task = self.tasks[index].clone();
        let step = step_of(self.scope.plan, &task);
        if let Some(step) =
            step.filter(|_| task.state == State::Pending && task.action == Action::Start)
        {
            return self.keep_hold(index, step);
        }
        if task.state != State::Running {
            return;
        }
        let (deadline, limit) = self.deadline(&task, step);
        let job = step.filter(|step| step.job.is_some() || step.probe.is_some());
        let is_dns = task.action == Action::Dns;
        let outcome = match step {
            _ if task.cancel_time.is_some() => {
                Err(Halt::Skip(task.message.clone().unwrap_or_default()))
            }
            _ if is_dns && self.is_cancelled(&task) => {
                Err(Halt::Skip(steps::dns::cancel(&self.scope, &mut task)))
            }
            _ if self.is_cancelled(&task) => Err(Halt::Skip("Cancelled.".into())),
            Some(step) => self
                .authorize(&task, step)
                .and_then(|()| self.wait_for_overtaken(&task, step))
                .and_then(|()| steps::advance(&mut self.context(step), &mut task)),
            None => self.check(&task),
        };
        let (state, message) = match (outcome, job) {
            (Ok(message), _) => (State::Completed, message),
            (Err(Halt::Consent(risk)), _) => self.ask_for_consent(&mut task, &risk),
            (Err(Halt::Wait(message)), _) if self.scope.now >= deadline => {
                let message = timed_out(&mut task, &limit, &message, self.last_error);
                // external-dns keeps trying.
                task.may_still_run |= is_dns && task.requested;
                match job {
                    Some(step) => self.end_job(step, &mut task, deadline, message),
                    None => (State::Failed, message),
                }
            }
            (Err(Halt::Skip(message)), Some(step)) => {
                self.end_job(step, &mut task, deadline, message)
            }
            (Err(Halt::Wait(message)), _) => (State::Running, message),
            (Err(Halt::Fail(message)), _) => (State::Failed, message),
            (Err(Halt::Unchanged(message)), _) => (State::Unchanged, message),
            (Err(Halt::NotTested(message)), _) => (State::NotTested, message),
            (Err(Halt::Skip(message)), None) => (State::Skipped, message),
        };
        self.tasks[index] = task;
        self.set(index, state, message);
    }

    /// When a running action times out, and its limit in words.
    fn deadline(&mut self, task: &Task, step: Option<&'a Step>) -> (Timestamp, String) {
        let began = task
            .start_time
            .as_ref()
            .map_or(self.scope.now, |time| time.0);
        let began = self.consent_time(task).unwrap_or(began);
        let (timeout, work) = match step {
            Some(step) => (
                timeout::for_task(step, task),
                work::observe(&self.context(step), task.action),
            ),
            None if self.run.followed_restore().is_some() => (
                timeout::from_seconds(DEFAULT_TIMEOUT_SECONDS),
                work::of_reprotection(&self.scope),
            ),
            None => (timeout::from_seconds(self.check_timeout()), Work::default()),
        };
        let rollback_time = work.rollback_time.unwrap_or(began);
        let last_progress = self.note_progress(task, work, began);
        if !timeout.is_chosen()
            && let Some(limit) = timeout::while_others_are_stopped(timeout, task, &self.tasks)
        {
            let deadline = began
                .saturating_add(limit)
                .unwrap_or(Timestamp::MAX)
                .max(rollback_time);
            return (
                deadline,
                format!("{} s", deadline.duration_since(began).as_secs()),
            );
        }
        let stalled = if last_progress.is_some() && !timeout.is_chosen() {
            " without progress"
        } else {
            ""
        };
        (
            timeout.deadline(began, last_progress),
            format!("{} s{stalled}", timeout.limit().as_secs()),
        )
    }

    /// Returns when an action last made progress. That is stored, because an engine drops it when a copy has ended.
    fn note_progress(&mut self, task: &Task, work: Work, began: Timestamp) -> Option<Timestamp> {
        self.copying.extend(work.copies);
        let times = &mut self.out.status.last_progress_times;
        let stored = times.get(&task.name).map(|time| time.0);
        if let Some(last) = work.last_progress
            && last.duration_since(stored.unwrap_or(began)) >= PROGRESS_STEP
        {
            times.insert(task.name.clone(), meta::time(last));
        }
        stored.max(work.last_progress)
    }

    /// Keeps the action of a cancelled or late Job open until the Job has ended. `why` is its message until then.
    fn end_job(
        &mut self,
        step: &'a Step,
        task: &mut Task,
        deadline: Timestamp,
        why: String,
    ) -> (State, String) {
        let now = self.scope.now;
        let since = task.cancel_time.get_or_insert(MicroTime(now)).0;
        let is_late = since >= deadline;
        match steps::job::cancel(&mut self.context(step), task) {
            Cancelled::Succeeded(message) => (State::Completed, message),
            Cancelled::Ended if is_late => (State::Failed, why),
            Cancelled::Ended => (State::Skipped, "Cancelled.".into()),
            Cancelled::MayRun(message) if now >= since.min(deadline) + CANCEL_TIMEOUT => {
                task.may_still_run = true;
                let what = if is_late {
                    "Timed out"
                } else {
                    "Not cancelled"
                };
                (State::Failed, format!("{what}. {message}"))
            }
            Cancelled::MayRun(_) if is_late => (State::Running, why),
            Cancelled::MayRun(_) => (State::Running, "Deleting its Job.".into()),
        }
    }

    /// A permission that was withdrawn during the run stops what has not been requested yet. Undoing needs none.
    fn authorize(&self, task: &Task, step: &Step) -> Result<(), Halt> {
        if task.requested
            || matches!(
                task.action,
                Action::Start | Action::Rollback | Action::Verify | Action::Cleanup
            )
        {
            return Ok(());
        }
        let scope = &self.scope;
        self.allowed(access::to_run(
            step,
            scope.namespace,
            scope.mode,
            scope.target,
            scope.facts,
        ))
    }

    fn allowed(&self, needed: Vec<access::Access>) -> Result<(), Halt> {
        let Some(user) = &self.run.spec.requested_by else {
            return Err(Halt::Fail(
                "The run has no spec.requestedBy: the operator's webhook is not installed.".into(),
            ));
        };
        let plan = Key::new(PLAN, self.scope.namespace, &self.run.spec.plan_ref.name);
        let author = self.out.status.plan_author.as_ref();
        access::authorize_run(user, &plan, author, needed, self.scope.facts).map_err(|refused| {
            match refused {
                Refused::Denied(why) => Halt::Fail(format!("Forbidden: {why}.")),
                Refused::Unknown(cause) => {
                    Halt::Wait(format!("Cannot check the permissions: {cause}."))
                }
            }
        })
    }

    /// Renews the hold of a stopped workload whose start still waits, and notices if its engine has rolled back.
    fn keep_hold(&mut self, start: usize, step: &'a Step) {
        let stop = self.find(&graph::name(Action::Stop, &step.name));
        let Some(mut stop) = stop.filter(|stop| stop.state == State::Completed).cloned() else {
            return;
        };
        if let Err(Halt::Fail(message)) = steps::advance(&mut self.context(step), &mut stop) {
            self.set(start, State::Failed, message);
        }
    }

    fn set(&mut self, index: usize, state: State, message: String) {
        let (task, now) = (&mut self.tasks[index], self.scope.now);
        if state == State::Running && task.start_time.is_none() {
            task.start_time = Some(MicroTime(now));
        }
        if let Some(start) = task.start_time.as_ref().filter(|_| state.has_ended()) {
            task.milliseconds = i64::try_from(now.duration_since(start.0).as_millis()).ok();
            task.end_time = Some(MicroTime(now));
        }
        if state == State::Failed {
            let note = Note::warning("StepFailed", format!("{}: {message}", task.name));
            self.out.notes.push(note);
        }
        (task.state, task.message) = (state, Some(message).filter(|m| !m.is_empty()));
    }
}

fn timed_out(task: &mut Task, limit: &str, waiting: &str, last_error: Option<&Cause>) -> String {
    // Its last message has the command to approve, which would be refused now.
    if task.action == Action::Approval {
        let owners = words::list(&task.owners);
        return format!("Timed out after {limit} without an approval by {owners}.");
    }
    // A rollback follows a stop, and a cleanup a test.
    task.may_still_run = matches!(
        task.action,
        Action::Start
            | Action::Failover
            | Action::Resync
            | Action::Reprotect
            | Action::Rollback
            | Action::Cleanup
    );
    let continues = match task.may_still_run {
        true => " The engine's request is not cancelled.",
        false => "",
    };
    let error = last_error.map_or(String::new(), |cause| format!(" Last error: {cause}."));
    format!("Timed out after {limit}.{continues}{error} {waiting}")
}
