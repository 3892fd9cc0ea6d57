//! BackupRestoreStatistics: counts of runs by outcome.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Counts runs by outcome. The operator keeps one for each DataSync and ResourceSync.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "testudo.softcdata.com",
    version = "v1",
    kind = "BackupRestoreStatistics",
    plural = "backuprestorestatisticses",
    namespaced,
    status = "BackupRestoreStatisticsStatus",
    derive = "PartialEq",
    printcolumn(name = "ScopeType", type_ = "string", json_path = ".spec.scopeType"),
    printcolumn(
        name = "Total",
        type_ = "integer",
        json_path = ".status.statistics.total"
    ),
    printcolumn(
        name = "InProgress",
        type_ = "integer",
        json_path = ".status.statistics.inProgress"
    ),
    printcolumn(
        name = "Completed",
        type_ = "integer",
        json_path = ".status.statistics.completed"
    ),
    printcolumn(
        name = "Failed",
        type_ = "integer",
        json_path = ".status.statistics.failed"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("self.scopeRef.kind in ['DataSync', 'ResourceSync', 'AppBackup']", "scopeRef.kind must be DataSync, ResourceSync or AppBackup; for a wider scope, add up their counts"))]
#[x_kube(validation = ("self.scopeRef.kind == oldSelf.scopeRef.kind && self.scopeRef.name == oldSelf.scopeRef.name", "scopeRef cannot be changed: create another object"))]
pub struct BackupRestoreStatisticsSpec {
    /// Type of the scope.
    pub scope_type: ScopeType,
    /// The object whose runs are counted.
    pub scope_ref: ScopeRef,
}

string_enum! {
    /// Type of a scope.
    pub enum ScopeType { App = "app", Namespace = "namespace", Cluster = "cluster", Custom = "custom" }
}

/// An object of the same namespace.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ScopeRef {
    /// API version of the object.
    pub api_version: Option<String>,
    /// Kind of the object.
    #[schemars(length(min = 1, max = 253))]
    pub kind: String,
    /// Name of the object.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Namespace of the object.
    pub namespace: Option<String>,
    /// UID of the object.
    pub uid: Option<String>,
}

/// The counts.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupRestoreStatisticsStatus {
    /// Runs by outcome, including those no longer in the history.
    #[serde(default)]
    pub statistics: Counts,
    /// Runs that were counted and are still in the history.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub counted: Vec<String>,
    /// When a count last changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_update_time: Option<Time>,
}

/// Runs by outcome.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Counts {
    /// All runs.
    #[serde(default)]
    pub total: i64,
    /// Running now.
    #[serde(default)]
    pub in_progress: i64,
    /// Succeeded, or had nothing to copy.
    #[serde(default)]
    pub completed: i64,
    /// Failed.
    #[serde(default)]
    pub failed: i64,
    /// Canceled.
    #[serde(default)]
    pub canceled: i64,
    /// Ended with another outcome.
    #[serde(default)]
    pub unknown: i64,
}
