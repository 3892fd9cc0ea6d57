//! What every reconciler of the process shares: its namespace on the hub and the way to the
//! workload clusters.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use farshore_common::Seen;
use farshore_runtime::controller::{During, ReconcileError};
use farshore_runtime::events::Recorder;
use farshore_runtime::remote::{Clusters, LOOK_LIMIT};
use farshore_runtime::{Process, ProcessError, list};
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::zone::ZoneCluster;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::Namespace;
use kube::api::ListParams;
use kube::{Api, Client, Resource};
use serde::de::DeserializeOwned;
use tokio::sync::{Notify, OnceCell};
use tokio::time::Instant;

/// Pause between looks for the zone at start.
const ZONE_PAUSE: Duration = Duration::from_secs(5);
/// A failure that takes so long is not waited for again by each VM. "No route to host" takes 3 s. A quicker one may be
/// a single error of a busy server, which says nothing of the other VMs.
const SLOW_FAILURE: Duration = Duration::from_secs(1);

/// The zone's namespace on the hub and the clusters of the zone. Clones share their state.
#[derive(Clone)]
pub struct Hub {
    /// The process.
    pub process: Process,
    /// Name of the zone.
    pub zone: String,
    /// Its namespace: that of the process.
    pub namespace: String,
    /// Clients of the workload clusters.
    pub clusters: Clusters,
    /// UID of the namespace, once it was read: it stays what it is as long as the process is in it.
    namespace_uid: Arc<OnceCell<String>>,
    /// Clusters that left the last question unanswered, until when they are not asked, and what came of it.
    silences: Arc<Mutex<BTreeMap<String, (Instant, farshore_common::Cause)>>>,
    /// Told when a cluster falls silent and when it answers again: each concerns every protected VM.
    pub turned: Arc<Notify>,
}

impl Hub {
    /// Reads the environment; an error says what to set.
    pub fn new(process: &Process) -> Result<Self, ProcessError> {
        let zone = process.required("ZONE_NAME")?.to_string();
        let namespace = process.namespace.clone();
        if namespace.is_empty() {
            let text = format!(
                "{} does not start: POD_NAMESPACE is unset; set it to the zone's namespace",
                process.name
            );
            return Err(ProcessError::new(text));
        }
        let clusters = Clusters::new(process, &namespace);
        Ok(Self {
            process: process.clone(),
            zone,
            namespace,
            clusters,
            namespace_uid: Arc::default(),
            silences: Arc::default(),
            turned: Arc::default(),
        })
    }

    /// Objects of the zone's namespace.
    pub fn api<K>(&self) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope>,
        K::DynamicType: Default,
    {
        Api::namespaced(self.process.client.clone(), &self.namespace)
    }

    /// Speaks as `controller` in events.
    pub fn recorder(&self, controller: &str) -> Recorder {
        Recorder::new(
            self.process.client.clone(),
            controller,
            &self.process.identity,
            self.process.clock.clone(),
        )
    }

    /// UID of the zone's namespace.
    pub async fn namespace_uid(&self) -> Result<&str, ReconcileError> {
        let read = async || {
            let all: Api<Namespace> = Api::all(self.process.client.clone());
            let doing = format!("reading Namespace {}", self.namespace);
            let found = all.get(&self.namespace).await.during(&doing)?;
            let none = || ReconcileError::new("it has no UID").during(&doing);
            found.metadata.uid.ok_or_else(none)
        };
        Ok(self.namespace_uid.get_or_try_init(read).await?)
    }

    /// An object of the zone's namespace as it is now, if it is there.
    pub async fn read<K>(&self, name: &str) -> Result<Option<K>, ReconcileError>
    where
        K: Resource<Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
        K::DynamicType: Default,
    {
        let kind = K::kind(&K::DynamicType::default()).into_owned();
        let doing = format!("reading {kind} {}/{name}", self.namespace);
        self.api::<K>().get_opt(name).await.during(doing)
    }

    /// All objects of a kind in the zone's namespace as they are now.
    pub async fn read_all<K>(&self) -> Result<Vec<K>, ReconcileError>
    where
        K: Resource<Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
        K::DynamicType: Default,
    {
        self.read_some(Some).await
    }

    /// What `keep` makes of the objects of a kind in the zone's namespace as they are now.
    pub async fn read_some<K, T>(
        &self,
        keep: impl FnMut(K) -> Option<T>,
    ) -> Result<Vec<T>, ReconcileError>
    where
        K: Resource<Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
        K::DynamicType: Default,
    {
        let kind = K::kind(&K::DynamicType::default()).into_owned();
        let doing = format!("listing {kind} objects of {}", self.namespace);
        let all = list::filter_map(&self.api::<K>(), &ListParams::default(), keep).await;
        all.during(doing)
    }

    /// The zone as it is now.
    pub async fn read_zone(&self) -> Result<Option<ProtectionZone>, ReconcileError> {
        self.read(&self.zone).await
    }

    /// The zone, as soon as it exists; `None` at shutdown.
    pub async fn first_zone(&self) -> Option<ProtectionZone> {
        let mut told = false;
        loop {
            match self.read_zone().await {
                Ok(Some(zone)) => return Some(zone),
                found if !told => {
                    told = true;
                    let why = found
                        .err()
                        .map_or("it does not exist".into(), |e| e.to_string());
                    tracing::warn!(zone = self.zone, why, "waiting for the ProtectionZone");
                }
                _ => {}
            }
            tokio::select! {
                biased;
                () = self.process.shutdown.cancelled() => return None,
                () = tokio::time::sleep(ZONE_PAUSE) => {}
            }
        }
    }

    /// The client of a cluster; Unknown with the reason when there is none.
    pub async fn reach(&self, cluster: &ZoneCluster) -> Seen<Client> {
        match self.clusters.client(cluster).await {
            Ok(client) => Seen::Present(client),
            Err(error) => Seen::Unknown(error.to_string().into()),
        }
    }

    /// The first question to a cluster, with its client where it was answered. A cluster that kept
    /// somebody waiting in vain is not asked again for [`LOOK_LIMIT`], and then by one at a time: else each VM of a lost
    /// site would wait for it, a handful at a time, in every step of the failover.
    pub async fn ask<T>(
        &self,
        cluster: &ZoneCluster,
        question: impl AsyncFnOnce(&Client) -> Seen<T>,
    ) -> (Seen<T>, Option<Client>) {
        let silences = || self.silences.lock().unwrap_or_else(PoisonError::into_inner);
        let asked = Instant::now();
        if let Some((until, why)) = silences().get_mut(&cluster.name) {
            if asked < *until {
                return (Seen::Unknown(why.clone()), None);
            }
            *until = asked + LOOK_LIMIT * 2;
        }
        let (answer, client) = match self.reach(cluster).await {
            Seen::Present(client) => (question(&client).await, Some(client)),
            Seen::Absent => (Seen::Unknown("no client".into()), None),
            Seen::Unknown(why) => (Seen::Unknown(why), None),
        };
        let Some(why) = answer.unknown().cloned() else {
            if silences().remove(&cluster.name).is_some() {
                self.turned.notify_one();
            }
            return (answer, client);
        };
        if asked.elapsed() >= SLOW_FAILURE {
            let silence = (Instant::now() + LOOK_LIMIT, why);
            if silences().insert(cluster.name.clone(), silence).is_none() {
                self.turned.notify_one();
            }
        } else if let Some((until, _)) = silences().get_mut(&cluster.name) {
            *until = asked;
        }
        (answer, None)
    }
}

/// Why the last attempt for an object failed, until one succeeds: for its status.
#[derive(Clone, Default)]
pub struct Troubles(Arc<Mutex<BTreeMap<String, String>>>);

impl Troubles {
    /// What went wrong for this object, if the last attempt failed.
    pub fn of(&self, name: &str) -> Option<String> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .get(name)
            .cloned()
    }

    /// Remembers how an attempt ended. That somebody else wrote meanwhile is no trouble.
    pub fn note(&self, name: &str, result: &Result<(), ReconcileError>) {
        let mut troubles = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match result {
            Ok(()) => {
                troubles.remove(name);
            }
            Err(error) if error.is_conflict() => {}
            Err(error) => {
                troubles.insert(name.into(), error.to_string());
            }
        }
    }
}
