//! The command-line tools `pgctl`, `tsrctl` and `gather`. They act with the permissions of the user who runs them.

mod cluster;
mod command_line;
pub mod exit;
pub mod gather;
mod install;
mod output;
pub mod pgctl;
pub mod plan;
mod rest;
mod table;
mod time;
pub mod tsrctl;
mod wait;
pub mod zone_state;
