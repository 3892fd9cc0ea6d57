//! Clients of other clusters, made from stored kubeconfigs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use farshore_common::inventory::Resource;
use farshore_common::kind::{Kind, NAMESPACE, SECRET};
use farshore_common::{Cause, CauseKind, Seen};
use futures::future::BoxFuture;
use jiff::Timestamp;
use kube::Client;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{Frame, Own};
use crate::connection::{Connection, lock};
use crate::exec::Exec;
use crate::failure;
use crate::frame::Result;
use crate::frame::object::Readable;
use crate::frame::objects::Objects;
use crate::frame::requests::Requests;
use crate::frame::scope::{Evidence, Reads, Scope};
use crate::frame::source::{ClusterRef, Collection};
use crate::kubeconfig::Stored;

/// How long a client is used before its kubeconfig is read again.
const REREAD_AFTER: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Clusters {
    connected: BTreeMap<ClusterRef, Connected>,
    /// UID of the namespace kube-system, as it was first seen.
    identities: BTreeMap<ClusterRef, String>,
}

struct Connected {
    kubeconfig: Vec<u8>,
    expires: Option<Timestamp>,
    connection: Arc<Connection>,
    read: Instant,
    /// Whether the kubeconfig is known to lead to the right cluster.
    verified: bool,
}

/// A kubeconfig of one server and one user.
pub fn kubeconfig(cluster: &Value, user: &Value) -> Vec<u8> {
    let file = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "it",
        "contexts": [{"name": "it", "context": {"cluster": "it", "user": "it"}}],
        "clusters": [{"name": "it", "cluster": cluster}],
        "users": [{"name": "it", "user": user}],
    });
    file.to_string().into_bytes()
}

fn unusable(cluster: &ClusterRef, why: &str) -> Cause {
    match &cluster.kubeconfig {
        Some(secret) => secret.fault(&format!(": {why}")),
        None => Cause::new(CauseKind::Kubeconfig, why),
    }
}

impl Frame {
    fn client_of(
        &self,
        cluster: Option<&ClusterRef>,
        connection: Result<Arc<Connection>, Cause>,
    ) -> ClusterClient {
        ClusterClient {
            name: cluster
                .map(|cluster| cluster.name.clone())
                .unwrap_or_default(),
            namespace: String::new(),
            scope: self.scope.clone(),
            cluster: cluster.cloned().map(Arc::new),
            connection,
        }
    }

    /// The cluster that the process runs on.
    pub fn home(&self) -> ClusterClient {
        self.client_of(None, Ok(self.shared.home.clone()))
    }

    /// Another cluster, whether or not it is reachable. If there is no client, every request to it fails with the cause.
    pub fn cluster(&self, cluster: impl Into<ClusterRef>) -> BoxFuture<'_, ClusterClient> {
        let cluster = cluster.into();
        Box::pin(async move {
            let connection = async {
                let connection = self.connection(&cluster).await?;
                self.verify(&cluster, &connection)
                    .await
                    .map(|()| connection)
            };
            self.client_of(Some(&cluster), connection.await)
        })
    }

    /// A cluster through this kubeconfig, which the whole process uses from now on. It is meant for probes, and is
    /// returned also if its identity cannot be read. An error is about the kubeconfig.
    pub fn cluster_with(
        &self,
        cluster: impl Into<ClusterRef>,
        kubeconfig: Vec<u8>,
    ) -> BoxFuture<'_, Result<ClusterClient, Cause>> {
        let cluster = cluster.into();
        Box::pin(async move {
            let connection = self.connect(&cluster, kubeconfig).await?;
            match self.verify(&cluster, &connection).await {
                Err(cause) if cause.kind == CauseKind::Kubeconfig => Err(cause),
                _ => Ok(self.client_of(Some(&cluster), Ok(connection))),
            }
        })
    }

    /// Remembers the UID of a cluster's namespace kube-system, the first time. A new kubeconfig is then used only once it
    /// is seen to lead there: with two Secrets swapped, every write would hit the wrong site.
    pub fn expect_identity(&self, cluster: ClusterRef, uid: &str) {
        lock(&self.shared.clusters)
            .identities
            .entry(cluster)
            .or_insert_with(|| uid.into());
    }

    /// When the credential expires with which [`Self::cluster`] last connected. It sends no request.
    pub fn credential_expiry(&self, cluster: impl Into<ClusterRef>) -> Option<Timestamp> {
        lock(&self.shared.clusters)
            .connected
            .get(&cluster.into())?
            .expires
    }

    /// Ends the watches of a cluster that is no longer registered, and forgets its credential.
    pub fn disconnect(&self, cluster: impl Into<ClusterRef>) {
        if let Some(old) = lock(&self.shared.clusters)
            .connected
            .remove(&cluster.into())
        {
            old.connection.replaced.cancel();
        }
    }

    /// A new client of the server in a kubeconfig.
    pub fn client<'a>(&'a self, kubeconfig: &'a [u8]) -> BoxFuture<'a, Result<Client, String>> {
        let process = self.process();
        Box::pin(async {
            process
                .connector
                .connect(kubeconfig, &process.name)
                .await
                .map_err(|e| e.to_string())
        })
    }

    async fn connection(&self, cluster: &ClusterRef) -> Result<Arc<Connection>, Cause> {
        if let Some(known) = lock(&self.shared.clusters).connected.get(cluster)
            && known.read.elapsed() < REREAD_AFTER
        {
            return Ok(known.connection.clone());
        }
        let frame = self.unwatched().live();
        let kubeconfig = match (&cluster.kubeconfig, self.shared.kubeconfig) {
            (Some(at), _) => match frame
                .local::<Value>(SECRET, &at.namespace)
                .look(&at.name)
                .await
            {
                Seen::Unknown(cause) => return Err(at.fault(&format!(" cannot be read: {cause}"))),
                secret => at.kubeconfig(secret.present())?,
            },
            (None, Some(find)) => find(frame, cluster.name.clone()).await?,
            (None, None) => return Err(unusable(cluster, "this process has no kubeconfig")),
        };
        self.connect(cluster, kubeconfig).await
    }

    async fn connect(
        &self,
        cluster: &ClusterRef,
        kubeconfig: Vec<u8>,
    ) -> Result<Arc<Connection>, Cause> {
        let client = |known: Option<&mut Connected>| {
            let known = known.filter(|known| known.kubeconfig == kubeconfig)?;
            known.read = Instant::now();
            Some(known.connection.clone())
        };
        if let Some(connection) = client(lock(&self.shared.clusters).connected.get_mut(cluster)) {
            return Ok(connection);
        }
        let connection = Connection::new(
            self.client(&kubeconfig)
                .await
                .map_err(|why| unusable(cluster, &why))?,
        );
        let new = Connected {
            expires: Stored::parse(&kubeconfig).ok().and_then(|it| it.expires()),
            kubeconfig,
            connection: connection.clone(),
            read: Instant::now(),
            verified: false,
        };
        if let Some(old) = lock(&self.shared.clusters)
            .connected
            .insert(cluster.clone(), new)
        {
            old.connection.replaced.cancel();
        }
        Ok(connection)
    }

    async fn verify(
        &self,
        cluster: &ClusterRef,
        connection: &Arc<Connection>,
    ) -> Result<(), Cause> {
        let is_this = |known: &Connected| Arc::ptr_eq(&known.connection, connection);
        let expected = {
            let all = lock(&self.shared.clusters);
            if all
                .connected
                .get(cluster)
                .is_some_and(|known| is_this(known) && known.verified)
            {
                return Ok(());
            }
            all.identities.get(cluster).cloned()
        };
        if let Some(expected) = expected {
            let namespaces = self
                .client_of(Some(cluster), Ok(connection.clone()))
                .json(NAMESPACE, "");
            let found = match namespaces.look_metadata("kube-system").await {
                Seen::Present(system) => system.uid.unwrap_or_default(),
                Seen::Absent => return Err("it has no namespace kube-system".into()),
                Seen::Unknown(cause) => return Err(cause),
            };
            if found != expected {
                let name = &cluster.name;
                return Err(unusable(
                    cluster,
                    &format!(
                        "the kubeconfig leads to another cluster than {name} (namespace kube-system has UID {found}, not {expected}) and is not used. Store the kubeconfig of {name} in this Secret again. To replace the cluster, delete and recreate the zone"
                    ),
                ));
            }
        }
        if let Some(known) = lock(&self.shared.clusters).connected.get_mut(cluster) {
            known.verified |= is_this(known);
        }
        Ok(())
    }
}

/// The objects of one cluster.
#[derive(Clone)]
pub struct ClusterClient {
    /// Name of the cluster; empty for the process's own.
    pub name: String,
    /// The namespace in which the engine works there, if it has one. The engine sets it.
    pub namespace: String,
    scope: Scope,
    cluster: Option<Arc<ClusterRef>>,
    connection: Result<Arc<Connection>, Cause>,
}

impl ClusterClient {
    pub(in crate::frame) fn requests(&self, collection: Collection) -> Requests {
        Requests {
            scope: self.scope.clone(),
            connection: self.connection.clone(),
            cluster: self.cluster.clone(),
            collection,
            wake_on: &[],
            selection: None,
            max_age: None,
            progress: &[],
        }
    }

    /// Tells it from the other clusters of a process. None is the process's own.
    pub(super) fn key(&self) -> Option<Arc<ClusterRef>> {
        self.cluster.clone()
    }

    /// For how long it has answered no request, if the last one found it unreachable. The wait for that one counts.
    pub fn silent_for(&self) -> Option<Duration> {
        self.connection.as_ref().ok()?.silent_for()
    }

    /// How long it has lately taken to respond. None while its requests fail.
    pub fn latency(&self) -> Option<Duration> {
        let connection = self.connection.as_ref().ok()?;
        (!connection.is_failing()).then(|| connection.latency())
    }

    /// The same cluster, with every request failing for this cause.
    #[must_use]
    pub fn refusing(self, cause: Cause) -> Self {
        Self {
            connection: Err(cause),
            ..self
        }
    }

    /// See [`Frame::unwatched`].
    pub fn unwatched(&self) -> Self {
        let mut client = self.clone();
        client.scope.watched = false;
        client
    }

    /// See [`Frame::live`].
    pub fn live(&self) -> Self {
        let mut client = self.clone();
        client.scope.reads = Reads::Live;
        client
    }

    /// See [`Frame::cached`].
    pub fn cached(&self) -> Self {
        let mut client = self.clone();
        client.scope.reads = Reads::Cached;
        client
    }

    /// See [`Frame::evidence`].
    pub fn evidence(&self, evidence: Evidence) -> Self {
        let mut client = self.clone();
        client.scope.name_reads(evidence);
        client
    }

    /// Objects of a kind that has a type. The namespace "" stands for all.
    pub fn objects<K: Own>(&self, namespace: &str) -> Objects<K> {
        self.requests(Collection::of::<K>(namespace)).into()
    }

    /// Objects of a kind, read as `T`. The namespace of a cluster-scoped kind is "".
    pub fn view<T: Readable>(&self, kind: Kind, namespace: &str) -> Objects<T> {
        self.requests(Collection::new(kind, namespace)).into()
    }

    /// Objects of a kind, read as JSON.
    pub fn json(&self, kind: Kind, namespace: &str) -> Objects<Value> {
        self.view(kind, namespace)
    }

    /// The objects of a manifest's kind and namespace.
    pub fn of_manifest(&self, manifest: &Value) -> Objects<Value> {
        self.requests(Collection::of_manifest(manifest)).into()
    }

    /// As [`Self::of_manifest`], for a kind whose plural is known.
    pub fn of_resource(&self, plural: &str, manifest: &Value) -> Objects<Value> {
        let collection = Collection {
            plural: plural.to_owned().into(),
            ..Collection::of_manifest(manifest)
        };
        self.requests(collection).into()
    }

    /// The objects of a kind that discovery has listed.
    pub fn of_kind(&self, resource: &Resource, namespace: &str) -> Objects<Value> {
        let collection = Collection {
            api_version: resource.api_version.clone().into(),
            kind: resource.kind.clone().into(),
            plural: resource.plural.clone().into(),
            namespace: namespace.into(),
        };
        self.requests(collection).into()
    }

    /// What the API server has at a path, such as `/version`, live.
    pub async fn at(&self, path: &str) -> Result<Option<Value>, Cause> {
        self.requests(Collection::default()).at(path).await
    }

    /// Runs a command in a container. The future can outlive the reconcile.
    pub fn exec(&self, exec: Exec) -> BoxFuture<'static, Result<(), String>> {
        match &self.connection {
            Ok(connection) => exec.run(connection.client.clone()),
            Err(why) => Box::pin(std::future::ready(Err(why.to_string()))),
        }
    }

    /// The log of a pod in [`Self::namespace`]. A kubelet serves it, so a failure does not count against the connection:
    /// one dead node would make all other requests to the cluster fail.
    pub async fn pod_log(&self, pod: &str, query: &str, limit: Duration) -> Result<String, Cause> {
        let connection = self.connection.as_ref()?;
        let namespace = &self.namespace;
        let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}/log?{query}");
        let request = http::Request::get(path).body(Vec::new());
        let request = request.map_err(|why| why.to_string())?;
        let response = Box::pin(connection.client.request_text(request));
        match tokio::time::timeout(limit, response).await {
            Ok(log) => log.map_err(|error| failure::cause_of(&error)),
            Err(_) => Err(failure::timed_out(limit)),
        }
    }
}
