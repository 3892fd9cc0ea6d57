//! The whole system on one machine: clusters, simulators and every operator.

pub mod apart;
pub mod bench;
pub mod bench_api;
pub mod bench_memory;
pub mod control;
pub mod demo;
pub mod doors;
pub mod draw;
pub mod drbd;
pub mod engine;
pub mod faults;
pub mod fence;
pub mod guest;
pub mod guests;
mod installing;
pub mod lab;
pub mod logs;
pub mod measure;
pub mod objects;
pub mod processes;
mod pulse;
pub mod sim;
pub mod storage;
pub mod story;
pub mod testudo;
mod timeline;
pub mod wire;
