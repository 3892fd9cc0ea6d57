//! Reconcilers: one object at a time, again after errors with a growing pause.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::hash::Hash;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use farshore_common::{Cause, CauseKind};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use kube::runtime::controller::{Action, Controller, Error as ControllerError};
use kube::runtime::reflector::store::Writer;
use kube::runtime::reflector::{ObjectRef, reflector};
use kube::runtime::utils::Backoff;
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::{Process, failure, list};

/// First pause after an error; it doubles with each further one of the same object.
const FIRST_RETRY: Duration = Duration::from_secs(1);
/// The same after a conflict: nothing is wrong, a fresh look is all that is needed.
const FIRST_RETRY_OF_CONFLICT: Duration = Duration::from_millis(200);
/// Longest pause after an error.
const LAST_RETRY: Duration = Duration::from_secs(60);
/// Time for one reconcile: nothing may occupy a slot for ever. A zone's takes some 50 requests in a row, which must
/// also fit when each is answered seconds late.
const RECONCILE_LIMIT: Duration = Duration::from_secs(300);
/// Time for running reconciles to finish at shutdown.
const GRACE: Duration = Duration::from_secs(10);

/// Brings one kind of object in line with its spec.
pub trait Reconciler<K>: Send + Sync + 'static {
    /// Name for logs.
    fn name(&self) -> &'static str;
    /// Shortest time from one look at this object to the next: what changes meanwhile is seen by that one.
    /// Zero looks at once, while somebody waits for what the look brings about.
    fn pace(&self, _object: &K) -> Duration {
        Duration::ZERO
    }
    /// How many VMs a look at this object reads. The more they are, the longer it rests between looks.
    fn vms(&self, _object: &K) -> usize {
        0
    }
    /// Looks at the world, decides and acts; says when to look again.
    fn reconcile(
        &self,
        object: Arc<K>,
    ) -> impl Future<Output = Result<Requeue, ReconcileError>> + Send;
}

/// Shortest time from one look at a group of so many VMs to the next: 1 ms for each four. A look reads them all, and each
/// of them wakes it, so that without a pause the work would grow with the square of their number.
fn pace_of_group(vms: usize) -> Duration {
    Duration::from_millis(vms as u64 / 4)
}

/// Pause after a look at a group that took so long: three times that, and at most 4 s for 1,000 VMs. Looks that take
/// longer than their pace would follow each other without a gap, and starve the work on single VMs that they wait for.
fn rest_of_group(vms: usize, took: Duration) -> Duration {
    (took * 3).min(pace_of_group(vms) * 16)
}

/// When to look at an object again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requeue {
    /// When something changes.
    Change,
    /// After this time, or when something changes.
    After(Duration),
}

impl From<Option<Duration>> for Requeue {
    fn from(after: Option<Duration>) -> Self {
        after.map_or(Self::Change, Self::After)
    }
}

/// Why a reconcile failed: what it was doing and what went wrong.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct ReconcileError(pub Cause);

impl ReconcileError {
    /// An error of this cause or text.
    pub fn new(cause: impl Into<Cause>) -> Self {
        Self(cause.into())
    }

    /// Puts what was being done in front: `reading ProtectionGroup dr-m/shop`.
    #[must_use]
    pub fn during(self, doing: impl std::fmt::Display) -> Self {
        Self(self.0.during(doing))
    }

    /// Whether another writer changed the object meanwhile.
    pub fn is_conflict(&self) -> bool {
        self.0.kind == CauseKind::Conflict
    }
}

impl From<kube::Error> for ReconcileError {
    fn from(error: kube::Error) -> Self {
        Self(failure::cause_of(&error))
    }
}

impl From<Cause> for ReconcileError {
    fn from(cause: Cause) -> Self {
        Self(cause)
    }
}

impl From<ReconcileError> for Cause {
    fn from(error: ReconcileError) -> Self {
        error.0
    }
}

/// The text of [`failure::cause_of`].
pub fn in_words(error: &kube::Error) -> String {
    failure::cause_of(error).into()
}

/// Adds what was being done to an error: `api.get(name).await.during("reading …")?`.
pub trait During<T> {
    /// Says what was being done.
    fn during(self, doing: impl std::fmt::Display) -> Result<T, ReconcileError>;
}

impl<T, E: Into<ReconcileError>> During<T> for Result<T, E> {
    fn during(self, doing: impl std::fmt::Display) -> Result<T, ReconcileError> {
        self.map_err(|e| e.into().during(doing))
    }
}

/// Pause before try number `failures` + 1, beginning with `first`.
fn retry_after(first: Duration, failures: u32) -> Duration {
    first
        .saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1)))
        .min(LAST_RETRY)
}

/// Pause after a failed watch, without the jitter of kube's own: one seed, one history.
struct WatchBackoff(u32);

impl Iterator for WatchBackoff {
    type Item = Duration;
    fn next(&mut self) -> Option<Duration> {
        self.0 = self.0.saturating_add(1);
        Some(retry_after(FIRST_RETRY, self.0).min(Duration::from_secs(15)))
    }
}

impl Backoff for WatchBackoff {
    fn reset(&mut self) {
        self.0 = 0;
    }
}

struct Context<R> {
    reconciler: R,
    failures: Mutex<BTreeMap<String, u32>>,
    /// Until when an object is not looked at again.
    rests: Mutex<BTreeMap<String, Instant>>,
}

impl<R> Context<R> {
    /// Time until this object may be looked at; none when it may now, which then counts as a look.
    fn not_before(&self, key: &str, pace: Duration) -> Option<Duration> {
        if pace.is_zero() {
            return None;
        }
        let now = Instant::now();
        let mut rests = self.rests.lock().unwrap_or_else(PoisonError::into_inner);
        rests.retain(|_, until| *until > now);
        if let Some(until) = rests.get(key) {
            return Some(until.duration_since(now));
        }
        rests.insert(key.to_owned(), now + pace);
        None
    }

    /// Puts the next look at this object off until the pause is over, at least.
    fn rest(&self, key: &str, pause: Duration) {
        if pause.is_zero() {
            return;
        }
        let end = Instant::now() + pause;
        let mut rests = self.rests.lock().unwrap_or_else(PoisonError::into_inner);
        let until = rests.entry(key.to_owned()).or_insert(end);
        *until = end.max(*until);
    }

    /// Counts a failure of this object; returns how many came in a row.
    fn failed(&self, key: String) -> u32 {
        let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        let n = failures.entry(key).or_insert(0);
        *n = n.saturating_add(1);
        *n
    }

    fn succeeded(&self, key: &str) {
        self.failures
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(key);
    }
}

fn key<K: Resource>(object: &K) -> String {
    format!(
        "{}/{}",
        object.namespace().unwrap_or_default(),
        object.name_any()
    )
}

/// Runs a reconciler for every object of `api` that matches `watch`, on changes of the object and
/// on `triggers`, at most `concurrency` at a time (never two for one object; first come, first served), until the
/// process shuts down. A trigger for an object that is not in the watch is ignored.
pub async fn run<K, R>(
    process: &Process,
    api: Api<K>,
    watch: watcher::Config,
    reconciler: R,
    triggers: BoxStream<'static, ObjectRef<K>>,
    concurrency: u16,
) where
    K: Resource + Clone + DeserializeOwned + Debug + Send + Sync + 'static,
    K::DynamicType: Default + Debug + Clone + Eq + Hash + Unpin + Send + Sync,
    R: Reconciler<K>,
{
    let name = reconciler.name();
    let context = Arc::new(Context {
        reconciler,
        failures: Mutex::default(),
        rests: Mutex::default(),
    });
    let writer = Writer::<K>::new(K::DynamicType::default());
    let store = writer.as_reader();
    // What is kept of each object for as long as it exists does not say who wrote which field: that is half of it.
    let kept = watcher(api, watch.page_size(list::PAGE))
        .modify(|object| object.meta_mut().managed_fields = None);
    let changes = reflector(writer, kept).applied_objects();
    // kube's own limit serves waiting objects in the order of their hashes: while work comes faster than it is done, the
    // last ones are never reached.
    let turns = Arc::new(Semaphore::new(concurrency.into()));
    let in_turn = |object: Arc<K>, context| {
        let (turns, store, name) = (turns.clone(), store.clone(), ObjectRef::from_obj(&*object));
        async move {
            // Meanwhile the process may shut down, and the object may change or go.
            match (turns.acquire().await, store.get(&name)) {
                // On the heap, so that an object that waits takes no room for it.
                (Ok(_turn), Some(object)) => Box::pin(reconcile::<K, R>(object, context)).await,
                _ => Ok(Action::await_change()),
            }
        }
    };
    let results = Controller::for_stream_with(changes, store.clone(), K::DynamicType::default())
        .trigger_backoff(WatchBackoff(0))
        .reconcile_on(triggers)
        .graceful_shutdown_on(process.shutdown.clone().cancelled_owned())
        .run(in_turn, error_policy::<K, R>, context);
    let drain = results.for_each(|result| {
        match result {
            Ok(_) | Err(ControllerError::ObjectNotFound(_)) => {}
            // Told by the error policy.
            Err(ControllerError::ReconcilerFailed(..)) => {}
            Err(error) => {
                tracing::warn!(reconciler = name, %error, "watch failed, it is tried again")
            }
        }
        std::future::ready(())
    });
    let overtime = async {
        process.shutdown.cancelled().await;
        turns.close();
        tokio::time::sleep(GRACE).await;
    };
    tokio::select! {
        biased;
        () = drain => {}
        () = overtime => tracing::warn!(reconciler = name, "reconciles did not finish within {} s of shutdown", GRACE.as_secs()),
    }
}

async fn reconcile<K, R>(object: Arc<K>, context: Arc<Context<R>>) -> Result<Action, ReconcileError>
where
    K: Resource + Send + Sync + 'static,
    R: Reconciler<K>,
{
    let key = key(&*object);
    let vms = context.reconciler.vms(&object);
    let pace = context.reconciler.pace(&object).max(pace_of_group(vms));
    if let Some(rest) = context.not_before(&key, pace) {
        return Ok(Action::requeue(rest));
    }
    let began = Instant::now();
    // A bug that one object triggers must not end the process, which serves all others. What a reconciler keeps between
    // calls is a cache of the cluster, and every step is safe to repeat.
    let guarded = AssertUnwindSafe(async { context.reconciler.reconcile(object).await })
        .catch_unwind()
        .map(|result| {
            result.unwrap_or_else(|_| {
                let reconciler = context.reconciler.name();
                tracing::error!(
                    reconciler,
                    object = key,
                    "reconcile panicked; this is a bug"
                );
                Err(ReconcileError::new("panicked"))
            })
        });
    let requeue = tokio::time::timeout(RECONCILE_LIMIT, guarded)
        .await
        .map_err(|_| {
            ReconcileError::new(format!(
                "did not finish within {} s",
                RECONCILE_LIMIT.as_secs()
            ))
        })??;
    context.succeeded(&key);
    context.rest(&key, rest_of_group(vms, began.elapsed()));
    Ok(match requeue {
        Requeue::Change => Action::await_change(),
        Requeue::After(pause) => Action::requeue(pause),
    })
}

fn error_policy<K, R>(object: Arc<K>, error: &ReconcileError, context: Arc<Context<R>>) -> Action
where
    K: Resource + Send + Sync + 'static,
    R: Reconciler<K>,
{
    let key = key(&*object);
    let failures = context.failed(key.clone());
    let reconciler = context.reconciler.name();
    let first = if error.is_conflict() {
        FIRST_RETRY_OF_CONFLICT
    } else {
        FIRST_RETRY
    };
    let pause = retry_after(first, failures);
    if error.is_conflict() {
        tracing::debug!(reconciler, object = key, %error, "somebody else wrote; again in {} ms", pause.as_millis());
    } else {
        tracing::warn!(reconciler, object = key, %error, failures, "reconcile failed; again in {} s", pause.as_secs());
    }
    Action::requeue(pause)
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::ConfigMap;

    use super::*;

    #[test]
    fn what_an_api_server_refused_is_told_in_its_own_words() {
        let status: Box<kube::core::Status> = serde_json::from_value(serde_json::json!({
            "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "code": 409,
            "reason": "AlreadyExists", "message": "persistentvolumeclaims \"db01-drbd\" already exists",
        }))
        .unwrap();
        let error = ReconcileError::from(kube::Error::Api(status));
        assert!(error.is_conflict());
        assert_eq!(
            error.to_string(),
            "persistentvolumeclaims \"db01-drbd\" already exists (409 AlreadyExists)"
        );
    }

    struct Slow;

    impl Reconciler<ConfigMap> for Slow {
        fn name(&self) -> &'static str {
            "slow"
        }

        fn vms(&self, group: &ConfigMap) -> usize {
            group.name_any().parse().unwrap()
        }

        async fn reconcile(&self, _: Arc<ConfigMap>) -> Result<Requeue, ReconcileError> {
            tokio::time::sleep(Duration::from_secs(2)).await;
            Ok(Requeue::Change)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_look_at_a_large_group_leaves_time_for_other_work() {
        let context = Arc::new(Context {
            reconciler: Slow,
            failures: Mutex::default(),
            rests: Mutex::default(),
        });
        let later = |seconds| Action::requeue(Duration::from_secs(seconds));
        for (vms, next) in [
            ("2000", later(6)),
            ("1000", later(4)),
            ("3", Action::await_change()),
        ] {
            let mut group = ConfigMap::default();
            group.metadata.name = Some(vms.into());
            let look = || reconcile(Arc::new(group.clone()), context.clone());
            assert_eq!(look().await.unwrap(), Action::await_change());
            assert_eq!(look().await.unwrap(), next, "{vms} VMs");
        }
    }

    #[test]
    fn pauses_double_up_to_a_minute() {
        let after = |failures| retry_after(FIRST_RETRY, failures).as_secs();
        let pauses: Vec<u64> = (1..=8).map(after).collect();
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert_eq!(retry_after(FIRST_RETRY, u32::MAX), LAST_RETRY);
        assert_eq!(retry_after(FIRST_RETRY_OF_CONFLICT, u32::MAX), LAST_RETRY);
    }
}
