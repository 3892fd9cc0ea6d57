//! Kinds of the first generation. They can be stored, so that old manifests apply; nothing acts on them.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Deprecated and has no effect. Use a DisasterPolicy of type AutoBackup.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "testudo.softcdata.com",
    version = "v1",
    kind = "BackupPolicy",
    plural = "backuppolicies",
    namespaced,
    status = "LegacyStatus",
    deprecated = "BackupPolicy is deprecated and has no effect; use a DisasterPolicy of type AutoBackup",
    derive = "PartialEq",
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct BackupPolicySpec {
    /// Cron expression.
    pub schedule: String,
    /// Beginning of the schedule.
    pub start_time: Option<Time>,
    /// How long backups were kept.
    pub ttl: Option<String>,
}

/// Deprecated and has no effect. Use a DisasterInstance.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "testudo.softcdata.com",
    version = "v1",
    kind = "DisasterBackup",
    plural = "disasterbackups",
    namespaced,
    status = "LegacyStatus",
    deprecated = "DisasterBackup is deprecated and protects nothing; use a DisasterInstance",
    derive = "PartialEq",
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct DisasterBackupSpec {
    /// The DisasterConfig.
    pub disaster_config: String,
    /// Namespace on the source.
    pub namespace: Option<String>,
    /// Selects objects in that namespace.
    #[serde(default)]
    #[schemars(schema_with = "super::velero::opaque")]
    pub label_selector: Option<Value>,
    /// Namespace on the target.
    pub new_namespace: Option<String>,
    /// StorageClass on the target.
    pub new_storage_name: Option<String>,
}

/// Deprecated and has no effect. Use a DisasterOperation.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "testudo.softcdata.com",
    version = "v1",
    kind = "DisasterJob",
    plural = "disasterjobs",
    namespaced,
    status = "LegacyStatus",
    deprecated = "DisasterJob is deprecated and is not run; use a DisasterOperation",
    derive = "PartialEq",
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct DisasterJobSpec {
    /// The DisasterBackup.
    pub disaster_backup: String,
    /// When the job ran.
    pub schedule_type: Option<String>,
    /// What the job copied.
    pub sync_type: Option<String>,
}

/// The operator does not write this status.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-preserve-unknown-fields" = true))]
pub struct LegacyStatus {
    /// The last phase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
}
