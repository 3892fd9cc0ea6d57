//! The decisions of Testudo [S3].

pub mod modifiers;
