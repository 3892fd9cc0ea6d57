//! One lab with several engines, and a protected workload for each of them.

mod lab;
pub mod workloads;

pub use lab::{CombinedLab, Engines, Options, ZONE};
