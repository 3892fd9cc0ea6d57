//! Condition types and reasons of a ReplicationGroupStatus.

pub const REACHABLE: &str = "Reachable";
pub const HEALTHY: &str = "Healthy";

/// No member has come under replication yet, so there is nothing to judge.
pub const NO_PROTECTED_MEMBERS: &str = "NoProtectedMembers";

/// True while a primary cannot be observed: its values are the last known, from before `lastTransitionTime`.
pub const STALE: &str = "Stale";
/// Reason of `Stale`.
pub const PRIMARY_NOT_OBSERVED: &str = "PrimaryNotObserved";
