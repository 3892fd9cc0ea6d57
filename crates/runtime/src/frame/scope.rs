//! The state of one run of a reconcile, and what decides whether a read is served from a cache.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::caches::Caches;
use super::readers::Reader;
use super::source::{Collection, Watch};
use crate::connection::lock;

/// Chooses the watch for a collection that is read on a cluster. None is the process's own.
pub(super) type ChooseWatch = dyn Fn(Option<&str>, &Collection) -> Option<Watch> + Send + Sync;

/// What all requests of a process share.
pub(super) struct Shared {
    pub caches: Mutex<Caches>,
    pub watch: Box<ChooseWatch>,
    pub manager: &'static str,
    pub remote_read_timeout: Duration,
    pub strict: bool,
}

/// One run of a reconcile.
pub(super) struct Pass {
    pub reader: Arc<Reader>,
    pub state: Mutex<PassState>,
    /// Cancelled when the run must be repeated on live reads.
    pub repeat: CancellationToken,
}

#[derive(Clone, Copy, Default)]
pub(super) struct PassState {
    pub live: bool,
    pub used_cache: bool,
    pub trusts_cache: bool,
    pub request_failed: bool,
    /// Whether [`super::Frame::is_due`] was true.
    pub was_due: bool,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Reads {
    /// From the caches while the pass is not live. Without a pass, live.
    ByPass,
    Live,
    Cached,
}

/// How a [`super::Frame`] makes its requests.
#[derive(Clone)]
pub(super) struct Scope {
    pub shared: Arc<Shared>,
    pub pass: Option<Arc<Pass>>,
    pub reads: Reads,
    /// Whether what is read wakes the reader.
    pub watched: bool,
    pub manager: &'static str,
    pub read_timeout: Option<Duration>,
    /// See [`super::Frame::needing_only`].
    pub needed: Option<Arc<str>>,
}

impl Scope {
    /// Changes the state of the pass, if there is one.
    pub fn update(&self, change: impl FnOnce(&mut PassState)) {
        if let Some(pass) = &self.pass {
            change(&mut lock(&pass.state));
        }
    }

    pub fn may_use_cache(&self) -> bool {
        match self.reads {
            Reads::ByPass => self
                .pass
                .as_ref()
                .is_some_and(|pass| !lock(&pass.state).live),
            reads => reads == Reads::Cached,
        }
    }

    pub fn used_cache(&self) {
        self.update(|state| state.used_cache |= self.reads == Reads::ByPass);
    }

    /// See [`super::Frame::confirm`].
    pub async fn confirm(&self) {
        let Some(pass) = &self.pass else { return };
        let state = *lock(&pass.state);
        if state.trusts_cache {
            return;
        }
        if state.used_cache {
            pass.repeat.cancel();
            std::future::pending::<()>().await;
        }
        lock(&pass.state).live = true;
    }
}
