//! The command-line tools `kubectl dr`, `pgctl`, `tsrctl` and `gather`. They act with the permissions of the user who runs them.

pub mod check;
mod cluster;
mod command_line;
mod commands;
pub mod dr;
pub mod exit;
pub mod gather;
mod install;
mod lookup;
mod os;
mod output;
pub mod pgctl;
#[cfg(test)]
mod reference_tests;
mod resources;
pub mod setup;
mod table;
mod time;
pub mod tsrctl;
mod wait;
pub mod zone_state;

use farshore_client::rest;
