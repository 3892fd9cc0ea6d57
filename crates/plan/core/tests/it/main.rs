//! Decisions, as cases. Each case states its result; the snapshots have the messages.

#![allow(clippy::unwrap_used, reason = "a test fails where it unwraps")]

mod admission;
mod automatic;
mod catch_up;
mod consent;
mod dns;
mod failback;
mod points;
mod readiness;
mod runs;
mod timeouts;
mod world;
