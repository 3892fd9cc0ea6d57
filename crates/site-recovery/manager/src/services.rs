//! Which VMs a Service selects. A namespace may have a thousand of each, so a Service is decoded once.

use std::collections::BTreeMap;

use farshore_common::inventory::Inventory;
use farshore_common::object;
use kube::core::{Selector, SelectorExt};
use serde::Deserialize;
use serde_json::Value;

/// A Service, read for its selector.
#[derive(Clone, Deserialize)]
#[serde(from = "Value")]
pub(crate) struct Selecting {
    pub name: String,
    pub is_load_balancer: bool,
    selector: Option<Selector>,
}

impl From<Value> for Selecting {
    fn from(service: Value) -> Self {
        Self {
            name: object::name(&service).into(),
            is_load_balancer: service["spec"]["type"] == "LoadBalancer",
            selector: Inventory::selector(&service),
        }
    }
}

impl Selecting {
    /// Whether it selects a VM with these [`Inventory::pod_labels`].
    pub fn selects(&self, pod_labels: &BTreeMap<String, String>) -> bool {
        (self.selector.as_ref()).is_some_and(|it| it.matches(pod_labels))
    }
}
