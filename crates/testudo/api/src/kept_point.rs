//! A recovery point and its settings, as instances and operations store them.

use farshore_common::points::Point;
use farshore_common::time;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A recovery point and its backups.
#[serde_with::skip_serializing_none]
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
    pub data_backup: Option<String>,
    /// The Velero Backup of the other objects.
    pub resource_backup: String,
    /// When that backup was requested.
    pub resource_time: Time,
    /// The instance's status.scopeHash at the time.
    pub scope_hash: Option<String>,
    /// It stays until this time, whatever the instance's settings. Set on the undo point of a reprotect, and on the points
    /// of a deleted instance.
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

/// The PVCs of some recovery points, each as `namespace/name`.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PointClaims {
    /// The names of the points.
    pub points: Vec<String>,
    /// The PVCs whose data they hold.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copied: Vec<String>,
    /// The PVCs that their backups skipped, as when no pod mounted them. A restore keeps the standby's data for those. Once
    /// that data is from after a point, the point is `partial`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<String>,
}

/// How long recovery points are kept.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PointSettings {
    /// How far the points reach back from the newest, such as `30d`. Default `48h`. One is kept for each hour of the last two
    /// days, and one for each day before. The 10 newest always stay.
    #[schemars(length(max = 64), extend("x-kubernetes-validations" = [retention_rule()]))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<String>,
}

/// The request for a point on demand.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct KeepPoint {
    /// How long the point stays, such as `90d`. By default, for the instance's retention.
    #[schemars(length(max = 64), extend("x-kubernetes-validations" = [retention_rule()]))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<String>,
}

/// A shorter retention deletes points at once, so `1m`, a month in other tools, must not pass. The maximum bounds the status.
fn retention_rule() -> kube::core::Rule {
    time::rule(
        "IS_DURATION && [SECONDS].all(s, s >= 3600 && s <= 9999 * 3600)",
        "must be a duration from 1h to 416d in m (minutes), h, d or w, such as 48h, 30d or 2w",
    )
}
