//! The fields that a DisasterInstance's spec has gained since release 0.1.0. See [`crate::extension`] for why they are apart.

use kube::core::ObjectMeta;
use kube::{KubeSchema, Resource};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::DisasterInstance;

/// A DisasterInstance, read for these fields alone.
#[derive(Resource, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[resource(inherit = DisasterInstance)]
pub struct InstanceSettings {
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub spec: InstanceSettingsSpec,
}

/// The added fields.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct InstanceSettingsSpec {
    /// Deletes an object on the standby when it is deleted on the primary. Only objects that a sync has created are
    /// deleted and, after a failover, their originals. A PVC or a namespace never is.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub propagate_deletions: bool,
    /// Custom resources that are treated as workloads: kept stopped on the standby, and stopped and started by a
    /// failover. Some operators delete the PVCs of replicas that are scaled away. Check yours before you list its kind.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub hold_kinds: Vec<HoldKind>,
}

/// A namespaced custom resource whose operator runs pods.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct HoldKind {
    /// The name of its CustomResourceDefinition, such as `databases.example.com`.
    #[schemars(length(max = 253), regex(pattern = r"^[a-z0-9-]+(\.[a-z0-9-]+){2,}$"))]
    pub resource: String,
    /// The field with the number of replicas, such as `.spec.size`. By default, that of its scale subresource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = r"^\.spec(\.[A-Za-z0-9_-]+)+$"))]
    pub replicas_path: Option<String>,
}
