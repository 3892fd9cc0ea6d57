//! The decisions of Ramen (S4).
//!
//! On the hub, [`drpc`] decides where an application runs and tells both clusters through their VRGs; [`policy`] and
//! [`cluster`] find out what the clusters can do. On each cluster, [`vrg`] brings the volumes into the state that was asked for.
//!
//! Applications of one global group agree three times: their DRPCs on the action (`drpc::gate`), their VRGs on the state, and
//! then that no PVC is in use (both in `vrg::global`).

pub mod cluster;
pub mod drpc;
pub mod group;
pub mod kinds;
pub mod peer_classes;
pub mod policy;
mod report;
pub mod stored;
pub mod vrg;
mod write;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
pub use write::Write;

/// A label; empty if it is absent.
pub fn label<'a>(of: &'a ObjectMeta, key: &str) -> &'a str {
    of.labels
        .as_ref()
        .and_then(|all| all.get(key))
        .map_or("", String::as_str)
}

/// An annotation; empty if it is absent.
pub fn annotation<'a>(of: &'a ObjectMeta, key: &str) -> &'a str {
    of.annotations
        .as_ref()
        .and_then(|all| all.get(key))
        .map_or("", String::as_str)
}

/// Namespace and name.
pub fn place(of: &ObjectMeta) -> (&str, &str) {
    (
        of.namespace.as_deref().unwrap_or_default(),
        of.name.as_deref().unwrap_or_default(),
    )
}

/// `namespace/name`.
pub fn path(of: &ObjectMeta) -> String {
    let (namespace, name) = place(of);
    format!("{namespace}/{name}")
}

/// A VRG's epoch; 0 for one that no hub of ours has written.
pub fn epoch(of: &ObjectMeta) -> i64 {
    annotation(of, farshore_ramen_api::meta::annotations::EPOCH)
        .parse()
        .unwrap_or(0)
}
