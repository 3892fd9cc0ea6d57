//! A recovery point as instances and operations store it.

use farshore_common::points::Point;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A recovery point and its backups.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeptPoint {
    #[serde(flatten)]
    pub summary: Point,
    /// The Cluster that was backed up.
    pub source_cluster: String,
    /// The StorageRepository that holds both backups.
    pub storage_repository: String,
    /// The Velero Backup of the volumes. Absent if there were none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_backup: Option<String>,
    /// The Velero Backup of the other objects.
    pub resource_backup: String,
    /// When that backup was requested.
    pub resource_time: Time,
    /// The instance's status.scopeHash at the time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope_hash: Option<String>,
    /// It stays until this time, whatever the instance's settings. Set on the undo point of a reprotect, and on the points
    /// of a deleted instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_until: Option<Time>,
}

/// The point that a reprotect has taken of the cluster that it overwrites.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct UndoPoint {
    /// The instance lists it.
    pub point: KeptPoint,
    /// The PVCs whose data it holds, as `namespace/name`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copied: Vec<String>,
    /// The PVCs that it lacks, and that syncs would overwrite.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<String>,
}
