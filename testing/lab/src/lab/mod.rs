//! The lab: three clusters, their simulators and Farshore's processes, on one machine.

mod install;
mod recorded;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use farshore_apiserver::{ApiServer, Hooks, Tls};
use farshore_runtime::Clock;
use farshore_velero_sim::S3;
use futures::future::BoxFuture;
use kube::Client;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::bandwidth::Bandwidth;
use crate::faults::Faults;
pub use crate::manifests::{apply, documents};
use crate::objects::Objects;
use crate::platform::Platform;
use crate::pod_network::{PodNetwork, Routing};
use crate::processes::Processes;
use crate::profile::Profile;
use crate::recording::Recording;
use crate::servers::{RealServer, Server, ServerKind};
use crate::simulators::apps::Apps;
use crate::simulators::{Addresses, Sim, Timings, kubelet, openshift};
use crate::storage::Storage;
use crate::topology::{CLUSTERS, node_names};
use crate::wire::{Endpoint, Wire};
pub use install::{STORE_ACCESS_KEY, namespace, secret};

/// An engine's part of a lab: its simulators follow the lab's faults, and are recorded with it.
pub trait Plugin: Send + Sync {
    /// Adds the state of the simulators to a recording.
    fn record(&self, _recording: &mut Recording) {}
    /// A site loses its power, or gets it back.
    fn set_site(&self, _cluster: &str, _up: bool) {}
    /// A node loses its power, or gets it back.
    fn set_node(&self, _cluster: &str, _node: &str, _up: bool) {}
    /// The replication link between the sites is cut or healed.
    fn set_link(&self, _up: bool) {}
    /// A node loses its DRBD module, or gets it.
    fn set_module(&self, _cluster: &str, _node: &str, _loaded: bool) -> Result<()> {
        bail!("this lab has no DRBD. Run: farshore up")
    }
    /// The object stores fail, or return.
    fn set_stores(&self, _up: bool) -> Result<()> {
        bail!("this lab has no object store. Run: farshore up --testudo")
    }
    /// Restarts a simulated process, if there is one of this name, and returns where it ran.
    fn restart(&self, _process: &str) -> Option<Vec<String>> {
        None
    }
}

/// No engine.
impl Plugin for () {}

/// What a lab is made of.
pub struct LabOptions {
    /// The API servers.
    pub engine: ServerKind,
    /// The distribution that they imitate.
    pub platform: Platform,
    /// Worker nodes of each workload cluster.
    pub nodes: usize,
    /// Folder for kubeconfigs; with it the embedded servers listen on loopback ports, without it
    /// everything stays inside the process. Real servers always listen.
    pub dir: Option<PathBuf>,
    /// Its sizes and rates. Set it with [`Self::with_profile`].
    pub profile: Profile,
    /// The link and the disks, which all transfers share.
    pub bandwidth: Bandwidth,
    /// How long things take.
    pub timings: Timings,
    /// The time.
    pub clock: Clock,
    /// Draws uids, tokens and generated names of the embedded servers.
    pub seed: u64,
    /// Whether zones get admission webhooks.
    pub webhooks: bool,
    /// The state to start in.
    pub recording: Option<Recording>,
    /// The bytes of its volumes.
    pub storage: Storage,
}

impl LabOptions {
    /// Two nodes on each site, embedded servers without sockets, and a clock for paused tokio time.
    pub fn virtual_time(seed: u64) -> Self {
        Self {
            engine: ServerKind::Embedded,
            platform: Platform::Kubernetes,
            nodes: 2,
            dir: None,
            profile: Profile::Quick,
            bandwidth: Bandwidth::default(),
            timings: Timings::default(),
            clock: Clock::virtual_from(jiff::Timestamp::constant(1_767_225_600, 0)), // 2026-01-01
            seed,
            webhooks: true,
            recording: None,
            storage: Storage::new(),
        }
    }

    /// The same with the sizes, rates and guests of a profile.
    pub fn with_profile(mut self, profile: Profile) -> Self {
        self.profile = profile;
        self.bandwidth = Bandwidth::new(profile);
        self.timings.vm_boot = profile.figures().vm_boot;
        self.timings.vm_stop = profile.figures().vm_stop;
        self
    }
}

/// A running lab.
pub struct Lab {
    /// Its clusters by name.
    pub clusters: BTreeMap<String, Cluster>,
    /// Bytes of all volumes.
    pub storage: Storage,
    /// Its sizes and rates.
    pub profile: Profile,
    /// The link and the disks, which all transfers share.
    pub bandwidth: Bandwidth,
    /// Processes of ours.
    pub processes: Processes,
    /// The time.
    pub clock: Clock,
    /// How its processes reach its API servers.
    pub wire: Wire,
    /// Cancelled when the lab ends.
    pub shutdown: CancellationToken,
    recording: Option<Recording>,
    plugins: Vec<Arc<dyn Plugin>>,
    /// Name, bucket and server of each object store.
    stores: Vec<(String, &'static str, S3)>,
    dir: Option<PathBuf>,
    nodes: usize,
}

/// One cluster.
pub struct Cluster {
    /// Its API server.
    pub server: Server,
    /// Administrator's client.
    pub admin: Client,
    /// Administrator's token.
    pub token: String,
    /// What plays its controllers and nodes.
    pub sim: Arc<Sim>,
}

impl Lab {
    /// Starts the clusters and their simulators, with nothing of Farshore in them. `apps` gives each site its
    /// simulator of applications, if it needs one.
    pub fn start(
        options: LabOptions,
        apps: &(dyn Fn(&'static str) -> Option<Apps> + Sync),
        shutdown: CancellationToken,
    ) -> BoxFuture<'_, Result<Self>> {
        Box::pin(async move {
            let wire = Wire::default();
            let processes = Processes::new(wire.clone(), options.clock.clone(), shutdown.clone());
            let mut real = match options.engine {
                ServerKind::Embedded => Vec::new(),
                ServerKind::Kube => {
                    let (dir, clock) = (options.dir.as_deref(), &options.clock);
                    RealServer::start_all(&CLUSTERS, options.platform, dir, clock, &shutdown)
                        .await?
                }
            }
            .into_iter();
            let mut clusters = BTreeMap::new();
            for (index, name) in CLUSTERS.into_iter().enumerate() {
                let access = match real.next() {
                    Some(server) => Access::real(server, options.platform),
                    None => Access::embedded(name, index as u64, &options, &shutdown).await?,
                };
                let (server, token) = (access.server, access.admin);
                wire.add(name, access.endpoint);
                let client = wire.own_client(name, &access.simulators).await?;
                let pod_creator = match &access.pod_creator {
                    Some(token) => wire.own_client(name, token).await?,
                    None => client.clone(),
                };
                let sim = Arc::new(Sim {
                    apps: (name != "hub").then(|| apps(name)).flatten().map(Arc::new),
                    cluster: name.into(),
                    index,
                    client,
                    pod_creator,
                    storage: options.storage.clone(),
                    processes: processes.clone(),
                    network: access.network,
                    addresses: Addresses::of_cluster(index),
                    profile: options.profile,
                    bandwidth: options.bandwidth.clone(),
                    timings: options.timings.clone(),
                    down: Default::default(),
                    reservations: Default::default(),
                    pools: Default::default(),
                    snapshot_queue: Default::default(),
                    clock: options.clock.clone(),
                    shutdown: shutdown.clone(),
                });
                if let Some(recording) = &options.recording {
                    recorded::restore(recording, &server, &sim)?;
                }
                if options.platform == Platform::OpenShift {
                    for manifest in documents(openshift::CONTROLLERS_ROLE)? {
                        apply(&sim.client, &manifest).await?;
                    }
                    if options.engine == ServerKind::Embedded {
                        for manifest in documents(openshift::MANIFESTS)? {
                            apply(&sim.client, &manifest).await?;
                        }
                        openshift::start(&sim);
                    }
                }
                let nodes = nodes_of(name, options.nodes);
                sim.install(nodes)
                    .await
                    .with_context(|| format!("preparing cluster {name}"))?;
                for node in node_names(name, nodes) {
                    kubelet::serve(&sim, node).await?;
                }
                sim.start(nodes);
                let admin = wire.own_client(name, &token).await?;
                clusters.insert(
                    name.to_string(),
                    Cluster {
                        server,
                        admin,
                        token,
                        sim,
                    },
                );
            }
            let lab = Self {
                clusters,
                storage: options.storage,
                profile: options.profile,
                bandwidth: options.bandwidth,
                processes,
                clock: options.clock,
                wire,
                shutdown,
                recording: options.recording,
                plugins: vec![Arc::new(())],
                stores: Vec::new(),
                dir: options.dir,
                nodes: options.nodes,
            };
            let access = CLUSTERS.map(|name| (name, lab.cluster(name).token.as_str()));
            lab.write_file("kubeconfig", &lab.wire.kubeconfig(&access)?)?;
            for (name, token) in access {
                let own = lab.wire.kubeconfig(&[(name, token)])?;
                lab.write_file(&format!("{name}.kubeconfig"), &own)?;
            }
            Ok(lab)
        })
    }

    /// Connects an engine's simulators.
    pub fn with_plugin(mut self, plugin: Arc<dyn Plugin>) -> Arc<Self> {
        self.add_plugin(plugin);
        Arc::new(self)
    }

    /// Connects an engine's simulators to a lab that may get further engines.
    pub fn add_plugin(&mut self, plugin: Arc<dyn Plugin>) {
        self.plugins.push(plugin);
    }

    pub(crate) fn plugins(&self) -> impl Iterator<Item = &Arc<dyn Plugin>> {
        self.plugins.iter()
    }

    /// Injects a fault into every engine. Fails only if none of them supports it.
    pub(crate) fn inject_into_plugins(
        &self,
        inject: impl Fn(&dyn Plugin) -> Result<()>,
    ) -> Result<()> {
        let outcomes = self.plugins().map(|plugin| inject(plugin.as_ref()));
        outcomes.reduce(Result::or).unwrap_or(Ok(()))
    }

    /// Objects of a kind on a cluster; the namespace `""` is all.
    pub fn objects(&self, cluster: &str, kind: &str, namespace: &str) -> Objects {
        Objects::new(&self.cluster(cluster).admin, kind, namespace)
    }

    /// A cluster by name.
    pub fn cluster(&self, name: &str) -> &Cluster {
        &self.clusters[name]
    }

    /// Faults on the wire between the lab's processes and its API servers.
    pub fn faults(&self) -> &Faults {
        self.wire.faults()
    }

    /// Writes a file into the lab's folder, if it has one. Only its owner may read it: it can hold a token.
    pub fn write_file(&self, name: &str, text: &str) -> Result<()> {
        use std::io::Write;
        use std::os::unix::fs::OpenOptionsExt;
        let Some(dir) = &self.dir else { return Ok(()) };
        std::fs::create_dir_all(dir).with_context(|| {
            format!(
                "cannot create {}; choose another folder with --dir",
                dir.display()
            )
        })?;
        let (path, mut options) = (dir.join(name), std::fs::OpenOptions::new());
        let file = options
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&path);
        let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
        written.with_context(|| format!("writing {}", path.display()))
    }

    /// A whole site is lost (API server and nodes) or returns.
    pub fn set_site<'a>(&'a self, cluster: &'a str, up: bool) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.power(cluster, up))
    }

    async fn power(&self, cluster: &str, up: bool) -> Result<()> {
        let site = self.cluster(cluster);
        if up {
            site.server.set_down(false);
        }
        self.plugins().for_each(|p| p.set_site(cluster, up));
        for node in node_names(cluster, nodes_of(cluster, self.nodes)) {
            // The node's object cannot be written while its API server is away: the heartbeat does it.
            let _ = self.set_node(cluster, &node, up).await;
        }
        if !up {
            site.server.set_down(true);
        }
        Ok(())
    }

    /// Cuts or restores the power of one node.
    pub async fn set_node(&self, cluster: &str, node: &str, up: bool) -> Result<()> {
        self.require_node(cluster, node)?;
        self.plugins().for_each(|p| p.set_node(cluster, node, up));
        Ok(self.cluster(cluster).sim.set_node(node, up).await?)
    }

    pub(crate) fn require_node(&self, cluster: &str, node: &str) -> Result<()> {
        let known = node_names(cluster, nodes_of(cluster, self.nodes)).any(|n| n == node);
        ensure!(known, "cluster {cluster} has no node {node}");
        Ok(())
    }

    /// Ends the lab and everything in it.
    pub fn stop(&self) {
        self.shutdown.cancel();
        for cluster in self.clusters.values() {
            cluster.server.stop();
        }
    }
}

fn nodes_of(cluster: &str, workers: usize) -> usize {
    if cluster == "hub" { 1 } else { workers }
}

impl Drop for Lab {
    fn drop(&mut self) {
        self.stop();
    }
}

/// A server that was started, and how it is reached.
struct Access {
    server: Server,
    endpoint: Endpoint,
    admin: String,
    simulators: String,
    /// The simulators' token without an administrator's permissions, where those would change how a pod is admitted.
    pod_creator: Option<String>,
    network: PodNetwork,
}

impl Access {
    fn real(server: RealServer, platform: Platform) -> Self {
        Self {
            endpoint: Endpoint {
                inside: None,
                url: server.url(),
                authority: Some(server.authority().into()),
            },
            admin: server.admin_token().into(),
            simulators: server.simulators_token().into(),
            pod_creator: (platform == Platform::OpenShift)
                .then(|| server.pod_creator_token().into()),
            network: Routing::Proxied(server.proxy().clone()).into(),
            server: Server::Kube(Arc::new(server)),
        }
    }

    async fn embedded(
        name: &str,
        index: u64,
        options: &LabOptions,
        shutdown: &CancellationToken,
    ) -> Result<Self> {
        let seed = options.seed.wrapping_add(index);
        let hooks = Hooks::default();
        let (clock, platform) = (options.clock.clone(), options.platform);
        let server = crate::servers::embedded(name, seed, clock, hooks.clone(), platform, shutdown);
        Ok(Self {
            endpoint: expose(name, &server, options.dir.is_some(), shutdown).await?,
            admin: server.admin_token(),
            simulators: server.issue_token("system:lab", &["system:masters"]),
            pod_creator: (platform == Platform::OpenShift)
                .then(|| server.issue_token("system:lab", &[])),
            network: Routing::InProcess(hooks).into(),
            server: Server::Embedded(server),
        })
    }
}

/// Puts a server on a loopback port, or names it for clients within the process.
async fn expose(
    name: &str,
    server: &ApiServer,
    listen: bool,
    shutdown: &CancellationToken,
) -> Result<Endpoint> {
    if !listen {
        return Ok(Endpoint {
            inside: Some(server.clone()),
            url: format!("https://{name}.lab"),
            authority: None,
        });
    }
    let listener = TcpListener::bind("127.0.0.1:0")
        .await
        .context("opening a loopback port")?;
    let port = listener.local_addr()?.port();
    let (tls, authority) = Tls::self_signed(&["127.0.0.1", "localhost", "kubernetes.default.svc"])?;
    let (serving, shutdown) = (server.clone(), shutdown.clone());
    tokio::spawn(async move { serving.serve_tls(listener, tls, shutdown).await });
    Ok(Endpoint {
        inside: Some(server.clone()),
        url: format!("https://127.0.0.1:{port}"),
        authority: Some(authority),
    })
}
