//! How the lab's API servers reach pods: webhooks behind the Service that selects their pod, metrics at the pod's address.
//!
//! Embedded servers call within this process. A real kube-apiserver connects through the proxy in this module
//! (`--egress-selector-config-file`).

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use farshore_apiserver::Hooks;
use farshore_runtime::Endpoint;
use farshore_runtime::metrics::Metrics;
use farshore_runtime::webhook::{CERT_DIR, Webhooks};
use http::{Request, Response};
use http_body_util::Full;
use k8s_openapi::api::core::v1::Secret;
use kube::api::DynamicObject;
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::{TcpStream, UnixListener, UnixStream};
use tokio_util::sync::CancellationToken;

use crate::objects::{Objects, name_of, selects, text};

/// Where a chart wants the webhooks to listen.
const WEBHOOK_ADDRESS: &str = "WEBHOOK_ADDRESS";
/// Where a chart wants the metrics to be told.
const METRICS_ADDRESS: &str = "METRICS_ADDRESS";
/// All pods of the lab have one network between them: the system finds a free port.
const ANY_PORT: &str = "127.0.0.1:0";
/// How often a mounted Secret is looked at.
const MOUNT: Duration = Duration::from_secs(1);

/// The ports of the pods of one cluster.
#[derive(Clone)]
pub struct PodNetwork {
    routing: Routing,
    /// Whose each is, by the UID of the pod: one that ends late must not close its successor's.
    owners: Arc<Mutex<BTreeMap<String, String>>>,
}

/// How an API server reaches them.
#[derive(Clone)]
pub enum Routing {
    /// Its API server is in this process.
    InProcess(Hooks),
    /// Its API server comes through a proxy.
    Proxied(Proxy),
}

impl From<Routing> for PodNetwork {
    fn from(routing: Routing) -> Self {
        Self {
            routing,
            owners: Arc::default(),
        }
    }
}

impl PodNetwork {
    pub(crate) fn routing(&self) -> &Routing {
        &self.routing
    }

    fn owners(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        self.owners.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What a pod of ours serves, as the API servers find it.
pub(crate) struct PodPorts {
    network: PodNetwork,
    /// UID of the pod.
    pod: String,
    /// Its Service, as an API server names it: `<service>.<namespace>.svc`, or `<address>:<port>`.
    webhooks: Option<String>,
    /// `<address of the pod>:<port>`.
    metrics: Option<String>,
    /// The mounted certificate; only outside.
    mount: Option<PathBuf>,
    /// Where the webhooks of a subprocess listen.
    listener: Option<SocketAddr>,
}

impl PodPorts {
    /// The ports of a pod at this address. A subprocess comes with a path for its certificate.
    pub async fn of(
        network: &PodNetwork,
        client: &Client,
        pod: &DynamicObject,
        address: &str,
        env: &mut BTreeMap<String, String>,
        subprocess_folder: Option<PathBuf>,
        end: &CancellationToken,
    ) -> anyhow::Result<Self> {
        let mut ports = Self {
            network: network.clone(),
            pod: pod.uid().unwrap_or_default(),
            webhooks: None,
            metrics: None,
            mount: None,
            listener: None,
        };
        if let Some(listens) = env.get_mut(METRICS_ADDRESS) {
            let port = listens.rsplit(':').next().unwrap_or_default();
            ports.metrics = Some(format!("{address}:{port}"));
            if matches!(network.routing, Routing::Proxied(_)) {
                *listens = ANY_PORT.into();
            }
        }
        if !env.contains_key(CERT_DIR) {
            return Ok(ports);
        }
        let Some(service) = service_of(client, pod).await? else {
            return Ok(ports);
        };
        let namespace = pod.namespace().unwrap_or_default();
        let is_subprocess = subprocess_folder.is_some();
        let mounts;
        (ports.webhooks, mounts) = match &network.routing {
            Routing::InProcess(_) => (
                Some(format!("{}.{namespace}.svc", name_of(&service))),
                subprocess_folder,
            ),
            Routing::Proxied(proxy) => (
                Some(format!("{}:443", text(&service["spec"]["clusterIP"]))),
                Some(proxy.dir.join(&ports.pod)),
            ),
        };
        let Some(dir) = mounts else { return Ok(ports) };
        tokio::spawn(mount(client.clone(), namespace, dir.clone(), end.clone()));
        env.insert(CERT_DIR.into(), dir.display().to_string());
        ports.mount = Some(dir);
        // A subprocess cannot report the port that it has got.
        if is_subprocess {
            ports.listener = Some(std::net::TcpListener::bind(ANY_PORT)?.local_addr()?);
        }
        let listener = ports.listener.map(|address| address.to_string());
        env.insert(WEBHOOK_ADDRESS.into(), listener.unwrap_or(ANY_PORT.into()));
        Ok(ports)
    }

    /// What a process is started with so that its webhooks are found here.
    pub fn webhooks(&self) -> Endpoint<Webhooks> {
        if let Some((host, address)) = self.webhooks.clone().zip(self.listener) {
            self.network.owners().insert(host.clone(), self.pod.clone());
            match &self.network.routing {
                Routing::InProcess(hooks) => hooks.address(&host, &address.to_string()),
                Routing::Proxied(proxy) => drop(proxy.places().insert(host, address)),
            }
            return Endpoint::default();
        }
        let answer = |webhooks: Webhooks, request| async move { webhooks.answer(request).await };
        self.door(self.webhooks.as_ref(), answer)
    }

    /// What a process is started with so that its metrics are found here.
    pub fn metrics(&self) -> Endpoint<Metrics> {
        let answer = |metrics: Metrics, request| async move { metrics.answer(request).await };
        self.door(self.metrics.as_ref(), answer)
    }

    fn door<S, A, F>(&self, host: Option<&String>, answer: A) -> Endpoint<S>
    where
        S: Clone + Send + Sync + 'static,
        A: Fn(S, Request<Full<Bytes>>) -> F + Copy + Send + Sync + 'static,
        F: Future<Output = Response<Full<Bytes>>> + Send + 'static,
    {
        let Some(host) = host.cloned() else {
            return Endpoint::default();
        };
        self.network.owners().insert(host.clone(), self.pod.clone());
        match self.network.routing.clone() {
            Routing::InProcess(hooks) => Endpoint::InProcess(Arc::new(move |served: S| {
                let answer = move |request| {
                    let answered = answer(served.clone(), request);
                    async move { Ok::<_, std::convert::Infallible>(answered.await) }
                };
                hooks.serve(&host, tower::service_fn(answer));
            })),
            Routing::Proxied(proxy) => Endpoint::Network(Some(Arc::new(move |address| {
                proxy.places().insert(host.clone(), address);
            }))),
        }
    }

    /// Closes the ports of a process that died.
    pub fn close(&self) {
        let mut owners = self.network.owners();
        for host in self.webhooks.iter().chain(&self.metrics) {
            if owners.get(host) != Some(&self.pod) {
                continue;
            }
            owners.remove(host);
            match &self.network.routing {
                Routing::InProcess(hooks) => hooks.remove(host),
                Routing::Proxied(proxy) => {
                    proxy.places().remove(host);
                }
            }
        }
    }
}

impl Drop for PodPorts {
    fn drop(&mut self) {
        self.close();
        if let Some(dir) = &self.mount {
            let _ = std::fs::remove_dir_all(dir);
        }
    }
}

/// The Service that selects a pod, if there is one.
async fn service_of(client: &Client, pod: &DynamicObject) -> kube::Result<Option<Value>> {
    let services = Objects::new(client, "Service", &pod.namespace().unwrap_or_default());
    Ok(services.list("").await?.into_iter().find(|service| {
        let selector = &service["spec"]["selector"];
        let has_selector = selector.as_object().is_some_and(|all| !all.is_empty());
        has_selector && selects(&json!({ "matchLabels": selector }), &json!(pod.labels()))
    }))
}

/// Keeps the certificate of a pod's webhooks in a folder, as the kubelet does with a mounted Secret.
async fn mount(client: Client, namespace: String, dir: PathBuf, end: CancellationToken) {
    let secrets: Api<Secret> = Api::namespaced(client, &namespace);
    let mut written = None;
    loop {
        if let Ok(Some(secret)) = secrets.get_opt("webhook-server-cert").await
            && written != secret.metadata.resource_version
        {
            written.clone_from(&secret.metadata.resource_version);
            if let Err(error) = write(&dir, &secret) {
                tracing::warn!(%error, dir = %dir.display(), "the lab cannot mount a Secret");
            }
        }
        tokio::select! {
            biased;
            () = end.cancelled() => return,
            () = tokio::time::sleep(MOUNT) => {}
        }
    }
}

fn write(dir: &Path, secret: &Secret) -> std::io::Result<()> {
    use std::os::unix::fs::DirBuilderExt;
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir)?;
    for (name, content) in secret.data.iter().flatten() {
        std::fs::write(dir.join(name), &content.0)?;
    }
    Ok(())
}

/// The proxy through which a real API server reaches Services.
#[derive(Clone)]
pub struct Proxy {
    /// Where processes listen, by the address of their Service or pod.
    places: Arc<Mutex<BTreeMap<String, SocketAddr>>>,
    /// For mounted certificates.
    dir: PathBuf,
}

impl Proxy {
    /// Listens on a socket until `shutdown`.
    pub fn listen(socket: &Path, shutdown: CancellationToken) -> anyhow::Result<Self> {
        let _ = std::fs::remove_file(socket);
        let listener = UnixListener::bind(socket)
            .with_context(|| format!("listening on {}", socket.display()))?;
        let dir = socket.with_extension("mounts");
        let proxy = Self {
            places: Arc::default(),
            dir,
        };
        tokio::spawn(proxy.clone().serve(listener, shutdown));
        Ok(proxy)
    }

    pub(crate) fn places(&self) -> MutexGuard<'_, BTreeMap<String, SocketAddr>> {
        self.places.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn serve(self, listener: UnixListener, shutdown: CancellationToken) {
        loop {
            let accepted = tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                accepted = listener.accept() => accepted,
            };
            if let Ok((stream, _)) = accepted {
                let proxy = self.clone();
                tokio::spawn(async move { proxy.relay(stream).await });
            }
        }
    }

    /// Answers one `CONNECT host:port HTTP/1.1` and carries what follows.
    async fn relay(self, stream: UnixStream) -> std::io::Result<()> {
        let mut stream = BufReader::new(stream);
        let mut wanted = String::new();
        stream.read_line(&mut wanted).await?;
        let mut header = String::new();
        while stream.read_line(&mut header).await? > 2 {
            header.clear();
        }
        let host = wanted.split(' ').nth(1).unwrap_or_default();
        let place = self.places().get(host).copied();
        let Some(place) = place else {
            return stream
                .write_all(b"HTTP/1.1 503 no endpoints available\r\n\r\n")
                .await;
        };
        let mut behind = TcpStream::connect(place).await?;
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
        copy_bidirectional(&mut stream, &mut behind)
            .await
            .map(|_| ())
    }
}
