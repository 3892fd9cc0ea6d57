use k8s_openapi::api::core::v1::{NodeAddress, NodeSelectorTerm, Taint};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;

use super::{Condition, Quantities, condition};
use crate::object::{Metadata, Object, labels, name};
use crate::scheduling;

/// A Node.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Node {
    pub metadata: ObjectMeta,
    pub spec: NodeSpec,
    pub status: NodeStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct NodeSpec {
    pub taints: Vec<Taint>,
    pub unschedulable: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct NodeStatus {
    pub addresses: Vec<NodeAddress>,
    pub allocatable: Quantities,
    pub conditions: Vec<Condition>,
    pub node_info: NodeInfo,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct NodeInfo {
    pub os_image: String,
}

impl Node {
    pub fn is_ready(&self) -> bool {
        condition(&self.status.conditions, "Ready", "True").is_some()
    }

    /// Whether it matches one of these terms.
    pub fn matches(&self, terms: &[NodeSelectorTerm]) -> bool {
        scheduling::matches(terms, name(self), &labels(self))
    }
}

impl Object for Node {
    fn metadata(&self) -> Metadata<'_> {
        Metadata::Typed(&self.metadata)
    }

    fn phase(&self) -> &str {
        ""
    }
}
