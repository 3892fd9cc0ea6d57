//! The shared shell against an API server in-process, in virtual time.

#![allow(clippy::unwrap_used)] // A test that cannot go on should stop.

mod apply;
mod connect;
mod controller;
mod events;
mod leader;
mod list;
mod listening;
mod remote;
mod support;
mod webhook;
