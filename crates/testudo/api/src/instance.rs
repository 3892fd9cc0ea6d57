//! DisasterInstance: one protected application, and which cluster runs it (S3).

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, LabelSelector, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::operation::OperationType;
use super::restore_policy::RestorePolicy;

/// Protects the namespaces of one application: keeps a standby of them on the other cluster of a DisasterConfig.
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "testudo.softcdata.com",
    version = "v1",
    kind = "DisasterInstance",
    plural = "disasterinstances",
    shortname = "di",
    namespaced,
    status = "DisasterInstanceStatus",
    derive = "PartialEq",
    printcolumn(name = "Config", type_ = "string", json_path = ".spec.config"),
    printcolumn(name = "State", type_ = "string", json_path = ".status.fsmState"),
    printcolumn(
        name = "Primary",
        type_ = "string",
        json_path = ".status.primaryCluster"
    ),
    printcolumn(
        name = "RPO",
        type_ = "date",
        json_path = ".status.rpo.recoveryPoint",
        priority = 1
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.reason",
        priority = 1
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct DisasterInstanceSpec {
    /// Name of the DisasterConfig.
    #[schemars(length(min = 1, max = 253))]
    pub config: String,
    /// The protected namespaces, each by its name. An empty list protects nothing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub namespaces: Vec<String>,
    /// Limits what is synced, stopped and started to the objects with these labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label_selector: Option<LabelSelector>,
    /// DisasterPolicy of the data sync, in place of the config's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_sync_policy: Option<String>,
    /// DisasterPolicy of the resource sync, in place of the config's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resource_sync_policy: Option<String>,
    /// Time for one step of an operation, one backup or one restore, in minutes. 60 unless the OperatorRuntimeConfig says otherwise.
    #[schemars(range(min = 1, max = 1440))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation_timeout_minutes: Option<i32>,
    /// How the standby is kept from running. Only `replica` exists.
    #[x_kube(validation = ("self == 'replica' || self == ''", "spec.podRestoreMethod must be replica: no other method is implemented"))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_restore_method: Option<String>,
    /// Whether a failover completes without waiting for ready pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skip_pod_ready_check: Option<bool>,
    /// How objects are changed on their way to the standby.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_policy: Option<RestorePolicy>,
    /// Velero hooks of the data sync.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub velero_hooks: Option<VeleroHooks>,
}

/// Hooks that are handed to Velero.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct VeleroHooks {
    /// `spec.hooks` of the Velero Backups of volume data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "super::velero::opaque")]
    pub data_backup: Option<serde_json::Value>,
    /// `spec.hooks` of the Velero Restores of volume data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "super::velero::opaque")]
    pub data_restore: Option<serde_json::Value>,
}

string_enum! {
    /// State of a DisasterInstance.
    pub enum FsmState {
        Pending = "Pending", Initializing = "Initializing", Protected = "Protected", Paused = "Paused",
        FailingOver = "FailingOver", Active = "Active", FailingBack = "FailingBack",
        ConfigError = "ConfigError", Failed = "Failed",
    }
}

string_enum! {
    /// Why no sync may write to the secondary cluster. `Failover` and `Undo`: that operation may have started the
    /// application there. `FormerPrimary`: it holds the data from before a failover, which an undo returns to.
    pub enum StandbyLock { Failover = "Failover", FormerPrimary = "FormerPrimary", Undo = "Undo" }
}

/// What is known of a DisasterInstance.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DisasterInstanceStatus {
    /// The state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fsm_state: Option<FsmState>,
    /// The operations that make sense now.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub available_operations: Vec<OperationType>,
    /// The cluster that runs the application: the source of syncs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary_cluster: Option<String>,
    /// The cluster of the standby: the target of syncs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secondary_cluster: Option<String>,
    /// Set while no sync may write to the secondary cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby_lock: Option<StandbyLock>,
    /// When the last lock ended. Only a sync that began later shows what the standby holds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby_unlock_time: Option<Time>,
    /// Hash of `spec.namespaces` and `spec.labelSelector`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope_hash: Option<String>,
    /// When they were last changed, or the secondary cluster was replaced. Only a sync that began later counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope_change_time: Option<Time>,
    /// The one operation that may act on the instance now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current_operation: Option<CurrentOperation>,
    /// Name of its DataSync.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_sync_name: Option<String>,
    /// Name of its ResourceSync.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resource_sync_name: Option<String>,
    /// End of the last data sync that succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_data_sync_time: Option<Time>,
    /// End of the last resource sync that succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_resource_sync_time: Option<Time>,
    /// What a loss of the primary cluster would cost. Absent while the standby has no recovery point.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rpo: Option<Rpo>,
    /// In `ConfigError`: the state before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_stable_fsm_state: Option<FsmState>,
    /// Why it is not protected, in CamelCase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The same for a person.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// `Protected`, `RoleDrift` and `Overlap`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

/// The DisasterOperation whose turn it is.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CurrentOperation {
    /// Its name.
    pub name: String,
    /// Its UID.
    pub uid: String,
    /// What it does.
    pub operation_type: OperationType,
}

/// The recovery point, and how old recovery points have become of late.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Rpo {
    /// The standby holds what was written before this moment. Its age is the RPO now.
    pub recovery_point: Time,
    /// The age that the recovery point before it had reached when it was replaced, in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_seconds: Option<i64>,
    /// The greatest such age in the sync's history, in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worst_seconds: Option<i64>,
    /// The newer half of these ages against the older half. Absent with fewer than four.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trend: Option<Trend>,
}

string_enum! {
    /// Where the RPO is heading.
    pub enum Trend { Improving = "Improving", Stable = "Stable", Worsening = "Worsening" }
}

impl DisasterInstance {
    /// Its state; `Pending` before it was first looked at.
    pub fn state(&self) -> FsmState {
        let state = self.status.as_ref().and_then(|status| status.fsm_state);
        state.unwrap_or(FsmState::Pending)
    }

    /// The primary and the secondary cluster, once it has them.
    pub fn roles(&self) -> Option<(&str, &str)> {
        let status = self.status.as_ref()?;
        status
            .primary_cluster
            .as_deref()
            .zip(status.secondary_cluster.as_deref())
    }

    /// Why no sync may write to the secondary cluster, if none may.
    pub fn standby_lock(&self) -> Option<StandbyLock> {
        self.status.as_ref()?.standby_lock
    }

    /// Whether no sync may write to the secondary cluster.
    pub fn standby_locked(&self) -> bool {
        self.standby_lock().is_some()
    }

    /// The operation whose turn it is.
    pub fn current_operation(&self) -> Option<&CurrentOperation> {
        self.status.as_ref()?.current_operation.as_ref()
    }
}

/// Types of its conditions.
pub mod condition {
    /// True in the state of that name.
    pub const PROTECTED: &str = "Protected";
    /// True when the application does not run where the roles say, and there alone.
    pub const ROLE_DRIFT: &str = "RoleDrift";
    /// Names an earlier instance that protects some of the same things. No sync starts while it is there.
    pub const OVERLAP: &str = "Overlap";
}

/// Reasons of its status and conditions. That of a failed sync is copied.
pub mod reason {
    pub const INVALID_SPEC: &str = "InvalidSpec";
    pub const CONFIG_NOT_FOUND: &str = "ConfigNotFound";
    pub const CONFIG_NOT_READY: &str = "ConfigNotReady";
    pub const CONFIG_ERROR: &str = "ConfigError";
    pub const POLICY_NOT_READY: &str = "PolicyNotReady";
    pub const OVERLAP: &str = "Overlap";
    pub const INITIALIZATION_FAILED: &str = "InitializationFailed";
    pub const DATA_SYNC_FAILED: &str = "DataSyncFailed";
    pub const RESOURCE_SYNC_FAILED: &str = "ResourceSyncFailed";
    pub const FAILOVER_OPERATION_FAILED: &str = "FailoverOperationFailed";
    pub const FAILOVER_OPERATION_MISSING: &str = "FailoverOperationMissing";
    pub const FAILBACK_OPERATION_FAILED: &str = "FailbackOperationFailed";
    pub const FAILBACK_OPERATION_MISSING: &str = "FailbackOperationMissing";
    pub const ROLE_DRIFT_DETECTED: &str = "RoleDriftDetected";

    pub const EXPECTED_ROLE_MATCHED: &str = "ExpectedRoleMatched";
    pub const BOTH_ACTIVE_OBSERVED: &str = "BothActiveObserved";
    pub const ROLE_REVERSED: &str = "RoleReversed";
    pub const BOTH_STANDBY: &str = "BothStandby";
    pub const CHECK_FAILED: &str = "CheckFailed";
    pub const NO_WORKLOAD_OBSERVED: &str = "NoWorkloadObserved";
}
