//! Every decision about recovery plans and their runs, as pure functions.
//!
//! A run only creates the engines' own requests. [`graph`] turns a plan into actions, `steps` carries each out, and [`run`]
//! decides which may begin. All of them read through [`Facts`].

mod access;
pub mod admission;
pub mod changes;
pub mod checks;
pub mod copies;
mod dns;
mod facts;
pub mod graph;
mod loss;
pub mod migrate;
pub mod needs;
mod own_run;
pub mod permissions;
mod points;
mod predict;
pub mod preview;
pub mod readiness;
pub mod rebuild;
pub mod run;
pub mod sites;
mod steps;
mod syncs;
mod timeout;
mod trigger;
pub mod validate;
mod way_back;

pub use facts::{Command, Facts, Key, Query, Question, Settings};
pub use predict::{SAMPLES, median};
pub use steps::job::PROBE;
pub use way_back::WayBack;
