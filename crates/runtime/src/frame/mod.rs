//! The controller API of all engines; see docs/development/controllers.md.
//!
//! A reconcile reads through a [`Frame`]. What it has read wakes it when it changes, so no reconciler lists its triggers.
//! Reads come from watch caches, but no write rests on them: at its first write the reconcile is dropped and run again on
//! live reads, unless it has called [`Frame::trust_cache`].
//!
//! Requests, watches and the work queue handle JSON and are compiled once; a kind adds only its own decoding.

mod cache;
mod caches;
mod compare;
mod context;
mod controller;
mod objects;
mod queue;
mod readers;
mod requests;
mod scope;
mod source;
mod statistics;
mod watcher;

pub use context::{ClusterClient, Engine, FindKubeconfig, Frame, Own, kubeconfig};
pub use controller::{Controller, Pace, run};
pub use objects::Objects;
pub use requests::Requests;
pub use source::{ClusterRef, Collection, SecretKey, Watch};
pub use watcher::with_watches;

pub use crate::connection::lock;

type Result<T, E = crate::reconcile::ReconcileError> = std::result::Result<T, E>;
