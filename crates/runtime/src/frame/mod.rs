//! The controller API of all engines; see docs/development/controllers.md.
//!
//! A reconcile reads through a [`Frame`]. What it has read wakes it when it changes, so no reconciler lists its triggers.
//! Reads come from watch caches. At its first write a reconcile is dropped and run again on live reads, unless it has
//! named the [`Evidence`] that the write rests on. Then only that is read live.
//!
//! Requests, watches and the work queue handle JSON text and are compiled once; a kind adds only its own decoding.

mod cache;
mod caches;
pub(crate) mod compare;
mod context;
mod controller;
mod object;
mod objects;
mod queue;
mod raw;
mod readers;
mod remembered;
mod requests;
mod scope;
mod selection;
mod source;
mod statistics;
mod text;
mod watcher;

pub use context::{
    ClusterClient, Engine, FindKubeconfig, Frame, INVENTORY_PAUSE, INVENTORY_PERIOD, Own,
    kubeconfig,
};
pub use controller::{Controller, run};
pub use object::{Key, Readable};
pub use objects::Objects;
pub use queue::Pace;
pub use remembered::LONGEST_MEMORY;
pub use requests::Requests;
pub use scope::Evidence;
pub use selection::Index;
pub use source::{ClusterRef, Collection, SecretKey, Watch};
pub use watcher::with_watches;

pub use crate::connection::lock;

type Result<T, E = crate::reconcile::ReconcileError> = std::result::Result<T, E>;
