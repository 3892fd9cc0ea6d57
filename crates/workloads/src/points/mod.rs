//! The recovery points of a workload of any engine, and the requests that keep, take and restore them. They are read when they
//! are needed, and are not on the board, which is sent whole to every browser.

mod list;
pub mod now;
mod restore;
pub mod schedule;
pub mod sites;
mod workload;

pub use list::{PointNote, RecoveryPoints, Selection};
pub use restore::{Restore, Route, Way, parse_copy, parse_vm};
pub(crate) use workload::gaps;
pub use workload::{Group, Workload, path};
