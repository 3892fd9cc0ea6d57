//! Generation and checks of the repository.

pub mod crd_docs;
pub mod fuzz;
pub mod layers;
pub mod manifests;
pub mod mutants;
pub mod openapi;
pub mod verify;
