//! The end of a process as the network sees it: after it nothing that the process started reaches
//! a server any more, though its tasks may still be winding down. A process can be told to die at
//! one of its writes: just before it is sent, or after it was carried out and before the answer.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use farshore_common::migrate;
use farshore_runtime::frame::lock;
use futures::future::{BoxFuture, FutureExt};
use http::{Method, Request, Response, Uri};
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;
use tower::{BoxError, Layer, Service};

/// One life of a process.
#[derive(Clone, Debug, Default)]
pub struct Fence(Arc<Life>);

#[derive(Debug, Default)]
struct Life {
    process: String,
    cluster: String,
    dead: CancellationToken,
    doom: Mutex<Option<(u32, CrashPoint)>>,
    migration_crashes: MigrationCrashes,
}

/// Once it is turned on, a process dies after each write of a migration that succeeds. It also dies after it has first
/// written a CRD, which leaves old and new CRDs side by side. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct MigrationCrashes(Arc<Mutex<Option<Crashes>>>);

#[derive(Debug, Default)]
struct Crashes {
    count: usize,
    /// The processes that have written a CRD, with their clusters.
    defining: BTreeSet<(String, String)>,
}

impl MigrationCrashes {
    /// Turns it on, for running processes and later ones.
    pub fn turn_on(&self) {
        lock(&self.0).get_or_insert_default();
    }

    /// How many processes have died of it.
    pub fn count(&self) -> usize {
        lock(&self.0).as_ref().map_or(0, |crashes| crashes.count)
    }

    /// Whether a process dies after this write has succeeded.
    fn strikes(&self, life: &Life, uri: &Uri) -> bool {
        let mut crashes = lock(&self.0);
        let Some(crashes) = crashes.as_mut() else {
            return false;
        };
        let who = (life.process.clone(), life.cluster.clone());
        let strikes = uri
            .query()
            .is_some_and(|query| query.contains(migrate::MANAGER))
            || (uri.path().contains("/customresourcedefinitions/") && crashes.defining.insert(who));
        crashes.count += usize::from(strikes);
        strikes
    }
}

/// When at a write a process dies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CrashPoint {
    /// The write is not sent.
    BeforeSent,
    /// The write is carried out; its answer is never read.
    AfterApplied,
}

impl Fence {
    /// A life of this process on this cluster.
    pub fn of(process: &str, cluster: &str) -> Self {
        Self(Arc::new(Life {
            process: process.into(),
            cluster: cluster.into(),
            ..Life::default()
        }))
    }

    /// As [`Self::of`], for a process that may be killed during a migration.
    pub(crate) fn of_pod(process: &str, cluster: &str, crashes: &MigrationCrashes) -> Self {
        Self(Arc::new(Life {
            process: process.into(),
            cluster: cluster.into(),
            migration_crashes: crashes.clone(),
            ..Life::default()
        }))
    }

    /// The process and the cluster that it runs on; both empty for whoever is no process of ours.
    pub fn who(&self) -> (&str, &str) {
        (&self.0.process, &self.0.cluster)
    }

    /// Ends this life.
    pub fn kill(&self) {
        self.0.dead.cancel();
    }

    /// Ends this life at its `n`-th write from now, counted from 1.
    pub fn kill_at_write(&self, n: u32, moment: CrashPoint) {
        *self.0.doom.lock().unwrap_or_else(PoisonError::into_inner) = Some((n.max(1), moment));
    }

    /// Waits for the end.
    pub async fn dead(&self) {
        self.0.dead.cancelled().await;
    }

    fn is_dead(&self) -> bool {
        self.0.dead.is_cancelled()
    }

    /// Counts a write; says when the process dies, if it is this one.
    fn writes(&self) -> Option<CrashPoint> {
        let mut doom = self.0.doom.lock().unwrap_or_else(PoisonError::into_inner);
        let (left, moment) = doom.as_mut()?;
        *left -= 1;
        let moment = *moment;
        if *left > 0 {
            return None;
        }
        *doom = None;
        Some(moment)
    }
}

/// Whether a request may change something.
pub(crate) fn is_write<B>(request: &Request<B>) -> bool {
    !matches!(
        *request.method(),
        Method::GET | Method::HEAD | Method::OPTIONS
    )
}

impl<S> Layer<S> for Fence {
    type Service = Fenced<S>;

    fn layer(&self, inner: S) -> Self::Service {
        Fenced {
            inner,
            fence: self.clone(),
        }
    }
}

/// A client's connection that its process's end cuts.
#[derive(Clone, Debug)]
pub struct Fenced<S> {
    inner: S,
    fence: Fence,
}

impl<S, B, Answer> Service<Request<B>> for Fenced<S>
where
    S: Service<Request<B>, Response = Response<Answer>>,
    S::Error: Into<BoxError>,
    S::Future: Send + 'static,
    Answer: Send + 'static,
{
    type Response = S::Response;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<S::Response, BoxError>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.inner.poll_ready(cx).map_err(Into::into)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let gone = || -> BoxError { "the process has ended".into() };
        if self.fence.is_dead() {
            return async move { Err(gone()) }.boxed();
        }
        let dies = if is_write(&request) {
            self.fence.writes()
        } else {
            None
        };
        if dies == Some(CrashPoint::BeforeSent) {
            self.fence.kill();
            return async move { Err(gone()) }.boxed();
        }
        let written = is_write(&request).then(|| request.uri().clone());
        let (answer, fence) = (self.inner.call(request), self.fence.clone());
        async move {
            let answer = answer.await.map_err(Into::into);
            let succeeded = answer.as_ref().is_ok_and(|it| it.status().is_success());
            let life = &fence.0;
            if dies == Some(CrashPoint::AfterApplied)
                || (succeeded
                    && written.is_some_and(|uri| life.migration_crashes.strikes(life, &uri)))
            {
                fence.kill();
            }
            // What arrives after the end is not read.
            if fence.is_dead() {
                return Err(gone());
            }
            answer
        }
        .boxed()
    }
}
