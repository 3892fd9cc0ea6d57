//! AppBackup: Velero Backups of one template on one cluster.

use farshore_common::progress::Progress;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::velero;

/// Condition of a DataSync and its instance: a backup ran pre hooks, and perhaps not their post hooks.
pub const PODS_MAY_BE_FROZEN: &str = "PodsMayBeFrozen";

/// Takes Velero Backups on a cluster, on request or on a schedule. They outlive the AppBackup until they expire.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "testudo.softcdata.com",
    version = "v1",
    kind = "AppBackup",
    plural = "appbackups",
    namespaced,
    status = "AppBackupStatus",
    derive = "PartialEq",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(
        name = "TotalBackups",
        type_ = "integer",
        json_path = ".status.totalBackups"
    ),
    printcolumn(name = "Status", type_ = "string", json_path = ".status.status"),
    printcolumn(
        name = "LatestBackupStatus",
        type_ = "string",
        json_path = ".status.latestBackupStatus"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("self.cluster == oldSelf.cluster || (oldSelf.schedule in ['', '@manual'] && !has(oldSelf.disasterPolicy))", "the cluster of a scheduled AppBackup cannot be changed: create another"))]
pub struct AppBackupSpec {
    /// The Cluster to back up.
    #[schemars(length(min = 1, max = 253))]
    pub cluster: String,
    /// Cron expression of a Velero Schedule, in UTC. If it is empty or `@manual` and no action is set, one backup is taken
    /// immediately.
    #[serde(default)]
    pub schedule: String,
    /// The spec of a Velero Backup. Its storageLocation names a StorageRepository. includedNamespaces is required;
    /// ["*"] means all.
    pub template: velero::BackupSpec,
    /// A request. It runs once, if it differs from status.lastAction and is not older.
    pub action: Option<BackupAction>,
    /// DisasterPolicy of type AutoBackup. Its schedule and ttl override those set here.
    pub disaster_policy: Option<String>,
    /// Pauses the schedule. Actions still run.
    pub paused: Option<bool>,
    /// Passed to the Velero Schedule.
    pub skip_immediately: Option<bool>,
    /// Passed to the Velero Schedule.
    pub use_owner_references_in_backup: Option<bool>,
    /// Timeout of a backup, excluding its time in Velero's queue. The default, 2h, counts from the last progress.
    #[schemars(length(max = 64))]
    #[x_kube(validation = farshore_common::time::rule("self == '' || IS_DURATION", super::NO_DURATION))]
    pub timeout: Option<String>,
}

/// A request to an AppBackup.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupAction {
    /// Backup and Retry take a new backup. Cancel stops a running backup. Delete removes a backup and its data.
    #[serde(rename = "type")]
    pub type_: BackupActionType,
    /// Time of the request. The backup's name is derived from it.
    pub request_at: Time,
    /// The Velero Backup to cancel or delete. Without it, Cancel stops all running backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_backup: Option<String>,
}

string_enum! {
    /// Type of a request to an AppBackup.
    pub enum BackupActionType { Backup = "Backup", Retry = "Retry", Cancel = "Cancel", Delete = "Delete" }
}

string_enum! {
    /// State of an AppBackup.
    pub enum AppBackupPhase { Pending = "Pending", Ready = "Ready", Failed = "Failed", Deleting = "Deleting" }
}

string_enum! {
    /// Outcome of one backup. Only InProgress ever changes.
    pub enum BackupState { InProgress = "InProgress", Completed = "Completed", Failed = "Failed", Canceled = "Canceled" }
}

/// The backups that were taken.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AppBackupStatus {
    /// Whether Velero can accept backups. It does not reflect their outcome.
    pub status: Option<AppBackupPhase>,
    /// Outcome of the newest backup.
    pub latest_backup_status: Option<BackupState>,
    /// Backups that exist on the cluster.
    #[serde(default)]
    pub total_backups: i64,
    /// Whether a backup was ever requested.
    #[serde(default)]
    pub has_run_initial_backup: bool,
    /// The last action that was accepted.
    pub last_action: Option<BackupAction>,
    /// The 20 newest backups, newest first. A completed backup is removed from the list when it is deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<BackupRecord>,
    /// Status of the newest Velero Backup.
    pub backup_status: Option<velero::Status>,
    /// Status of the Velero Schedule.
    #[serde(default)]
    #[schemars(schema_with = "super::velero::opaque")]
    pub schedule_status: Option<Value>,
    /// Time since which Velero has been unreachable or unusable.
    pub stalled_since: Option<Time>,
    /// Clusters with Velero objects that are deleted together with this AppBackup.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clusters: Vec<String>,
    /// ReconcileError, InvalidSpec, TimeoutExceeded, BackupFailed or BackupPartiallyFailed.
    pub reason: Option<String>,
    /// The current problem, and how to fix it.
    pub message: Option<String>,
    /// Progress of the oldest running backup.
    pub progress: Option<Progress>,
    /// While it is queued: the bytes that Velero's other running copies have left.
    pub bytes_ahead: Option<i64>,
    /// The pods that a backup may have left frozen, with the commands that thaw them.
    pub frozen_pods: Option<String>,
}

/// One Velero Backup.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupRecord {
    /// Name of the Velero Backup.
    pub name: String,
    /// The Cluster that is backed up.
    #[serde(default)]
    pub cluster: String,
    /// Velero's phase. Requested until the Velero Backup exists; TimeoutFailed or Canceled if the operator stopped it.
    pub phase: String,
    /// The outcome. PartiallyFailed counts as Failed.
    pub managed_status: BackupState,
    /// When the operator accepted the request.
    pub request_timestamp: Option<Time>,
    /// When Velero started, by that cluster's clock.
    pub start_timestamp: Option<Time>,
    /// When the backup ended.
    pub completion_timestamp: Option<Time>,
    /// When Velero deletes the backup.
    pub expiration: Option<Time>,
    /// Number of errors reported by Velero.
    pub errors: Option<i64>,
    /// Number of warnings reported by Velero.
    pub warnings: Option<i64>,
    /// Velero's progress and hookStatus, once the backup has ended.
    pub velero_status: Option<velero::Status>,
    /// Why the backup failed.
    pub message: Option<String>,
}

impl AppBackup {
    /// The pods that a backup may have left frozen, with the commands that thaw them.
    pub fn frozen_pods(&self) -> Option<&str> {
        self.status.as_ref()?.frozen_pods.as_deref()
    }

    /// The entry of a Velero Backup in the history.
    pub fn record(&self, backup: &str) -> Option<&BackupRecord> {
        self.status
            .as_ref()?
            .history
            .iter()
            .find(|r| r.name == backup)
    }
}
