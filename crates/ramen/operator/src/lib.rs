//! Processes `ramen-hub` and `ramen-dr-cluster`: regional disaster recovery over a storage system's own replication.
//!
//! They observe and act; what they decide is in `farshore_ramen_core`.

mod cluster;
mod crds;
mod hub;
mod members;
mod shared;
mod store;

pub use cluster::run as dr_cluster;
use farshore_runtime::reconcile::ReconcileError;
pub use hub::run as hub;

type Result<T, E = ReconcileError> = std::result::Result<T, E>;
