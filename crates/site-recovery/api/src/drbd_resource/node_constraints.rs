//! A DRBDResource's `spec.nodeConstraints`, which the zone manager writes.

use std::borrow::Cow;
use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{NodeAffinity, PodAffinityTerm, Toleration};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// The scheduling constraints of a VM. A DRBDResource carries them, because its node is chosen before the standby
/// VM exists.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Constraints {
    /// Labels that the node must have.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,
    /// Labels that KubeVirt derives from the VM: true if the node must have one, false if it must not.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub capabilities: BTreeMap<String, bool>,
    /// Required and preferred node affinity.
    #[schemars(with = "Option<Opaque>")]
    pub node_affinity: Option<NodeAffinity>,
    /// Required pod anti-affinity.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<Opaque>")]
    pub anti_affinity: Vec<PodAffinityTerm>,
    /// Labels of the launcher pod, which the anti-affinity of other VMs selects.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Taints that the node may have.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<Opaque>")]
    pub tolerations: Vec<Toleration>,
    /// The least that the launcher pod requests, as quantities by resource name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub requests: BTreeMap<String, String>,
}

/// The schema of a part of a VM that KubeVirt has validated. Kubernetes' own would double the size of the CRD.
struct Opaque;

impl JsonSchema for Opaque {
    fn schema_name() -> Cow<'static, str> {
        "Opaque".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": "object", "x-kubernetes-preserve-unknown-fields": true})
    }
}
