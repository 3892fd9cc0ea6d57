//! DisasterOperation: one operation on an instance or a group.

use std::collections::BTreeMap;

use farshore_common::progress::Progress;
use farshore_common::{conditions, meta};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::instance::{StandbyLock, VeleroHooks};
use super::kept_point::{KeepPoint, UndoPoint};
use super::meta::annotations::FAILBACK;
pub use super::operation_type::OperationType;
use super::restore_policy::RestorePolicy;

/// Runs one operation, once, on a DisasterInstance or on each member of a DisasterGroup. You can change its options while it
/// runs.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "testudo.softcdata.com",
    version = "v1",
    kind = "DisasterOperation",
    plural = "disasteroperations",
    shortname = "do",
    namespaced,
    status = "DisasterOperationStatus",
    derive = "PartialEq",
    printcolumn(name = "Instance", type_ = "string", json_path = ".spec.instanceName"),
    printcolumn(name = "Group", type_ = "string", json_path = ".spec.groupName"),
    printcolumn(name = "Type", type_ = "string", json_path = ".spec.operationType"),
    printcolumn(name = "State", type_ = "string", json_path = ".status.state"),
    printcolumn(
        name = "CurrentStep",
        type_ = "string",
        json_path = ".status.currentStep"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("has(self.instanceName) != has(self.groupName)", "set exactly one of spec.instanceName and spec.groupName"))]
#[x_kube(validation = (
    "self.operationType == oldSelf.operationType && (has(self.instanceName) ? has(oldSelf.instanceName) && self.instanceName == oldSelf.instanceName : has(self.groupName) && has(oldSelf.groupName) && self.groupName == oldSelf.groupName)",
    "operationType, instanceName and groupName are immutable: create another DisasterOperation"
))]
#[x_kube(validation = (
    "!has(self.point) || has(self.instanceName)",
    "spec.point needs spec.instanceName: a group has no recovery points"
))]
#[x_kube(validation = (
    "has(self.point) ? has(oldSelf.point) && self.point == oldSelf.point : !has(oldSelf.point)",
    "spec.point is immutable: create another object"
))]
#[x_kube(validation = (
    "self.operationType == 'drill' || (self.operationType == 'restore') == has(self.point)",
    "spec.point is required for operationType restore, and otherwise allowed only for drill"
))]
#[x_kube(validation = (
    "!has(self.point) || !has(self.lossless) || !self.lossless",
    "spec.lossless cannot be combined with spec.point"
))]
#[x_kube(validation = (
    "!has(self.failBack) || !self.failBack || self.operationType == 'restore'",
    "spec.failBack needs operationType restore"
))]
pub struct DisasterOperationSpec {
    /// The operation to run.
    pub operation_type: OperationType,
    /// The instance, in the same namespace.
    #[schemars(length(min = 1, max = 253))]
    pub instance_name: Option<String>,
    /// The group, in the same namespace.
    #[schemars(length(min = 1, max = 253))]
    pub group_name: Option<String>,
    /// Continues if the cluster that the application leaves cannot be synced or stopped. Both are still attempted.
    #[serde(default)]
    pub force: bool,
    /// Whether a failover syncs once more after the source has stopped, so that no write is lost. The application is down for
    /// that sync: see the instance's condition `ExpectedDowntime`. The default is true, except with `force`, `skipFinalSync` or
    /// `skipScaleDownSource`. With both this and `force`, the failover continues if that sync cannot be made.
    pub lossless: Option<bool>,
    /// Skips the step `FinalSync`, and the last sync unless `lossless` is set. A restore then takes no undo point.
    #[serde(default)]
    pub skip_final_sync: bool,
    /// Makes a failover leave the application running on the source.
    #[serde(default)]
    pub skip_scale_down_source: bool,
    /// Last resort: lets a failover start the application on volumes that hold no complete backup.
    #[serde(default)]
    pub allow_incomplete_standby: bool,
    /// For a reprotect: the name of the cluster that it overwrites. It then takes no undo point, and the writes that only this
    /// cluster has are lost.
    #[schemars(length(min = 1, max = 253))]
    pub discard_writes_on: Option<String>,
    /// Skips waiting for ready pods. Overrides the instance's setting.
    pub skip_pod_ready_check: Option<bool>,
    /// Legacy form of `skipPodReadyCheck: false`.
    #[serde(default)]
    pub wait_until_ready: bool,
    /// Timeout of each step, in minutes. Defaults to the instance's if absent or 0.
    #[schemars(range(min = 0, max = 1440))]
    pub timeout_minutes: Option<i32>,
    /// Retries of failed steps.
    pub retry_policy: Option<RetryPolicy>,
    /// Holds a drill until it is confirmed.
    pub directive: Option<Directive>,
    /// Where and how `drill` restores, and what `drill-cleanup` removes.
    pub drill_config: Option<DrillConfig>,
    /// The name of one of the instance's status.recoveryPoints. A drill starts a copy of it. The operation
    /// `restore` makes it production, on the point's site.
    #[schemars(length(min = 1, max = 63))]
    pub point: Option<String>,
    /// For a restore: a lossless failover then returns the application to the cluster that it ran on. That needs a complete
    /// undo point, and no `force`. The condition `FailedBack` has the result.
    pub fail_back: Option<bool>,
    /// For `synconce`: its recovery point is not thinned out. The instance needs `spec.recoveryPoints`.
    pub keep_point: Option<KeepPoint>,
}

impl DisasterOperationSpec {
    /// An operation of this type with no switch set, on nothing yet.
    pub fn of(operation_type: OperationType) -> Self {
        Self {
            operation_type,
            instance_name: None,
            group_name: None,
            force: false,
            lossless: None,
            skip_final_sync: false,
            skip_scale_down_source: false,
            allow_incomplete_standby: false,
            discard_writes_on: None,
            skip_pod_ready_check: None,
            wait_until_ready: false,
            timeout_minutes: None,
            retry_policy: None,
            directive: None,
            drill_config: None,
            point: None,
            fail_back: None,
            keep_point: None,
        }
    }

    /// An operation of this type on an instance, with no switch set.
    pub fn on_instance(instance: &str, operation_type: OperationType) -> Self {
        Self {
            instance_name: Some(instance.into()),
            ..Self::of(operation_type)
        }
    }

    /// As a manifest has it, without the switches that are not set. The CRD of an earlier operator may lack those.
    pub fn smallest(&self) -> serde_json::Value {
        let unset = serde_json::json!(Self::of(self.operation_type));
        let mut spec = serde_json::json!(self);
        if let Some(fields) = spec.as_object_mut() {
            fields.retain(|name, value| name == "operationType" || *value != unset[name]);
        }
        spec
    }

    /// The planned restore of an instance's recovery point, with an undo point.
    pub fn restore(instance: &str, point: &str) -> Self {
        Self {
            instance_name: Some(instance.into()),
            point: Some(point.into()),
            ..Self::of(OperationType::Restore)
        }
    }

    /// A sync of an instance whose recovery point is not thinned out.
    pub fn take_point(instance: &str, keep: KeepPoint) -> Self {
        Self {
            instance_name: Some(instance.into()),
            keep_point: Some(keep),
            ..Self::of(OperationType::SyncOnce)
        }
    }

    /// Whether an operation that begins with this spec has a last sync.
    pub fn is_lossless(&self) -> bool {
        let is_planned = self.operation_type == OperationType::Failover
            && !(self.force || self.skip_final_sync || self.skip_scale_down_source);
        self.lossless.unwrap_or(is_planned)
    }
}

/// How failed steps are retried.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RetryPolicy {
    /// Maximum number of retries across all steps. Default 0.
    #[schemars(range(min = 0, max = 100))]
    pub max_retries: Option<i32>,
    /// Delay before a retry, in seconds. Default 5.
    #[schemars(range(min = 0, max = 86400))]
    pub retry_interval_seconds: Option<i32>,
}

/// Confirmation of a drill.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Directive {
    /// The drill does not start while this is false.
    #[serde(default)]
    pub confirmed: bool,
}

/// Where and how a drill restores.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DrillConfig {
    /// The cluster to run on. Defaults to the instance's secondary.
    pub target_cluster: Option<String>,
    /// Maps each protected namespace to a namespace for the drill.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub namespace_mapping: BTreeMap<String, String>,
    /// With Isolated, the default, the copy's pods reach only each other and DNS, no other pod reaches them, and they may not be
    /// privileged. With None, the copy can reach production, with the application's Secrets.
    pub network_isolation: Option<NetworkIsolation>,
    /// Accepts an instance that is neither Protected nor Active.
    #[serde(default)]
    pub skip_validation: bool,
    /// Overrides the instance's policy, except for its rules with `drill` in `applyTo`.
    pub restore_policy: Option<RestorePolicy>,
    /// Overrides the instance's hooks. Only `dataRestore` may be set.
    pub velero_hooks: Option<VeleroHooks>,
}

impl DrillConfig {
    /// Whether the copy is cut off from the network.
    pub fn is_isolated(&self) -> bool {
        self.network_isolation != Some(NetworkIsolation::None)
    }
}

string_enum! {
    /// Isolation of a drill's pods.
    pub enum NetworkIsolation { Isolated = "Isolated", None = "None" }
}

string_enum! {
    /// State of an operation, of its rollback, or of a level of a group.
    pub enum OperationState { Pending = "Pending", Running = "Running", Completed = "Completed", Failed = "Failed" }
}

string_enum! {
    /// A step of an operation.
    pub enum StepName {
        PreCheck = "PreCheck", PauseSchedules = "PauseSchedules", FinalSync = "FinalSync",
        ScaleDownSource = "ScaleDownSource", ScaleUpTarget = "ScaleUpTarget", CheckReplicas = "CheckReplicas",
        SwitchRoles = "SwitchRoles", ScaleDownTarget = "ScaleDownTarget", ScaleUpSource = "ScaleUpSource",
        ResumeSchedules = "ResumeSchedules", Sync = "Sync", ObserveRoles = "ObserveRoles",
        RestoreResource = "RestoreResource", RestoreData = "RestoreData", ScaleUp = "ScaleUp", Cleanup = "Cleanup",
        UndoPoint = "UndoPoint",
    }
}

string_enum! {
    /// State of a step.
    pub enum StepState { Pending = "Pending", Running = "Running", Completed = "Completed", Failed = "Failed", Skipped = "Skipped" }
}

string_enum! {
    /// How a failed failover is rolled back: `DirectRollback` when it had changed nothing.
    pub enum AutoCancelMode { DirectRollback = "DirectRollback", CancelPath = "CancelPath" }
}

/// Status of one step.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StepStatus {
    /// Name of the step.
    pub name: StepName,
    /// State of the step.
    pub state: StepState,
    /// When the last attempt started.
    pub start_time: Option<Time>,
    /// When the step ended.
    pub completion_time: Option<Time>,
    /// Result of the step.
    pub message: Option<String>,
}

/// The roles that the operation has set so far. The instance copies them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RoleStatus {
    /// The cluster that runs the application.
    pub primary_cluster: String,
    /// The cluster of the standby.
    pub secondary_cluster: String,
    /// Set while no sync may write to the secondary cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby_lock: Option<StandbyLock>,
}

/// Progress of an operation on a group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GroupProgress {
    /// The current level, from 0.
    pub current_level_index: i32,
    /// Number of levels.
    pub total_levels: i32,
    /// The group's levels when the operation started.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub level_statuses: Vec<LevelStatus>,
}

/// One level of a group in an operation.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LevelStatus {
    /// Index of the level, from 0.
    pub index: i32,
    /// State of the level.
    pub state: OperationState,
    /// Members of the level.
    pub instances: Vec<String>,
    /// The members whose operation failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_instances: Vec<String>,
    /// When the level started.
    pub start_time: Option<Time>,
    /// When the level ended.
    pub completion_time: Option<Time>,
}

/// Progress of an operation.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DisasterOperationStatus {
    /// The state.
    pub state: Option<OperationState>,
    /// Why the operation failed, in CamelCase.
    pub reason: Option<String>,
    /// Current progress, problem or result.
    pub message: Option<String>,
    /// The current step, or the one that failed.
    pub current_step: Option<StepName>,
    /// All steps, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<StepStatus>,
    /// The source cluster: the primary when the operation started. For an undo, the former primary.
    pub source_cluster: Option<String>,
    /// The target cluster.
    pub target_cluster: Option<String>,
    /// Whether the schedules were paused when the operation started. A rollback then leaves them paused.
    #[serde(default)]
    pub schedules_were_paused: bool,
    /// Whether this failover continues an earlier one that stopped halfway. Such a failover is not rolled back.
    #[serde(default)]
    pub resumed: bool,
    /// The application starts with the data written before this time.
    pub recovery_point: Option<Time>,
    /// Whether a reprotect or a cancel found that the application may have run on the target.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub target_was_running: bool,
    /// The point that a reprotect has taken of that cluster.
    pub undo_point: Option<UndoPoint>,
    /// For a restore: the recovery point that holds the state from before it. Restore that to undo this one.
    pub undo_point_name: Option<String>,
    /// For each cluster that the step cannot read, the time since which it has been unreachable.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unreachable_since: BTreeMap<String, Time>,
    /// Retries so far.
    pub retry_count: Option<i32>,
    /// When the failed step is retried.
    pub next_retry_time: Option<Time>,
    /// The roles that the operation has set so far.
    pub role_status: Option<RoleStatus>,
    /// Progress of each level, for an operation on a group.
    pub group_status: Option<GroupProgress>,
    /// A drill's AppRestore of volume data.
    pub data_restore_name: Option<String>,
    /// A drill's AppRestore of resources.
    pub resource_restore_name: Option<String>,
    /// Whether a failed failover is or was rolled back.
    #[serde(default)]
    pub auto_cancel_triggered: bool,
    /// When the rollback started.
    pub auto_cancel_triggered_at: Option<Time>,
    /// The step whose failure triggered the rollback.
    pub auto_cancel_trigger_step: Option<StepName>,
    /// How the failover is rolled back.
    pub auto_cancel_mode: Option<AutoCancelMode>,
    /// The error of that step.
    pub auto_cancel_reason: Option<String>,
    /// State of the rollback.
    pub auto_cancel_status: Option<OperationState>,
    /// The rollback's current step.
    pub auto_cancel_current_step: Option<StepName>,
    /// The rollback's steps.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub auto_cancel_steps: Vec<StepStatus>,
    /// When the rollback ended.
    pub auto_cancel_completion_time: Option<Time>,
    /// The operation stopped halfway. You must choose where the application runs.
    #[serde(default)]
    pub manual_intervention_required: bool,
    /// When the operation started.
    pub start_time: Option<Time>,
    /// When the operation ended.
    pub completion_time: Option<Time>,
    /// `Complete`, `Failed`, `SourceFenced`, `TargetFenced`, `Lossless`, `VolumesLeftBehind`, `MixedRecoveryPoints`, `WorkloadsNotStarted`, `StandbyDiffers` and `FailedBack`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// Progress of the latest backup or restore that it has waited for.
    pub progress: Option<Progress>,
    /// How long the last sync of a lossless failover takes, as predicted before the stop.
    pub predicted_sync_seconds: Option<i64>,
    /// The longest that the last sync was expected to take when the failover began. A later prediction does not extend the
    /// deadline that follows from it.
    pub longest_sync_seconds: Option<i64>,
    /// While the application is stopped: when the current step times out, whatever its progress.
    pub rollback_deadline: Option<Time>,
    /// Whether restore hooks were enabled when it began. If not, it runs them only if the instance has runRestoreHooks: true.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restore_hooks_enabled: bool,
    /// The restore hooks of the pods that it has started.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restore_hooks: Vec<RestoreHook>,
}

/// The restore hook of one pod.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreHook {
    /// The pod, as `namespace/name`.
    pub pod: String,
    /// The pod's workload.
    pub workload: String,
    /// Whether the command has run.
    pub state: HookState,
    /// Why it failed or was skipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Whether its failure fails the operation, as the pod's annotation `on-error: Fail` asks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub required: bool,
}

/// The state of a restore hook. No hook is started twice.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum HookState {
    #[default]
    Running,
    Succeeded,
    Failed,
    Skipped,
}

impl DisasterOperationStatus {
    /// Whether it has the steps of a drill or of a restore.
    pub fn restores_backups(&self) -> bool {
        self.steps
            .iter()
            .any(|step| step.name == StepName::RestoreData)
    }
}

impl DisasterOperation {
    /// Its state; `Pending` before it was first looked at.
    pub fn state(&self) -> OperationState {
        let state = self.status.as_ref().and_then(|status| status.state);
        state.unwrap_or(OperationState::Pending)
    }

    /// Whether it is the failover that follows a restore with `spec.failBack`.
    pub fn is_failback(&self) -> bool {
        self.spec.operation_type == OperationType::Failover
            && meta::annotation(&self.metadata, FAILBACK) == "true"
    }

    /// The condition `FailedBack` of a completed restore.
    pub fn failed_back(&self) -> Option<&Condition> {
        conditions::get(&self.status.as_ref()?.conditions, condition::FAILED_BACK)
    }

    /// Whether it is a completed restore whose failback has not ended.
    pub fn awaits_failback(&self) -> bool {
        self.failed_back().is_some_and(|it| it.status == "Unknown")
    }

    /// Whether it is a completed restore that was to fail back, and has not.
    pub fn has_missed_failback(&self) -> bool {
        self.failed_back().is_some_and(|it| it.status == "False")
    }

    /// Whether its steps have ended.
    pub fn has_ended(&self) -> bool {
        matches!(
            self.state(),
            OperationState::Completed | OperationState::Failed
        )
    }
}

/// Types of its conditions.
pub mod condition {
    /// Whether the restore hook of every started pod has succeeded. Present only if a pod has one.
    pub const RESTORE_HOOKS: &str = "RestoreHooks";
    /// Names the objects, such as HelmReleases, that a failover could not release.
    pub const AUTOMATION_NOT_RELEASED: &str = "AutomationNotReleased";
    /// True when it did what was asked.
    pub const COMPLETE: &str = "Complete";
    /// True when it ended otherwise.
    pub const FAILED: &str = "Failed";
    /// Whether the application was seen stopped on the source before it was started on the target.
    pub const SOURCE_FENCED: &str = "SourceFenced";
    /// The same of the target, on the way back.
    pub const TARGET_FENCED: &str = "TargetFenced";
    /// There when a failover starts the application without the data of some PVCs.
    pub const VOLUMES_LEFT_BEHIND: &str = "VolumesLeftBehind";
    /// There when the application has custom resources with pods, which a failover or drill does not start.
    pub const WORKLOADS_NOT_STARTED: &str = "WorkloadsNotStarted";
    /// There when some PVCs hold a newer backup than `status.recoveryPoint`.
    pub const MIXED_RECOVERY_POINTS: &str = "MixedRecoveryPoints";
    /// There when the syncs report that the standby differs from the backup.
    pub const STANDBY_DIFFERS: &str = "StandbyDiffers";
    /// Of a lossless failover: whether the target got every write. Unknown until the last sync has ended.
    pub const LOSSLESS: &str = "Lossless";
    /// Of a completed restore with `spec.failBack`: whether the application has returned. Unknown until that has ended.
    pub const FAILED_BACK: &str = "FailedBack";
}

/// Reasons of its status and conditions.
pub mod reason {
    pub const RESOURCE_NOT_FOUND: &str = "ResourceNotFound";
    pub const TIMEOUT_EXCEEDED: &str = "TimeoutExceeded";
    pub const SYNC_FAILED: &str = "SyncFailed";
    pub const INVALID_STATE: &str = "InvalidState";
    pub const SUPERSEDED_BY_NEW_OPERATION: &str = "SupersededByNewOperation";
    pub const CLUSTER_CONNECTION_FAILED: &str = "ClusterConnectionFailed";
    pub const STEP_FAILED: &str = "StepFailed";
    pub const OPERATION_FAILED: &str = "OperationFailed";
    /// The standby's volumes hold no complete backup.
    pub const STANDBY_INCOMPLETE: &str = "StandbyIncomplete";
    /// A reprotect could not save what it would overwrite.
    pub const UNDO_POINT_FAILED: &str = "UndoPointFailed";

    /// The failback of a restore waits for the reprotect.
    pub const REPROTECTING: &str = "Reprotecting";
    /// It is being created.
    pub const REQUESTING: &str = "Requesting";
    /// It was seen to exist.
    pub const IN_PROGRESS: &str = "InProgress";
    /// It was withdrawn, or this restore cannot have one.
    pub const NOT_REQUESTED: &str = "NotRequested";

    pub const STOPPED: &str = "Stopped";
    pub const STILL_RUNNING: &str = "StillRunning";

    pub const LAST_SYNC_PENDING: &str = "LastSyncPending";
    pub const LAST_SYNC_COMPLETED: &str = "LastSyncCompleted";
    pub const LAST_SYNC_SKIPPED: &str = "LastSyncSkipped";
    /// The last sync could not copy some PVCs.
    pub const VOLUMES_SKIPPED: &str = "VolumesSkipped";
    /// The search of the stopped source found no file that makes Velero skip others.
    pub const NONE_FOUND: &str = "NoneFound";
}
