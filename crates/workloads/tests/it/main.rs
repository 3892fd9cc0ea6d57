//! The states of workloads and their assessments, from the hub's objects.

#![allow(clippy::unwrap_used, reason = "a test fails where it unwraps")]

mod assess;
mod board;
mod cases;
mod dependents;
mod failover;
mod fleet;
mod healthy;
mod last_test;
mod offers;
mod points;
mod protect;
mod report;
mod test_failover;
