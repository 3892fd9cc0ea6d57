//! What a reconcile is given: its own cluster, the others, the time.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use farshore_common::kind::{Kind, SECRET};
use farshore_common::{Cause, Note, ObjectRef, status_change};
use futures::future::BoxFuture;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::ObjectReference;
use kube::core::object::HasStatus;
use kube::{Resource, ResourceExt};
use serde::Serialize;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::Result;
use super::object::Readable;
use super::objects::Objects;
use super::readers::Reader;
use super::scope::{self, ChooseWatch, Evidence, Pass, PassState, Reads, Scope};
use super::source::Collection;
use super::statistics::Statistics;
use crate::connection::{Connection, lock};
use crate::events::Recorder;
use crate::metrics::Figures;
use crate::process::Process;

mod clusters;
mod hub;
mod inventory;

pub use clusters::{ClusterClient, kubeconfig};
pub use inventory::{INVENTORY_PAUSE, INVENTORY_PERIOD};

/// A kind that has a Rust type.
pub trait Own: Resource<DynamicType = (), Scope: 'static> + Serialize + Readable {}

impl<K: Resource<DynamicType = (), Scope: 'static> + Serialize + Readable> Own for K {}

/// Finds the kubeconfig of another cluster, by its name.
pub type FindKubeconfig = fn(Frame, String) -> BoxFuture<'static, Result<Vec<u8>, Cause>>;

/// The settings of a process.
pub struct Engine {
    /// Field manager of its writes, and source of its events.
    pub manager: &'static str,
    /// API group of its kinds.
    pub group: &'static str,
    /// Whether it reconciles objects outside its own namespace.
    pub all_namespaces: bool,
    /// The watch for what is read on a cluster (None is its own): of the same objects, or of more. Without a watch,
    /// reads are live and must be polled.
    pub watch: Box<ChooseWatch>,
    /// For clusters that are named without their Secret.
    pub kubeconfig: Option<FindKubeconfig>,
    /// After this time without a response to a read, another cluster is unreachable.
    pub remote_read_timeout: Duration,
    /// Whether an unknown field fails a creation. Otherwise the API server drops it.
    pub strict: bool,
    /// Every object of `group` is opened with these steps, on whichever cluster it is read.
    pub migrations: &'static [farshore_common::migrate::Step],
}

struct Shared {
    process: Process,
    all_namespaces: bool,
    kubeconfig: Option<FindKubeconfig>,
    recorder: Recorder,
    home: Arc<Connection>,
    clusters: Mutex<clusters::Clusters>,
    due: Mutex<BTreeMap<Arc<Reader>, Timestamp>>,
    failed_steps: Mutex<BTreeMap<Arc<Reader>, Cause>>,
    inventories: Mutex<inventory::Inventories>,
    statistics: Statistics,
    hub_identity: OnceLock<String>,
}

/// The clusters, for one reconcile. An object that is read through it, or found missing, wakes the reconciled object
/// when it changes, if [`Engine::watch`] has a watch for it. Outside a reconcile, reads are live.
#[derive(Clone)]
pub struct Frame {
    shared: Arc<Shared>,
    pub(super) scope: Scope,
}

impl AsMut<Frame> for Frame {
    fn as_mut(&mut self) -> &mut Frame {
        self
    }
}

impl Frame {
    /// The frame of a process. Its caches fill while [`super::with_watches`] runs.
    pub fn new(process: &Process, engine: Engine) -> Self {
        let Engine {
            manager,
            group,
            all_namespaces,
            watch,
            kubeconfig,
            remote_read_timeout,
            strict,
            migrations,
        } = engine;
        let shared = Shared {
            process: process.clone(),
            all_namespaces,
            kubeconfig,
            recorder: Recorder::new(
                process.client.clone(),
                group,
                &process.identity,
                process.clock.clone(),
            ),
            home: Connection::new(process.client.clone()),
            clusters: Mutex::default(),
            due: Mutex::default(),
            failed_steps: Mutex::default(),
            inventories: Mutex::default(),
            statistics: Statistics::default(),
            hub_identity: OnceLock::new(),
        };
        let requests = scope::Shared {
            caches: Mutex::default(),
            remembered: Mutex::default(),
            reported: Mutex::default(),
            watch,
            manager,
            remote_read_timeout,
            strict,
            group,
            migrations,
        };
        let scope = Scope {
            shared: Arc::new(requests),
            pass: None,
            reads: Reads::ByPass(Evidence::UNNAMED),
            watched: true,
            manager,
            read_timeout: None,
            needed: None,
        };
        Self {
            shared: Arc::new(shared),
            scope,
        }
    }

    fn with(&self, change: impl FnOnce(&mut Scope)) -> Self {
        let mut frame = self.clone();
        change(&mut frame.scope);
        frame
    }

    /// The frame for one run of a reconcile. What the reader has read before no longer wakes it.
    pub(super) fn begin(&self, reader: &Arc<Reader>, live: Evidence) -> (Self, Arc<Pass>) {
        lock(&self.scope.shared.caches).readers.begin(reader);
        let state = Mutex::new(PassState {
            live,
            ..PassState::default()
        });
        let pass = Arc::new(Pass {
            reader: reader.clone(),
            state,
            repeat: CancellationToken::new(),
        });
        (
            self.with(|scope| {
                (scope.pass, scope.watched) = (Some(pass.clone()), true);
                scope.reads = Reads::ByPass(Evidence::UNNAMED);
            }),
            pass,
        )
    }

    /// Undoes what a run that is repeated has used up.
    pub(super) fn abandon(&self, pass: &Pass) {
        if lock(&pass.state).was_due {
            lock(&self.shared.due).remove(&pass.reader);
        }
    }

    /// Drops what is kept for an object that is gone.
    pub(super) fn forget(&self, reader: &Reader) {
        lock(&self.scope.shared.caches).readers.forget(reader);
        lock(&self.shared.failed_steps).remove(reader);
        lock(&self.shared.due).remove(reader);
        lock(&self.scope.shared.reported).remove(reader);
    }

    /// The namespace whose objects are reconciled; empty for all.
    pub(super) fn reconciled_namespace(&self) -> &str {
        if self.shared.all_namespaces {
            ""
        } else {
            &self.process().namespace
        }
    }

    /// For reads that shall not wake the reader: long lists, objects that change all the time.
    pub fn unwatched(&self) -> Self {
        self.with(|scope| scope.watched = false)
    }

    /// For reads that are never served from a cache.
    pub fn live(&self) -> Self {
        self.with(|scope| scope.reads = Reads::Live)
    }

    /// For reads that may always be served from a cache, because no decision that matters rests on them: metrics, counts.
    pub fn cached(&self) -> Self {
        self.with(|scope| scope.reads = Reads::Cached)
    }

    /// Writes and publishes under another name.
    pub fn with_manager(&self, manager: &'static str) -> Self {
        self.with(|scope| scope.manager = manager)
    }

    /// With another timeout for each read.
    pub fn with_read_timeout(&self, timeout: Duration) -> Self {
        self.with(|scope| scope.read_timeout = Some(timeout))
    }

    /// For work that goes on without the other clusters. Its requests to one of them that is known to be unreachable fail at
    /// once, and other requests find out whether it is back.
    pub fn needing_only(&self, cluster: &str) -> Self {
        self.with(|scope| scope.needed = Some(cluster.into()))
    }

    /// Names the reads through this frame for [`Self::rests_on`].
    pub fn evidence(&self, evidence: Evidence) -> Self {
        self.with(|scope| scope.name_reads(evidence))
    }

    /// Whether this run reads this evidence live.
    pub fn reads_live(&self, evidence: Evidence) -> bool {
        !self.evidence(evidence).scope.may_use_cache()
    }

    /// Returns if every read of this run was live, or if it has called [`Self::rests_on`]. Otherwise the reconcile is
    /// dropped here, and run again on live reads. Writes and events call this by themselves; other effects must call it first.
    pub async fn confirm(&self) {
        self.scope.confirm().await;
    }

    /// Returns if this run has read this evidence live, and makes further reads of it live. Otherwise the reconcile is
    /// dropped here, and run again with those reads live and the others from the caches.
    pub async fn read_live(&self, evidence: Evidence) {
        self.scope.read_live(evidence).await;
    }

    /// As [`Self::read_live`], and lets the run write. A stale read of anything else must at most delay the decision: the
    /// writes carry a resourceVersion, or what was read carries the epoch or generation that it answers.
    pub async fn rests_on(&self, evidence: Evidence) {
        self.scope.read_live(evidence).await;
        self.scope.update(|state| state.may_write = true);
    }

    /// Has an object reconciled again.
    pub fn wake(&self, kind: &str, namespace: &str, name: &str) {
        let reader = Reader {
            kind: kind.into(),
            namespace: namespace.into(),
            name: name.into(),
        };
        lock(&self.scope.shared.caches).enqueue(reader);
    }

    /// For a task that reconciles no object: a frame with live reads, and a future that ends when something changes that
    /// was read through it. `task` must be the name of no kind and of no other task.
    pub fn following(&self, task: &str) -> (Self, BoxFuture<'static, ()>) {
        let mut woken = lock(&self.scope.shared.caches).queue(task);
        let reader = Reader {
            kind: task.into(),
            namespace: String::new(),
            name: String::new(),
        };
        let changed = async move { drop(futures::StreamExt::next(&mut woken).await) };
        (
            self.begin(&Arc::new(reader), Evidence::ALL).0,
            Box::pin(changed),
        )
    }

    /// The process.
    pub fn process(&self) -> &Process {
        &self.shared.process
    }

    pub(super) fn statistics(&self) -> &Statistics {
        &self.shared.statistics
    }

    /// Adds the metrics that every process has: its version and its reconciles.
    pub fn export_metrics(&self, figures: &mut Figures) {
        // In a cluster the name is that of the image.
        let name = self.process().name.rsplit('/').next().unwrap_or_default();
        figures.build_info(name);
        self.statistics().export(name, figures);
    }

    /// The time.
    pub fn now(&self) -> Timestamp {
        self.process().clock.now()
    }

    /// True at most once in each `interval` for the reconciled object: for checks that cost too much to make every time.
    pub fn is_due(&self, interval: Duration) -> bool {
        let Some(pass) = &self.scope.pass else {
            return true;
        };
        let (mut due, now) = (lock(&self.shared.due), self.now());
        let is_due = due.get(&pass.reader).is_none_or(|at| *at <= now);
        if is_due {
            due.insert(pass.reader.clone(), now + interval);
        }
        lock(&pass.state).was_due |= is_due;
        is_due
    }

    /// Why the last steps for the reconciled object failed. A status is written before the steps, so the next one reports it.
    pub fn failed_steps(&self) -> Option<Cause> {
        lock(&self.shared.failed_steps)
            .get(&self.scope.pass.as_ref()?.reader)
            .cloned()
    }

    /// Records how the steps ended. A conflict is no failure: the next reconcile sees the other write.
    pub fn record_steps(&self, result: &Result<()>) {
        let Some(pass) = &self.scope.pass else { return };
        let mut failed = lock(&self.shared.failed_steps);
        match result {
            Ok(()) => drop(failed.remove(&pass.reader)),
            Err(error) if error.is_conflict() => {}
            Err(error) => drop(failed.insert(pass.reader.clone(), error.0.clone())),
        }
    }

    /// Objects of a kind on the process's own cluster. The namespace "" stands for all.
    pub fn own<K: Own>(&self, namespace: &str) -> Objects<K> {
        self.home().objects(namespace)
    }

    /// The objects of the same kind and namespace as this one.
    pub fn beside<K: Own>(&self, object: &K) -> Objects<K> {
        self.own(&object.namespace().unwrap_or_default())
    }

    /// An object of the process's own cluster as a cache last had it, however old that is. For choosing a pace.
    pub fn last_known<K: Own>(&self, namespace: &str, name: &str) -> Option<Arc<K>> {
        let (of, key) = (
            Collection::of::<K>(namespace),
            (namespace.into(), name.into()),
        );
        let object = lock(&self.scope.shared.caches).last_known(&of, &key)?;
        object.shared().ok()
    }

    /// Objects of any kind on the process's own cluster, read as `T`.
    pub fn local<T: Readable>(&self, kind: Kind, namespace: &str) -> Objects<T> {
        self.home().view(kind, namespace)
    }

    /// Values of a Secret in the operator's namespace. Where a cache would serve the read, they may be 10 s old.
    pub async fn secret<const N: usize>(
        &self,
        name: &str,
        keys: [&str; N],
    ) -> Result<[Vec<u8>; N], Cause> {
        let namespace = &self.process().namespace;
        let secrets = self.local::<Value>(SECRET, namespace);
        let secret = secrets
            .max_age(Duration::from_secs(10))
            .require(name)
            .await?;
        let values = keys.map(|key| BASE64_STANDARD.decode(secret["data"][key].as_str()?).ok());
        match values.iter().position(Option::is_none) {
            Some(i) => Err(Cause::of(
                ObjectRef::new("Secret", namespace, name),
                format_args!("has no key {}; add it", keys[i]),
            )),
            None => Ok(values.map(Option::unwrap_or_default)),
        }
    }

    /// Replaces the status if it differs, and puts it into `object`. A conflict if that has changed since it was read.
    pub async fn write_status<K>(&self, object: &mut K, status: &K::Status) -> Result<()>
    where
        K: Own + HasStatus<Status: Clone + Serialize>,
    {
        let Some([_, new]) = status_change(&object.status(), &Some(status)) else {
            return Ok(());
        };
        // The old status is most of the object, and would be serialized only to be replaced.
        let old = object.status_mut().take();
        let mut whole = json!(object);
        *object.status_mut() = old;
        whole["status"] = new;
        *object.meta_mut() = self.beside(object).replace(&whole, Some("status")).await?;
        *object.status_mut() = Some(status.clone());
        Ok(())
    }

    /// Adds a finalizer unless it is there or the object is being deleted.
    pub async fn add_finalizer<K: Own>(&self, object: &mut K, finalizer: &str) -> Result<()> {
        self.beside(object)
            .set_finalizer(object.meta_mut(), finalizer, true)
            .await
    }

    /// Removes a finalizer if it is there.
    pub async fn remove_finalizer<K: Own>(&self, object: &mut K, finalizer: &str) -> Result<()> {
        self.beside(object)
            .set_finalizer(object.meta_mut(), finalizer, false)
            .await
    }

    /// Publishes notes as events.
    pub async fn publish<K: Resource<DynamicType = ()>>(&self, about: &K, notes: &[Note]) {
        for note in notes {
            self.publish_about(about.object_ref(&()), note).await;
        }
    }

    pub(super) async fn publish_about(&self, about: ObjectReference, note: &Note) {
        self.confirm().await;
        self.shared
            .recorder
            .publish(self.scope.manager, about, note)
            .await;
    }
}
