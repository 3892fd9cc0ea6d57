//! Scaffolding: compiles core::testudo apart from the rest.
pub use farshore_core::*;
#[path = "../../core/src/testudo/mod.rs"]
pub mod testudo;
