//! The shared shell against an API server in-process, in virtual time.

#![allow(clippy::unwrap_used)] // A test that cannot go on should stop.

mod caches;
mod clusters;
mod connect;
mod controller;
mod events;
mod health;
mod inventory;
mod leader;
mod listening;
mod migrations;
mod s3;
mod support;
mod webhook;
mod writes;
