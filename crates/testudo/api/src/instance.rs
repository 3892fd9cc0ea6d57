//! DisasterInstance: one protected application, and which cluster runs it.

use std::collections::BTreeMap;

use farshore_common::conditions;
use farshore_common::progress::Progress;
use farshore_common::retention::Thinning;
use farshore_common::text::given;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, LabelSelector, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::app_restore::Part;
use super::config::DisasterConfig;
use super::hold_kinds::HoldKind;
use super::kept_point::{KeptPoint, PointClaims, PointSettings};
use super::operation_type::OperationType;
use super::restore_policy::RestorePolicy;

/// Protects the namespaces of one application by keeping a standby on the other cluster of a DisasterConfig.
#[serde_with::skip_serializing_none]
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
        name = "Recoverable",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Recoverable\")].status"
    ),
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
    /// Names of the protected namespaces. An empty list protects nothing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub namespaces: Vec<String>,
    /// Limits what is synced, stopped and started to the objects with these labels.
    pub label_selector: Option<LabelSelector>,
    /// DisasterPolicy of the data sync. Overrides the config's. Without either, it runs every 15 minutes.
    pub data_sync_policy: Option<String>,
    /// DisasterPolicy of the resource sync. Overrides the config's. Without either, it runs every 15 minutes.
    pub resource_sync_policy: Option<String>,
    /// Timeout of one operation step, backup or restore, in minutes. Default 60, or as set in the OperatorRuntimeConfig.
    /// 60 counts from the last progress of a copy; any other value counts all time.
    #[schemars(range(min = 1, max = 1440))]
    pub operation_timeout_minutes: Option<i32>,
    /// How the standby is kept stopped. Only `replica` is supported.
    #[x_kube(validation = ("self == 'replica' || self == ''", "spec.podRestoreMethod must be replica: no other method is implemented"))]
    pub pod_restore_method: Option<String>,
    /// Whether a failover completes without waiting for ready pods.
    pub skip_pod_ready_check: Option<bool>,
    /// How objects are changed when they are restored on the standby.
    pub restore_policy: Option<RestorePolicy>,
    /// Velero hooks of the data sync.
    pub velero_hooks: Option<VeleroHooks>,
    /// Deletes an object on the standby when it is deleted on the primary. Only objects that a sync has created are
    /// deleted and, after a failover, their originals. A PVC or a namespace never is. The default is true. With false, a
    /// failover brings deleted objects back.
    pub propagate_deletions: Option<bool>,
    /// Custom resources that are treated as workloads: kept stopped on the standby, and stopped and started by a
    /// failover. Some operators delete the PVCs of replicas that are scaled away. Check yours before you list its kind.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub hold_kinds: Vec<HoldKind>,
    /// Whether each PVC is copied from a CSI snapshot, so that it is crash-consistent without hooks. By default a sync does
    /// that if every PVC's driver has a VolumeSnapshotClass with deletionPolicy Delete, and no pod has a hook. With true, it
    /// fails otherwise. With false, it always copies live files.
    pub sync_from_snapshots: Option<bool>,
    /// Keeps the backups of successful syncs as recovery points, which you can drill and restore. Velero does not expire
    /// them. Removing this field discards the points.
    pub recovery_points: Option<PointSettings>,
    /// Changes how recovery points thin out with age. Beyond these ages, the first point of each week stays until the retention
    /// ends. Without this field, `all` is `0s`. A change also applies to the points that exist.
    pub recovery_point_thinning: Option<Thinning>,
    /// Whether a sync mounts the PVCs that no pod mounts, to copy them. The default is true.
    pub copy_unmounted_volumes: Option<bool>,
    /// Whether the command in a pod's annotation `post.hook.restore.velero.io/command` runs once, when a failover or drill has
    /// started the pod from a backup whose backup hooks ran. By default it does, if the credential has the permission for
    /// `pods/exec`. With true, a planned failover that needs the hooks is refused without that permission.
    pub run_restore_hooks: Option<bool>,
}

impl DisasterInstanceSpec {
    /// Whether deletions on the primary reach the standby.
    pub fn propagates_deletions(&self) -> bool {
        self.propagate_deletions.unwrap_or(true)
    }

    /// Whether syncs copy the PVCs that no pod mounts.
    pub fn copies_unmounted_volumes(&self) -> bool {
        self.copy_unmounted_volumes.unwrap_or(true)
    }
}

/// Hooks that are passed to Velero.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct VeleroHooks {
    /// `spec.hooks` of the Velero Backups of volume data.
    #[serde(default)]
    #[schemars(schema_with = "super::velero::opaque")]
    pub data_backup: Option<serde_json::Value>,
    /// `spec.hooks` of the Velero Restores of volume data.
    #[serde(default)]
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

impl FsmState {
    /// As messages have it after "is".
    pub fn phrase(self) -> &'static str {
        match self {
            Self::Pending | Self::Initializing => "waiting for its first sync",
            Self::Protected => "protected",
            Self::Paused => "paused",
            Self::FailingOver => "failing over",
            Self::Active => "without a standby",
            Self::FailingBack => "failing back",
            Self::ConfigError => "misconfigured",
            Self::Failed => "in a failed state",
        }
    }
}

string_enum! {
    /// Why syncs may not write to the secondary cluster. `Failover` and `Undo`: that operation may have started the application
    /// there. `FormerPrimary`: the cluster holds the data from before a failover, which an undo returns to.
    pub enum StandbyLock { Failover = "Failover", FormerPrimary = "FormerPrimary", Undo = "Undo" }
}

string_enum! {
    /// What a forced failover does without its source. `StartsAfterRestore`: it first completes or repeats a restore, which
    /// needs the object store. `NotSynced` and `ObjectsDeleted`: it is refused, unless it has `allowIncompleteStandby`.
    pub enum ForcedFailover {
        Starts = "Starts", StartsAfterRestore = "StartsAfterRestore", NotSynced = "NotSynced", ObjectsDeleted = "ObjectsDeleted",
    }
}

/// Status of a DisasterInstance.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DisasterInstanceStatus {
    /// The state.
    pub fsm_state: Option<FsmState>,
    /// The operations that apply in the current state.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub available_operations: Vec<OperationType>,
    /// The cluster that runs the application: the source of syncs.
    pub primary_cluster: Option<String>,
    /// The cluster of the standby: the target of syncs.
    pub secondary_cluster: Option<String>,
    /// Set while no sync may write to the secondary cluster.
    pub standby_lock: Option<StandbyLock>,
    /// After a failover: whether every write on the former primary is also on the primary or in a point. If not, a reprotect
    /// takes an undo point.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub former_primary_is_saved: bool,
    /// The secondary cluster, if a forced operation could not stop the application there. Testudo stops it when both clusters
    /// are reachable and the primary runs it.
    pub cluster_to_stop: Option<String>,
    /// When the last lock ended. Only syncs that started later describe the standby.
    pub standby_unlock_time: Option<Time>,
    /// Hash of `spec.namespaces` and `spec.labelSelector`.
    pub scope_hash: Option<String>,
    /// When the namespaces or selector last changed, or the secondary cluster was replaced. Only syncs that started later count.
    pub scope_change_time: Option<Time>,
    /// The only operation that may currently act on the instance.
    pub current_operation: Option<CurrentOperation>,
    /// Name of its DataSync.
    pub data_sync_name: Option<String>,
    /// Name of its ResourceSync.
    pub resource_sync_name: Option<String>,
    /// End of the last data sync that succeeded.
    pub last_data_sync_time: Option<Time>,
    /// End of the last resource sync that succeeded.
    pub last_resource_sync_time: Option<Time>,
    /// How much data would be lost with the primary cluster. Absent while the standby has no recovery point.
    pub rpo: Option<Rpo>,
    /// In `ConfigError`: the previous state.
    pub last_stable_fsm_state: Option<FsmState>,
    /// Why the instance is not protected, in CamelCase.
    pub reason: Option<String>,
    /// The current state or problem, and what to do next.
    pub message: Option<String>,
    /// The version of the operator that wrote this status.
    pub operator_version: Option<String>,
    /// `Protected`, `Recoverable`, `RoleDrift`, `Overlap` and further warnings.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// Progress of the syncs, until the standby has its first complete backup.
    pub progress: Option<Progress>,
    /// The recovery points, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recovery_points: Vec<KeptPoint>,
    /// The points whose backups are missing from the bucket, oldest first. One whose files return is listed again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_recovery_points: Vec<KeptPoint>,
    /// When spec.recoveryPoints was set. Earlier backups become no points, because Velero expires them.
    pub recovery_points_since: Option<Time>,
    /// The PVCs of the recovery points. Points with the same PVCs share an entry.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recovery_point_claims: Vec<PointClaims>,
    /// The recovery points that were taken on demand, by name. Each stays until there is a point after this time.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub on_demand_points: BTreeMap<String, Time>,
    /// The recovery point of a restore that is running or has stopped halfway.
    pub restoring_point: Option<String>,
    /// What a forced failover would do if the primary were lost now. Absent while the instance allows no failover.
    pub forced_failover: Option<ForcedFailover>,
    /// Present while a forced failover would be refused, although the application could start from older data.
    pub older_copy: Option<OlderCopy>,
    /// How long the backup of a lossless failover's last sync is expected to take. Recovery plans predict from it.
    pub expected_backup_seconds: Option<i64>,
    /// The same for its restore, without waiting for those of other instances.
    pub expected_restore_seconds: Option<i64>,
}

/// What the application can start from while the standby does not hold the last sync.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct OlderCopy {
    /// The recovery point to restore. If absent, the standby is consistent as it is, and a failover with
    /// `allowIncompleteStandby` starts it.
    pub point: Option<String>,
    /// Which writes that loses.
    pub loss: String,
}

/// The DisasterOperation that holds the instance.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CurrentOperation {
    /// Name of the operation.
    pub name: String,
    /// UID of the operation.
    pub uid: String,
    /// Type of the operation.
    pub operation_type: OperationType,
}

/// The current recovery point and the recent RPO.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Rpo {
    /// The standby holds all data written before this time. Its age is the current RPO.
    pub recovery_point: Time,
    /// Age of the previous recovery point when it was replaced, in seconds.
    pub last_seconds: Option<i64>,
    /// Maximum of that age in the sync history, in seconds.
    pub worst_seconds: Option<i64>,
    /// Compares the newer half of these ages with the older half. Absent with fewer than four values.
    pub trend: Option<Trend>,
}

string_enum! {
    /// Trend of the RPO.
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

    /// Whether it has had no standby since its last failover, and needs a reprotect before the next.
    pub fn lacks_standby(&self) -> bool {
        self.standby_lock() == Some(StandbyLock::FormerPrimary)
    }

    /// The secondary cluster, while the application is still to be stopped there after a forced operation.
    pub fn cluster_to_stop(&self) -> Option<&str> {
        self.status.as_ref()?.cluster_to_stop.as_deref()
    }

    /// Its recovery points, oldest first.
    pub fn recovery_points(&self) -> &[KeptPoint] {
        self.status.as_ref().map_or(&[], |it| &it.recovery_points)
    }

    /// Its conditions.
    pub fn conditions(&self) -> &[Condition] {
        self.status.as_ref().map_or(&[], |it| &it.conditions)
    }

    /// The condition `Recoverable`, if it reports what refuses a failover that is not forced.
    pub fn incomplete_standby(&self) -> Option<&Condition> {
        let found = conditions::get(self.conditions(), condition::RECOVERABLE);
        found.filter(|it| it.reason == reason::STANDBY_INCOMPLETE)
    }

    /// Whether `Recoverable` is Unknown only because a sync is rewriting the standby's volumes, as every sync does.
    pub fn is_standby_updating(&self) -> bool {
        let found = conditions::get(self.conditions(), condition::RECOVERABLE);
        found.is_some_and(|it| it.reason == reason::STANDBY_UPDATING)
    }

    /// What a forced failover would do if the primary were lost now.
    pub fn forced_failover(&self) -> Option<ForcedFailover> {
        self.status.as_ref()?.forced_failover
    }

    /// A failover without its source loses the writes after this time.
    pub fn recovery_point(&self) -> Option<Timestamp> {
        Some(self.status.as_ref()?.rpo.as_ref()?.recovery_point.0)
    }

    /// The name of one sync's DisasterPolicy: its own, else the config's.
    pub fn policy<'a>(&'a self, config: &'a DisasterConfig, part: Part) -> Option<&'a str> {
        let (own, default) = (&self.spec, &config.spec);
        let names = match part {
            Part::Data => [&own.data_sync_policy, &default.data_sync_policy],
            Part::Resources => [&own.resource_sync_policy, &default.resource_sync_policy],
        };
        names.into_iter().find_map(given)
    }

    /// The operation whose turn it is.
    pub fn current_operation(&self) -> Option<&CurrentOperation> {
        self.status.as_ref()?.current_operation.as_ref()
    }

    /// Why this program must not request the operation, if the operator's version is below its own. A request relies on
    /// the operator's defaults, which may then lose writes or leave a drill open. What ends an outage is never refused.
    pub fn outdated_operator(&self, what: OperationType, force: bool) -> Option<String> {
        let (operation, risk) = match what {
            OperationType::Failover if !force => ("planned failover", "lose writes"),
            OperationType::Reprotect => ("reprotect", "lose writes"),
            OperationType::Drill => ("drill", "reach production"),
            _ => return None,
        };
        // An unknown version counts as the lowest.
        let found = self.status.as_ref()?.operator_version.as_deref();
        (found.and_then(release) < release(VERSION)).then(|| {
            format!(
                "Testudo's operator is older than {VERSION}, so a {operation} could {risk}. Upgrade it first: docs/install/upgrade.md"
            )
        })
    }
}

/// The version of this program.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The major and minor number. A patch release changes no default.
fn release(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.split('.').map(|it| it.parse().ok());
    numbers.next()?.zip(numbers.next()?)
}

/// The schedule of a sync for which neither the instance nor its DisasterConfig names a DisasterPolicy.
pub const DEFAULT_SCHEDULE: &str = "*/15 * * * *";
/// Annotation "true" on an instance: an autoscaler adds the nodes that its pods need, so the standby's are not checked.
pub const NODES_ON_DEMAND: &str = "testudo.softcdata.com/nodes-on-demand";
/// Annotation of an instance: the folders that Velero may skip, as `namespace/pvc/folder` with commas. `*` matches any text.
pub const ACCEPT_SKIPPED: &str = "testudo.softcdata.com/accept-skipped";

/// Types of its conditions.
pub mod condition {
    /// True in the state of that name.
    pub const PROTECTED: &str = "Protected";
    /// Whether a failover now would bring the application up. Names each thing that is in the way.
    pub const RECOVERABLE: &str = "Recoverable";
    /// True when the application does not run where the roles say, and there alone.
    pub const ROLE_DRIFT: &str = "RoleDrift";
    /// Names an earlier instance that protects some of the same things. No sync starts while it is there.
    pub const OVERLAP: &str = "Overlap";
    /// Names a part of `spec.restorePolicy` that cannot be applied from the standby to the primary.
    pub const RESTORE_POLICY_IRREVERSIBLE: &str = "RestorePolicyIrreversible";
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

    pub const CHECKS_PASSED: &str = "ChecksPassed";
    /// The standby lacks or would refuse something. A planned failover does not stop the source.
    pub const STANDBY_INCOMPLETE: &str = "StandbyIncomplete";
    pub const NOT_SYNCED: &str = "NotSynced";
    /// The checks have passed, and a sync is rewriting the standby's volumes.
    pub const STANDBY_UPDATING: &str = "StandbyUpdating";
    /// After a failover, until a reprotect.
    pub const NO_STANDBY: &str = "NoStandby";
    /// A failover neither stops nor starts some pods.
    pub const UNHELD_PODS: &str = "UnheldPods";
    pub const STANDBY_DIFFERS: &str = "StandbyDiffers";
    /// The syncs leave out files, or the records of a Helm release.
    pub const PARTLY_PROTECTED: &str = "PartlyProtected";
    pub const PERMISSION_MISSING: &str = "PermissionMissing";
}
