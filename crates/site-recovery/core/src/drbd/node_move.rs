//! The annotation `node-move` of a DRBDResource: how far a replica is on its way to another node of its site. The manager
//! writes all of it but `up_to_date_at`. It is on the site, so a rebuilt hub finishes the move.

use std::collections::BTreeSet;

use farshore_common::meta;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::meta::finalizers;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// Its key.
pub const ANNOTATION: &str = "siterecovery.trilio.io/node-move";
/// A request's condition that is True while a replica moves, and False while its move waits to begin. Also a reason of `Protected`.
pub const MOVING_NODE: &str = "MovingNode";

/// One move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeMove {
    /// The cluster of the replica that moves.
    pub cluster: String,
    /// The node that it leaves.
    pub from: Place,
    /// Its next node.
    pub to: Place,
    /// How far it is.
    pub stage: Stage,
    /// When that stage began.
    pub since: Timestamp,
    /// Whether this is the way back from a move that failed or was cancelled.
    #[serde(default)]
    pub rolls_back: bool,
    /// The role epoch at which the agent of the old node took the disks down as Primary and UpToDate. DRBD's metadata does not
    /// show that, and without it the next node could not promote them before it has reached its peer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub up_to_date_at: Option<i64>,
    /// The PersistentVolumes whose reclaim policy is Retain, in place of Delete, until the resync has ended.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub retained: BTreeSet<String>,
}

/// A node, as a binding records it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// Its name.
    pub node: String,
    /// Its label `kubernetes.io/hostname`.
    pub hostname: String,
    /// Its replication address.
    pub address: String,
}

/// Claims that move pass the first three stages, which their own DRBDResource records. A standby that is recreated passes
/// the last two, which its peer records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// The VM stops, if it runs on this side.
    Stopping,
    /// The old node releases the disks, and the new one attaches them.
    Reattaching,
    /// The VM starts again.
    Starting,
    /// The standby's DRBDResource and claims are deleted.
    Discarding,
    /// The new standby receives every block.
    Resyncing,
}

impl NodeMove {
    /// The move that a resource records.
    pub fn of(resource: &DRBDResource) -> Option<Self> {
        serde_json::from_str(meta::entry(&resource.metadata.annotations, ANNOTATION)?).ok()
    }

    /// The way back, from this stage on.
    pub(crate) fn reversed(&self, stage: Stage, since: Timestamp) -> Self {
        Self {
            from: self.to.clone(),
            to: self.from.clone(),
            stage,
            since,
            rolls_back: true,
            ..self.clone()
        }
    }
}

/// The next node of a resource that has to leave its present one now.
pub fn destination(resource: &DRBDResource) -> Option<Place> {
    let record = NodeMove::of(resource).filter(|it| it.stage == Stage::Reattaching)?;
    Some(record.to).filter(|to| resource.spec.node_name.as_ref() != Some(&to.node))
}

/// The same, once the present node has released the disks. Its agent holds a finalizer for as long as DRBD may use them.
pub fn released_for(resource: &DRBDResource) -> Option<Place> {
    if meta::has_finalizer(&resource.metadata, finalizers::DRBD_TEARDOWN) {
        return None;
    }
    destination(resource)
}
