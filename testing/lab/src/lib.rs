//! Three Kubernetes clusters in one process, with nodes, faults and Farshore's processes.
//!
//! This crate links no engine. Each engine adds its own simulators through [`lab::Plugin`].

pub mod bandwidth;
pub mod bench;
pub mod control;
pub mod demo;
pub mod faults;
pub mod fence;
pub mod lab;
pub mod logs;
mod manifests;
pub mod notify;
pub mod objects;
pub mod platform;
pub mod pod_network;
pub mod processes;
pub mod profile;
pub mod recording;
pub mod rng;
pub mod scenario;
pub mod servers;
pub mod simulators;
pub mod storage;
pub mod subprocesses;
pub mod topology;
pub mod upgrade;
pub mod upstream;
pub mod wait;
pub mod wire;

/// For every program and test that runs a lab, which would spend up to a third of its time in the system's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
