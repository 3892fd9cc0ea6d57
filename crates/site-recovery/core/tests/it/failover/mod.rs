//! Failover decisions.

mod cases;
mod plan;
mod properties;
mod story;
mod terms;
mod unplanned;
pub mod world;
