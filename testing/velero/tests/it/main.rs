//! The simulated Velero against the embedded API server, in virtual time.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod backups;
mod locations;
mod modifiers;
mod restores;
mod s3;
mod site;
