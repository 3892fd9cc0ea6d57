//! The operator's tools. They work with the rights of who runs them.

mod arguments;
pub mod cluster;
pub mod exit;
pub mod gather;
pub mod look;
pub mod object;
pub mod output;
pub mod pgctl;
pub mod plan;
pub mod table;
pub mod time;
pub mod tsrctl;
pub mod wait;
