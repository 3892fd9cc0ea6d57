//! The queue of an instance's operations: one runs at a time, and some supersede others.
//!
//! The instance gives the turn, and takes it back only from an operation that has ended or is gone. An operation that is
//! superseded ends itself, so it has made its last write before the next one makes its first.

use std::time::Duration;

use farshore_common::conditions;
use farshore_common::meta::{entry, name};
use farshore_testudo_api::app_restore::Part;
use farshore_testudo_api::instance::{
    CurrentOperation, DisasterInstance, DisasterInstanceStatus, FsmState, StandbyLock,
};
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::operation::OperationType::{self, *};
use farshore_testudo_api::operation::{
    DisasterOperation, DisasterOperationSpec, OperationState, StepName, StepState, condition,
};
use serde_json::json;
use sha2::{Digest, Sha256};

/// The operation whose turn it is, if it still exists.
pub fn holder<'a>(
    instance: &DisasterInstance,
    operations: &'a [DisasterOperation],
) -> Option<&'a DisasterOperation> {
    let uid = &instance.current_operation()?.uid;
    operations
        .iter()
        .find(|op| op.metadata.uid.as_ref() == Some(uid))
}

/// The value by which an operation that has begun triggers a sync: its start, with a fraction that sets this attempt apart
/// from any other. A run names the trigger that it answers, so no clock decides whether a run is new enough.
pub(super) fn trigger(operation: &DisasterOperation) -> Option<String> {
    let is_last_sync = is_failover_in(operation, StepName::Sync);
    trigger_of(operation, is_last_sync)
}

/// The trigger that a failover's step FinalSync has set, if it ran.
pub fn final_sync_trigger(operation: &DisasterOperation) -> Option<String> {
    trigger_of(operation, false)
}

fn trigger_of(operation: &DisasterOperation, is_last_sync: bool) -> Option<String> {
    let status = operation.status.as_ref()?;
    let mut attempt = vec![
        json!(operation.metadata.uid),
        json!(status.retry_count),
        json!(status.auto_cancel_triggered),
    ];
    attempt.extend(is_last_sync.then(|| json!(StepName::Sync)));
    let hash = Sha256::digest(json!(attempt).to_string());
    let fraction = u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]) % 1_000_000_000;
    Some((status.start_time.as_ref()?.0 + Duration::new(0, fraction)).to_string())
}

fn is_failover_in(operation: &DisasterOperation, wanted: StepName) -> bool {
    let mut steps = operation.status.iter().flat_map(|status| &status.steps);
    operation.spec.operation_type.fails_over()
        && steps.any(|step| step.name == wanted && step.state == StepState::Running)
}

/// The one trigger that a sync may answer while the standby is locked: that of a lossless failover or restore which has
/// stopped the source, and still waits for its last sync.
pub fn last_sync_trigger(holder: &DisasterOperation) -> Option<String> {
    let result = conditions::get(&holder.status.as_ref()?.conditions, condition::LOSSLESS);
    let is_open = result.is_none_or(|result| result.status == "Unknown");
    trigger(holder).filter(|_| is_open && is_failover_in(holder, StepName::Sync))
}

/// The mark of the run that restores one part of a point, while a restore waits for it.
pub(super) fn point_trigger(holder: &DisasterOperation, part: Part) -> Option<String> {
    let step = match part {
        Part::Data => StepName::RestoreData,
        Part::Resources => StepName::RestoreResource,
    };
    let attempt = trigger(holder).filter(|_| is_failover_in(holder, step))?;
    Some(format!("restore-{attempt}"))
}

/// Whether it is a drill that waits for a person's word.
pub(super) fn is_unconfirmed(spec: &DisasterOperationSpec) -> bool {
    spec.operation_type == Drill
        && spec
            .directive
            .as_ref()
            .is_some_and(|directive| !directive.confirmed)
}

/// Whether it has the turn or waits for it. A clean-up touches nothing of the instance and needs none.
pub(super) fn wants_turn(op: &DisasterOperation) -> bool {
    !op.has_ended() && op.spec.operation_type != DrillCleanup && !is_unconfirmed(&op.spec)
}

/// The oldest operation that waits.
pub fn next(operations: &[DisasterOperation]) -> Option<CurrentOperation> {
    let oldest = operations
        .iter()
        .filter(|op| wants_turn(op))
        // Of two made in one second, a cancel is meant for the other.
        .min_by_key(|op| {
            (
                &op.metadata.creation_timestamp,
                op.spec.operation_type == Cancel,
                &op.metadata.name,
            )
        })?;
    Some(CurrentOperation {
        name: name(&oldest.metadata).into(),
        uid: oldest.metadata.uid.clone()?,
        operation_type: oldest.spec.operation_type,
    })
}

/// What a new operation does while another one runs on its instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overlap {
    /// It runs beside the other.
    Allow,
    /// It begins after the other, if the instance then [`allows`] it.
    Wait,
    /// It fails.
    Refuse,
    /// The other ends as superseded, if the instance [`allows`] the new one.
    Preempt,
}

/// The one table of overlaps. No arm has a wildcard, so a new type of operation does not compile until it is in every row.
#[rustfmt::skip]
pub fn overlap(new: &DisasterOperation, running: &DisasterOperation) -> Overlap {
    use Overlap::*;
    let status = running.status.as_ref();
    let is_newer = new.metadata.creation_timestamp >= running.metadata.creation_timestamp;
    // No user has chosen the time of a restore's failback.
    let may_preempt = is_newer && (new.spec.force || !new.is_failback());
    let preempt_if = |wins: bool, otherwise| if wins && may_preempt { Preempt } else { otherwise };
    let force = new.spec.force;
    // Nothing keeps a forced operation waiting but another forced one that still goes forward.
    let forces_more = force && (!running.spec.force || status.is_some_and(|s| s.auto_cancel_triggered));
    // A failover or undo has stopped halfway, and a drill can take hours.
    let lock = status.and_then(|s| s.role_status.as_ref()?.standby_lock);
    let may_be_down = matches!(lock, Some(StandbyLock::Failover | StandbyLock::Undo));
    // They have the same namespaces and restores.
    let same_drill = entry(&new.metadata.labels, labels::DRILL) == entry(&running.metadata.labels, labels::DRILL);

    let running = running.spec.operation_type;
    match new.spec.operation_type {
        Failover | Restore => match running {
            // Left to wait, it would move the application just after the first was cancelled or rolled back.
            Failover | Restore => preempt_if(forces_more, Refuse),
            SyncOnce | SyncData | SyncResource | Drill => preempt_if(true, Wait),
            Cancel | Reprotect | Reset => preempt_if(force, Wait),
            Undo | Pause | Resume => Wait,
            DrillCleanup => Allow,
        },
        Cancel => match running {
            Failover | Restore | Undo => preempt_if(true, Wait),
            Cancel => preempt_if(forces_more, Wait),
            Drill => preempt_if(may_be_down, Wait),
            Reprotect | Reset | Pause | Resume | SyncOnce | SyncData | SyncResource => Wait,
            DrillCleanup => Allow,
        },
        Undo => match running {
            Undo => preempt_if(forces_more, Wait),
            Reprotect | Cancel => preempt_if(force, Wait),
            Drill => preempt_if(force || may_be_down, Wait),
            Failover | Restore | Reset | Pause | Resume | SyncOnce | SyncData | SyncResource => Wait,
            DrillCleanup => Allow,
        },
        new @ (Reprotect | Reset | Pause | Resume | SyncOnce | SyncData | SyncResource | Drill) => match running {
            Failover | Restore | Reprotect | Undo | Cancel | Reset | Pause | Resume | SyncOnce | SyncData | SyncResource | Drill => Wait,
            DrillCleanup if new == Drill && same_drill => Wait,
            DrillCleanup => Allow,
        },
        DrillCleanup => match running {
            Drill if same_drill => preempt_if(true, Allow),
            Failover | Restore | Reprotect | Undo | Cancel | Reset | Pause | Resume | SyncOnce | SyncData | SyncResource | Drill | DrillCleanup => Allow,
        },
    }
}

/// Whether `running` is superseded by `new`.
pub(super) fn supersedes(new: &DisasterOperation, running: &DisasterOperation) -> bool {
    new.metadata.uid != running.metadata.uid
        && !new.has_ended()
        && overlap(new, running) == Overlap::Preempt
}

/// The drill or clean-up that must end before `new` begins. A clean-up has no turn, so the queue does not keep the two apart.
pub(super) fn drill_in_the_way<'a>(
    new: &DisasterOperation,
    instance: &DisasterInstance,
    operations: &'a [DisasterOperation],
) -> Option<&'a DisasterOperation> {
    let is_in_the_way =
        |other: &&DisasterOperation| !other.has_ended() && overlap(new, other) != Overlap::Allow;
    if new.spec.operation_type == DrillCleanup {
        return holder(instance, operations).filter(is_in_the_way);
    }
    operations
        .iter()
        .filter(|other| other.spec.operation_type == DrillCleanup)
        .find(is_in_the_way)
}

/// Whether the deletion of an instance waits, so that no failover is left halfway. An operation that has superseded another has
/// not begun yet, but the application may be down until it has run.
pub fn delays_deletion(instance: &DisasterInstance, operations: &[DisasterOperation]) -> bool {
    let is_halfway = matches!(
        instance.standby_lock(),
        Some(StandbyLock::Failover | StandbyLock::Undo)
    );
    holder(instance, operations).is_some_and(|op| op.state() == OperationState::Running)
        || (is_halfway && next(operations).is_some())
}

/// Whether an operation may begin. It goes by the lock rather than the state: a disaster makes an instance `Failed` or
/// `ConfigError`, and that must not keep it from failing over.
pub fn allows(instance: &DisasterInstanceStatus, operation: OperationType) -> bool {
    let lock = instance.standby_lock;
    let failed = instance.fsm_state == Some(FsmState::Failed);
    instance.primary_cluster.is_some()
        && match operation {
            Failover | Restore => matches!(lock, None | Some(StandbyLock::Failover)),
            Reprotect => lock == Some(StandbyLock::FormerPrimary) || (lock.is_none() && failed),
            Undo => matches!(lock, Some(StandbyLock::FormerPrimary | StandbyLock::Undo)),
            Cancel => lock != Some(StandbyLock::FormerPrimary),
            Reset => failed,
            Pause | Resume | SyncOnce | SyncData | SyncResource => lock.is_none(),
            Drill | DrillCleanup => true,
        }
}

/// The operations to offer a person.
pub fn available(instance: &DisasterInstanceStatus) -> Vec<OperationType> {
    let locked = instance.standby_lock.is_some();
    let useful: &[_] = match instance.fsm_state.unwrap_or(FsmState::Pending) {
        FsmState::Pending => &[],
        FsmState::Initializing => &[SyncOnce, SyncData, SyncResource],
        FsmState::Protected => &[Failover, Pause, SyncOnce, SyncData, SyncResource],
        FsmState::Paused => &[Resume],
        FsmState::FailingBack if !locked => &[],
        FsmState::FailingOver | FsmState::FailingBack => &[Cancel],
        FsmState::Active => &[Reprotect, Undo],
        FsmState::ConfigError => &[Failover],
        FsmState::Failed if locked => &[Reset, Cancel, Failover, Undo],
        FsmState::Failed => &[Reset, SyncData, SyncResource, Failover],
    };
    useful
        .iter()
        .copied()
        .filter(|op| allows(instance, *op))
        .collect()
}
