//! What a reconcile is given: its own cluster, the others, the time.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use farshore_common::kind::{Kind, SECRET};
use farshore_common::{Note, status_differs};
use futures::channel::mpsc::{self, UnboundedReceiver, UnboundedSender};
use futures::future::BoxFuture;
use jiff::Timestamp;
use kube::core::object::HasStatus;
use kube::{CustomResourceExt, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::Result;
use super::connections::{Cached, Connection};
use super::controller::Watches;
use super::head::Collection;
use super::objects::Objects;
use super::readers::{Interest, Reader, Readers, Source};
use super::requests::Requests;
use crate::Process;
use crate::events::Recorder;

/// One of the kinds that are reconciled.
pub trait Own:
    Resource<DynamicType = (), Scope: 'static>
    + CustomResourceExt
    + Serialize
    + DeserializeOwned
    + Send
    + Sync
    + 'static
{
}

impl<K> Own for K where
    K: Resource<DynamicType = (), Scope: 'static>
        + CustomResourceExt
        + Serialize
        + DeserializeOwned
        + Send
        + Sync
        + 'static
{
}

/// Finds the kubeconfig of another cluster, by its name. An error is a sentence.
type Kubeconfig = fn(Frame, String) -> BoxFuture<'static, Result<Vec<u8>, String>>;

/// What the frame must know of a process.
pub struct Engine {
    /// Field manager of its writes, and source of its events.
    pub manager: &'static str,
    /// API group of its kinds.
    pub group: &'static str,
    /// Whether it serves objects outside its own namespace.
    pub all_namespaces: bool,
    /// The watch that shows changes of these objects: of the same, or of more. Without one they must be polled.
    pub watch: fn(&Collection) -> Option<Collection>,
    /// How it reaches other clusters.
    pub kubeconfig: Kubeconfig,
}

pub(super) struct Shared {
    pub engine: Engine,
    process: Process,
    recorder: Recorder,
    /// For each kind of reader, where to say who must look again.
    queues: Mutex<BTreeMap<String, UnboundedSender<Reader>>>,
    due: Mutex<BTreeMap<Arc<Reader>, Timestamp>>,
    watches: UnboundedSender<Source>,
    pub home: Arc<Connection>,
    pub connections: Mutex<BTreeMap<String, Cached>>,
    pub readers: Mutex<Readers>,
}

/// Locks a mutex, also after a panic elsewhere.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The world, for one reconcile. Every read is live. An object that is read through it, or found missing, wakes the
/// reconciled object when it changes, if [`Engine::watch`] has a watch for it.
#[derive(Clone)]
pub struct Frame {
    pub(super) shared: Arc<Shared>,
    reader: Option<Arc<Reader>>,
    /// Whether a request has failed.
    pub(super) missed: Arc<AtomicBool>,
}

impl Frame {
    /// The frame of a process, and what [`super::run`] needs to keep its watches.
    pub fn new(process: &Process, engine: Engine) -> (Self, Watches) {
        let (watches, asked) = mpsc::unbounded();
        let shared = Arc::new(Shared {
            process: process.clone(),
            recorder: Recorder::new(
                process.client.clone(),
                engine.manager,
                &process.identity,
                process.clock.clone(),
            )
            .of_group(engine.group),
            engine,
            queues: Mutex::default(),
            due: Mutex::default(),
            watches,
            home: Connection::new(process.client.clone()),
            connections: Mutex::default(),
            readers: Mutex::default(),
        });
        (
            Self {
                shared,
                reader: None,
                missed: Arc::default(),
            },
            Watches(asked),
        )
    }

    pub(super) fn for_reader(&self, reader: Reader) -> Self {
        lock(&self.shared.readers).forget(&reader);
        Self {
            shared: self.shared.clone(),
            reader: Some(Arc::new(reader)),
            missed: Arc::default(),
        }
    }

    /// The same world, for reads that shall not wake anybody: long lists, objects that change all the time.
    pub fn unwatched(&self) -> Self {
        Self {
            reader: None,
            ..self.clone()
        }
    }

    pub(super) fn watch(&self, source: &Source) {
        if lock(&self.shared.readers).open(source) {
            // Closed only at shutdown.
            let _ = self.shared.watches.unbounded_send(source.clone());
        }
    }

    pub(super) fn depend(&self, read: &Source, interest: Interest) {
        if let Some(reader) = &self.reader
            && let Some(collection) = (self.shared.engine.watch)(&read.collection)
        {
            let source = Source {
                cluster: read.cluster.clone(),
                collection,
            };
            self.watch(&source);
            let namespace = read.collection.namespace.clone();
            lock(&self.shared.readers).add(reader, &source, (namespace, interest));
        }
    }

    pub(super) fn queue(&self, kind: &str) -> UnboundedReceiver<Reader> {
        let (queue, woken) = mpsc::unbounded();
        lock(&self.shared.queues).insert(kind.into(), queue);
        woken
    }

    pub(super) fn enqueue(&self, reader: Reader) {
        let mut queues = lock(&self.shared.queues);
        let kind = reader.kind.clone();
        if queues
            .get(&kind)
            .is_some_and(|queue| queue.unbounded_send(reader).is_err())
        {
            queues.remove(&kind);
        }
    }

    /// Has an object reconciled again.
    pub fn wake(&self, kind: &str, namespace: &str, name: &str) {
        self.enqueue(Reader {
            kind: kind.into(),
            namespace: namespace.into(),
            name: name.into(),
        });
    }

    /// For a task that reconciles no object: the same world, and a future that ends when something changes that was
    /// read through it. `task` must be the name of no kind and of no other task.
    pub fn following(&self, task: &str) -> (Self, BoxFuture<'static, ()>) {
        let mut woken = self.queue(task);
        let reader = Reader {
            kind: task.into(),
            namespace: String::new(),
            name: String::new(),
        };
        let changed = async move { drop(futures::StreamExt::next(&mut woken).await) };
        (self.for_reader(reader), Box::pin(changed))
    }

    /// The process.
    pub fn process(&self) -> &Process {
        &self.shared.process
    }

    /// The time.
    pub fn now(&self) -> Timestamp {
        self.process().clock.now()
    }

    /// True at most once in each `interval` for the reconciled object: for looks that cost too much to make every time.
    pub fn is_due(&self, interval: std::time::Duration) -> bool {
        let Some(reader) = &self.reader else {
            return true;
        };
        let (mut due, now) = (lock(&self.shared.due), self.now());
        due.retain(|_, at| *at > now);
        !due.contains_key(reader) && due.insert(reader.clone(), now + interval).is_none()
    }

    fn at_home(&self, collection: Collection) -> Requests {
        Requests {
            cx: self.clone(),
            connection: Ok(self.shared.home.clone()),
            source: Source {
                cluster: None,
                collection,
            },
        }
    }

    /// Objects of one of our kinds on the process's own cluster. The namespace "" stands for all.
    pub fn own<K: Own>(&self, namespace: &str) -> Objects<K> {
        self.at_home(Collection::of::<K>(namespace)).into()
    }

    fn beside<K: Own>(&self, object: &K) -> Requests {
        self.at_home(Collection::of::<K>(&object.namespace().unwrap_or_default()))
    }

    /// Objects of any kind on the process's own cluster, read as `T`.
    pub fn local<T>(&self, kind: Kind, namespace: &str) -> Objects<T> {
        self.at_home(Collection::new(kind, namespace)).into()
    }

    /// A registered cluster, whatever its status says. Where there is no client, every request to it says why.
    pub fn cluster<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Remote> {
        Box::pin(async move {
            Remote {
                name: name.into(),
                cx: self.clone(),
                connection: self.connection(name).await,
            }
        })
    }

    /// A cluster through this kubeconfig, which everybody uses from now on. An error says what is wrong with it.
    pub async fn cluster_with(&self, name: &str, kubeconfig: Vec<u8>) -> Result<Remote, String> {
        let connection = Ok(self.connect(name, kubeconfig).await?);
        Ok(Remote {
            name: name.into(),
            cx: self.clone(),
            connection,
        })
    }

    /// Values of a Secret in the operator's namespace. An error is a sentence.
    pub async fn secret<const N: usize>(
        &self,
        name: &str,
        keys: [&str; N],
    ) -> Result<[Vec<u8>; N], String> {
        let secret = self
            .local::<Value>(SECRET, &self.process().namespace)
            .require(name)
            .await
            .map_err(|e| e.to_string())?;
        let values = keys.map(|key| BASE64_STANDARD.decode(secret["data"][key].as_str()?).ok());
        match values.iter().position(Option::is_none) {
            Some(i) => Err(format!(
                "Secret {}/{name} has no key {}; add it",
                self.process().namespace,
                keys[i]
            )),
            None => Ok(values.map(Option::unwrap_or_default)),
        }
    }

    /// Writes the status if it differs, and puts it into `object`. A conflict if somebody wrote since that was read.
    pub async fn write_status<K>(&self, object: &mut K, status: &K::Status) -> Result<()>
    where
        K: Own + HasStatus<Status: Clone + Serialize>,
    {
        if status_differs(&object.status(), &Some(status)) {
            let mut whole = json!(object);
            whole["status"] = json!(status);
            *object.meta_mut() = self
                .beside(object)
                .replace_status(&object.name_any(), whole)
                .await?;
            *object.status_mut() = Some(status.clone());
        }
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
    pub async fn publish<K: Own>(&self, about: &K, notes: &[Note]) {
        for note in notes {
            self.shared.recorder.publish(about, note).await;
        }
    }
}

/// A workload cluster.
#[derive(Clone)]
pub struct Remote {
    /// Name of its Cluster.
    pub name: String,
    cx: Frame,
    connection: Result<Arc<Connection>, String>,
}

impl Remote {
    fn requests(&self, collection: Collection) -> Requests {
        let source = Source {
            cluster: Some(self.name.clone()),
            collection,
        };
        Requests {
            cx: self.cx.clone(),
            connection: self.connection.clone(),
            source,
        }
    }

    /// See [`Frame::unwatched`].
    pub fn unwatched(&self) -> Self {
        Self {
            cx: self.cx.unwatched(),
            ..self.clone()
        }
    }

    /// Objects of a kind, read as `T`. The namespace of a cluster-scoped kind is "".
    pub fn view<T>(&self, kind: Kind, namespace: &str) -> Objects<T> {
        self.requests(Collection::new(kind, namespace)).into()
    }

    /// Objects of a kind, read as JSON.
    pub fn json(&self, kind: Kind, namespace: &str) -> Objects<Value> {
        self.view(kind, namespace)
    }

    /// What the API server has at a path, such as `/version`.
    pub async fn at(&self, path: &str) -> Result<Option<Value>> {
        self.requests(Collection::default()).at(path).await
    }
}
