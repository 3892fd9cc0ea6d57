//! Tests of Site Recovery's checker and schedules.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod checker;
mod everyday;
mod production;
mod restores;
mod shrinking;
