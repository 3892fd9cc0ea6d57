//! The queue of an instance's operations: one runs at a time, and some supersede others.
//!
//! The instance gives the turn, and takes it back only from an operation that has ended or is gone. An operation that is
//! superseded ends itself, so it has made its last write before the next one makes its first.

use std::time::Duration;

use farshore_common::conditions;
use farshore_common::meta::name;
use farshore_testudo_api::app_restore::Part;
use farshore_testudo_api::instance::{
    CurrentOperation, DisasterInstance, DisasterInstanceStatus, FsmState, StandbyLock,
};
use farshore_testudo_api::operation::OperationType::{self, *};
use farshore_testudo_api::operation::{
    DisasterOperation, DisasterOperationSpec, StepName, StepState, condition,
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
    let status = operation.status.as_ref()?;
    let mut attempt = vec![
        json!(operation.metadata.uid),
        json!(status.retry_count),
        json!(status.auto_cancel_triggered),
    ];
    attempt.extend(is_failover_in(operation, StepName::Sync).then(|| json!(StepName::Sync)));
    let hash = Sha256::digest(json!(attempt).to_string());
    let fraction = u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]) % 1_000_000_000;
    Some((status.start_time.as_ref()?.0 + Duration::new(0, fraction)).to_string())
}

fn is_failover_in(operation: &DisasterOperation, wanted: StepName) -> bool {
    let mut steps = operation.status.iter().flat_map(|status| &status.steps);
    operation.spec.operation_type == Failover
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

/// The oldest operation that waits. A clean-up touches nothing of the instance and needs no turn.
pub fn next(operations: &[DisasterOperation]) -> Option<CurrentOperation> {
    let oldest = operations
        .iter()
        .filter(|op| {
            !op.has_ended() && op.spec.operation_type != DrillCleanup && !is_unconfirmed(&op.spec)
        })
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

/// Whether `running` is superseded by `new`. Nothing keeps a forced failover waiting but another one that still goes forward.
pub(super) fn supersedes(new: &DisasterOperation, running: &DisasterOperation) -> bool {
    let rolls_back = running
        .status
        .as_ref()
        .is_some_and(|s| s.auto_cancel_triggered);
    let forces = new.spec.force && (!running.spec.force || rolls_back);
    let outranks = match (new.spec.operation_type, running.spec.operation_type) {
        (Cancel, Failover | Undo) | (Failover, SyncOnce | SyncData | SyncResource | Drill) => true,
        (Failover, Failover) | (Cancel, Cancel) | (Undo, Undo) => forces,
        (Failover, Cancel | Reprotect | Reset) | (Undo, Reprotect | Drill) => new.spec.force,
        _ => false,
    };
    outranks
        && new.metadata.uid != running.metadata.uid
        && !new.has_ended()
        && new.metadata.creation_timestamp >= running.metadata.creation_timestamp
}

/// Whether an operation may begin. It goes by the lock rather than the state: a disaster makes an instance `Failed` or
/// `ConfigError`, and that must not keep it from failing over.
pub fn allows(instance: &DisasterInstanceStatus, operation: OperationType) -> bool {
    let lock = instance.standby_lock;
    let failed = instance.fsm_state == Some(FsmState::Failed);
    instance.primary_cluster.is_some()
        && match operation {
            Failover => matches!(lock, None | Some(StandbyLock::Failover)),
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
