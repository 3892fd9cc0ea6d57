//! The decisions of Testudo.

pub mod app_backup;
pub mod app_restore;
pub mod application;
mod assigned;
pub mod claim_marks;
pub mod cluster;
pub mod config;
pub mod copies;
pub mod drill;
mod fence;
pub mod field_managers;
pub mod group;
pub mod hub_copy;
pub mod instance;
pub mod kinds;
pub mod location;
pub mod migrate;
pub mod modifiers;
pub mod operation;
pub mod other_engines;
pub mod permissions;
mod pod_volumes;
pub mod policy;
pub mod queue;
pub mod readiness;
pub mod rebuild;
pub mod recoverable;
pub mod schedule;
mod selectors;
pub mod served;
pub mod settings;
pub mod sites;
pub mod statistics;
pub mod storage;
pub mod sync;
mod velero_durations;
pub mod velero_install;
mod volumes;

/// An object that a test has written as JSON.
#[cfg(test)]
fn typed<T: serde::de::DeserializeOwned>(object: impl serde::Serialize) -> T {
    serde_json::from_value(serde_json::json!(object)).unwrap()
}
