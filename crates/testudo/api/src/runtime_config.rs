//! OperatorRuntimeConfig: limits and intervals, changed without a restart.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Timeouts and intervals of the operator. Durations have the form 90s or 2h and range from 1s to 24h.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "testudo.softcdata.com",
    version = "v1",
    kind = "OperatorRuntimeConfig",
    plural = "operatorruntimeconfigs",
    namespaced,
    shortname = "orc",
    validation = ("self.metadata.name == 'default'", "the OperatorRuntimeConfig must be named default"),
    status = "OperatorRuntimeConfigStatus",
    derive = "PartialEq",
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].status"),
    printcolumn(name = "Invalid", type_ = "string", json_path = ".status.conditions[?(@.type=='Invalid')].status"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct OperatorRuntimeConfigSpec {
    /// inProgressMaxWait (2h), unknownMaxWait (10m).
    #[serde(default)]
    #[schemars(schema_with = "super::velero::opaque")]
    pub backup: Option<Value>,
    /// inProgressMaxWait (1h), podVolumeRestorePendingMaxWait (10m).
    #[serde(default)]
    #[schemars(schema_with = "super::velero::opaque")]
    pub restore: Option<Value>,
    /// defaultTimeoutMinutes (60), stepRunningRequeue (5s), defaultRetryInterval (5s), retentionDays (30).
    #[serde(default)]
    #[schemars(schema_with = "super::velero::opaque")]
    pub operation: Option<Value>,
    /// steadyRequeue (1m).
    #[serde(default)]
    #[schemars(schema_with = "super::velero::opaque")]
    pub instance: Option<Value>,
    /// historyRetention (20).
    #[serde(default)]
    #[schemars(schema_with = "super::velero::opaque")]
    pub sync: Option<Value>,
    /// requeueInterval (10s).
    #[serde(default)]
    #[schemars(schema_with = "super::velero::opaque")]
    pub storage: Option<Value>,
    /// reconcileInterval (1m).
    #[serde(default)]
    #[schemars(schema_with = "super::velero::opaque")]
    pub cluster: Option<Value>,
    /// The same as `backup`.
    #[serde(default)]
    #[schemars(schema_with = "super::velero::opaque")]
    pub backup_runtime: Option<Value>,
    /// The same as `restore`.
    #[serde(default)]
    #[schemars(schema_with = "super::velero::opaque")]
    pub restore_runtime: Option<Value>,
    /// The same as `operation`.
    #[serde(default)]
    #[schemars(schema_with = "super::velero::opaque")]
    pub operation_runtime: Option<Value>,
    /// The same as `instance`.
    #[serde(default)]
    #[schemars(schema_with = "super::velero::opaque")]
    pub instance_runtime: Option<Value>,
    /// The same as `sync`.
    #[serde(default)]
    #[schemars(schema_with = "super::velero::opaque")]
    pub sync_runtime: Option<Value>,
    /// The same as `storage`.
    #[serde(default)]
    #[schemars(schema_with = "super::velero::opaque")]
    pub storage_runtime: Option<Value>,
    /// The same as `cluster`.
    #[serde(default)]
    #[schemars(schema_with = "super::velero::opaque")]
    pub cluster_runtime: Option<Value>,
}

/// Whether the settings are in effect.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct OperatorRuntimeConfigStatus {
    /// The last valid spec. It stays in effect while the current one is invalid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "super::velero::opaque")]
    pub active: Option<Value>,
    /// Ready and Invalid. SettingsIgnored lists settings that have no effect.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}
