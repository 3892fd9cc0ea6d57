//! Runs a function for every object of a kind.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_common::Note;
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use k8s_openapi::api::core::v1::ObjectReference;
use tokio::time::{Instant, sleep_until, timeout};

use super::Result;
use super::context::{Frame, Own};
use super::object::Object;
use super::queue::{Pace, Queue};
use super::raw::Outline;
use super::readers::{Matters, Reader};
use super::scope::Evidence;
use super::source::{Collection, Source, Watch};
use super::statistics::KindStatistics;
use crate::connection::lock;
use crate::reconcile::{ReconcileError, Requeue};

/// First pause after an error; it doubles with each further one of the same object.
const FIRST_RETRY: Duration = Duration::from_secs(1);
/// The same after a conflict, which needs only a fresh read.
const FIRST_RETRY_OF_CONFLICT: Duration = Duration::from_millis(200);
/// Longest pause after an error.
const LAST_RETRY: Duration = Duration::from_secs(60);
/// Longest pause after a reconcile in which a request failed: no watch may report that the cluster is back.
const RETRY_UNKNOWN: Duration = Duration::from_secs(15);
/// Timeout of one reconcile. A zone's takes some 50 requests in a row, which must also fit when each is seconds late.
const RECONCILE_LIMIT: Duration = Duration::from_secs(300);
/// Pause after an object was migrated. Its change may be one that does not wake the controller.
const AFTER_MIGRATION: Duration = Duration::from_millis(100);
/// Time for running reconciles to finish at shutdown.
const GRACE: Duration = Duration::from_secs(10);

type Reconciling<'a> = BoxFuture<'a, Result<Requeue>>;
type Prepare = dyn Fn(Frame, &Object) -> Result<Reconciling<'static>> + Send + Sync;
type Gone = dyn Fn(String, String) -> BoxFuture<'static, ()> + Send + Sync;
type ChoosePace = dyn Fn(&Object) -> Pace + Send + Sync;

/// A kind with its reconciler.
pub struct Controller {
    collection: fn(&str) -> Collection,
    prepare: Box<Prepare>,
    gone: Option<Box<Gone>>,
    manager: Option<&'static str>,
    concurrency: usize,
    pace: Box<ChoosePace>,
    wake_on: Matters,
    /// Errors in a row, by object.
    failures: Mutex<BTreeMap<Reader, u32>>,
}

impl Controller {
    /// `reconcile` is given the object, and the process's own context with the frame of this one reconcile in it. It
    /// must be safe to drop it at any write.
    pub fn new<C, K>(context: &C, reconcile: for<'a> fn(&'a C, K) -> Reconciling<'a>) -> Self
    where
        C: AsMut<Frame> + Clone + Send + Sync + 'static,
        K: Own,
    {
        let context = context.clone();
        Self {
            collection: Collection::of::<K>,
            prepare: Box::new(move |frame, object| {
                let (mut context, object) = (context.clone(), object.owned()?);
                *context.as_mut() = frame;
                Ok(Box::pin(async move { reconcile(&context, object).await }))
            }),
            gone: None,
            manager: None,
            concurrency: 16,
            pace: Box::new(|_| Pace::default()),
            wake_on: &[],
            failures: Mutex::default(),
        }
    }

    /// Gives every object this pace.
    #[must_use]
    pub fn paced(self, pace: Pace) -> Self {
        let pace = Box::new(move |_: &Object| pace);
        Self { pace, ..self }
    }

    /// Gives each object a pace, by its last known state.
    #[must_use]
    pub fn paced_by<K: Own>(self, pace: impl Fn(&K) -> Pace + Send + Sync + 'static) -> Self {
        let pace = Box::new(move |object: &Object| {
            let decoded = object.shared::<K>();
            decoded.map(|object| pace(&object)).unwrap_or_default()
        });
        Self { pace, ..self }
    }

    /// Of the changes of an object, only those at these JSON pointers have it reconciled.
    #[must_use]
    pub fn wake_on(self, wake_on: &'static [&'static str]) -> Self {
        Self { wake_on, ..self }
    }

    /// Sets the field manager of its writes and the source of its events.
    #[must_use]
    pub fn named(self, manager: &'static str) -> Self {
        Self {
            manager: Some(manager),
            ..self
        }
    }

    /// Sets how many objects are reconciled at a time.
    #[must_use]
    pub fn concurrency(self, concurrency: usize) -> Self {
        Self {
            concurrency,
            ..self
        }
    }

    /// Calls `gone` with the namespace and name of an object whose absence was confirmed live.
    #[must_use]
    pub fn on_gone(
        self,
        gone: impl Fn(String, String) -> BoxFuture<'static, ()> + Send + Sync + 'static,
    ) -> Self {
        Self {
            gone: Some(Box::new(gone)),
            ..self
        }
    }

    /// Reconciles one object once: on cached reads, and again with those live that a write rests on.
    pub fn reconcile<'a>(
        &'a self,
        frame: &'a Frame,
        namespace: &str,
        name: &str,
    ) -> Reconciling<'a> {
        let kind = (self.collection)("").kind.into();
        let reader = Arc::new(Reader {
            kind,
            namespace: namespace.into(),
            name: name.into(),
        });
        Box::pin(async move {
            let frame = frame.with_manager(self.manager.unwrap_or(frame.scope.manager));
            // Each repetition has more of its reads live, and one that has all is not repeated.
            let mut live = Evidence::NONE;
            let (requeue, state) = loop {
                let (run, pass) = frame.begin(&reader, live);
                let result = pass.repeat.run_until_cancelled(self.run(run, &reader));
                let (result, state) = (result.await, *lock(&pass.state));
                match result {
                    Some(result) => break (result?, state),
                    None => frame.abandon(&pass),
                }
                live = state.live;
            };
            let asked = match requeue {
                Requeue::After(pause) => Some(pause),
                Requeue::Change => None,
            };
            let retry = state.request_failed.then_some(RETRY_UNKNOWN);
            let pauses = [asked, retry, state.progress_in];
            Ok(pauses.into_iter().flatten().min().into())
        })
    }

    async fn run(&self, frame: Frame, reader: &Arc<Reader>) -> Result<Requeue> {
        // The controller's own watch wakes it.
        let home = frame.unwatched().evidence(Evidence::OWN).home();
        let objects = home.requests((self.collection)(&reader.namespace));
        let found = objects.read(&reader.name, &["NotFound"]).await;
        let found = found.map_err(|cause| objects.failed("reading", &reader.name, cause))?;
        let Some(object) = found else {
            if let Some(gone) = &self.gone {
                frame.confirm().await;
                gone(reader.namespace.clone(), reader.name.clone()).await;
            }
            frame.forget(reader);
            lock(&self.failures).remove(reader);
            return Ok(Requeue::Change);
        };
        if object.needs_migration {
            let stored = objects.store_migrated(&reader.name).await;
            if let Some(error) = stored.as_ref().err().filter(|error| !error.is_conflict()) {
                self.warn(&frame, reader, &object, "NotMigrated", error)
                    .await;
            }
            return stored.map(|()| Requeue::After(AFTER_MIGRATION));
        }
        let reconcile = match (self.prepare)(frame.clone(), &object) {
            Ok(prepared) => prepared,
            // Only a change of the object can help.
            Err(error) => {
                self.warn(&frame, reader, &object, "Unreadable", &error)
                    .await;
                return Ok(Requeue::Change);
            }
        };
        drop(object);
        let requeue = reconcile.await?;
        lock(&self.failures).remove(reader);
        Ok(requeue)
    }

    /// Publishes why an object is not reconciled.
    async fn warn(
        &self,
        frame: &Frame,
        reader: &Reader,
        object: &Object,
        reason: &'static str,
        error: &ReconcileError,
    ) {
        let note = Note::warning(reason, format!("Not reconciled: {error}."));
        let collection = (self.collection)("");
        let about = ObjectReference {
            api_version: Some(collection.api_version.into()),
            kind: Some(collection.kind.into()),
            namespace: Some(reader.namespace.clone()).filter(|name| !name.is_empty()),
            name: Some(reader.name.clone()),
            uid: Some(Outline::new(&object.json()).text("/metadata/uid").into()),
            ..ObjectReference::default()
        };
        frame.publish_about(about, &note).await;
    }

    /// A bug that one object triggers must not end the process, which serves all others. What a reconciler keeps between
    /// calls is a cache of the cluster, and every step is safe to repeat.
    async fn guarded(
        &self,
        frame: &Frame,
        reader: Reader,
        statistics: &KindStatistics,
    ) -> (Reader, Result<Requeue>) {
        // Cached reads never wait. The Lease's renewal and the watches run in the same task.
        tokio::task::yield_now().await;
        let began = Instant::now();
        let reconcile =
            AssertUnwindSafe(self.reconcile(frame, &reader.namespace, &reader.name)).catch_unwind();
        let result = match timeout(RECONCILE_LIMIT, reconcile).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => {
                tracing::error!(?reader, "reconcile panicked; this is a bug");
                Err(ReconcileError::new("panicked"))
            }
            Err(_) => Err(crate::failure::timed_out(RECONCILE_LIMIT).into()),
        };
        statistics.record(&result, began.elapsed());
        (reader, result)
    }

    async fn serve(&self, frame: &Frame) {
        let collection = (self.collection)(frame.reconciled_namespace());
        let statistics = frame.statistics().of(&collection.kind);
        let watch =
            (frame.scope.shared.watch)(None, &collection).unwrap_or(Watch::metadata(collection));
        let (source, caches) = (
            Source {
                cluster: None,
                watch,
            },
            &frame.scope.shared.caches,
        );
        let mut woken = lock(caches).reconcile(source.clone(), self.wake_on);
        let pace = |reader: &Reader| {
            let key = (reader.namespace.clone(), reader.name.clone());
            let object = lock(caches).cache(&source)?.last_known(&key)?.clone();
            Some((self.pace)(&object))
        };
        let (mut queue, mut running) = (Queue::new(&pace), FuturesUnordered::new());
        loop {
            while running.len() < self.concurrency
                && let Some(reader) = queue.take()
            {
                running.push(self.guarded(frame, reader, &statistics));
            }
            let timer = queue
                .next_timer()
                .filter(|_| running.len() < self.concurrency);
            tokio::select! {
                biased;
                () = frame.process().shutdown.cancelled() => break,
                Some(reader) = woken.next() => {
                    queue.add(reader);
                    // One change often wakes an object twice; it shall run once.
                    while let Some(Some(reader)) = woken.next().now_or_never() {
                        queue.add(reader);
                    }
                }
                Some((reader, result)) = running.next() => {
                    let again = pause_after(result, &reader, &mut lock(&self.failures));
                    queue.done(reader, again);
                }
                () = sleep_until(timer.unwrap_or_else(Instant::now)), if timer.is_some() => {}
            }
        }
        if timeout(GRACE, running.count()).await.is_err() {
            tracing::warn!(
                "reconciles did not finish within {} s of shutdown",
                GRACE.as_secs()
            );
        }
    }
}

fn pause_after(
    result: Result<Requeue>,
    reader: &Reader,
    failures: &mut BTreeMap<Reader, u32>,
) -> Option<Duration> {
    let in_a_row = failures.get(reader).copied().unwrap_or(0);
    let error = match result {
        Ok(Requeue::Change) => return None,
        Ok(Requeue::After(pause)) => return Some(pause),
        Err(error) => error,
    };
    failures.insert(reader.clone(), in_a_row.saturating_add(1));
    let first = if error.is_conflict() {
        FIRST_RETRY_OF_CONFLICT
    } else {
        FIRST_RETRY
    };
    let pause = first
        .saturating_mul(2_u32.saturating_pow(in_a_row))
        .min(LAST_RETRY);
    let (kind, object) = (
        &reader.kind,
        format!("{}/{}", reader.namespace, reader.name),
    );
    match error.is_conflict() {
        true => {
            tracing::debug!(kind, object, %error, "conflict; retrying in {} ms", pause.as_millis())
        }
        false => {
            tracing::warn!(kind, object, %error, "reconcile failed; retrying in {} s", pause.as_secs())
        }
    }
    Some(pause)
}

/// Runs the controllers until the process shuts down. It needs [`super::with_watches`] around it.
pub fn run(frame: &Frame, controllers: Vec<Controller>) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        join_all(controllers.iter().map(|controller| controller.serve(frame))).await;
    })
}
