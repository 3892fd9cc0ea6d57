//! The hub process against three API servers in-process, in virtual time.

#![allow(clippy::unwrap_used)] // A test that cannot go on should stop.

mod admission;
mod failover;
mod group;
mod kill;
mod policy;
mod protection;
mod workload;
mod world;

/// The API servers would spend a third of the tests' time in the system's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
