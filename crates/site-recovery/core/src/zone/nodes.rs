//! The nodes of a workload cluster, as their agents report them.

use farshore_common::{object, projection};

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
    /// Its operating system, as in `status.nodeInfo.osImage`.
    pub os_image: String,
    /// The report of its agent, while that renews its Lease.
    pub report: Option<NodeReport>,
}

impl Node {
    /// A Node object, without the report.
    pub fn of(node: &projection::Node) -> Self {
        let internal = node
            .status
            .addresses
            .iter()
            .find(|a| a.type_ == "InternalIP");
        Self {
            name: object::name(node).into(),
            ready: node.is_ready(),
            internal_ip: internal.map(|a| a.address.clone()),
            os_image: node.status.node_info.os_image.clone(),
            report: None,
        }
    }

    /// Whether its agent runs and has no DRBD module.
    pub fn lacks_module(&self) -> bool {
        self.report.as_ref().is_some_and(|r| r.module.is_none())
    }
}
