//! The kinds of Testudo: pilot-light disaster recovery over Velero.

#![allow(
    clippy::duplicated_attributes,
    reason = "each printer column is an attribute of its own"
)]

#[macro_use]
extern crate farshore_common;

pub mod app_backup;
pub mod app_restore;
pub mod cluster;
pub mod config;
pub mod crds;
pub mod drill;
pub mod fallback;
pub mod group;
pub mod hold_kinds;
pub mod hub_copy;
pub mod instance;
mod kept_point;
pub mod legacy;
pub mod meta;
pub mod names;
pub mod operation;
mod operation_type;
mod outcome;
pub mod points;
pub mod policy;
mod reference;
pub mod restore_policy;
pub mod runtime_config;
pub mod snapshots;
pub mod statistics;
pub mod storage;
pub mod sync;
pub mod velero;

pub use app_backup::AppBackup;
pub use app_restore::AppRestore;
pub use cluster::Cluster;
pub use config::DisasterConfig;
pub use drill::DisasterDrill;
pub use group::DisasterGroup;
pub use instance::DisasterInstance;
pub use operation::DisasterOperation;
pub use policy::DisasterPolicy;
pub use runtime_config::OperatorRuntimeConfig;
pub use statistics::BackupRestoreStatistics;
pub use storage::StorageRepository;
pub use sync::{DataSync, ResourceSync};

/// API group of every kind.
pub const GROUP: &str = "testudo.softcdata.com";
/// Their `apiVersion`.
pub const API_VERSION: &str = "testudo.softcdata.com/v1";
/// What the API server answers to a wrong duration.
const NO_DURATION: &str = "must be a duration in s, m (minutes), h, d or w, such as 90s, 1h30m or 30d, and not negative or centuries long";
