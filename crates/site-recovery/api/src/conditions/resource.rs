//! Condition types and reasons of a DRBDResource.

pub const NODE_BOUND: &str = "NodeBound";
pub const BACKING_READY: &str = "BackingReady";
pub const METADATA_READY: &str = "MetadataReady";
pub const CONFIG_WRITTEN: &str = "ConfigWritten";
pub const UP: &str = "Up";
pub const CONNECTED: &str = "Connected";
pub const UP_TO_DATE: &str = "UpToDate";
pub const FRONTEND_READY: &str = "FrontendReady";
/// Only while it is so: a DRBD command did not end within its deadline.
pub const COMMAND_TIMED_OUT: &str = "CommandTimedOut";
/// Only while it is so: the node runs DRBD 8.4.
pub const LEGACY_MODULE: &str = "LegacyModule";

/// The devices are up, and nobody has asked for them to be apart.
pub const PEER_NOT_CONNECTED: &str = "PeerNotConnected";
