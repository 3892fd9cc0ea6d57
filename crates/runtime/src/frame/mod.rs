//! A frame for reconcilers that read many kinds on several clusters: every read is live, and what was read wakes the
//! reader when it changes. Requests, watches and the controller are compiled once, for objects of any kind; a kind adds
//! only its own decoding.

mod connections;
mod context;
mod controller;
mod head;
mod objects;
mod readers;
mod requests;
mod watches;

pub(crate) use connections::Connection;
pub use connections::kubeconfig;
pub use context::{Engine, Frame, Own, Remote, lock};
pub use controller::{Controller, Watches, run};
pub use head::Collection;
pub use objects::Objects;
pub use requests::Requests;

type Result<T, E = crate::controller::ReconcileError> = std::result::Result<T, E>;
