//! A DRBDResource's `spec.nodeMove`: how far a replica is on its way to another node of its site. The manager writes all of it
//! but `upToDateAt`, which is the agent's. It is on the site, so a rebuilt hub finishes the move.

use std::collections::BTreeSet;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::DRBDResource;

/// One move.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
    #[schemars(with = "Time")]
    pub since: Timestamp,
    /// Whether this is the way back from a move that failed or was cancelled.
    #[serde(default)]
    pub rolls_back: bool,
    /// The role epoch at which the agent of the old node took the disks down as Primary and UpToDate. DRBD's metadata does not
    /// show that, and without it the next node could not promote them before it has reached its peer.
    pub up_to_date_at: Option<i64>,
    /// The PersistentVolumes whose reclaim policy is Retain, in place of Delete, until the resync has ended.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[schemars(with = "Vec<String>")]
    pub retained: BTreeSet<String>,
}

/// A node, as a binding records it.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
        resource.spec.node_move.as_deref().cloned()
    }

    /// The way back, from this stage on.
    pub fn reversed(&self, stage: Stage, since: Timestamp) -> Self {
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
