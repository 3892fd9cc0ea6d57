//! Scaffolding: compiles api::testudo apart from the rest.
#![allow(clippy::duplicated_attributes)]
#[macro_use]
#[path = "../../api/src/string_enum.rs"]
mod string_enum;
pub use farshore_api::*;
#[path = "../../api/src/testudo/mod.rs"]
pub mod testudo;
