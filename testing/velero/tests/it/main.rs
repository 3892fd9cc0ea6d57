//! The simulated Velero against the embedded API server, in virtual time, and its comparison with the real one.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod backups;
mod comparison;
mod files;
mod locations;
mod modifiers;
mod restores;
mod s3;
mod server;
mod site;
