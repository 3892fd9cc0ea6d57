//! Failover decisions.

mod cases;
mod checks;
mod forecast;
mod grace;
mod guests;
mod held;
mod members;
mod plan;
mod properties;
mod restore;
mod restored;
mod reversal;
mod story;
mod terms;
mod timeouts;
mod turn;
mod unplanned;
mod witness;
pub mod world;
