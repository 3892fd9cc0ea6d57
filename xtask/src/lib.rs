//! Checks and tasks of the repository. They link nothing of the product.

mod command;
pub mod dist;
pub mod doctests;
pub mod fuzz;
pub mod layers;
pub mod mutants;
pub mod packages;
mod platform;
pub mod repo;
pub mod suites;
