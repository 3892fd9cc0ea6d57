//! The custom resources of all engines, under one crate. Site Recovery's are at the root.

pub use farshore_ramen_api as ramen;
pub use farshore_site_recovery_api::*;
pub use farshore_testudo_api as testudo;
