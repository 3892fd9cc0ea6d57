//! DisasterDrill: a test failover that does not affect the application or its standby.

use std::collections::BTreeMap;

use farshore_common::progress::Progress;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::instance::VeleroHooks;
use super::operation::{GroupProgress, NetworkIsolation, StepName, StepStatus};
use super::restore_policy::RestorePolicy;

/// Tests a failover: restores the latest backups of an instance or group into separate namespaces and starts the application
/// there.
#[serde_with::skip_serializing_none]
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
#[x_kube(validation = (
    "!has(self.point) || has(self.instanceName)",
    "spec.point needs spec.instanceName: a group has no recovery points"
))]
#[x_kube(validation = (
    "has(self.point) ? has(oldSelf.point) && self.point == oldSelf.point : !has(oldSelf.point)",
    "spec.point is immutable: create another object"
))]
pub struct DisasterDrillSpec {
    /// The instance, in the same namespace.
    #[schemars(length(min = 1, max = 253))]
    pub instance_name: Option<String>,
    /// The group, in the same namespace.
    #[schemars(length(min = 1, max = 253))]
    pub group_name: Option<String>,
    /// The cluster to run on. Defaults to the instance's secondary.
    pub target_cluster: Option<String>,
    /// Maps each protected namespace to a namespace for the drill, which must not exist yet. On the instance's own clusters,
    /// every protected namespace needs an entry.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub namespace_mapping: BTreeMap<String, String>,
    /// Starts the drill once it is Ready.
    #[serde(default)]
    pub confirmed: bool,
    /// Deletes the drill's namespaces. Deleting the drill does the same.
    #[serde(default)]
    pub cleanup: bool,
    /// With Isolated, the default, the copy's pods reach only each other and DNS, no other pod reaches them, and they may not be
    /// privileged. With None, the copy can reach production, with the application's Secrets.
    pub network_isolation: Option<NetworkIsolation>,
    /// Accepts an instance that is neither Protected nor Active.
    #[serde(default)]
    pub skip_validation: bool,
    /// Waits for ready pods even if the instance has `skipPodReadyCheck`. Defaults to true.
    pub wait_until_ready: Option<bool>,
    /// Overrides the instance's policy, except for its rules with `drill` in `applyTo`.
    pub restore_policy: Option<RestorePolicy>,
    /// Overrides the instance's hooks. Only `dataRestore` may be set.
    pub velero_hooks: Option<VeleroHooks>,
    /// The name of one of the instance's status.recoveryPoints. A drill starts a copy of it. The operation
    /// `restore` makes it production, on the point's site.
    #[schemars(length(min = 1, max = 63))]
    pub point: Option<String>,
}

impl DisasterDrillSpec {
    /// An isolated drill that starts at once. It has no instance or group yet.
    pub fn confirmed(namespace_mapping: BTreeMap<String, String>) -> Self {
        Self {
            namespace_mapping,
            confirmed: true,
            ..Self::default()
        }
    }

    /// The same of one instance.
    pub fn of_instance(instance: &str, namespace_mapping: BTreeMap<String, String>) -> Self {
        Self {
            instance_name: Some(instance.into()),
            ..Self::confirmed(namespace_mapping)
        }
    }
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

/// Results of the checks before the drill. For a group, each holds for all members.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ValidationResults {
    /// The target cluster is reachable.
    #[serde(default)]
    pub cluster_reachable: bool,
    /// The instance is valid for this drill.
    #[serde(default)]
    pub instance_valid: bool,
    /// There are backups to restore.
    #[serde(default)]
    pub backup_available: bool,
    /// End of the last data sync that succeeded.
    pub last_data_sync_time: Option<Time>,
    /// End of the last resource sync that succeeded.
    pub last_resource_sync_time: Option<Time>,
}

/// Progress of a drill.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DisasterDrillStatus {
    /// The state.
    pub state: Option<DrillState>,
    /// What is restored.
    pub restore_mode: Option<RestoreMode>,
    /// The restore mode of each instance.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub instance_restore_modes: BTreeMap<String, RestoreMode>,
    /// Results of the checks before the drill.
    pub validation_results: Option<ValidationResults>,
    /// The cluster; `(Auto)` when each member of a group uses its secondary.
    pub target_cluster: Option<String>,
    /// The DisasterOperation that runs or cleans up the drill.
    pub operation_name: Option<String>,
    /// The AppRestore of the data, or else of the resources.
    pub restore_name: Option<String>,
    /// The operation's current step.
    pub current_step: Option<StepName>,
    /// The operation's steps.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<StepStatus>,
    /// Progress of each level, for a group.
    pub group_progress: Option<GroupProgress>,
    /// The clusters on which the drill may have created namespaces.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clusters: Vec<String>,
    /// The last processed value of the annotation `restart-timestamp`.
    pub observed_restart: Option<String>,
    /// When this run started.
    pub start_time: Option<Time>,
    /// When the drill became Ready.
    pub ready_time: Option<Time>,
    /// When the restore started.
    pub execution_time: Option<Time>,
    /// When the drill completed or failed.
    pub completion_time: Option<Time>,
    /// Why the drill failed, in CamelCase.
    pub reason: Option<String>,
    /// Current progress, problem or result.
    pub message: Option<String>,
    /// Progress of its restores.
    pub progress: Option<Progress>,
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
