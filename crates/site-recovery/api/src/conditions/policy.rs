//! Condition types and reasons of a DRBDReplicationPolicy.

pub const ACCEPTED: &str = "Accepted";
