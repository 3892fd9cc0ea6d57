//! The requests that the CLIs and the console make, with the permissions of their user.

pub mod batch;
pub mod dependents;
pub mod operations;
pub mod plans;
pub mod points;
pub mod protect;
pub mod report;
pub mod requester;
pub mod rest;
