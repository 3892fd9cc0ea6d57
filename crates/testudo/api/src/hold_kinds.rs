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
    /// The fields that stop its pods, for a kind that cannot scale to zero. A failover or drill restores their original
    /// values. The replicas are then not changed, and only give the number of pods that must be ready.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub fields: Vec<HoldField>,
}

/// A field, label or annotation that keeps an operator from running pods.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct HoldField {
    /// A JSON pointer outside any list, such as `/spec/paused`. Write `/` in a key as `~1`:
    /// `/metadata/annotations/cnpg.io~1hibernation`.
    #[schemars(
        length(max = 512),
        regex(
            pattern = r"^/(spec(/[A-Za-z_][A-Za-z0-9_.~-]*)+|metadata/(annotations|labels)/[A-Za-z0-9_.~-]+)$"
        )
    )]
    pub path: String,
    /// Its value while the object is stopped, as in a modifier rule: `"true"` is a boolean, except in a label or
    /// annotation. It cannot be an object.
    #[schemars(length(max = 253), regex(pattern = r"^([^{\s].*)?$"))]
    pub value: String,
    /// Marks a field that makes the operator ignore the object. It is set on the standby, and not to stop the source.
    /// At least one field must not have it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standby_only: bool,
}
