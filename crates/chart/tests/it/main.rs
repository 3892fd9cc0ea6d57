//! The charts as they render, and what holds them together.

#![allow(clippy::unwrap_used)]

mod lint;
mod loader;
mod records;
mod renders;
