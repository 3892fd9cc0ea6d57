//! The nodes of a workload cluster, as their agents report them.

use farshore_common::object::{items, text};
use serde_json::Value;

use crate::drbd::node_report::NodeReport;

/// A node.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Node {
    /// Its name.
    pub name: String,
    /// Whether it is Ready.
    pub ready: bool,
    /// Its first InternalIP.
    pub internal_ip: Option<String>,
    /// The report of its agent, while that renews its Lease.
    pub report: Option<NodeReport>,
}

impl Node {
    /// A Node object, without the report.
    pub fn of(node: &Value) -> Self {
        let status = &node["status"];
        let internal = items(&status["addresses"]).find(|a| a["type"] == "InternalIP");
        Self {
            name: text(&node["metadata"]["name"]).into(),
            ready: items(&status["conditions"])
                .any(|c| c["type"] == "Ready" && c["status"] == "True"),
            internal_ip: internal.map(|a| text(&a["address"]).into()),
            report: None,
        }
    }

    /// Whether its agent runs and has no DRBD module.
    pub fn lacks_module(&self) -> bool {
        self.report.as_ref().is_some_and(|r| r.module.is_none())
    }
}
