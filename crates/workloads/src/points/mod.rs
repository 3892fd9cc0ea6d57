//! The recovery points of a workload of any engine, and the specs that restore them. They are not on the board, which is sent
//! whole to every browser.

mod list;
pub mod now;
mod restore;
pub mod sites;
mod workload;

pub use list::{PointNote, RecoveryPoints, Selection};
pub use restore::{Restore, RestoreSpec, Route, Way, parse_copy, parse_vm};
pub(crate) use workload::{DELETED, RAMEN, gaps};
pub use workload::{Group, Workload, path};
