//! The state of one run of a reconcile, and what decides whether a read is served from a cache.

use std::collections::BTreeMap;
use std::ops::BitOr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_common::migrate::Step;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::caches::Caches;
use super::readers::Reader;
use super::remembered::Remembered;
use super::source::{Collection, Watch};
use crate::connection::lock;

/// Shortest time from a status to one that only reports progress.
const PROGRESS: Duration = Duration::from_secs(2);

/// Chooses the watch for a collection that is read on a cluster. None is the process's own.
pub(super) type ChooseWatch = dyn Fn(Option<&str>, &Collection) -> Option<Watch> + Send + Sync;

/// What all requests of a process share.
pub(super) struct Shared {
    pub caches: Mutex<Caches>,
    pub remembered: Mutex<Remembered>,
    /// When a reconcile last wrote a status.
    pub reported: Mutex<BTreeMap<Arc<Reader>, Instant>>,
    pub watch: Box<ChooseWatch>,
    pub manager: &'static str,
    pub remote_read_timeout: Duration,
    pub strict: bool,
    pub group: &'static str,
    pub migrations: &'static [Step],
}

/// One run of a reconcile.
pub(super) struct Pass {
    pub reader: Arc<Reader>,
    pub state: Mutex<PassState>,
    /// Cancelled when the run must be repeated on live reads.
    pub repeat: CancellationToken,
}

/// Names reads that a decision may rest on. Each reconciler numbers its own, and joins them with `|`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Evidence(u16);

impl Evidence {
    /// No read: a stale one can only delay the decision.
    pub const NONE: Self = Self(0);
    /// Every read, named or not.
    pub const ALL: Self = Self(u16::MAX);
    /// The reconciled object. A write of its status confirms it too, by the resourceVersion.
    pub const OWN: Self = Self(1 << 14);
    pub(super) const UNNAMED: Self = Self(1 << 15);

    /// The evidence of this number, from 0 to 13.
    pub const fn numbered(number: u32) -> Self {
        assert!(number < 14);
        Self(1 << number)
    }

    fn overlaps(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }
}

impl BitOr for Evidence {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

#[derive(Clone, Copy, Default)]
pub(super) struct PassState {
    /// What is read live: by the rest of this run, or by its repetition.
    pub live: Evidence,
    /// What this run has read from a cache.
    pub cached: Evidence,
    /// Whether the run has named all that its writes rest on.
    pub may_write: bool,
    pub request_failed: bool,
    /// Whether [`super::Frame::is_due`] was true.
    pub was_due: bool,
    /// When the progress may be written that this run has kept back.
    pub progress_in: Option<Duration>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Reads {
    /// From the caches, unless the pass reads this evidence live. Without a pass, live.
    ByPass(Evidence),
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
            Reads::ByPass(evidence) => self
                .pass
                .as_ref()
                .is_some_and(|pass| !lock(&pass.state).live.overlaps(evidence)),
            reads => reads == Reads::Cached,
        }
    }

    pub fn used_cache(&self) {
        if let Reads::ByPass(evidence) = self.reads {
            self.update(|state| state.cached = state.cached | evidence);
        }
    }

    /// Names the reads that follow, unless they are always live or always cached.
    pub fn name_reads(&mut self, evidence: Evidence) {
        if let Reads::ByPass(named) = &mut self.reads {
            *named = evidence;
        }
    }

    /// Returns if this run has read none of this evidence from a cache. Otherwise the run ends here, and is repeated.
    pub async fn read_live(&self, evidence: Evidence) {
        let Some(pass) = self.pass.as_ref().filter(|_| evidence != Evidence::NONE) else {
            return;
        };
        self.update(|state| state.live = state.live | evidence);
        if lock(&pass.state).cached.overlaps(evidence) {
            pass.repeat.cancel();
            std::future::pending::<()>().await;
        }
    }

    pub fn wrote_status(&self) {
        if let Some(pass) = &self.pass {
            lock(&self.shared.reported).insert(pass.reader.clone(), Instant::now());
        }
    }

    /// Whether it is too early for a report of progress. The object is then reconciled again when it is due.
    pub fn defers_progress(&self) -> bool {
        let last = |pass: &Arc<Pass>| lock(&self.shared.reported).get(&pass.reader).copied();
        let last = self.pass.as_ref().and_then(last);
        let left = last.map(|at| PROGRESS.saturating_sub(at.elapsed()));
        let left = left.filter(|left| !left.is_zero());
        self.update(|state| state.progress_in = left);
        left.is_some()
    }

    /// See [`super::Frame::confirm`].
    pub async fn confirm(&self) {
        let pass = self.pass.as_ref();
        if pass.is_some_and(|pass| !lock(&pass.state).may_write) {
            self.read_live(Evidence::ALL).await;
        }
    }
}
