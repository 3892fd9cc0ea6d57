//! What is read before a change of a ProtectionRequest is answered.

use farshore_common::Seen;
use farshore_site_recovery_api::{
    DRBDReplicationPolicy, ProtectionGroup, ProtectionRequest, ProtectionZone,
};
use serde_json::Value;

use super::OwnIdentities;

/// What the answers depend on. Creation: zone, requests, VM, and policies for a warning. A changed
/// `sourceCluster`: zone, failover, and for the members of a group in need also requests and groups.
/// Deletion: zone, groups, failover.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The product on the hub.
    pub ours: OwnIdentities,
    /// The zone of the namespace.
    pub zone: Seen<ProtectionZone>,
    /// Its policies.
    pub policies: Seen<Vec<DRBDReplicationPolicy>>,
    /// Its ProtectionRequests; for a creation, those for the same VM are enough.
    pub requests: Seen<Vec<ProtectionRequest>>,
    /// Its ProtectionGroups.
    pub groups: Seen<Vec<ProtectionGroup>>,
    /// The FailoverRequest that may move a group of this request now, as `group::hub::locked_by` finds it
    /// in what was read live: a lock that was taken a moment ago counts.
    pub failover: Seen<String>,
    /// The VirtualMachine on the source cluster.
    pub vm: Seen<Value>,
}
