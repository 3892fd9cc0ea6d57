//! The kinds of Ramen: regional disaster recovery over a storage system's own replication.

#![allow(
    clippy::duplicated_attributes,
    reason = "each printer column is an attribute of its own"
)]

#[macro_use]
extern crate farshore_common;

pub mod action;
pub mod cluster;
pub mod conditions;
pub mod config;
pub mod crds;
pub mod drpc;
pub mod global_group;
pub mod hub_copy;
pub mod inventory;
pub mod kube_objects;
pub mod meta;
mod outcome;
pub mod policy;
pub mod recipe;
pub mod test;
mod upstream_fields;
pub mod volsync;
pub mod vrg;

pub use cluster::{DRCluster, DRClusterConfig, MaintenanceMode};
pub use drpc::DRPlacementControl;
pub use global_group::DRGlobalGroup;
pub use policy::DRPolicy;
pub use test::DRTest;
pub use vrg::{ProtectedVolumeReplicationGroupList, VolumeReplicationGroup};

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// API group of every kind.
pub const GROUP: &str = "ramendr.openshift.io";
/// Their `apiVersion`.
pub const API_VERSION: &str = "ramendr.openshift.io/v1alpha1";

string_enum! {
    /// A failover or a relocation.
    pub enum Action { Failover = "Failover", Relocate = "Relocate" }
}

/// An object that is stored as written and not interpreted.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Opaque(pub serde_json::Map<String, serde_json::Value>);

impl JsonSchema for Opaque {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Opaque".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": "object", "x-kubernetes-preserve-unknown-fields": true})
    }
}
