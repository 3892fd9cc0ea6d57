//! DisasterDrill: a rehearsal of a failover that leaves the application and its standby alone.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::instance::VeleroHooks;
use super::operation::{GroupProgress, StepName, StepStatus};
use super::restore_policy::RestorePolicy;

/// Restores the last backups of an instance or a group into namespaces of its own and starts the copy.
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "testudo.softcdata.com",
    version = "v1",
    kind = "DisasterDrill",
    plural = "disasterdrills",
    shortname = "drill",
    shortname = "drills",
    namespaced,
    status = "DisasterDrillStatus",
    derive = "PartialEq",
    printcolumn(name = "Instance", type_ = "string", json_path = ".spec.instanceName"),
    printcolumn(name = "Group", type_ = "string", json_path = ".spec.groupName"),
    printcolumn(name = "State", type_ = "string", json_path = ".status.state"),
    printcolumn(
        name = "RestoreMode",
        type_ = "string",
        json_path = ".status.restoreMode"
    ),
    printcolumn(
        name = "TargetCluster",
        type_ = "string",
        json_path = ".status.targetCluster"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("has(self.instanceName) != has(self.groupName)", "set exactly one of spec.instanceName and spec.groupName"))]
pub struct DisasterDrillSpec {
    /// The instance, in the same namespace.
    #[schemars(length(min = 1, max = 253))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance_name: Option<String>,
    /// The group, in the same namespace.
    #[schemars(length(min = 1, max = 253))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group_name: Option<String>,
    /// The cluster; the instance's secondary when absent. Never its primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_cluster: Option<String>,
    /// Protected namespace to the drill's namespace, which must not exist. On the secondary cluster each needs an entry.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub namespace_mapping: BTreeMap<String, String>,
    /// Lets a drill that is Ready begin.
    #[serde(default)]
    pub confirmed: bool,
    /// Removes the drill's namespaces. Deleting the drill does so too.
    #[serde(default)]
    pub cleanup: bool,
    /// Accepts an instance that is neither Protected nor Active.
    #[serde(default)]
    pub skip_validation: bool,
    /// Waits for ready pods even if the instance has `skipPodReadyCheck`.
    #[serde(default)]
    pub wait_until_ready: bool,
    /// In place of the instance's policy, except for its rules that name `drill` in `applyTo`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_policy: Option<RestorePolicy>,
    /// In place of the instance's hooks. Only `dataRestore` may be set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub velero_hooks: Option<VeleroHooks>,
}

string_enum! {
    /// State of a drill.
    pub enum DrillState {
        Pending = "Pending", Ready = "Ready", Executing = "Executing", Completed = "Completed",
        CleaningUp = "CleaningUp", CleanedUp = "CleanedUp", Failed = "Failed",
    }
}

string_enum! {
    /// What a drill restores: `ResourceOnly` for an application without volumes, `Mixed` for a group with both.
    pub enum RestoreMode { FullRestore = "FullRestore", ResourceOnly = "ResourceOnly", Mixed = "Mixed" }
}

/// What was checked before the drill; of a group, what holds for all members.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ValidationResults {
    /// The target cluster answers.
    #[serde(default)]
    pub cluster_reachable: bool,
    /// The instance may be drilled as asked.
    #[serde(default)]
    pub instance_valid: bool,
    /// There are backups to restore.
    #[serde(default)]
    pub backup_available: bool,
    /// End of the last data sync that succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_data_sync_time: Option<Time>,
    /// End of the last resource sync that succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_resource_sync_time: Option<Time>,
}

/// How far a drill has come.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DisasterDrillStatus {
    /// The state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<DrillState>,
    /// What is restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_mode: Option<RestoreMode>,
    /// The same for each instance.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub instance_restore_modes: BTreeMap<String, RestoreMode>,
    /// What was checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub validation_results: Option<ValidationResults>,
    /// The cluster; `(Auto)` when each member of a group uses its secondary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_cluster: Option<String>,
    /// The DisasterOperation that runs it or cleans it up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation_name: Option<String>,
    /// The AppRestore of the data, or else of the resources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_name: Option<String>,
    /// The operation's step at work.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current_step: Option<StepName>,
    /// The operation's steps.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<StepStatus>,
    /// The levels, of a group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group_progress: Option<GroupProgress>,
    /// The clusters on which it may have made namespaces.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clusters: Vec<String>,
    /// The last value of the annotation `restart-timestamp` that was followed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_restart: Option<String>,
    /// When this run was first looked at.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_time: Option<Time>,
    /// When it became Ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready_time: Option<Time>,
    /// When it began to restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub execution_time: Option<Time>,
    /// When it completed or failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completion_time: Option<Time>,
    /// Why it failed, in CamelCase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// What it waits for, or how it ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// Reasons of its status.
pub mod reason {
    pub const VALIDATION_FAILED: &str = "ValidationFailed";
    pub const TOPOLOGY_CHANGED: &str = "TopologyChanged";
    pub const OPERATION_NOT_FOUND: &str = "OperationNotFound";
    pub const CLEANUP_FAILED: &str = "CleanupFailed";
    pub const DRILL_FAILED: &str = "DrillFailed";
    pub const BACKUP_UNAVAILABLE: &str = "BackupUnavailable";
}
