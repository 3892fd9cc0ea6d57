//! Reasons of the conditions that placement writes.

/// A node is bound.
pub const BOUND: &str = "Bound";
/// No node can be bound now.
pub const NODE_NOT_READY: &str = "NodeNotReady";
/// The resource is of another cluster.
pub const UNKNOWN_CLUSTER: &str = "UnknownCluster";
/// The volumes are attached to the node.
pub const ATTACHED: &str = "Attached";
/// All is there.
pub const READY: &str = "Ready";
/// It is being made.
pub const PROVISIONING: &str = "Provisioning";
/// No node yet, so nothing to make.
pub const NODE_NOT_BOUND: &str = "NodeNotBound";
/// The PVC of the VM's disk does not exist.
pub const PVC_NOT_FOUND: &str = "PVCNotFound";
pub use crate::drbd::VOLUME_LOST;
/// A PVC is smaller than what it shall hold.
pub const VOLUME_TOO_SMALL: &str = "VolumeTooSmall";
/// A PVC is being enlarged to what it shall hold.
pub const VOLUME_GROWING: &str = "VolumeGrowing";
/// A PVC has another volume mode than its volume.
pub const UNSUPPORTED_VOLUME_TYPE: &str = "UnsupportedVolumeType";
/// A PVC is being deleted.
pub const VOLUME_TERMINATING: &str = "VolumeTerminating";
/// A PVC of the wanted name belongs to somebody else.
pub const VOLUME_NOT_OURS: &str = "VolumeNotOurs";
/// The VM uses its disks on another node.
pub const IN_USE_ELSEWHERE: &str = "InUseElsewhere";
/// The anchor pod does not run.
pub const ANCHOR_NOT_RUNNING: &str = "AnchorNotRunning";

/// The API server refused a PVC or an anchor pod.
pub const CREATION_REFUSED: &str = "CreationRefused";
/// A PVC gets no volume.
pub const CLAIM_PENDING: &str = "ClaimPending";
/// A pod or a VM instance can write to a backing PVC, bypassing DRBD.
pub const VOLUME_IN_USE: &str = "VolumeInUse";
/// The node's agent has stopped renewing its Lease.
pub const AGENT_DOWN: &str = "AgentDown";
/// The bound node no longer exists.
pub const NODE_NOT_FOUND: &str = "NodeNotFound";
/// The bound node is cordoned.
pub const NODE_CORDONED: &str = "NodeCordoned";
/// The VM could not be scheduled to the bound node.
pub const NODE_UNFIT: &str = "NodeUnfit";
/// The bound node has no address in the replication network, and keeps the one that it had.
pub const NO_REPLICATION_ADDRESS: &str = "NoReplicationAddress";
pub use farshore_site_recovery_api::conditions::resource::{EXCLUSIVE_CLAIM_IN_USE, NODE_DRAINED};
