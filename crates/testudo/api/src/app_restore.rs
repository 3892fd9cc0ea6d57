//! AppRestore: one Velero Restore on a registered cluster, and the proof that its data arrived.

use std::collections::BTreeMap;

use farshore_common::progress::Progress;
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
    /// The application runs on the target, a pod there is in the way, or a volume there is not shown to be the restore's own.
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
    /// A namespace that is restored into is being deleted.
    pub const NAMESPACE_TERMINATING: &str = "NamespaceTerminating";
}

/// Condition of a ResourceSync: Velero's warnings about the application's objects.
pub const RESTORE_WARNINGS: &str = "RestoreWarnings";
/// Condition of a DataSync: Velero has uploaded volumes that the standby does not keep.
pub const VOLUMES_UPLOADED: &str = "VolumesUploaded";
/// Further keys of `status.differences`, which become conditions of the sync.
pub const NOTICES: [&str; 2] = [RESTORE_WARNINGS, VOLUMES_UPLOADED];
/// Key of `status.differences`, and condition of a ResourceSync: objects such as HelmReleases are active on the standby,
/// because Testudo could not release them in a failover.
pub const AUTOMATION_NOT_HELD: &str = "AutomationNotHeld";
/// The same for objects that have no owner on the standby, because Testudo may not read the owner's kind.
pub const OWNERS_UNREAD: &str = "OwnersUnread";
/// Key of `status.differences`: the owners of these objects did not exist before the restore. The next one links them.
pub const OWNERS_PENDING: &str = "OwnersPending";
/// Key of `status.differences`, and condition of a DataSync: a volume has a `.kopiaignore` or `CACHEDIR.TAG` that is not
/// marked as accepted, or the search for them was incomplete. Only a sync from snapshots and a last sync search for the tag.
pub const FILES_IGNORED: &str = "FilesIgnored";
/// Key of `status.differences`, and condition of a sync: names the objects that are not restored, because another engine
/// protects them, or their copies would run a workload twice or act on the original.
pub const OBJECTS_LEFT_OUT: &str = "ObjectsLeftOut";
/// Key of `status.differences` in a drill: names the custom resources that named a protected namespace.
pub const OBJECTS_REDIRECTED: &str = "ObjectsRedirected";
/// Annotation of a PVC that a restore has created: the name of the PV that was prepared for it.
pub const INTENDED_VOLUME: &str = "testudo.softcdata.com/intended-volume";
/// Start of the keys of `status.differences` that name an object to recreate.
pub const RECREATED: &str = "Recreated/";
/// Annotation of a Velero Backup that the operator imported from the object store: the number of its PodVolumeBackups.
pub const IMPORTED_VOLUMES: &str = "testudo.softcdata.com/imported-volumes";

/// Restores one Velero Backup on a registered cluster. The restore succeeds only when every volume is verified. It never writes
/// to volumes that are in use.
#[serde_with::skip_serializing_none]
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
    /// The Cluster on which the backup was taken. Defaults to `cluster`. It may be unreachable.
    pub source_cluster: Option<String>,
    /// The StorageRepository that holds the backup. Defaults to the one named by the Backup on `cluster`.
    pub storage_repository: Option<String>,
    /// The spec of the Velero Restore.
    pub template: velero::RestoreSpec,
    /// Changes to apply to the restored objects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub resource_modifier_rules: Vec<ResourceModifierRule>,
    /// Rewrites of workload images, from the backup's prefix to the target's. resourceModifierRules take precedence.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub image_rewrites: Vec<ImagePrefixes>,
    /// Set by syncs and drills. Data: files that are not in the backup are removed from the volumes, and the trafficless pods are
    /// deleted afterwards. Resources: the restore is refused while a workload of the backup runs on the target.
    pub standby: Option<Part>,
    /// Cancels the restore, or retries a failed one.
    pub action: Option<RestoreAction>,
    /// Timeout of the restore, excluding its time in Velero's queue. The default, `1h`, counts from the last progress.
    #[schemars(length(max = 64))]
    #[x_kube(validation = farshore_common::time::rule("self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$') || IS_DURATION", super::NO_DURATION))]
    pub timeout: Option<String>,
}

string_enum! {
    /// The part of a standby that a restore covers.
    pub enum Part { Data = "Data", Resources = "Resources" }
}

/// A request to an AppRestore. Each request runs once.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestoreAction {
    /// Cancel, Retry, Restore, or Withdraw, which cancels only if Velero has not started.
    #[serde(rename = "type")]
    #[schemars(regex(pattern = "^([Cc]ancel|[Ww]ithdraw|[Rr]etry|[Rr]estore)$"))]
    pub type_: String,
    /// Time of the request.
    pub request_at: Time,
}

string_enum! {
    /// Pending: preparing. Initiating: the Velero Restore is being created. Restoring: the Velero Restore exists.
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

/// Progress of a restore.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AppRestoreStatus {
    /// The phase.
    pub status: Option<RestorePhase>,
    /// Why the restore did not succeed.
    pub reason: Option<String>,
    /// What keeps a running restore from making progress, such as an unreachable object store.
    pub obstacle: Option<String>,
    /// Current progress, problem or result.
    pub message: Option<String>,
    /// When the current phase or the cleanup started.
    pub since: Option<Time>,
    /// When progress was last observed.
    pub last_progress_time: Option<Time>,
    /// The phase that is set once Velero has stopped and the trafficless pods are deleted.
    pub outcome: Option<RestorePhase>,
    /// Whether volumes on the target may have been written to.
    #[serde(default)]
    pub volumes_written: bool,
    /// Status of the Velero Restore.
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
    /// Differences between the target and the backup that a restore does not fix, keyed by the condition type of the sync.
    /// A key `Recreated/<kind>/<namespace>/<name>` names an object that cannot be updated, and is deleted and restored.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub differences: BTreeMap<String, String>,
    /// The last action that was processed.
    pub last_action: Option<RestoreAction>,
    /// Progress of all volumes.
    pub progress: Option<Progress>,
    /// While it is queued: the bytes that Velero's other running copies have left.
    pub bytes_ahead: Option<i64>,
}

string_enum! {
    /// Result for a PVC. The last five values give the reason why the backup has no data for it.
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

/// A PVC of the backup, and its restore.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Volume {
    /// Namespace of the PVC on the target.
    pub namespace: String,
    /// Name of the PVC.
    pub pvc: String,
    /// Result for the PVC.
    pub state: VolumeState,
    /// The pod through which the data is restored.
    pub pod: Option<String>,
    /// Name of the volume in that pod.
    pub volume: Option<String>,
    /// Whether the backup has a hook that runs in that pod before its files are read.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub backup_hook: bool,
    /// Velero's snapshot; absent when the volume was empty.
    #[serde(rename = "snapshotID")]
    pub snapshot_id: Option<String>,
    /// In a DataSync's status: request time of the backup that the standby's PVC holds.
    pub backup_time: Option<Time>,
    /// Bytes in the backup.
    #[serde(default)]
    pub bytes: i64,
    /// Bytes that Velero has restored.
    #[serde(default)]
    pub bytes_done: i64,
    /// Files counted on the target afterwards.
    pub files: Option<i64>,
    /// Files removed from the target because they are not in the backup.
    pub removed_files: Option<i64>,
    /// Why the volume failed. For a verified volume: why it may hold files that are not in the backup.
    pub message: Option<String>,
}

impl AppRestore {
    /// The phase; Pending before the first status.
    pub fn phase(&self) -> RestorePhase {
        let phase = self.status.as_ref().and_then(|status| status.status);
        phase.unwrap_or(RestorePhase::Pending)
    }
}
