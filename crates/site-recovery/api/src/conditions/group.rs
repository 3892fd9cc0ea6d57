//! Condition types and reasons of a ProtectionGroup.

pub const SYNCED: &str = "Synced";
pub const MEMBERS_PROTECTED: &str = "MembersProtected";
pub const READY: &str = "Ready";
/// Also the reason of `Ready=False` meanwhile.
pub const FAILOVER_IN_PROGRESS: &str = "FailoverInProgress";

/// A cluster has no mirror of the group, or an old one.
pub const MIRRORS_NOT_IN_STEP: &str = "MirrorsNotInStep";
/// The group's name does not fit into a label.
pub const NAME_TOO_LONG: &str = "NameTooLong";
/// The clusters have later roles than this hub knows of.
pub const HUB_BEHIND: &str = "HubBehind";
