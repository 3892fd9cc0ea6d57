//! One lab with several engines, a protected workload for each of them, and recovery plans.

pub mod bench;
pub mod demo;
pub mod dns;
pub mod hub;
mod lab;
pub mod pgctl;
pub mod plans;
pub mod ransomware;
pub mod released;
pub mod workloads;

pub use lab::{CombinedLab, Engines, Options, ZONE};
