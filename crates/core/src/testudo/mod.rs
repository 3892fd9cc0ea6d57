//! The decisions of Testudo [S3].

pub mod modifiers;
pub mod kinds;
pub mod location;
pub mod readiness;
pub mod schedule;
pub mod settings;
