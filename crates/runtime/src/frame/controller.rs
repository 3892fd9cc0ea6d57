//! Runs a function for every object of a kind.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_common::Note;
use farshore_common::object::text;
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use k8s_openapi::api::core::v1::ObjectReference;
use serde_json::Value;
use tokio::time::{Instant, sleep_until, timeout};

use super::Result;
use super::context::{Frame, Own};
use super::objects::Objects;
use super::queue::Queue;
use super::readers::Reader;
use super::requests::decode;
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
/// Time for running reconciles to finish at shutdown.
const GRACE: Duration = Duration::from_secs(10);

type Reconciling<'a> = BoxFuture<'a, Result<Requeue>>;
type Prepare = dyn Fn(Frame, Value) -> Result<(Pace, Reconciling<'static>)> + Send + Sync;
type Gone = dyn Fn(String, String) -> BoxFuture<'static, ()> + Send + Sync;

/// How often an object may be reconciled. Changes in between are seen by the next reconcile.
#[derive(Clone, Copy, Default)]
pub struct Pace {
    /// Shortest time from one reconcile to the next.
    pub interval: Duration,
    /// The size of a group. A reconcile reads all members and each of them wakes it, so without a pause that grows with
    /// their number the work would grow with its square.
    pub members: usize,
}

impl Pace {
    fn per_members(self) -> Duration {
        Duration::from_millis(self.members as u64 / 4)
    }

    /// Three times what the reconcile took, and at most 4 s for 1,000 members. Reconciles that take longer than their
    /// interval would otherwise starve the work on the members that they wait for.
    fn rest_after(self, took: Duration) -> Duration {
        (took * 3).min(self.per_members() * 16)
    }
}

/// A kind with its reconciler.
pub struct Controller {
    collection: fn(&str) -> Collection,
    prepare: Box<Prepare>,
    gone: Option<Box<Gone>>,
    manager: Option<&'static str>,
    concurrency: usize,
    interval: Duration,
    /// Errors in a row, by object.
    failures: Mutex<BTreeMap<Reader, u32>>,
    /// Until when an object is not reconciled again.
    rests: Mutex<BTreeMap<Arc<Reader>, Instant>>,
}

impl Controller {
    /// `reconcile` is given the object, and the process's own context with the frame of this one reconcile in it. It
    /// must be safe to drop it at any write.
    pub fn new<C, K>(context: &C, reconcile: for<'a> fn(&'a C, K) -> Reconciling<'a>) -> Self
    where
        C: AsMut<Frame> + Clone + Send + Sync + 'static,
        K: Own,
    {
        Self::with_pace(context, |_| Pace::default(), reconcile)
    }

    /// As [`Self::new`], with a pace that depends on the object.
    pub fn with_pace<C, K>(
        context: &C,
        pace: fn(&K) -> Pace,
        reconcile: for<'a> fn(&'a C, K) -> Reconciling<'a>,
    ) -> Self
    where
        C: AsMut<Frame> + Clone + Send + Sync + 'static,
        K: Own,
    {
        let context = context.clone();
        Self {
            collection: Collection::of::<K>,
            prepare: Box::new(move |frame, object| {
                let (mut context, object) = (context.clone(), decode(object)?);
                *context.as_mut() = frame;
                Ok((
                    pace(&object),
                    Box::pin(async move { reconcile(&context, object).await }),
                ))
            }),
            gone: None,
            manager: None,
            concurrency: 16,
            interval: Duration::ZERO,
            failures: Mutex::default(),
            rests: Mutex::default(),
        }
    }

    /// Leaves so long between two reconciles of an object: for one that reads many others.
    #[must_use]
    pub fn paced(self, interval: Duration) -> Self {
        Self { interval, ..self }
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

    /// Reconciles one object once: on cached reads, and again on live ones if it comes to a write.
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
            let (cached, mut pass) = frame.begin(&reader, false);
            let requeue = match pass
                .repeat
                .run_until_cancelled(self.run(cached, &reader, true))
                .await
            {
                Some(result) => result?,
                None => {
                    frame.abandon(&pass);
                    let live;
                    (live, pass) = frame.begin(&reader, true);
                    self.run(live, &reader, false).await?
                }
            };
            let request_failed = lock(&pass.state).request_failed;
            Ok(match requeue {
                _ if !request_failed => requeue,
                Requeue::After(pause) => Requeue::After(pause.min(RETRY_UNKNOWN)),
                Requeue::Change => Requeue::After(RETRY_UNKNOWN),
            })
        })
    }

    async fn run(&self, frame: Frame, reader: &Arc<Reader>, may_rest: bool) -> Result<Requeue> {
        let objects: Objects<Value> = frame
            .home()
            .requests((self.collection)(&reader.namespace))
            .into();
        let Some(object) = objects.get(&reader.name).await? else {
            if let Some(gone) = &self.gone {
                frame.confirm().await;
                gone(reader.namespace.clone(), reader.name.clone()).await;
            }
            frame.forget(reader);
            lock(&self.rests).remove(reader);
            lock(&self.failures).remove(reader);
            return Ok(Requeue::Change);
        };
        let uid = text(&object["metadata"]["uid"]).to_owned();
        let (pace, reconcile) = match (self.prepare)(frame.clone(), object) {
            Ok(prepared) => prepared,
            // Only a change of the object can help.
            Err(error) => {
                let note = Note::warning("Unreadable", format!("Not reconciled: {error}."));
                let collection = (self.collection)("");
                let about = ObjectReference {
                    api_version: Some(collection.api_version.into()),
                    kind: Some(collection.kind.into()),
                    namespace: Some(reader.namespace.clone()).filter(|name| !name.is_empty()),
                    name: Some(reader.name.clone()),
                    uid: Some(uid),
                    ..ObjectReference::default()
                };
                frame.publish_about(about, &note).await;
                return Ok(Requeue::Change);
            }
        };
        let (interval, began) = (
            pace.interval.max(self.interval).max(pace.per_members()),
            Instant::now(),
        );
        if let Some(until) = lock(&self.rests)
            .get(reader)
            .filter(|until| may_rest && !interval.is_zero() && **until > began)
        {
            return Ok(Requeue::After(*until - began));
        }
        lock(&self.rests).insert(reader.clone(), began + interval);
        let requeue = reconcile.await?;
        lock(&self.failures).remove(reader);
        let until = match requeue {
            // It has a next step of its own, and does not wait for its members.
            Requeue::After(Duration::ZERO) if pace.interval.max(self.interval).is_zero() => began,
            _ => (began + interval).max(Instant::now() + pace.rest_after(began.elapsed())),
        };
        lock(&self.rests).insert(reader.clone(), until);
        Ok(requeue)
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
        let rest = || lock(&self.rests).get(&reader).copied();
        let rest_before = rest().filter(|until| *until > began);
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
        // An object that was woken during its rest has only been put off.
        if result.is_err() || rest_before.is_none() || rest() != rest_before {
            statistics.record(&result, began.elapsed());
        }
        (reader, result)
    }

    async fn serve(&self, frame: &Frame) {
        let collection = (self.collection)(frame.reconciled_namespace());
        let statistics = frame.statistics().of(&collection.kind);
        let watch =
            (frame.scope.shared.watch)(None, &collection).unwrap_or(Watch::metadata(collection));
        let mut woken = lock(&frame.scope.shared.caches).reconcile(Source {
            cluster: None,
            watch,
        });
        let (mut queue, mut running) = (Queue::default(), FuturesUnordered::new());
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
