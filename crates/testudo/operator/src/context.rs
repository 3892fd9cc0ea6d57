//! What a reconcile is given: the frame, the settings and the object stores.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use farshore_common::kind::Kind;
use farshore_common::{Cause, CauseKind, Note, Seen};
use farshore_runtime::Process;
use farshore_runtime::frame::{
    ClusterClient, Engine, Frame, Objects, Own, Readable, Watch, kubeconfig, lock,
};
use farshore_testudo_api::meta::{MANAGER, labels};
use farshore_testudo_api::{
    API_VERSION, Cluster, DisasterInstance, GROUP, StorageRepository, names, velero,
};
use farshore_testudo_core::served::Served;
use farshore_testudo_core::settings::Settings;
use farshore_testudo_core::{kinds, readiness};
use futures::future::BoxFuture;
use kube::{Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::Result;
use crate::hub_access::Copies;
use crate::store::{Store, Stores};

type HookResults = BTreeMap<String, Option<Result<(), String>>>;
type KnownKinds = (Instant, Arc<Served>);

/// The context of one reconcile. Objects of Testudo and Velero wake who has read them; other kinds must be polled.
#[derive(Clone)]
pub(crate) struct Context {
    frame: Frame,
    settings: Arc<Mutex<Settings>>,
    stores: Arc<Mutex<Stores>>,
    pub copies: Arc<Copies>,
    /// The kinds of each cluster, and when they were read.
    pub served: Arc<Mutex<BTreeMap<String, KnownKinds>>>,
    /// The restore hooks that this process has started, by the UID of their operation and by pod. None while one runs.
    pub hooks: Arc<Mutex<BTreeMap<String, HookResults>>>,
}

impl Deref for Context {
    type Target = Frame;

    fn deref(&self) -> &Frame {
        &self.frame
    }
}

impl AsMut<Frame> for Context {
    fn as_mut(&mut self) -> &mut Frame {
        &mut self.frame
    }
}

impl Context {
    pub fn new(process: &Process) -> Self {
        let engine = Engine {
            manager: MANAGER,
            group: GROUP,
            all_namespaces: false,
            // The kinds of Kubernetes itself are polled: a workload cluster has many that concern no instance.
            watch: Box::new(|_, read| {
                let watched = [API_VERSION, velero::API_VERSION].contains(&&*read.api_version);
                watched.then(|| Watch::cache(read.clone()))
            }),
            kubeconfig: Some(|frame, name| {
                Box::pin(async move {
                    kubeconfig_of(&frame, &frame.own::<Cluster>("").require(&name).await?).await
                })
            }),
            remote_read_timeout: Duration::from_secs(10),
            // Else a misspelled hook would be dropped, and the backup taken without it.
            strict: true,
            migrations: farshore_testudo_core::migrate::STEPS,
        };
        Self {
            frame: Frame::new(process, engine),
            settings: Arc::default(),
            stores: Arc::default(),
            copies: Arc::default(),
            served: Arc::default(),
            hooks: Arc::default(),
        }
    }

    /// See [`Frame::unwatched`].
    pub fn unwatched(&self) -> Self {
        Self {
            frame: self.frame.unwatched(),
            ..self.clone()
        }
    }

    /// As [`Frame::cluster`], with the namespace of the cluster's Velero. If another hub has the cluster, every request fails.
    pub fn cluster<'a>(&'a self, name: &'a str) -> BoxFuture<'a, ClusterClient> {
        Box::pin(async move {
            let mut client = self.frame.cluster(name).await;
            // A stale name only delays: Velero's objects are not found there, or not processed.
            let clusters = self.frame.unwatched().cached().own::<Cluster>("");
            match clusters.require(name).await {
                Ok(cluster) => client.namespace = cluster.spec.velero_namespace().into(),
                Err(why) => {
                    client.namespace = farshore_testudo_api::velero::NAMESPACE.into();
                    return client.refusing(why.into());
                }
            }
            match self.copies.refusal(self, &client).await {
                Ok(None) => client,
                Ok(Some(refusal)) => {
                    let why = refusal.cause(name).about(readiness::cluster_ref(name));
                    client.refusing(why)
                }
                Err(why) => client.refusing(why),
            }
        })
    }

    pub fn settings(&self) -> Settings {
        *lock(&self.settings)
    }

    pub fn set_settings(&self, settings: Settings) {
        *lock(&self.settings) = settings;
    }

    pub fn stores(&self) -> MutexGuard<'_, Stores> {
        lock(&self.stores)
    }

    /// The bucket of a repository, with its current credential.
    pub async fn store(&self, repository: &StorageRepository) -> Result<Arc<Store>, Cause> {
        Store::open(self, &self.stores, repository).await
    }

    /// An object as it is stored, such as `<cluster>/backups/<backup>/velero-backup.json`.
    pub fn stored<'a>(&'a self, repository: &'a str, key: &'a str) -> BoxFuture<'a, Seen<Bytes>> {
        Box::pin(async move {
            let read = async {
                let repository = self.hub::<StorageRepository>().require(repository).await?;
                // Else hundreds of restores would each wait for an unreachable store, with a failover queued behind them.
                if !repository.is_available() {
                    return Err(Cause::from("it is not Available"));
                }
                Ok(self.store(&repository).await?.bucket.get(key).await?)
            };
            match read.await {
                Ok(found) => found.map_or(Seen::Absent, Seen::Present),
                Err(why) => Seen::Unknown(
                    why.during(format!("reading {key} from StorageRepository {repository}")),
                ),
            }
        })
    }

    /// Objects of one of our kinds.
    pub fn hub<K: Own>(&self) -> Objects<K> {
        self.own(&self.process().namespace)
    }

    /// The object that an optional field names, if it exists.
    pub async fn named<K: Own>(&self, name: Option<&str>) -> Result<Option<K>> {
        let Some(name) = name else { return Ok(None) };
        self.hub::<K>().get(name).await
    }

    /// Objects of another kind in the operator's namespace.
    pub fn hub_json(&self, kind: Kind) -> Objects<Value> {
        self.local(kind, &self.process().namespace)
    }

    /// The JSON under a key of one of the operator's ConfigMaps, unless that is gone or damaged.
    pub async fn record<T: DeserializeOwned>(&self, name: &str, key: &str) -> Result<Option<T>> {
        let found = self.hub_json(kinds::CONFIG_MAP).get(name).await?;
        Ok(found.and_then(|found| serde_json::from_str(found["data"][key].as_str()?).ok()))
    }

    /// Publishes a warning about an object.
    pub async fn warn<K: Own>(&self, about: &K, reason: &str, message: String) {
        self.publish(about, &[Note::warning(reason, message)]).await;
    }
}

/// The selector of the objects that have a name in this label.
pub(crate) fn labelled(key: &str, name: &str) -> String {
    format!("{key}={}", names::label(name))
}

/// The metadata of an object that belongs to an instance.
pub(crate) fn owned_by(instance: &DisasterInstance, name: &str) -> Value {
    let labels = json!({labels::INSTANCE: names::label(&instance.name_any())});
    json!({"name": name, "labels": labels, "ownerReferences": [instance.controller_owner_ref(&())]})
}

/// The kubeconfig of a cluster, from wherever its spec has it.
pub(crate) async fn kubeconfig_of(frame: &Frame, cluster: &Cluster) -> Result<Vec<u8>, Cause> {
    let spec = &cluster.spec;
    if let Some(secret) = &spec.kube_config_secret_ref {
        let key = secret.key.as_deref().unwrap_or("kubeconfig");
        let [file] = frame.secret(&secret.name, [key]).await?;
        return Ok(file);
    }
    match spec.kube_config.as_deref().map(str::trim) {
        None | Some("") => Ok(kubeconfig(
            &json!({"server": spec.endpoint}),
            &json!({"token": spec.token}),
        )),
        Some(text) => BASE64_STANDARD.decode(text.replace('\n', "")).map_err(|_| {
            let why = format!(
                "spec.kubeConfig of Cluster {} is not base64; use kubeConfigSecretRef",
                cluster.name_any()
            );
            Cause::new(CauseKind::Kubeconfig, why)
        }),
    }
}

/// A workload cluster's Velero.
pub(crate) trait Velero {
    /// Objects in its namespace.
    fn velero<T: Readable>(&self, kind: Kind) -> Objects<T>;
}

impl Velero for ClusterClient {
    fn velero<T: Readable>(&self, kind: Kind) -> Objects<T> {
        self.view(kind, &self.namespace)
    }
}
