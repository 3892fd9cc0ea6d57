//! Where a process serves its webhooks or its metrics.

use std::net::SocketAddr;
use std::sync::Arc;

/// Where a process serves `S`.
#[derive(Clone)]
pub enum Endpoint<S> {
    /// At the address in its environment. The callback gets the bound address, so that the port may be left to the system.
    Network(Option<Arc<OnBind>>),
    /// To callers in the same process: virtual time has no sockets.
    InProcess(Arc<OnServe<S>>),
}

/// Takes the address of a listener.
pub type OnBind = dyn Fn(SocketAddr) + Send + Sync;
/// Takes what a process serves.
pub type OnServe<S> = dyn Fn(S) + Send + Sync;

impl<S> Default for Endpoint<S> {
    fn default() -> Self {
        Self::Network(None)
    }
}
