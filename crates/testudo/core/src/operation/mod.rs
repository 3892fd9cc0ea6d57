//! What a DisasterOperation does.
//!
//! An operation is a list of steps ([`plan`]). A failover:
//!
//! | step | ends when | in |
//! | --- | --- | --- |
//! | PreCheck | both clusters answer, and the application would start on the target | `checks` |
//! | PauseSchedules | both syncs are paused | `syncing` |
//! | FinalSync | both have answered *this* operation's trigger; the source still runs, as file-system backup needs | `syncing` |
//! | ScaleDownSource | the standby is locked and whole; then, the source's pods are gone | `standby`, `automation`, `scaling` |
//! | Sync | if it is lossless, as a planned one is by default: both syncs have restored a backup of the stopped source | `lossless` |
//! | ScaleUpTarget | the target's workloads have the replicas of the last backup | `scaling` |
//! | CheckReplicas | their pods are ready, and their restore hooks have ended | `scaling`, `restore_hooks` |
//! | SwitchRoles | the instance names the target as its primary | `standby` |
//!
//! With `force`, FinalSync and the stop of the source are tried for a short time and then skipped; the instance makes up
//! the stop later. A failover that fails is rolled back by the steps of a cancel, where that is safe (`progress`). A `restore`
//! is a failover to a recovery point, and [`way_back`] returns the application afterwards.
//!
//! What makes it safe to kill the operator at any write:
//!
//! - One operation at a time has an instance, as its [`crate::queue`] decides.
//! - Source and target are taken from the instance's status once, when the operation begins.
//! - A step acts only after status shows it Running, and ends only on what it has read back.
//! - The lock on the standby is kept by the instance, so it outlasts an operation that is deleted.

mod automation;
pub mod checks;
mod deadline;
pub mod drill_steps;
mod early_start;
mod file_scan;
mod isolation;
pub mod levels;
pub mod lossless;
mod progress;
mod restore;
pub mod restore_hooks;
mod scaling;
mod skipped_hooks;
pub mod source_pods;
mod standby;
mod step;
mod syncing;
#[cfg(test)]
mod tests;
mod trafficless_pods;
pub mod undo_point;
mod warnings;
pub mod way_back;

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::inventory::Resource;
use farshore_common::{Note, Seen};
use farshore_testudo_api::app_backup::AppBackup;
use farshore_testudo_api::app_restore::{AppRestore, Part};
use farshore_testudo_api::config::DisasterConfig;
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::operation::{
    DisasterOperation, DisasterOperationStatus, OperationType, StepName,
};
use jiff::Timestamp;
pub use progress::{decide, poll_interval, step_at_work};
pub use restore::{has_begun_to_restore, takes_undo_point, wants_undo_point};
use serde_json::Value;

use super::application::{Application, Automation, TrafficlessPod, Workload};
use super::instance::Syncs;
use super::recoverable::Report;
use super::settings::Settings;
use crate::claim_marks::ClaimPatch;
use crate::kinds::Kind;
use crate::sites::Sites;

/// The steps of an operation, in order.
pub fn plan(operation: OperationType) -> &'static [StepName] {
    use StepName::*;
    match operation {
        OperationType::Failover => &[
            PreCheck,
            PauseSchedules,
            FinalSync,
            ScaleDownSource,
            ScaleUpTarget,
            CheckReplicas,
            SwitchRoles,
        ],
        OperationType::Restore => &restore::STEPS,
        OperationType::Reprotect => &[
            PreCheck,
            PauseSchedules,
            ScaleDownTarget,
            UndoPoint,
            ResumeSchedules,
            FinalSync,
        ],
        OperationType::Undo => &[ScaleDownTarget, ScaleUpSource, SwitchRoles, ResumeSchedules],
        OperationType::Cancel => &[ScaleDownTarget, ScaleUpSource, ResumeSchedules],
        OperationType::Reset => &[ObserveRoles, ResumeSchedules],
        OperationType::Pause => &[PauseSchedules],
        OperationType::Resume => &[ResumeSchedules],
        OperationType::SyncOnce | OperationType::SyncData | OperationType::SyncResource => &[Sync],
        OperationType::Drill => &[RestoreResource, RestoreData, ScaleUp],
        OperationType::DrillCleanup => &[Cleanup],
    }
}

/// The steps of a lossless failover.
pub fn lossless_plan() -> Vec<StepName> {
    let with_last_sync = |&step| match step {
        StepName::ScaleDownSource => vec![step, StepName::Sync],
        _ => vec![step],
    };
    plan(OperationType::Failover)
        .iter()
        .flat_map(with_last_sync)
        .collect()
}

/// Whether a step looks at the source and at the target. A look takes many requests, and long at a lost cluster, so none is
/// made in vain.
pub fn looks_at(operation: &DisasterOperation, step: StepName) -> (bool, bool) {
    use StepName::*;
    let fails_over = operation.spec.operation_type.fails_over();
    match step {
        // The standby is checked again when the last sync has its result.
        Sync if fails_over => (true, lossless::has_result(operation)),
        // To continue without the source, if that is lost.
        FinalSync => (fails_over && operation.spec.force, false),
        PreCheck | ScaleDownSource | ScaleDownTarget | ObserveRoles => (true, true),
        ScaleUpSource => (true, false),
        ScaleUpTarget | CheckReplicas | ScaleUp | UndoPoint => (false, true),
        PauseSchedules | ResumeSchedules | SwitchRoles | Sync | RestoreResource | RestoreData
        | Cleanup => (false, false),
    }
}

/// Whether a step that looks at a cluster also needs the automation and the autoscalers there.
pub fn needs_automation(step: StepName) -> bool {
    use StepName::*;
    !matches!(step, FinalSync | Sync | CheckReplicas | UndoPoint)
}

/// When an operation that has ended is deleted. One with an owner goes with that. One with a fixed name stays unless it
/// only syncs: a GitOps tool would create it again, and the application would move.
pub fn expiry(operation: &DisasterOperation, settings: &Settings) -> Option<Timestamp> {
    let metadata = &operation.metadata;
    let ended = operation.status.as_ref()?.completion_time.as_ref()?;
    let owned = metadata.owner_references.iter().flatten().next().is_some();
    let harmless = plan(operation.spec.operation_type) == [StepName::Sync];
    let is_generated = metadata.generate_name.is_some() || operation.is_failback();
    (!owned && (harmless || is_generated)).then(|| ended.0 + settings.operation_retention)
}

/// What an operation on one instance goes by.
#[derive(Clone, Debug)]
pub struct Observed {
    pub operation: DisasterOperation,
    /// Read before the syncs: a sync that is idle after the lock was seen stays idle.
    pub instance: Option<DisasterInstance>,
    /// All operations on the instance.
    pub operations: Vec<DisasterOperation>,
    pub config: Option<DisasterConfig>,
    pub sites: Sites,
    /// In a drill of a point, after [`Syncs::rewind`].
    pub syncs: Syncs,
    /// The replicas of the workloads in the last resource sync, by [`Workload::key`].
    pub record: Option<BTreeMap<String, i32>>,
    /// The application on the source, as far as the step [`looks_at`] it.
    pub source: Seen<Application>,
    /// The same on the target; in a drill, its copy.
    pub target: Seen<Application>,
    /// The check of the standby, if the step [`checks::needs_standby`].
    pub standby: Option<Report>,
    /// The source's [`Application::unheld_owners`], as last recorded. Read before a failover or drill begins.
    pub unheld_owners: Vec<String>,
    /// The standby's objects that were deleted on the primary. Read when the target is started.
    pub deleted: BTreeSet<crate::sync::follow::Id>,
    pub hooks: restore_hooks::Observed,
    pub drill: drill_steps::Observed,
    pub lossless: lossless::Observed,
    pub undo: undo_point::Observed,
    pub settings: Settings,
}

/// A write. Each can be repeated.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Merges this into the spec of one of the instance's syncs.
    PatchSync(Part, Value),
    /// Holds or releases a workload. A `status` in the patch is written first.
    PatchWorkload {
        cluster: String,
        workload: Workload,
        patch: Value,
    },
    /// Marks these PVCs of this cluster as primary. A refusal does not fail the step.
    MarkClaims(String, Vec<ClaimPatch>),
    /// Holds or releases automation on this cluster, with this merge patch.
    PatchAutomation(String, Box<Automation>, Value),
    /// Removes Testudo and Velero from the [`crate::field_managers`] of these objects.
    GiveUpFields {
        cluster: String,
        resource: Resource,
        namespace: String,
        names: Vec<String>,
    },
    /// Starts a restore hook. Unlike other actions it must not be repeated, so it follows the status that records it.
    RunHook(restore_hooks::Command),
    /// Keeps the manifests of the pods for a last sync.
    RecordPods(Vec<Value>),
    /// Creates one of them, or a drill's namespace, on this cluster.
    Create(String, Kind, Value),
    /// Deletes a trafficless or ignored pod; with `force`, without waiting for its node.
    DeletePod {
        cluster: String,
        pod: TrafficlessPod,
        force: bool,
    },
    /// Deletes a drill's namespace, if it still has this UID.
    DeleteNamespace {
        cluster: String,
        name: String,
        uid: String,
    },
    /// Creates an AppBackup of an undo point, owned by the operation.
    CreateBackup(Box<AppBackup>),
    /// Creates a drill's AppRestore, owned by the operation.
    CreateRestore(Box<AppRestore>),
    /// Deletes a drill's AppRestore.
    DeleteRestore(String),
    /// Creates the operation of a group's member, or one that follows this one. This one owns it, unless it is a failback.
    CreateOperation(Box<DisasterOperation>),
    /// Merges this into the spec of a member's operation.
    PatchOperation(String, Value),
}

/// What to write. The actions follow from the status that was read, not from the new one, so they may go first.
#[derive(Clone, Debug)]
pub struct Decision {
    pub actions: Vec<Action>,
    pub status: DisasterOperationStatus,
    pub notes: Vec<Note>,
}
