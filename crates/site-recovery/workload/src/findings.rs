//! What placement's background tasks have found, for its reconciles to read.

use std::collections::{BTreeMap, BTreeSet};

use farshore_site_recovery_core::drbd::node_report::NodeReport;
use farshore_site_recovery_core::placement::{AgentState, Node, UserKind};
use tokio::time::Instant;

/// Namespace and name of a DRBDResource.
pub type Key = (String, String);

/// It starts empty, which means that nothing is known.
#[derive(Default)]
pub struct Findings {
    /// By node, for the nodes that hold resources.
    pub agents: BTreeMap<String, AgentState>,
    /// The same nodes, as they were last polled.
    pub nodes: BTreeMap<String, Option<Node>>,
    /// The report of each node's agent, and when it was read.
    pub reports: BTreeMap<String, (Instant, Option<NodeReport>)>,
    /// The pods and instances that were seen to use the PVCs of each resource.
    pub users: BTreeMap<Key, BTreeSet<(UserKind, String)>>,
}
