//! Deterministic simulation: a whole lab in virtual time, with faults generated from a seed and the safety invariants
//! checked at every write. One seed gives one run.
//!
//! This crate links no engine. Each engine implements [`simulation::Simulation`].

pub mod faults;
pub mod forks;
pub mod model;
pub mod outcome;
pub mod runner;
pub mod schedule;
pub mod serve;
pub mod shrink;
pub mod simulation;
pub mod steps;
pub mod trace;
pub mod worker;
