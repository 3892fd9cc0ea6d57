//! The two DRBDResources of a VM, their storage and their health. Every activity builds on these.

mod algorithms;
pub(super) mod backing;
pub mod backup;
pub(super) mod block_tracking;
pub mod disk_labels;
pub(super) mod drbd_volumes;
pub mod health;
pub(super) mod join_checks;
pub(super) mod marks;
pub(super) mod node_storage;
pub mod ports;
pub(super) mod report;
pub mod resource;
pub mod role_change;
pub(super) mod shared_storage;
pub(super) mod state;
pub mod tls;
pub mod turn;
