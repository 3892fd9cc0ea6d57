//! Condition types and reasons, which are part of the API.

pub mod failover;
pub mod group;
pub mod policy;
pub mod replication;
pub mod request;
pub mod resource;
pub mod test;
pub mod zone;
