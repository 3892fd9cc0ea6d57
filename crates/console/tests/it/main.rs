//! The console's back end against an API server in this process, in virtual time. What a browser sees is tested in `ui/tests`.

#![allow(clippy::unwrap_used, reason = "a test fails where it unwraps")]

mod editor;
mod fleet;
mod live;
mod login;
mod operations;
mod outage;
mod plans;
mod points;
mod protection;
mod report;
mod security;
mod support;
mod verdicts;
