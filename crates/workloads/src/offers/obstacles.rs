//! What you have to fix by hand before a lost site's workloads can start. No offer does that.

use crate::board::outages::Outage;
use crate::lost_site::{Advice, Blocked, CordonedNode};
use crate::response_types;

response_types! {
    /// What keeps the workloads of a lost cluster from starting.
    pub struct Obstacles {
        /// The lost cluster's name.
        pub id: String,
        /// Uncordon these first.
        pub cordoned_nodes: Vec<CordonedNode>,
        /// Without those whose recovery has this cause as its `blocker`.
        pub blocked: Vec<Blocked>,
    }
}

impl Obstacles {
    /// None if there is nothing to fix.
    pub(super) fn new(outage: &Outage, advice: Advice) -> Option<Self> {
        let (cordoned_nodes, mut blocked) = (advice.cordoned_nodes, advice.blocked);
        blocked.retain(|workload| {
            let mut recoveries = outage.recoveries.iter();
            !recoveries.any(|recovery| recovery.blocker.as_ref() == Some(&workload.cause))
        });
        if cordoned_nodes.is_empty() && blocked.is_empty() {
            return None;
        }
        Some(Self {
            id: outage.id.clone(),
            cordoned_nodes,
            blocked,
        })
    }
}
