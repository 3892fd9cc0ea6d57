//! The agent's use of DRBD, against what real kernels printed and against the real tools. `cargo xtask e2e-drbd` adds the
//! real kernel.

#![allow(clippy::unwrap_used, reason = "a test fails where it unwraps")]

#[cfg(target_os = "linux")]
mod commands;
#[cfg(target_os = "linux")]
mod configuration;
#[cfg(target_os = "linux")]
mod metadata;
#[cfg(target_os = "linux")]
mod network;
#[cfg(target_os = "linux")]
mod node;
#[cfg(target_os = "linux")]
mod node_storage;
#[cfg(target_os = "linux")]
mod recorded;
#[cfg(target_os = "linux")]
mod trouble;
#[cfg(target_os = "linux")]
mod volumes;

/// Stands for the tests above in the report.
#[cfg(not(target_os = "linux"))]
#[test]
#[ignore = "needs linux"]
fn the_agent_on_a_node() {
    panic!("farshore_agent::host exists only on Linux");
}
