//! Fields of Softcdata's CRDs that release 0.1.0 lacked or spelled differently. See [`crate::extension`] for why they are apart.

use k8s_openapi::api::core::v1::TypedLocalObjectReference;
use kube::Resource;
use kube::core::ObjectMeta;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::velero::opaque;
use crate::{AppBackup, AppRestore, OperatorRuntimeConfig};

/// An OperatorRuntimeConfig's sections, under either name.
#[derive(Resource, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[resource(inherit = OperatorRuntimeConfig)]
pub struct RuntimeSections {
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub spec: Value,
}

/// The schema of the added names.
#[derive(JsonSchema)]
#[serde(rename_all = "camelCase")]
#[allow(dead_code, reason = "they are read as `RuntimeSections`")]
pub(crate) struct RuntimeSectionNames {
    /// The same as `backup`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "opaque")]
    backup_runtime: Option<Value>,
    /// The same as `restore`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "opaque")]
    restore_runtime: Option<Value>,
    /// The same as `operation`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "opaque")]
    operation_runtime: Option<Value>,
    /// The same as `instance`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "opaque")]
    instance_runtime: Option<Value>,
    /// The same as `sync`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "opaque")]
    sync_runtime: Option<Value>,
    /// The same as `storage`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "opaque")]
    storage_runtime: Option<Value>,
    /// The same as `cluster`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "opaque")]
    cluster_runtime: Option<Value>,
}

/// An AppBackup, read for its added fields alone.
#[derive(Resource, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[resource(inherit = AppBackup)]
pub struct BackupSettings {
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub spec: WithTemplate<BackupTemplateFields>,
}

/// An AppRestore, read for its added fields alone.
#[derive(Resource, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[resource(inherit = AppRestore)]
pub struct RestoreSettings {
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub spec: WithTemplate<RestoreTemplateFields>,
}

/// A spec that embeds one of Velero's.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct WithTemplate<T: Default> {
    #[serde(default)]
    pub template: T,
}

/// The added fields of a Backup's spec.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupTemplateFields {
    /// Deprecated by Velero. If true, it is taken as defaultVolumesToFsBackup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_volumes_to_restic: Option<bool>,
}

/// The added fields of a Restore's spec.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreTemplateFields {
    /// A ConfigMap of resource modifiers in Velero's namespace. It is used if the AppRestore has no rules of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resource_modifier: Option<TypedLocalObjectReference>,
    /// A Velero Schedule. Without backupName, its newest completed backup is restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule_name: Option<String>,
}
