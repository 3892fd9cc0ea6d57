//! The zone controller against three API servers: the hub and two workload clusters.

#![allow(clippy::unwrap_used)]

mod certificates;
mod claims;
mod contracts;
mod hand_over;
mod olm;
mod probes;
mod rbac;
mod releases;
mod removal;
mod steady;
mod support;
mod trouble;

/// The API servers would spend a third of the tests' time in the system's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
