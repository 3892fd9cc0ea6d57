//! What Testudo embeds of Velero's kinds (`velero.io/v1`). The objects themselves are read as JSON. Phases are strings: one
//! that a later Velero adds must count as running, not as an object that cannot be read.

use std::collections::BTreeMap;

pub use farshore_velero::{API_VERSION, COMPLETED, NAMESPACE, has_ended};
use k8s_openapi::api::core::v1::TypedLocalObjectReference;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, Time};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Label on PodVolumeBackups and on restored objects.
pub const BACKUP_NAME: &str = "velero.io/backup-name";
/// Label on PodVolumeRestores and on restored objects.
pub const RESTORE_NAME: &str = "velero.io/restore-name";
/// Label on PodVolumeRestores.
pub const RESTORE_UID: &str = "velero.io/restore-uid";
/// Annotation of a Backup or Restore: how long Velero waits for all its volumes.
pub const POD_VOLUME_TIMEOUT: &str = "velero.io/pod-volume-timeout";

/// Schema of an object that is passed on to Velero, which validates it.
pub fn opaque(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"type": "object", "x-kubernetes-preserve-unknown-fields": true})
}

/// The spec of a Velero Backup.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BackupSpec {
    /// Labels for the Backups of a schedule.
    #[schemars(schema_with = "opaque")]
    #[serde(default)]
    pub metadata: Option<Value>,
    /// Namespaces to back up; all when empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub included_namespaces: Vec<String>,
    /// Namespaces to exclude.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excluded_namespaces: Vec<String>,
    /// Resources to back up; all when empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub included_resources: Vec<String>,
    /// Resources to exclude.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excluded_resources: Vec<String>,
    /// Cluster-scoped resources to back up. Scoped and unscoped filters cannot be combined.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub included_cluster_scoped_resources: Vec<String>,
    /// Cluster-scoped resources to exclude.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excluded_cluster_scoped_resources: Vec<String>,
    /// Namespaced resources to back up.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub included_namespace_scoped_resources: Vec<String>,
    /// Namespaced resources to exclude.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excluded_namespace_scoped_resources: Vec<String>,
    /// Whether cluster-scoped objects are backed up. By default, only those that other objects need.
    pub include_cluster_resources: Option<bool>,
    /// Selects objects by their labels.
    pub label_selector: Option<LabelSelector>,
    /// Selects objects that match any of these. Cannot be combined with labelSelector.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub or_label_selectors: Vec<LabelSelector>,
    /// Whether volume snapshots are taken.
    pub snapshot_volumes: Option<bool>,
    /// Whether the data of snapshots is moved to the object store.
    pub snapshot_move_data: Option<bool>,
    /// The data mover; Velero's own when absent.
    pub datamover: Option<String>,
    /// VolumeSnapshotLocations to use.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volume_snapshot_locations: Vec<String>,
    /// Label that groups PVCs into one snapshot.
    pub volume_group_snapshot_label_key: Option<String>,
    /// Whether the files of all pod volumes are backed up.
    pub default_volumes_to_fs_backup: Option<bool>,
    /// Where the backup is stored.
    pub storage_location: Option<String>,
    /// How long Velero keeps the backup, such as `720h`.
    pub ttl: Option<String>,
    /// Timeout of a CSI snapshot, such as `10m`.
    pub csi_snapshot_timeout: Option<String>,
    /// Timeout of plugin operations, such as `4h`.
    pub item_operation_timeout: Option<String>,
    /// For a resource, the order of its objects.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub ordered_resources: BTreeMap<String, String>,
    /// Commands to run in pods before and after their backup.
    #[schemars(schema_with = "opaque")]
    #[serde(default)]
    pub hooks: Option<Value>,
    /// Reference to a ConfigMap with volume policies.
    #[schemars(schema_with = "opaque")]
    #[serde(default)]
    pub resource_policy: Option<Value>,
    /// Settings of the uploader.
    #[schemars(schema_with = "opaque")]
    #[serde(default)]
    pub uploader_config: Option<Value>,
    /// Deprecated by Velero. If true, it is taken as defaultVolumesToFsBackup.
    pub default_volumes_to_restic: Option<bool>,
}

/// The spec of a Velero Restore.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestoreSpec {
    /// The Velero Backup. An AppRestore sets it to its backupSource.
    pub backup_name: Option<String>,
    /// Namespaces of the backup to restore; all when empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub included_namespaces: Vec<String>,
    /// Namespaces to exclude.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excluded_namespaces: Vec<String>,
    /// Resources to restore; all when empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub included_resources: Vec<String>,
    /// Resources to exclude.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excluded_resources: Vec<String>,
    /// Whether cluster-scoped objects are restored. By default, only those that other objects need.
    pub include_cluster_resources: Option<bool>,
    /// Maps namespaces of the backup to the namespaces to restore into.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub namespace_mapping: BTreeMap<String, String>,
    /// Selects objects by their labels.
    pub label_selector: Option<LabelSelector>,
    /// Selects objects that match any of these. Cannot be combined with labelSelector.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub or_label_selectors: Vec<LabelSelector>,
    /// Whether PersistentVolumes are restored from snapshots.
    #[serde(rename = "restorePVs")]
    pub restore_pvs: Option<bool>,
    /// Whether Services keep their node ports.
    pub preserve_node_ports: Option<bool>,
    /// What happens to an object that already exists: `none` or `update`, case-insensitive.
    pub existing_resource_policy: Option<String>,
    /// Timeout of plugin operations, such as `4h`.
    pub item_operation_timeout: Option<String>,
    /// Resources whose status is restored too.
    #[schemars(schema_with = "opaque")]
    #[serde(default)]
    pub restore_status: Option<Value>,
    /// Init containers and commands for restored pods.
    #[schemars(schema_with = "opaque")]
    #[serde(default)]
    pub hooks: Option<Value>,
    /// Settings of the uploader.
    #[schemars(schema_with = "opaque")]
    #[serde(default)]
    pub uploader_config: Option<Value>,
    /// A ConfigMap of resource modifiers in Velero's namespace. It is used if the AppRestore has no rules of its own.
    pub resource_modifier: Option<TypedLocalObjectReference>,
    /// A Velero Schedule. Without backupName, its newest completed backup is restored.
    pub schedule_name: Option<String>,
}

/// The status of a Velero Backup or Restore.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Status {
    /// Velero's phase. Absent until Velero has processed the object.
    pub phase: Option<String>,
    /// Why the phase is FailedValidation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub validation_errors: Vec<String>,
    /// Why the phase is Failed.
    pub failure_reason: Option<String>,
    /// Number of warnings.
    pub warnings: Option<i64>,
    /// Number of errors.
    pub errors: Option<i64>,
    /// When Velero started, by its cluster's clock.
    pub start_timestamp: Option<Time>,
    /// When Velero finished.
    pub completion_timestamp: Option<Time>,
    /// When Velero deletes a Backup.
    pub expiration: Option<Time>,
    /// Numbers of objects.
    pub progress: Option<Progress>,
    /// Numbers of hooks.
    pub hook_status: Option<HookStatus>,
}

impl Status {
    /// The phase; empty until Velero has taken the object up.
    pub fn phase(&self) -> &str {
        self.phase.as_deref().unwrap_or_default()
    }
}

/// How many objects a Backup or Restore has.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Progress {
    /// Total number of objects.
    pub total_items: Option<i64>,
    /// Objects backed up so far.
    pub items_backed_up: Option<i64>,
    /// Objects restored so far.
    pub items_restored: Option<i64>,
}

/// Results of the hooks of a Backup or Restore.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct HookStatus {
    /// Hooks that were run.
    pub hooks_attempted: Option<i64>,
    /// Hooks that failed.
    pub hooks_failed: Option<i64>,
}
