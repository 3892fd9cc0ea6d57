//! The scenarios of all engines in one test program: `cargo test -p farshore-lab --test it <filter>`.

#![allow(clippy::unwrap_used, reason = "a test fails where it unwraps")]

#[path = "../../../ramen/lab/tests/it/ramen/mod.rs"]
mod ramen;
#[path = "../../../site-recovery/lab/tests/it/scenarios/mod.rs"]
mod scenarios;
#[path = "../../../testudo/lab/tests/it/testudo/mod.rs"]
mod testudo;
