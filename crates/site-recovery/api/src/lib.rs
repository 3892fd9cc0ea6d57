//! The custom resources of Site Recovery as Rust types, with the names of their labels, annotations, finalizers,
//! taints, conditions and reasons.

#![allow(
    clippy::duplicated_attributes,
    reason = "each printer column is an attribute of its own"
)]

#[macro_use]
extern crate farshore_common;

pub mod conditions;
pub mod crds;
pub mod drbd;
pub mod drbd_resource;
pub mod drbd_volume;
pub mod failover_request;
pub mod forecast;
pub mod meta;
pub mod names;
mod outcome;
pub mod protection_group;
pub mod protection_request;
pub mod recovery_points;
pub mod replication_group_status;
pub mod replication_policy;
pub mod restore;
pub mod restore_request;
mod reviewed;
pub mod rpo_event;
pub mod rule;
pub mod test_failover;
pub mod witness;
pub mod zone;
pub mod zone_settings;

pub use drbd_resource::DRBDResource;
pub use drbd_volume::DRBDVolume;
pub use failover_request::FailoverRequest;
pub use farshore_common::LocalRef;
pub use protection_group::ProtectionGroup;
pub use protection_request::ProtectionRequest;
pub use replication_group_status::ReplicationGroupStatus;
pub use replication_policy::DRBDReplicationPolicy;
pub use restore_request::RestoreRequest;
pub use rpo_event::RPOEvent;
pub use test_failover::TestFailover;
pub use zone::ProtectionZone;

use farshore_common::object::{self, Object};
use serde::{Deserialize, Serialize};

/// API group of every Site Recovery kind but DRBDVolume.
pub const GROUP: &str = "siterecovery.trilio.io";
/// API group of the storage kind DRBDVolume.
pub const STORAGE_GROUP: &str = "drbd.io";
/// The one served version.
pub const VERSION: &str = "v1alpha1";

/// A virtual machine by namespace and name.
#[derive(
    Clone,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    schemars::JsonSchema,
)]
pub struct VmRef {
    /// Namespace of the VirtualMachine.
    #[schemars(length(min = 1))]
    pub namespace: String,
    /// Name of the VirtualMachine.
    #[schemars(length(min = 1))]
    pub name: String,
}

impl VmRef {
    /// The VM with this namespace and name.
    pub fn new(namespace: &str, name: &str) -> Self {
        Self {
            namespace: namespace.into(),
            name: name.into(),
        }
    }

    /// Of a VirtualMachine or its instance.
    pub fn of(object: &dyn Object) -> Self {
        Self::new(object::namespace(object), object::name(object))
    }
}

impl std::fmt::Display for VmRef {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}
