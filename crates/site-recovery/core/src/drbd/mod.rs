//! DRBD on one node: its configuration, its state, and the decisions of the node agent.

pub mod budget;
pub mod history;
pub(crate) mod hold;
pub mod link_test;
pub mod model;
pub mod node;
pub mod node_move;
pub mod node_report;
pub mod options;
pub(crate) mod point_due;
pub(crate) mod release;
pub mod res_file;
pub mod restore;
pub mod skew;
pub mod sync;
pub(crate) mod term;
pub mod tls;
pub(crate) mod verification;

use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::conditions::resource as resource_condition;
use farshore_site_recovery_api::drbd::Role;
use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

/// Reason of a condition of a DRBDResource: a PVC that was in use is gone.
pub const VOLUME_LOST: &str = "VolumeLost";

/// Condition of a DRBDResource, only while it is True: its disks are on their drained node for the time of a failover.
pub(crate) const REATTACHED: &str = "Reattached";

/// The longest time until a side notices that it has lost its peer.
pub(crate) fn time_to_notice(resource: &DRBDResource) -> SignedDuration {
    // DRBD 8.4 skips one ping on a connection that has just had data. Two seconds are for rounding.
    let net = &resource.spec.net;
    let seconds =
        2 * i64::from(net.ping_interval_seconds) + i64::from(net.ping_timeout_tenths) / 10 + 2;
    SignedDuration::from_secs(seconds)
}

/// Whether the agent reports that strict mode suspends the VM's I/O.
pub(crate) fn is_suspended(resource: &DRBDResource) -> bool {
    let mut all = resource.status.iter().flat_map(|s| &s.conditions);
    all.any(|c| {
        c.type_ == resource_condition::STRICT_MODE && c.reason == resource_condition::SUSPENDED
    })
}

/// Whether a side was promoted at its current epoch. It is still the primary while DRBD is down there.
pub(crate) fn is_promoted(resource: &DRBDResource) -> bool {
    let carried_out = resource.status.as_ref().and_then(|s| s.role_epoch);
    resource.spec.role == Role::Primary && carried_out >= Some(resource.spec.role_epoch)
}

/// Whether the anchor of a side has left its cordoned node.
pub(crate) fn is_drained(resource: &DRBDResource) -> bool {
    let mut all = resource.status.iter().flat_map(|s| &s.conditions);
    all.any(|c| c.reason == resource_condition::NODE_DRAINED)
}

/// The same, or it is back only for a failover. The node may be rebooted at any time.
pub(crate) fn is_on_drained_node(resource: &DRBDResource) -> bool {
    let mut all = resource.status.iter().flat_map(|s| &s.conditions);
    all.any(|c| c.type_ == REATTACHED) || is_drained(resource)
}

/// What placement reports of a primary whose disks are released from their node. A new epoch overrules it.
pub(crate) fn released(resource: &DRBDResource) -> Option<&Condition> {
    let all = &resource.status.as_ref()?.conditions;
    farshore_common::conditions::get(all, resource_condition::RELEASED)
        .filter(|_| is_promoted(resource))
}

/// Whether the agent reports that nothing is left of the disks that the spec has lost.
pub(crate) fn has_released_disks(resource: &DRBDResource) -> bool {
    let is_wanted = |index: i32| resource.spec.all_volumes().any(|v| v.index == index);
    resource.status.as_ref().is_some_and(|status| {
        // An agent that cannot read its kernel reports no disks, and no role.
        status.observed_generation == resource.metadata.generation
            && status.joining.as_ref().is_none_or(|v| is_wanted(v.index))
            && status.role != Some(Role::Unknown)
    })
}

/// What placement says of a DRBDResource of which a volume is gone.
pub(crate) fn volume_lost(resource: &DRBDResource) -> Option<&Condition> {
    let status = resource.status.as_ref()?;
    let mut volumes = [
        resource_condition::BACKING_READY,
        resource_condition::METADATA_READY,
    ]
    .into_iter()
    .filter_map(|type_| farshore_common::conditions::get(&status.conditions, type_));
    volumes.find(|c| c.status == "False" && c.reason == VOLUME_LOST)
}

/// What a site reports of a DRBD device that would stay open after its VM has stopped.
pub(crate) fn device_held(resource: &DRBDResource) -> Option<&Condition> {
    let all = &resource.status.as_ref()?.conditions;
    farshore_common::conditions::get(all, resource_condition::DISK_HELD)
        .filter(|c| c.reason == resource_condition::DEVICE_HELD)
        .or_else(|| farshore_common::conditions::get(all, resource_condition::FRONTEND_IN_USE))
}

/// The ports in the status of a ProtectionRequest, or in the spec of a DRBDResource.
pub fn ports_of(holder: &serde_json::Value) -> impl Iterator<Item = i32> {
    let volumes = farshore_common::object::items(&holder["volumes"]).chain([&holder["joining"]]);
    volumes.filter_map(|volume| volume["port"].as_i64()?.try_into().ok())
}
