//! The decisions of Ramen.
//!
//! On the hub, [`drpc`] decides where an application runs and tells both clusters through their VRGs; [`policy`] and
//! [`cluster`] find out what the clusters can do. On each cluster, [`vrg`] brings the volumes into the state that was asked for.
//!
//! Applications of one global group agree three times: their DRPCs on the action (`drpc::consensus`), their VRGs on the state, and
//! then that no PVC is in use (both in `vrg::global`).

pub mod access;
pub mod cidrs;
pub mod cluster;
pub mod cluster_config;
pub mod crds;
pub mod drpc;
pub mod fence;
pub mod group;
pub mod hub_copy;
pub mod kinds;
pub mod lateness;
pub mod migrate;
pub mod peer_classes;
pub mod permission;
pub mod policy;
pub mod rebuild;
pub mod recipe;
mod report;
pub mod stored;
pub mod superseded;
pub mod test;
pub mod vrg;

use farshore_common::hub::epoch_in;
use farshore_common::meta::path;
use farshore_common::object::{Object, finalizers};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;

/// A VRG's epoch; 0 for one that no hub of ours has written.
pub fn epoch(of: &ObjectMeta) -> i64 {
    epoch_in(of, farshore_ramen_api::meta::annotations::EPOCH)
}

/// An object's finalizers, with or without this one.
fn with_finalizer(of: &dyn Object, finalizer: &str, wanted: bool) -> Value {
    let others = finalizers(of).into_iter().filter(|f| *f != finalizer);
    others.chain(wanted.then_some(finalizer)).collect()
}

/// Of two objects that compete, the older one wins. Their names break a tie.
fn is_older(one: &ObjectMeta, other: &ObjectMeta) -> bool {
    (&one.creation_timestamp, path(one)) < (&other.creation_timestamp, path(other))
}
