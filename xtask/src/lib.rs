//! Checks of the repository. They compile nothing of the product.

pub mod fuzz;
pub mod layers;
pub mod mutants;
pub mod repo;
pub mod verify;
