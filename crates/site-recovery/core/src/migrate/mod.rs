//! What earlier releases stored, and how it becomes what this release would have stored.

pub mod request;
