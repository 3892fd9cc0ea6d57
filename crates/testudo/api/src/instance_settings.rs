//! The kinds that a DisasterInstance treats as workloads.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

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
