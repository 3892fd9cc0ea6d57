//! Site Recovery in the lab: simulators of DRBD and KubeVirt, guests that write numbered blocks, the demo and the benchmarks.

pub mod bench;
pub mod demo;
pub mod drbd;
pub mod guest;
pub mod guests;
pub mod kubevirt;
mod lab;
pub mod measure;
pub mod persistent_state;
pub mod points;
mod recorded;
pub mod user;

pub use lab::{IMAGES, Prepared, SITE_IMAGES, SYSTEM_NAMESPACE, SiteRecoveryLab, programs};
