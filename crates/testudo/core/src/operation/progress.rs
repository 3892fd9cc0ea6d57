//! The state machine of an operation: its start, timeouts, retries, the rollback and the end.

use std::time::Duration;

use crate::queue::{self, Overlap};
use crate::{copies, fence};
use farshore_common::conditions::{self, Truth};
use farshore_common::hold::{self, HELD, Hold};
use farshore_common::meta::{name, namespace, time};
use farshore_common::{Note, Problem, words};
use farshore_testudo_api::instance::{DisasterInstance, StandbyLock};
use farshore_testudo_api::operation::{
    AutoCancelMode, DisasterOperation, DisasterOperationStatus, OperationState, OperationType,
    RoleStatus, StepName, StepState, StepStatus, condition, reason,
};
use jiff::Timestamp;

use super::step::{Halt, Side, Step, UNREACHABLE_AFTER};
use super::{
    Decision, Observed, deadline, drill_steps, looks_at, lossless_plan, plan, restore, warnings,
    way_back,
};
use crate::settings::Settings;

/// After this time, the message of a step that is still waiting adds the timeout and a command.
const SLOW: Duration = Duration::from_mins(1);
/// The shortest time between two polls of a step.
const FIRST_POLL: Duration = Duration::from_millis(500);

/// The step that is Running, of the operation or of its rollback.
pub fn step_at_work(status: &DisasterOperationStatus) -> Option<&StepStatus> {
    let mut all = status.steps.iter().chain(&status.auto_cancel_steps);
    all.find(|step| step.state == StepState::Running)
}

/// When to look at an operation again. The syncs wake it, but workloads and pods are not watched: a step that waits for
/// them is polled at a tenth of its age, so that polling adds at most that much to the downtime.
pub fn poll_interval(
    operation: &DisasterOperation,
    settings: &Settings,
    now: Timestamp,
) -> Duration {
    let step = operation
        .status
        .as_ref()
        .and_then(step_at_work)
        .filter(|step| {
            step.name != StepName::FinalSync && looks_at(operation, step.name) != (false, false)
        });
    let Some(start) = step.and_then(|step| step.start_time.as_ref()) else {
        return settings.step_interval;
    };
    let age = now.duration_since(start.0).unsigned_abs();
    (age / 10).max(FIRST_POLL).min(settings.step_interval)
}

/// Takes an operation on one instance at most one step further.
pub fn decide(seen: &Observed, now: Timestamp) -> Decision {
    let operation = &seen.operation;
    let mut out = Decision::about(operation);
    if operation.has_ended() {
        return out;
    }
    if let Some(new) = superseded_by(seen) {
        out.supersede(new, now);
    } else if operation.state() == OperationState::Pending {
        begin(seen, &mut out, now);
    } else if operation.spec.operation_type != OperationType::DrillCleanup && !holds_instance(seen)
    {
        out.fail(reason::RESOURCE_NOT_FOUND, "The DisasterInstance was deleted during the operation. Check the workloads on both clusters.".into(), now);
    } else {
        advance(seen, &mut out, now);
    }
    out.actions
        .extend(drill_steps::abandoned(&seen.drill, &out.status));
    conditions::observed(&mut out.status.conditions, operation.metadata.generation);
    out
}

fn holds_instance(seen: &Observed) -> bool {
    let current = seen
        .instance
        .as_ref()
        .and_then(DisasterInstance::current_operation);
    current.is_some_and(|current| Some(&current.uid) == seen.operation.metadata.uid.as_ref())
}

/// Nobody gives way to an operation that would be refused, or when only the bookkeeping is left.
fn superseded_by(seen: &Observed) -> Option<&DisasterOperation> {
    let instance = seen.instance.as_ref()?.status.as_ref()?;
    let step = seen
        .operation
        .status
        .as_ref()
        .and_then(step_at_work)
        .map(|step| step.name);
    if !holds_instance(seen)
        || matches!(
            step,
            Some(StepName::SwitchRoles | StepName::ResumeSchedules)
        )
    {
        return None;
    }
    seen.operations.iter().find(|new| {
        queue::supersedes(new, &seen.operation) && queue::allows(instance, new.spec.operation_type)
    })
}

fn begin(seen: &Observed, out: &mut Decision, now: Timestamp) {
    let spec = &seen.operation.spec;
    let kind = spec.operation_type;
    if way_back::withdraw(&seen.operation, &seen.operations, out, now) {
        return;
    }
    if seen.lossless.wanted && kind != OperationType::Failover {
        let message = format!(
            "spec.lossless applies only to a failover. Create the {kind} operation without it."
        );
        return out.fail(reason::INVALID_STATE, message, now);
    }
    if let Some(instance) = &seen.instance
        && let Some(other) = queue::drill_in_the_way(&seen.operation, instance, &seen.operations)
    {
        out.status.state = Some(OperationState::Pending);
        out.status.message = Some(queued_behind(other));
        return;
    }
    if kind != OperationType::DrillCleanup {
        let name = spec.instance_name.as_deref().unwrap_or_default();
        let Some(instance) = &seen.instance else {
            let namespace = namespace(&seen.operation.metadata);
            return out.fail(reason::RESOURCE_NOT_FOUND, format!("DisasterInstance {name} does not exist. Run: kubectl -n {namespace} get disasterinstances"), now);
        };
        if !holds_instance(seen) {
            return wait_in_queue(seen, instance, out, now);
        }
        let point = spec
            .point
            .as_ref()
            .map(|point| instance.usable(point, restore::purpose(spec)));
        if let Some(Err(refusal)) = point {
            return out.fail(refusal.reason, refusal.message, now);
        }
        let status = instance.status.clone().unwrap_or_default();
        let in_place = kind == OperationType::Restore && instance.lacks_standby();
        let is_allowed = in_place || queue::allows(&status, kind);
        let Some((primary, secondary)) = instance.roles().filter(|_| is_allowed) else {
            let message = format!(
                "Cannot {kind}: DisasterInstance {name} is {}. {}",
                instance.state().phrase(),
                status.message.unwrap_or_default()
            );
            return out.fail(reason::INVALID_STATE, message, now);
        };
        if kind == OperationType::Cancel && is_overtaken_by_undo(seen) {
            let message = format!(
                "The undo completed first, and syncs now overwrite cluster {secondary}. To stop further syncs, create a pause operation."
            );
            return out.fail(reason::INVALID_STATE, message, now);
        }
        let drill_target = spec
            .drill_config
            .as_ref()
            .and_then(|drill| drill.target_cluster.as_deref());
        let (source, target) = match kind {
            OperationType::Undo => (secondary, primary),
            OperationType::Drill => (primary, drill_target.unwrap_or(secondary)),
            _ => (primary, secondary),
        };
        let (source, target) = if in_place {
            (target, source)
        } else {
            (source, target)
        };
        out.status.source_cluster = Some(source.into());
        out.status.target_cluster = Some(target.into());
        out.status.schedules_were_paused = seen.syncs.paused();
        out.status.resumed = kind.fails_over() && instance.standby_locked();
        out.status.role_status = Some(RoleStatus {
            primary_cluster: primary.into(),
            secondary_cluster: secondary.into(),
            standby_lock: status.standby_lock,
        });
    }
    out.status.steps = pending(plan(kind));
    out.status.restore_hooks_enabled = (kind.fails_over() || kind == OperationType::Drill)
        && seen
            .instance
            .as_ref()
            .is_some_and(|it| it.spec.run_restore_hooks != Some(false));
    out.start(kind, now);
    if !seen.unheld_owners.is_empty() {
        warnings::of_unheld_owners(seen, out, now);
        if kind == OperationType::Drill && drill_steps::lacks_standby_rule(seen) {
            out.status.steps = pending(&drill_steps::DATA_FIRST);
        }
    }
    add_last_sync(seen, out, now);
    out.start_next_step(now);
}

/// `spec.lossless` can be set on a running failover, until that begins to stop the source.
fn add_last_sync(seen: &Observed, out: &mut Decision, now: Timestamp) {
    let status = &mut out.status;
    if !seen.lossless.wanted
        || seen.operation.spec.operation_type != OperationType::Failover
        || status.auto_cancel_triggered
        || status.steps.iter().any(|step| step.name == StepName::Sync)
    {
        return;
    }
    if conditions::get(&status.conditions, condition::SOURCE_FENCED).is_none() {
        let begun = status
            .steps
            .iter()
            .filter(|step| step.state != StepState::Pending)
            .count();
        status
            .steps
            .splice(begun.., pending(&lossless_plan()[begun..]));
        return;
    }
    let message = "The failover is not lossless: spec.lossless was set after the stop of the source had begun.";
    out.set(
        condition::LOSSLESS,
        Truth::False,
        reason::LAST_SYNC_SKIPPED,
        message,
        now,
    );
}

fn is_overtaken_by_undo(seen: &Observed) -> bool {
    let created = &seen.operation.metadata.creation_timestamp;
    seen.operations.iter().any(|other| {
        other.spec.operation_type == OperationType::Undo
            && other.state() == OperationState::Completed
            && other
                .status
                .as_ref()
                .is_some_and(|s| s.completion_time >= *created)
    })
}

fn wait_in_queue(seen: &Observed, instance: &DisasterInstance, out: &mut Decision, now: Timestamp) {
    let operation = &seen.operation;
    let holder = queue::holder(instance, &seen.operations).filter(|holder| !holder.has_ended());
    out.status.state = Some(OperationState::Pending);
    out.status.message = Some(match holder {
        _ if queue::is_unconfirmed(&operation.spec) => {
            "Waiting for spec.directive.confirmed: true.".into()
        }
        Some(holder) if queue::overlap(operation, holder) == Overlap::Refuse => {
            let message = format!(
                "Failover {} is already running. Wait for it, change its spec, or create a cancel operation.",
                name(&holder.metadata)
            );
            return out.fail(reason::INVALID_STATE, message, now);
        }
        Some(holder) => queued_behind(holder),
        None => "Queued.".into(),
    });
}

fn queued_behind(other: &DisasterOperation) -> String {
    format!(
        "Queued behind DisasterOperation {}. To withdraw this operation, delete it.",
        name(&other.metadata)
    )
}

fn pending(steps: &[StepName]) -> Vec<StepStatus> {
    let pending = |&name| StepStatus {
        name,
        state: StepState::Pending,
        start_time: None,
        completion_time: None,
        message: None,
    };
    steps.iter().map(pending).collect()
}

fn advance(seen: &Observed, out: &mut Decision, now: Timestamp) {
    add_last_sync(seen, out, now);
    let before = out.status.clone();
    let Some(at_work) = step_at_work(&before) else {
        return out.fail(
            reason::OPERATION_FAILED,
            "The status has no running step. Create a new operation.".into(),
            now,
        );
    };
    if before
        .next_retry_time
        .as_ref()
        .is_some_and(|retry| now < retry.0)
    {
        return;
    }
    out.status.next_retry_time = None;
    let name = at_work.name;
    if follow_hold(seen, out, name, now) {
        return;
    }
    let since = at_work.start_time.as_ref().map_or(now, |start| start.0);
    let age = now.duration_since(since).try_into().unwrap_or_default();
    let awaited = deadline::awaited(seen, &before, name);
    let copied = copies::clause(awaited.as_ref());
    out.status.progress = deadline::record(before.progress.as_ref(), awaited);
    let (timeout, limit) = time_limit(seen, out, name, since);
    let source = Side {
        cluster: before.source_cluster.as_deref().unwrap_or_default(),
        seen: &seen.source,
        fenced: condition::SOURCE_FENCED,
    };
    let target = Side {
        cluster: before.target_cluster.as_deref().unwrap_or_default(),
        seen: &seen.target,
        fenced: condition::TARGET_FENCED,
    };
    let looked = looks_at(&seen.operation, name);
    for (side, looked) in [(source, looked.0), (target, looked.1)] {
        let unreachable = &mut out.status.unreachable_since;
        if looked && side.seen.present().is_none() {
            unreachable.entry(side.cluster.into()).or_insert(time(now));
        } else {
            unreachable.remove(side.cluster);
        }
    }
    let spec = &seen.operation.spec;
    let mut step = Step {
        seen,
        spec,
        source,
        target,
        age,
        timeout,
        now,
        out,
    };
    let title = name.title();
    let (state, message) = match step.run(name) {
        Ok(found) => (StepState::Completed, found),
        Err(Halt::Skip(why)) => (StepState::Skipped, why),
        Err(Halt::Fail(reason, why)) => return step_failed(seen, out, name, reason, why, now),
        Err(Halt::Wait(cause, command) | Halt::Blocked(cause, command)) if age >= timeout => {
            let problem = Problem::new(format!("Timed out after {limit}"), cause);
            let why = problem.run(command).into();
            return step_failed(seen, out, name, reason::TIMEOUT_EXCEEDED, why, now);
        }
        Err(Halt::Wait(..) | Halt::Blocked(..)) if let Some(lost) = step.forced_past(name) => {
            let seconds = UNREACHABLE_AFTER.as_secs();
            out.status.message = Some(format!(
                "{title}: continuing without {lost} once it has been unreachable for {seconds} s."
            ));
            return;
        }
        Err(Halt::Wait(cause, _)) if age < SLOW || !copied.is_empty() => {
            out.status.message = Some(format!("{title}: {cause}{copied}."));
            return;
        }
        Err(Halt::Wait(cause, command) | Halt::Blocked(cause, command)) => {
            let problem =
                Problem::new(title, cause).advise(format!("The step times out after {limit}"));
            out.status.message = Some(problem.run(command).into());
            return;
        }
    };
    out.end_step(state, message, now);
    if !out.start_next_step(now) {
        finish(spec.operation_type, out, now);
        if out.status.state == Some(OperationState::Completed) {
            way_back::announce(&seen.operation, out, now);
        }
    }
}

/// How long the step at work may take in all, and how messages name that limit.
fn time_limit(
    seen: &Observed,
    out: &mut Decision,
    step: StepName,
    since: Timestamp,
) -> (Duration, String) {
    if seen.operation.spec.operation_type.fails_over()
        && fence::source_was_stopped(&out.status)
        && can_roll_back(&out.status, step)
    {
        let limit = deadline::while_stopped(seen, step);
        out.status.rollback_deadline = Some(time(since + limit));
        return (limit, format!("{} min", limit.as_secs() / 60));
    }
    let timeout = deadline::timeout(seen);
    let counted = if timeout.is_chosen() {
        ""
    } else {
        " without progress"
    };
    (
        deadline::with_progress(seen, since, out.status.progress.as_ref()),
        format!("{} min{counted}", timeout.limit().as_mins()),
    )
}

/// Returns whether a hold keeps the step from running in this round. Only a failover that can roll back is held.
fn follow_hold(seen: &Observed, out: &mut Decision, step: StepName, now: Timestamp) -> bool {
    let (operation, status) = (&seen.operation, &out.status);
    let can_be_held = operation.spec.operation_type.fails_over()
        && !operation.spec.force
        && !matches!(step, StepName::CheckReplicas)
        && can_roll_back(status, step);
    let hold = match can_be_held {
        true => Hold::of(&operation.metadata, now),
        false => Hold::Released,
    };
    let was_held = conditions::is_true(&status.conditions, HELD);
    match hold {
        Hold::Until(_) if step == StepName::ScaleUpTarget => {
            let message = hold::waiting().to_string();
            out.set(HELD, Truth::True, HELD, &message, now);
            out.status.message = Some(message);
            return true;
        }
        Hold::Expired => {
            let why = hold::expired().into();
            step_failed(seen, out, step, hold::HOLD_EXPIRED, why, now);
        }
        // The time in the hold does not count against the step.
        Hold::Released if was_held => {
            if let Some(step) = out.step_in(StepState::Running) {
                step.start_time = Some(time(now));
            }
        }
        _ => return false,
    }
    conditions::remove(&mut out.status.conditions, HELD);
    true
}

fn finish(kind: OperationType, out: &mut Decision, now: Timestamp) {
    let status = &mut out.status;
    if let Some(why) = &status.auto_cancel_reason {
        let last = status
            .auto_cancel_steps
            .last()
            .and_then(|step| step.message.as_deref());
        let message = format!(
            "The {kind} was rolled back. {} {why}",
            last.unwrap_or("Nothing was changed.")
        );
        let reason = status.reason.clone().unwrap_or_default();
        status.auto_cancel_status = Some(OperationState::Completed);
        status.auto_cancel_completion_time = Some(time(now));
        return out.fail(&reason, message, now);
    }
    let mut sentences = vec![format!("The {kind} completed.")];
    sentences.extend(status.steps.last().and_then(|step| step.message.clone()));
    if let Some(point) = &status.recovery_point {
        if !conditions::is_true(&status.conditions, condition::MIXED_RECOVERY_POINTS) {
            sentences.push(format!("Recovery point: {}.", words::moment(point.0)));
        }
    } else if kind.fails_over() {
        sentences.push("The volumes may not hold a complete backup. Check the data.".into());
    }
    sentences.extend(warnings::of(status).map(|warning| warning.message.clone()));
    out.complete(sentences.join(" "), now);
}

fn step_failed(
    seen: &Observed,
    out: &mut Decision,
    step: StepName,
    reason: &str,
    why: String,
    now: Timestamp,
) {
    out.actions.clear();
    let message = format!("Failed while {}. {why}", step.title().to_lowercase());
    let policy = seen.operation.spec.retry_policy.clone().unwrap_or_default();
    let retries = out.status.retry_count.unwrap_or(0);
    if retries < policy.max_retries.unwrap_or(0) {
        let seconds = policy
            .retry_interval_seconds
            .map(|s| Duration::from_secs(s.unsigned_abs().into()));
        let at = time(now + seconds.unwrap_or(seen.settings.retry_interval));
        out.notes.push(Note::warning(reason, &message));
        out.status.message = Some(format!("Retry {} is scheduled. {message}", retries + 1));
        out.status.retry_count = Some(retries + 1);
        out.status.next_retry_time = Some(at.clone());
        if let Some(step) = out.step_in(StepState::Running) {
            step.start_time = Some(at);
        }
        return;
    }
    out.end_step(StepState::Failed, why, now);
    // A stop that fails may have stopped some of the pods. The check of the standby comes before that.
    let was_stopping = step == StepName::ScaleDownSource && reason != reason::STANDBY_INCOMPLETE;
    let kind = seen.operation.spec.operation_type;
    let stays_stopped = kind == OperationType::Restore
        && hold::forbids_rollback(&seen.operation.metadata)
        && (was_stopping || fence::source_was_stopped(&out.status))
        && reason != hold::HOLD_EXPIRED;
    if kind.fails_over() && can_roll_back(&out.status, step) && !stays_stopped {
        return roll_back(kind, out, step, reason, message, now);
    }
    let lock = out
        .status
        .role_status
        .as_ref()
        .and_then(|roles| roles.standby_lock);
    out.status.manual_intervention_required =
        matches!(lock, Some(StandbyLock::Failover | StandbyLock::Undo));
    out.fail(reason, message, now);
}

/// A target that was started is given up only for a source whose volumes were just read and that was seen to stop: after a
/// disaster, half an application is better than none. A restore returns to any source that it has stopped.
fn can_roll_back(status: &DisasterOperationStatus, failed: StepName) -> bool {
    !status.auto_cancel_triggered
        && !status.resumed
        && match failed {
            StepName::ScaleUpTarget | StepName::CheckReplicas => {
                fence::source_was_stopped(status)
                    && status.steps.iter().any(|step| {
                        matches!(
                            step.name,
                            StepName::FinalSync | StepName::Sync | StepName::RestoreData
                        ) && step.state == StepState::Completed
                    })
            }
            // A restore's target already serves clients, so no hold may expire here.
            StepName::Sync => !status.restores_backups(),
            StepName::SwitchRoles => false,
            _ => true,
        }
}

fn roll_back(
    kind: OperationType,
    out: &mut Decision,
    failed: StepName,
    reason: &str,
    message: String,
    now: Timestamp,
) {
    let (mode, steps) = match failed {
        StepName::PreCheck => (AutoCancelMode::DirectRollback, Vec::new()),
        _ => (
            AutoCancelMode::CancelPath,
            pending(plan(OperationType::Cancel)),
        ),
    };
    out.notes.push(Note::warning("RollingBack", &message));
    let status = &mut out.status;
    status.reason = Some(reason.into());
    status.auto_cancel_triggered = true;
    status.auto_cancel_triggered_at = Some(time(now));
    status.auto_cancel_trigger_step = Some(failed);
    status.auto_cancel_mode = Some(mode);
    status.auto_cancel_reason = Some(message);
    status.auto_cancel_status = Some(OperationState::Running);
    status.auto_cancel_steps = steps;
    if !out.start_next_step(now) {
        finish(kind, out, now);
    }
}

impl Decision {
    /// The decision that changes nothing.
    pub(super) fn about(operation: &DisasterOperation) -> Self {
        Self {
            actions: Vec::new(),
            status: operation.status.clone().unwrap_or_default(),
            notes: Vec::new(),
        }
    }

    /// Sets a condition. All get their generation when the decision is complete.
    pub(super) fn set(&mut self, type_: &str, truth: Truth, why: &str, text: &str, now: Timestamp) {
        let all = &mut self.status.conditions;
        conditions::set(all, type_, truth, why, text, None, now);
    }

    pub(super) fn start(&mut self, kind: OperationType, now: Timestamp) {
        self.status.state = Some(OperationState::Running);
        self.status.start_time = Some(time(now));
        let message = format!("The {kind} started.");
        self.notes.push(Note::normal("Started", message));
    }

    fn step_in(&mut self, state: StepState) -> Option<&mut StepStatus> {
        let status = &mut self.status;
        let steps = if status.auto_cancel_triggered {
            &mut status.auto_cancel_steps
        } else {
            &mut status.steps
        };
        steps.iter_mut().find(|step| step.state == state)
    }

    /// Whether there was one.
    fn start_next_step(&mut self, now: Timestamp) -> bool {
        let next = self.step_in(StepState::Pending).map(|step| {
            step.state = StepState::Running;
            step.start_time = Some(time(now));
            step.name
        });
        self.status.message = next.map(|step| format!("{}.", step.title()));
        if self.status.auto_cancel_triggered {
            self.status.auto_cancel_current_step = next;
        } else {
            self.status.current_step = next;
        }
        next.is_some()
    }

    fn end_step(&mut self, state: StepState, message: String, now: Timestamp) {
        self.status.rollback_deadline = None;
        if let Some(step) = self.step_in(StepState::Running) {
            step.state = state;
            step.completion_time = Some(time(now));
            step.message = Some(message);
        }
    }

    pub(super) fn complete(&mut self, message: String, now: Timestamp) {
        self.end(
            OperationState::Completed,
            Note::normal("Completed", message),
            now,
        );
    }

    pub(super) fn supersede(&mut self, new: &DisasterOperation, now: Timestamp) {
        let message = format!(
            "Superseded by the {} operation {}.",
            new.spec.operation_type,
            name(&new.metadata)
        );
        self.fail(reason::SUPERSEDED_BY_NEW_OPERATION, message, now);
    }

    pub(super) fn fail(&mut self, reason: &str, message: String, now: Timestamp) {
        self.end_step(StepState::Failed, message.clone(), now);
        if self.status.auto_cancel_status == Some(OperationState::Running) {
            self.status.auto_cancel_status = Some(OperationState::Failed);
            self.status.auto_cancel_completion_time = Some(time(now));
        }
        // Its result will never be known.
        (self.status.conditions).retain(|c| c.reason != reason::LAST_SYNC_PENDING);
        self.status.reason = Some(reason.into());
        self.end(OperationState::Failed, Note::warning(reason, message), now);
    }

    fn end(&mut self, state: OperationState, note: Note, now: Timestamp) {
        let condition = match state {
            OperationState::Completed => condition::COMPLETE,
            _ => condition::FAILED,
        };
        self.set(condition, Truth::True, &note.reason, &note.message, now);
        self.status.progress = None;
        self.status.state = Some(state);
        self.status.message = Some(note.message.clone());
        self.status.completion_time = Some(time(now));
        self.notes.push(note);
    }
}
