//! What a reconcile is given: the hub, the clusters, the time, the settings.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_api::testudo::meta::MANAGER;
use farshore_api::testudo::{API_VERSION, GROUP, velero};
use farshore_core::testudo::kinds::{self, Kind};
use farshore_core::testudo::settings::Settings;
use farshore_core::{Note, status_differs};
use farshore_runtime::Process;
use farshore_runtime::events::Recorder;
use futures::channel::mpsc::{self, UnboundedSender};
use futures::future::BoxFuture;
use jiff::Timestamp;
use kube::core::object::HasStatus;
use kube::{CustomResourceExt, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::connections::{Cached, Connection};
use super::controller::Watches;
use super::head::Collection;
use super::objects::Objects;
use super::readers::{Interest, Reader, Readers, Source};
use super::requests::Requests;
use crate::Result;
use crate::store::Stores;

/// One of Testudo's kinds.
pub(crate) trait Own:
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

pub(super) struct Shared {
    process: Process,
    recorder: Recorder,
    settings: Mutex<Settings>,
    stores: Mutex<Stores>,
    due: Mutex<BTreeMap<Arc<Reader>, Timestamp>>,
    watches: UnboundedSender<Source>,
    pub hub: Arc<Connection>,
    pub connections: Mutex<BTreeMap<String, Cached>>,
    pub readers: Mutex<Readers>,
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The world, for one reconcile. Every read is live. An object of Testudo or Velero that is read through it, or found
/// missing, wakes the reconciled object when it changes; other kinds must be polled.
#[derive(Clone)]
pub(crate) struct Context {
    pub(super) shared: Arc<Shared>,
    reader: Option<Arc<Reader>>,
    /// Whether a request has failed.
    pub(super) missed: Arc<AtomicBool>,
}

impl Context {
    pub fn new(process: &Process) -> (Self, Watches) {
        let (watches, asked) = mpsc::unbounded();
        let shared = Arc::new(Shared {
            process: process.clone(),
            recorder: Recorder::new(
                process.client.clone(),
                MANAGER,
                &process.identity,
                process.clock.clone(),
            )
            .of_group(GROUP),
            settings: Mutex::default(),
            stores: Mutex::default(),
            due: Mutex::default(),
            watches,
            hub: Connection::new(process.client.clone()),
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

    pub(super) fn depend(&self, source: &Source, interest: Interest) {
        if let Some(reader) = &self.reader
            && [API_VERSION, velero::API_VERSION].contains(&&*source.collection.api_version)
        {
            self.watch(source);
            lock(&self.shared.readers).add(reader, source, interest);
        }
    }

    pub fn process(&self) -> &Process {
        &self.shared.process
    }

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

    pub fn settings(&self) -> Settings {
        *lock(&self.shared.settings)
    }

    pub fn set_settings(&self, settings: Settings) {
        *lock(&self.shared.settings) = settings;
    }

    pub fn stores(&self) -> MutexGuard<'_, Stores> {
        lock(&self.shared.stores)
    }

    fn on_hub(&self, collection: Collection) -> Requests {
        Requests {
            cx: self.clone(),
            connection: Ok(self.shared.hub.clone()),
            source: Source {
                cluster: None,
                collection,
            },
        }
    }

    fn own<K: Own>(&self) -> Requests {
        self.on_hub(Collection::of::<K>(&self.process().namespace))
    }

    /// Objects of one of our kinds.
    pub fn hub<K: Own>(&self) -> Objects<K> {
        self.own::<K>().into()
    }

    /// Objects of another kind in the operator's namespace.
    pub fn hub_json(&self, kind: Kind) -> Objects<Value> {
        self.on_hub(Collection::new(kind, &self.process().namespace))
            .into()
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
            .hub_json(kinds::SECRET)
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
                .own::<K>()
                .replace_status(&object.name_any(), whole)
                .await?;
            *object.status_mut() = Some(status.clone());
        }
        Ok(())
    }

    /// Adds a finalizer unless it is there or the object is being deleted.
    pub async fn add_finalizer<K: Own>(&self, object: &mut K, finalizer: &str) -> Result<()> {
        self.own::<K>()
            .set_finalizer(object.meta_mut(), finalizer, true)
            .await
    }

    /// Removes a finalizer if it is there.
    pub async fn remove_finalizer<K: Own>(&self, object: &mut K, finalizer: &str) -> Result<()> {
        self.own::<K>()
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
pub(crate) struct Remote {
    /// Name of its Cluster.
    pub name: String,
    cx: Context,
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

    /// See [`Context::unwatched`].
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

    /// Objects in Velero's namespace.
    pub fn velero<T>(&self, kind: Kind) -> Objects<T> {
        self.view(kind, velero::NAMESPACE)
    }

    /// What the API server has at a path, such as `/version`.
    pub async fn at(&self, path: &str) -> Result<Option<Value>> {
        self.requests(Collection::default()).at(path).await
    }
}
