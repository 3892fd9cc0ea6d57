//! AppBackup: Velero Backups of one template on one cluster (S3).

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::velero;

/// Takes Velero Backups on a cluster, on request or on a schedule. Deleting it deletes them.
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
    /// Five-field cron expression of a Velero Schedule, in UTC. With none or `@manual`, and no action, one backup is
    /// taken at once.
    #[serde(default)]
    pub schedule: String,
    /// The spec of a Velero Backup. Its storageLocation names a StorageRepository. includedNamespaces is required;
    /// ["*"] means all.
    pub template: velero::BackupSpec,
    /// Carried out once, when it differs from status.lastAction and is not older.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub action: Option<BackupAction>,
    /// DisasterPolicy of type AutoBackup whose schedule and ttl take the place of those given here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disaster_policy: Option<String>,
    /// Pauses the schedule. Actions are still carried out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
    /// Passed to the Velero Schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skip_immediately: Option<bool>,
    /// Passed to the Velero Schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub use_owner_references_in_backup: Option<bool>,
    /// Longest time of a backup, not counting its wait in Velero's queue; 2h when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = super::DURATION))]
    pub timeout: Option<String>,
}

/// A request to an AppBackup.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupAction {
    /// Backup and Retry take a new backup. Cancel gives up a running one. Delete removes one with its data.
    #[serde(rename = "type")]
    pub type_: BackupActionType,
    /// When it was asked for. The name of the backup is made from it.
    pub request_at: Time,
    /// The Velero Backup to cancel or delete. Cancel without it means all that run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_backup: Option<String>,
}

string_enum! {
    /// What an AppBackup is asked to do.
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
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AppBackupStatus {
    /// Whether backups can be asked of Velero. It says nothing of their outcome.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<AppBackupPhase>,
    /// Outcome of the newest backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latest_backup_status: Option<BackupState>,
    /// Backups that exist on the cluster.
    #[serde(default)]
    pub total_backups: i64,
    /// Whether a backup was ever asked for.
    #[serde(default)]
    pub has_run_initial_backup: bool,
    /// The last action that was taken on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_action: Option<BackupAction>,
    /// The 20 newest backups, newest first. Completed ones leave when they are deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<BackupRecord>,
    /// Status of the newest Velero Backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_status: Option<velero::Status>,
    /// Status of the Velero Schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "super::velero::opaque")]
    pub schedule_status: Option<Value>,
    /// Since when Velero cannot be reached or cannot work.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stalled_since: Option<Time>,
    /// Clusters on which something was made, to be removed with this object.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clusters: Vec<String>,
    /// ReconcileError, InvalidSpec, TimeoutExceeded, BackupFailed or BackupPartiallyFailed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// What waits or failed, and what to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// One Velero Backup.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupRecord {
    /// Its name.
    pub name: String,
    /// The Cluster that it is taken of.
    #[serde(default)]
    pub cluster: String,
    /// Velero's phase; Requested until Velero's object was seen, TimeoutFailed or Canceled when it was given up.
    pub phase: String,
    /// Its outcome. PartiallyFailed counts as Failed.
    pub managed_status: BackupState,
    /// When the operator took it on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request_timestamp: Option<Time>,
    /// When Velero began, by that cluster's clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_timestamp: Option<Time>,
    /// When it ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completion_timestamp: Option<Time>,
    /// When Velero deletes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expiration: Option<Time>,
    /// Errors that Velero counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub errors: Option<i64>,
    /// Warnings that Velero counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warnings: Option<i64>,
    /// Velero's progress and hookStatus, once it has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub velero_status: Option<velero::Status>,
    /// Why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

impl AppBackup {
    /// The entry of a Velero Backup in the history.
    pub fn record(&self, backup: &str) -> Option<&BackupRecord> {
        self.status
            .as_ref()?
            .history
            .iter()
            .find(|r| r.name == backup)
    }
}
