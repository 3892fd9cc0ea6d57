//! Testudo in the lab: Velero on east and west, an object store, the operator on the hub, an oracle, the demo and the benchmark.

mod app;
pub mod bench;
pub mod demo;
mod lab;
mod oracle;
mod user;

pub use app::App;
pub use farshore_lab::topology::SITES;
pub use farshore_testudo_api::meta::{IMAGE as OPERATOR, NAMESPACE};
pub use lab::{Options, Site, Testudo, programs};
pub use oracle::Oracle;
pub use user::{User, state_of};

/// The bucket of the StorageRepository `lab`.
pub const BUCKET: &str = "testudo";
/// The file in a lab's folder that holds [`Testudo::registration`].
pub const REGISTRATION: &str = "testudo.yaml";
