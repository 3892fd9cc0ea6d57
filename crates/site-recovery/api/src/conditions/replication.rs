//! Condition types and reasons of a ReplicationGroupStatus.

pub const REACHABLE: &str = "Reachable";
pub const HEALTHY: &str = "Healthy";

/// No member has come under replication yet, so there is nothing to judge.
pub const NO_PROTECTED_MEMBERS: &str = "NoProtectedMembers";
