//! Scaffolding: Testudo's scenarios apart from the other tests of `it`, which has them too.
#![allow(clippy::unwrap_used)]
#[path = "it/setting.rs"]
mod setting;
#[path = "it/testudo/mod.rs"]
mod testudo;
