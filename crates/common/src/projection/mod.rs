//! Pods, nodes and PVCs, with only the fields that the engines judge. The fields have Kubernetes' names, and an absent one
//! is empty.

mod claim;
mod node;
mod pod;

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use serde::Deserialize;

pub use claim::{Claim, ClaimSpec, ClaimStatus};
pub use node::{Node, NodeInfo, NodeSpec, NodeStatus};
pub use pod::{
    Container, ContainerState, ContainerStatus, Mount, Pod, PodSpec, PodStatus, Port, StateDetails,
    Volume,
};

/// Amounts, by the name of their resource.
pub type Quantities = BTreeMap<String, Quantity>;

/// What a container, a pod or a PVC asks for.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Resources {
    pub requests: Quantities,
    pub limits: Quantities,
}

/// A condition of a pod or a node.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Condition {
    #[serde(rename = "type")]
    pub type_: String,
    pub status: String,
    pub reason: String,
    pub message: String,
}

fn condition<'a>(all: &'a [Condition], type_: &str, status: &str) -> Option<&'a Condition> {
    all.iter()
        .find(|it| it.type_ == type_ && it.status == status)
}

/// One amount in thousandths, if it is stated.
pub fn millis(all: &Quantities, resource: &str) -> Option<i128> {
    crate::quantity::millis(&all.get(resource)?.0)
}
