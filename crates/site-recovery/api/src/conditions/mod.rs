//! Condition types and reasons, which are part of the API.

pub mod failover;
pub mod group;
pub mod policy;
pub mod replication;
pub mod request;
pub mod resource;
pub mod test;
pub mod zone;

/// Of several kinds, while the spec sets a field that has no effect. The message names what works instead.
pub const FIELDS_IGNORED: &str = "FieldsIgnored";
/// Reason of `FieldsIgnored`.
pub const NO_EFFECT: &str = "NoEffect";
