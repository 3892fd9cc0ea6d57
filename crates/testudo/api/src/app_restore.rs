//! AppRestore: one Velero Restore on a registered cluster, and the proof that its data arrived (S3).

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::restore_policy::{ImagePrefixes, ResourceModifierRule};
use super::velero;

/// Reasons in the status of an AppRestore. A sync fails with the reason of its AppRestore.
pub mod reason {
    /// The object store does not have the backup, or the backup did not complete.
    pub const BACKUP_UNAVAILABLE: &str = "BackupUnavailable";
    /// Velero on the target has not learnt of the backup and all its volumes.
    pub const BACKUP_SYNC_TIMEOUT: &str = "BackupSyncTimeout";
    pub const STORAGE_UNAVAILABLE: &str = "StorageUnavailable";
    pub const CLUSTER_UNREACHABLE: &str = "ClusterUnreachable";
    pub const BUILD_RESTORE_SPEC_FAILED: &str = "BuildRestoreSpecFailed";
    /// The application runs on the target, or a pod there is in the way.
    pub const TARGET_IN_USE: &str = "TargetInUse";
    pub const RESTORE_FAILED: &str = "RestoreFailed";
    pub const RESTORE_PARTIALLY_FAILED: &str = "RestorePartiallyFailed";
    pub const TIMEOUT_EXCEEDED: &str = "TimeoutExceeded";
    pub const CANCELLED: &str = "Cancelled";
    pub const POD_VOLUME_RESTORE_FAILED: &str = "PodVolumeRestoreFailed";
    pub const POD_VOLUME_RESTORE_STALLED: &str = "PodVolumeRestoreStalled";
    pub const TARGET_PVC_NOT_READY: &str = "TargetPVCNotReady";
    pub const POD_UNSCHEDULABLE: &str = "TrafficlessPodUnschedulable";
    pub const POD_IMAGE_PULL_FAILED: &str = "TrafficlessPodImagePullFailed";
    pub const POD_RUNTIME_FAILED: &str = "TrafficlessPodRuntimeFailed";
    pub const CLEANUP_TIMEOUT: &str = "TrafficlessCleanupTimeout";
    /// A workload of the backup is not on the target, or an object there could not be updated.
    pub const SKELETON_INCOMPLETE: &str = "SkeletonIncomplete";
}

/// Restores one Velero Backup on a registered cluster. It succeeds only when every volume of the backup is shown to have
/// arrived, and refuses to write volumes that are in use.
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "testudo.softcdata.com",
    version = "v1",
    kind = "AppRestore",
    plural = "apprestores",
    namespaced,
    status = "AppRestoreStatus",
    derive = "PartialEq",
    validation = ("self.spec.cluster == oldSelf.spec.cluster && self.spec.backupSource == oldSelf.spec.backupSource", "cluster and backupSource cannot be changed: create another AppRestore"),
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(name = "BackupSource", type_ = "string", json_path = ".spec.backupSource"),
    printcolumn(name = "Status", type_ = "string", json_path = ".status.status"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.reason"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct AppRestoreSpec {
    /// The Cluster to restore on.
    #[schemars(length(min = 1, max = 253))]
    pub cluster: String,
    /// Name of the Velero Backup.
    #[schemars(length(min = 1, max = 253))]
    pub backup_source: String,
    /// The Cluster on which the backup was taken; `cluster` when absent. It need not answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_cluster: Option<String>,
    /// The StorageRepository that holds the backup; when absent, the one that the Backup on `cluster` names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage_repository: Option<String>,
    /// The Velero Restore.
    pub template: velero::RestoreSpec,
    /// Changes to the objects on their way.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub resource_modifier_rules: Vec<ResourceModifierRule>,
    /// Changes to the images of workloads, from the backup's prefix to the target's. The rules above win over them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub image_rewrites: Vec<ImagePrefixes>,
    /// Set by syncs and drills. Data: files that the backup lacks are removed from the volumes, and the trafficless pods
    /// are deleted afterwards. Resources: refused while a workload of the backup runs on the target.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<Part>,
    /// Cancels the restore, or repeats one that did not succeed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub action: Option<RestoreAction>,
    /// How long Velero may work on it, such as `1h`. The time in Velero's queue does not count.
    #[schemars(regex(pattern = r"^([0-9]+(\.[0-9]+)?(ms|s|m|h))+$"))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<String>,
}

string_enum! {
    /// The two halves of a standby.
    pub enum Part { Data = "Data", Resources = "Resources" }
}

/// A request to an AppRestore. Each is followed once.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestoreAction {
    /// Cancel; Withdraw, which cancels only if Velero has not begun; Retry or Restore.
    #[serde(rename = "type")]
    #[schemars(regex(pattern = "^([Cc]ancel|[Ww]ithdraw|[Rr]etry|[Rr]estore)$"))]
    pub type_: String,
    /// When it was asked for.
    pub request_at: Time,
}

string_enum! {
    /// Pending: nothing was asked of Velero. Initiating: the Velero Restore is being created. Restoring: it exists.
    pub enum RestorePhase {
        Pending = "Pending",
        Initiating = "Initiating",
        Restoring = "Restoring",
        Succeeded = "Succeeded",
        PartiallyFailed = "PartiallyFailed",
        Failed = "Failed",
        Cancelled = "Cancelled",
    }
}

impl RestorePhase {
    /// Whether it is over.
    pub fn has_ended(self) -> bool {
        !matches!(self, Self::Pending | Self::Initiating | Self::Restoring)
    }
}

/// How far a restore is.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AppRestoreStatus {
    /// The phase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<RestorePhase>,
    /// Why it did not succeed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// What it waits for, or how it ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// When the phase, or the clean-up, began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Time>,
    /// When something was last seen to move.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_progress_time: Option<Time>,
    /// The phase that follows when Velero has stopped and the trafficless pods are gone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outcome: Option<RestorePhase>,
    /// Whether volumes on the target may have been written to.
    #[serde(default)]
    pub volumes_written: bool,
    /// Status of the Velero Restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_status: Option<velero::Status>,
    /// The namespaces that are restored into.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub target_namespaces: Vec<String>,
    /// Every PVC of the backup.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<Volume>,
    /// Every workload of the backup, as `<source namespace>/<resource>/<name>`, with its replicas. A DaemonSet, CronJob or
    /// Job has 1, or 0 if it was suspended.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub replicas: BTreeMap<String, i32>,
    /// How the target differs from the backup in ways that a restore does not mend, by the type of a sync's condition.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub differences: BTreeMap<String, String>,
    /// The last action that was followed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_action: Option<RestoreAction>,
}

string_enum! {
    /// What became of a PVC. The last five say why the backup has no data of it.
    pub enum VolumeState {
        Pending = "Pending",
        Verified = "Verified",
        Failed = "Failed",
        PodNotRunning = "PodNotRunning",
        NotMounted = "NotMounted",
        Unsupported = "Unsupported",
        Excluded = "Excluded",
        Gone = "Gone",
    }
}

impl VolumeState {
    /// Whether the restore has data for the PVC.
    pub fn is_carried(self) -> bool {
        matches!(self, Self::Pending | Self::Verified | Self::Failed)
    }
}

/// A PVC on its way to the target.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Volume {
    /// Its namespace on the target.
    pub namespace: String,
    /// Name of the PVC.
    pub pvc: String,
    /// What became of it.
    pub state: VolumeState,
    /// The pod through which it is copied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
    /// That pod's name for the volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<String>,
    /// Velero's snapshot; absent when the volume was empty.
    #[serde(rename = "snapshotID")]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot_id: Option<String>,
    /// In the status of a DataSync: when the backup was requested whose data the standby's PVC holds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_time: Option<Time>,
    /// Bytes in the backup.
    #[serde(default)]
    pub bytes: i64,
    /// Bytes that Velero has restored.
    #[serde(default)]
    pub bytes_done: i64,
    /// Files counted on the target afterwards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<i64>,
    /// Files removed from the target because the backup does not have them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub removed_files: Option<i64>,
    /// Why it failed; of a verified volume, why it may hold files that the backup does not have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

impl AppRestore {
    /// The phase; Pending before the first status.
    pub fn phase(&self) -> RestorePhase {
        let phase = self.status.as_ref().and_then(|status| status.status);
        phase.unwrap_or(RestorePhase::Pending)
    }
}
