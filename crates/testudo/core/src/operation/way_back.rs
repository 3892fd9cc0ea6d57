//! The way back after a restore. A point starts on the standby, so a restore with `spec.failBack` is followed by a lossless
//! failover, the *failback*:
//!
//! ```text
//! restore ► reprotect ► failback ► reprotect
//! ```
//!
//! Each is an operation of its own, with its usual checks and rollback. The first reprotect exists only if the undo point has
//! everything that it overwrites. The restore is `Completed` before it, and reports the rest in its condition `FailedBack`.
//!
//! No user has chosen the time of the failback, so it begins only at once, and only if no other operation has come between.

use farshore_common::conditions::{self, Truth};
use farshore_common::{Note, meta};
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::meta::annotations::FAILBACK;
use farshore_testudo_api::operation::condition::FAILED_BACK;
use farshore_testudo_api::operation::{
    DisasterOperation, DisasterOperationSpec, OperationState, OperationType, reason,
};
use jiff::{SignedDuration, Timestamp};

use super::step::{Outcome, Step};
use super::{Action, Decision, restore, warnings};
use crate::queue;

/// How long after the end of one operation the next may begin. An operator that returns later must not stop the application.
const TO_BEGIN: SignedDuration = SignedDuration::from_mins(10);
/// How long the reprotect may be seen without progress. Velero continues while the operator is down, so the reprotect itself
/// may complete after any outage.
const WITHOUT_PROGRESS: SignedDuration = SignedDuration::from_hours(1);

/// Announces the failback of a restore that has just completed, or reports why there is none.
pub(super) fn announce(operation: &DisasterOperation, out: &mut Decision, now: Timestamp) {
    let spec = &operation.spec;
    if spec.operation_type != OperationType::Restore || spec.fail_back != Some(true) {
        return;
    }
    let cause = if restore::kept_undo_point(&out.status).is_none() {
        "there is no complete undo point"
    } else if spec.force {
        "the restore was forced"
    } else {
        let sentence = format!("Failing back to {} after the reprotect.", home(operation));
        let why = reason::REPROTECTING;
        return report(operation, out, Truth::Unknown, why, &sentence, now);
    };
    let site = out.status.target_cluster.as_deref().unwrap_or_default();
    let sentence = format!("The application stays on {site}: {cause}.");
    let result = out.status.message.take().unwrap_or_default();
    let why = reason::NOT_REQUESTED;
    report(operation, out, Truth::False, why, &sentence, now);
    // The restore's own result is still true, and has the next step.
    out.status.message = Some(format!("{result} {sentence}"));
}

/// Creates the failback of a completed restore once that is due, and reports it. `operations` are all on the instance.
pub fn follow(
    operation: &DisasterOperation,
    instance: Option<&DisasterInstance>,
    operations: &[DisasterOperation],
    now: Timestamp,
) -> Decision {
    let mut out = Decision::about(operation);
    if !operation.awaits_failback() {
        return out;
    }
    let (home, name) = (home(operation), restore::follower_name(operation, "back"));
    let state = match meta::named(operations, &name) {
        Some(failback) => of_failback(failback),
        None => before_failback(operation, instance, operations, now),
    };
    let (truth, why, sentence) = match state {
        State::Due => {
            out.actions
                .push(Action::CreateOperation(failback(operation)));
            let sentence = format!("Failing back to {home} with DisasterOperation {name}.");
            (Truth::Unknown, reason::REQUESTING, sentence)
        }
        State::Running(why, other) => {
            let status = other.status.clone().unwrap_or_default();
            // Whoever waits for the restore times out only without progress.
            out.status.progress = status.progress;
            let sentence = format!(
                "Failing back to {home}: DisasterOperation {} has not ended. {}",
                meta::name(&other.metadata),
                status.message.unwrap_or_default()
            );
            (Truth::Unknown, why, sentence)
        }
        State::Completed(message) => (Truth::True, FAILED_BACK, message.to_owned()),
        State::Missed(why, cause) => {
            let sentence = format!("The failback to {home} has not completed: {cause}");
            (Truth::False, why, sentence)
        }
    };
    report(operation, &mut out, truth, why, sentence.trim_end(), now);
    conditions::observed(&mut out.status.conditions, operation.metadata.generation);
    out
}

/// Ends a failback that may no longer begin. Returns whether it has.
pub(super) fn withdraw(
    operation: &DisasterOperation,
    operations: &[DisasterOperation],
    out: &mut Decision,
    now: Timestamp,
) -> bool {
    if !operation.is_failback() {
        return false;
    }
    let mut others = (operations.iter()).filter(|it| it.metadata.uid != operation.metadata.uid);
    if let Some(other) = others.find(|it| queue::wants_turn(it)) {
        out.supersede(other, now);
        return true;
    }
    let is_late = now >= meta::time_or(&operation.metadata.creation_timestamp, now) + TO_BEGIN;
    if is_late {
        let message = format!("It did not begin within {} min.", TO_BEGIN.as_mins());
        out.fail(reason::TIMEOUT_EXCEEDED, message, now);
    }
    is_late
}

impl Step<'_> {
    /// The last step of a failback.
    pub(super) fn switch_back(&mut self) -> Outcome {
        let switched = self.switch_roles()?;
        let name = self.create_reprotect()?;
        Ok(format!(
            "{switched} DisasterOperation {name} protects the application again."
        ))
    }
}

/// How far the way back is.
enum State<'a> {
    /// The failback is to be created.
    Due,
    /// It waits for this operation, with this reason.
    Running(&'static str, &'a DisasterOperation),
    /// The failback's message.
    Completed(&'a str),
    /// The reason, and the cause.
    Missed(&'a str, String),
}

/// The cluster on which the application ran before a restore.
fn home(operation: &DisasterOperation) -> &str {
    let status = operation.status.as_ref();
    (status.and_then(|it| it.source_cluster.as_deref())).unwrap_or_default()
}

fn message(operation: &DisasterOperation) -> &str {
    let status = operation.status.as_ref();
    (status.and_then(|it| it.message.as_deref())).unwrap_or_default()
}

fn start(operation: &DisasterOperation) -> Option<Timestamp> {
    Some(operation.status.as_ref()?.start_time.as_ref()?.0)
}

fn end(operation: &DisasterOperation) -> Option<Timestamp> {
    Some(operation.status.as_ref()?.completion_time.as_ref()?.0)
}

fn failed(operation: &DisasterOperation) -> State<'_> {
    let why = (operation.status.as_ref()).and_then(|it| it.reason.as_deref());
    let cause = format!(
        "DisasterOperation {} has failed. {}",
        meta::name(&operation.metadata),
        message(operation)
    );
    State::Missed(why.unwrap_or(reason::OPERATION_FAILED), cause)
}

fn of_failback(failback: &DisasterOperation) -> State<'_> {
    match failback.state() {
        OperationState::Completed => State::Completed(message(failback)),
        OperationState::Failed => failed(failback),
        _ => State::Running(reason::IN_PROGRESS, failback),
    }
}

fn before_failback<'a>(
    operation: &DisasterOperation,
    instance: Option<&DisasterInstance>,
    operations: &'a [DisasterOperation],
    now: Timestamp,
) -> State<'a> {
    let name = operation.spec.instance_name.as_deref().unwrap_or_default();
    let missed = |why: &'static str, cause: &str| {
        let next = format!("To see where the application runs, run: kubectl dr status di/{name}");
        State::Missed(why, format!("{cause}. {next}"))
    };
    // One that was seen to exist is never created again.
    if (operation.failed_back()).is_some_and(|it| it.reason == reason::IN_PROGRESS) {
        return missed(reason::RESOURCE_NOT_FOUND, "its operation was deleted");
    }
    if operation.spec.fail_back != Some(true) || operation.metadata.deletion_timestamp.is_some() {
        return missed(reason::NOT_REQUESTED, "it was withdrawn");
    }
    let Some(instance) = instance.filter(|it| it.metadata.deletion_timestamp.is_none()) else {
        return missed(reason::RESOURCE_NOT_FOUND, "the instance was deleted");
    };
    let own = restore::follower_name(operation, "reprotect");
    let Some(reprotect) = meta::named(operations, &own) else {
        return missed(reason::RESOURCE_NOT_FOUND, "the reprotect was deleted");
    };
    let restored = end(operation).unwrap_or(now);
    let has_come_between = |other: &&DisasterOperation| {
        let has_run = start(other).is_some_and(|at| at >= restored)
            && other.spec.operation_type != OperationType::DrillCleanup;
        other.metadata.uid != operation.metadata.uid
            && other.metadata.uid != reprotect.metadata.uid
            && (has_run || queue::wants_turn(other))
    };
    if let Some(other) = operations.iter().find(has_come_between) {
        let (kind, other) = (other.spec.operation_type, meta::name(&other.metadata));
        let cause = format!("the {kind} operation {other} came first");
        return missed(reason::SUPERSEDED_BY_NEW_OPERATION, &cause);
    }
    if reprotect.state() == OperationState::Failed {
        return failed(reprotect);
    }
    if start(reprotect).unwrap_or(now) >= restored + TO_BEGIN
        || end(reprotect).is_some_and(|at| now >= at + TO_BEGIN)
    {
        let cause = format!("it did not begin within {} min", TO_BEGIN.as_mins());
        return missed(reason::TIMEOUT_EXCEEDED, &cause);
    }
    // The restore's own record, because the reprotect's may be newer than the operator's return.
    let progress = (operation.status.as_ref()).and_then(|it| it.progress.as_ref());
    if now >= progress.map_or(restored, |it| it.last_progress().max(restored)) + WITHOUT_PROGRESS {
        let cause = "the reprotect has reported no progress for an hour";
        return missed(reason::TIMEOUT_EXCEEDED, cause);
    }
    if !reprotect.has_ended() {
        return State::Running(reason::REPROTECTING, reprotect);
    }
    // A failover has no target of its own, and the operation that changed the roles may have been deleted.
    let standby = instance.roles().map(|(_, standby)| standby);
    if standby != Some(home(operation)) || instance.standby_locked() {
        return missed(reason::INVALID_STATE, "that cluster is not the standby");
    }
    State::Due
}

/// It takes none of the restore's consents: the user has given those for the point.
fn failback(operation: &DisasterOperation) -> Box<DisasterOperation> {
    let spec = DisasterOperationSpec {
        lossless: Some(true),
        skip_pod_ready_check: operation.spec.skip_pod_ready_check,
        wait_until_ready: operation.spec.wait_until_ready,
        ..DisasterOperationSpec::of(OperationType::Failover)
    };
    let mut failback = restore::follower(operation, "back", spec);
    failback.metadata.annotations = Some([(FAILBACK.into(), "true".into())].into());
    failback
}

/// The restore's message no longer says that the point's site is the primary.
fn report(
    operation: &DisasterOperation,
    out: &mut Decision,
    truth: Truth,
    why: &str,
    sentence: &str,
    now: Timestamp,
) {
    out.set(FAILED_BACK, truth, why, sentence, now);
    if truth == Truth::False {
        out.notes.push(Note::warning("NotFailedBack", sentence));
    }
    if truth != Truth::Unknown {
        out.status.progress = None;
    }
    let point = operation.spec.point.as_deref().unwrap_or_default();
    let mut sentences = vec![format!("Point {point} is restored.")];
    // While it runs, the message is a line of progress.
    if truth != Truth::Unknown {
        sentences.extend(restore::kept_undo_point(&out.status));
        sentences.extend(warnings::of(&out.status).map(|it| it.message.clone()));
    }
    sentences.push(sentence.into());
    out.status.message = Some(sentences.join(" "));
}
