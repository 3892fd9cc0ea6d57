//! The agent's use of DRBD, against what real kernels printed and against the real tools. `cargo xtask e2e-drbd` adds the
//! real kernel.

#![allow(clippy::unwrap_used, reason = "a test fails where it unwraps")]

mod commands;
mod configuration;
mod metadata;
mod network;
mod node;
mod node_storage;
mod recorded;
mod trouble;
mod volumes;
