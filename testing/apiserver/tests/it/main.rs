//! The server through real clients: kube-rs in-process, kubectl over TLS.

#![allow(clippy::unwrap_used)] // A test that cannot go on should stop.

mod accounts;
mod admission;
mod builtin;
mod churn;
mod conformance;
mod controllers;
mod conversion;
mod crud;
mod custom;
mod differential;
mod eviction;
mod fuzzed;
mod granting;
mod hooks;
mod kinds;
mod listening;
mod listing;
mod matching;
mod policies;
mod repeat;
mod services;
mod sessions;
mod support;
mod watching;
mod wire;
