//! The lab: three clusters, their simulators and every process of ours, on one machine.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use farshore_apiserver::{ApiServer, Hooks, Tls};
use farshore_chart::{Chart, Release};
use farshore_runtime::Clock;
use futures::future::BoxFuture;
use k8s_openapi::api::apps::v1::Deployment;
use kube::api::{ApiResource, DynamicObject, Patch, PatchParams};
use kube::{Api, Client};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::doors::{Doors, Way};
use crate::drbd::{self, World};
use crate::engine::{Engine, RealServer, Server};
use crate::faults::Faults;
use crate::guests::Guests;
use crate::processes::{Processes, account_token};
use crate::ramen::{self, Array, Ramen};
use crate::recording::{Recording, System};
use crate::sim::apps::Apps;
use crate::sim::{self, Addresses, Sim, Timings, node_names};
use crate::storage::Storage;
use crate::testudo::{self, Testudo};
use crate::wire::{Endpoint, Wire};

/// The lab's clusters: the hub first.
pub const CLUSTERS: [&str; 3] = ["hub", "east", "west"];
/// Namespace of the zone controller on the hub.
pub const SYSTEM_NAMESPACE: &str = "site-recovery-system";

/// What a lab is made of.
pub struct LabOptions {
    /// The API servers.
    pub engine: Engine,
    /// Worker nodes of each workload cluster.
    pub nodes: usize,
    /// Folder for kubeconfigs; with it the embedded servers listen on loopback ports, without it
    /// everything stays inside the process. Real servers always listen.
    pub dir: Option<PathBuf>,
    /// How long things take.
    pub timings: Timings,
    /// Speed and latency of DRBD.
    pub drbd: drbd::Options,
    /// The time.
    pub clock: Clock,
    /// Draws uids, tokens and generated names of the embedded servers.
    pub seed: u64,
    /// Whether zones get admission webhooks.
    pub webhooks: bool,
}

/// A running lab.
pub struct Lab {
    /// Its clusters by name.
    pub clusters: BTreeMap<String, Cluster>,
    /// DRBD on all nodes.
    pub world: World,
    /// Bytes of all volumes.
    pub storage: Storage,
    /// Guests of all VMs.
    pub guests: Guests,
    /// Processes of ours.
    pub processes: Processes,
    /// The time.
    pub clock: Clock,
    /// How its processes reach its API servers.
    pub wire: Wire,
    /// What it was resumed from.
    pub(crate) recording: Option<Recording>,
    testudo: Option<Arc<Testudo>>,
    ramen: Option<Arc<Ramen>>,
    shutdown: CancellationToken,
    nodes: usize,
}

/// What runs on east and west.
enum Workload {
    Vms,
    /// With their volumes on a storage array, if there is one.
    Applications(Option<Array>),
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
    /// Starts everything and returns when the zone controller is available.
    pub fn start(
        options: LabOptions,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, anyhow::Result<Self>> {
        Box::pin(async move {
            let webhooks = options.webhooks;
            let lab = Self::bare(options, shutdown).await?;
            lab.install_zone_controller(webhooks).await?;
            Ok(lab)
        })
    }

    /// Starts the clusters and their simulators, with nothing of ours in them.
    pub fn bare(
        options: LabOptions,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, anyhow::Result<Self>> {
        Box::pin(Self::clusters(options, Workload::Vms, None, shutdown))
    }

    /// Starts a lab for Testudo: Velero and an object store in place of KubeVirt and Site Recovery.
    pub fn with_testudo(
        options: LabOptions,
        testudo: testudo::Options,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, anyhow::Result<Self>> {
        Box::pin(async move {
            let dir = options.dir.clone();
            let workload = Workload::Applications(None);
            let mut lab = Self::clusters(options, workload, None, shutdown.clone()).await?;
            let testudo = Testudo::install(&lab, testudo, &shutdown).await?;
            if let Some(dir) = dir {
                let list =
                    json!({ "apiVersion": "v1", "kind": "List", "items": testudo.registration });
                write_private(
                    &dir.join(testudo::REGISTRATION),
                    &serde_saphyr::to_string(&list)?,
                )?;
            }
            lab.testudo = Some(testudo);
            Ok(lab)
        })
    }

    /// What a lab for Testudo has beside its clusters; an error in any other lab.
    pub fn testudo(&self) -> anyhow::Result<&Arc<Testudo>> {
        self.testudo.as_ref().context(
            "this lab has no Velero and no object store; start one with `farshore up --testudo`",
        )
    }

    /// Starts a lab for Ramen: a replicating storage array, two object stores, GitOps and Open Cluster Management.
    pub fn with_ramen(
        options: LabOptions,
        ramen: ramen::Options,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, anyhow::Result<Self>> {
        Box::pin(async move {
            let array = Array::default();
            let workload = Workload::Applications(Some(array.clone()));
            let mut lab = Self::clusters(options, workload, None, shutdown.clone()).await?;
            lab.ramen = Some(Ramen::install(&lab, ramen, array, &shutdown).await?);
            Ok(lab)
        })
    }

    /// What a lab for Ramen has beside its clusters; an error in any other lab.
    pub fn ramen(&self) -> anyhow::Result<&Arc<Ramen>> {
        let lacks = "this lab has no storage array; start one with `farshore up --ramen`";
        self.ramen.as_ref().context(lacks)
    }

    /// Starts a lab in the state of a recording, in virtual time and on one thread.
    ///
    /// The recorded pods of our operators run nothing until they are replaced, because their release is not in this
    /// program. Today's access manifests are applied, and today's charts of Testudo and Ramen; the zone controller's is not.
    pub fn resume(
        recording: Recording,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, anyhow::Result<Self>> {
        Box::pin(async move {
            let (options, system) = (recording.options()?, recording.system()?);
            let array = recording.array()?;
            let workload = match system {
                System::SiteRecovery => Workload::Vms,
                System::Testudo => Workload::Applications(None),
                System::Ramen => Workload::Applications(Some(array.clone())),
            };
            let mut lab = Self::clusters(options, workload, Some(recording), shutdown).await?;
            match system {
                System::SiteRecovery => {}
                System::Testudo => {
                    let installed = Testudo::install(&lab, Default::default(), &lab.shutdown);
                    lab.testudo = Some(installed.await?);
                }
                System::Ramen => {
                    let installed = Ramen::install(&lab, Default::default(), array, &lab.shutdown);
                    lab.ramen = Some(installed.await?);
                }
            }
            Recording::of(&lab)?.brief_oracle(&lab);
            Ok(lab)
        })
    }

    async fn clusters(
        options: LabOptions,
        workload: Workload,
        recording: Option<Recording>,
        shutdown: CancellationToken,
    ) -> anyhow::Result<Self> {
        let wire = Wire::default();
        let storage = Storage::new();
        let world = World::new(storage.clone(), options.drbd, shutdown.clone());
        let guests = Guests::default();
        if let Some(recording) = &recording {
            recording.restore_vms(&storage, &world, &guests, &options.timings)?;
        }
        let processes = Processes::new(
            wire.clone(),
            world.clone(),
            options.clock.clone(),
            shutdown.clone(),
        );
        let mut real = match options.engine {
            Engine::Embedded => Vec::new(),
            Engine::Kube => {
                let (dir, clock) = (options.dir.as_deref(), &options.clock);
                RealServer::start_all(&CLUSTERS, dir, clock, &shutdown).await?
            }
        }
        .into_iter();
        let mut clusters = BTreeMap::new();
        for (index, name) in CLUSTERS.into_iter().enumerate() {
            let access = match real.next() {
                Some(server) => Access::real(server),
                None => Access::embedded(name, index as u64, &options, &shutdown).await?,
            };
            let (server, token) = (access.server, access.admin);
            wire.add(name, access.endpoint);
            let client = wire.own_client(name, &access.simulators).await?;
            let (vms, apps) = match &workload {
                _ if name == "hub" => (false, None),
                Workload::Vms => (true, None),
                Workload::Applications(array) => {
                    let driver = array.as_ref().map(|array| array.driver(name));
                    (false, Some(Arc::new(Apps::with(driver))))
                }
            };
            let sim = Arc::new(Sim {
                apps,
                cluster: name.into(),
                index,
                client,
                storage: storage.clone(),
                world: world.clone(),
                guests: guests.clone(),
                processes: processes.clone(),
                doors: access.doors,
                addresses: Addresses::of_cluster(index),
                timings: options.timings.clone(),
                down: Default::default(),
                clock: options.clock.clone(),
                shutdown: shutdown.clone(),
            });
            if let Some(recording) = &recording {
                recording.restore_cluster(&server, &sim)?;
            }
            let nodes = nodes_of(name, options.nodes);
            sim.install(nodes, vms)
                .await
                .with_context(|| format!("preparing cluster {name}"))?;
            for node in node_names(name, nodes) {
                sim::kubelet::serve(&sim, node).await?;
            }
            sim.start(nodes, vms);
            let admin = wire.own_client(name, &token).await?;
            if vms {
                for manifest in farshore_chart::zone_access()? {
                    apply(&admin, &manifest).await?;
                }
            }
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
            world,
            storage,
            guests,
            processes,
            clock: options.clock,
            wire,
            recording,
            testudo: None,
            ramen: None,
            shutdown,
            nodes: options.nodes,
        };
        if let Some(dir) = &options.dir {
            lab.write_kubeconfigs(dir, workload).await?;
        }
        Ok(lab)
    }

    /// A cluster by name.
    pub fn cluster(&self, name: &str) -> &Cluster {
        &self.clusters[name]
    }

    /// Faults on the wire between the lab's processes and its API servers.
    pub fn faults(&self) -> &Faults {
        self.wire.faults()
    }

    /// A workload cluster's kubeconfig for a zone's Secret: it may do there what a zone needs, and no more.
    pub async fn zone_kubeconfig(&self, cluster: &str) -> anyhow::Result<String> {
        let admin = &self.cluster(cluster).admin;
        let token = account_token(admin, "site-recovery-access", "site-recovery").await?;
        self.wire.kubeconfig(&[(cluster, &token)])
    }

    async fn write_kubeconfigs(
        &self,
        dir: &std::path::Path,
        workload: Workload,
    ) -> anyhow::Result<()> {
        std::fs::create_dir_all(dir).with_context(|| {
            let dir = dir.display();
            format!("creating the folder {dir}; --dir names another one")
        })?;
        let access: Vec<(&str, &str)> = CLUSTERS
            .into_iter()
            .map(|c| (c, self.cluster(c).token.as_str()))
            .collect();
        write_private(&dir.join("kubeconfig"), &self.wire.kubeconfig(&access)?)?;
        for (name, token) in access {
            let own = self.wire.kubeconfig(&[(name, token)])?;
            write_private(&dir.join(format!("{name}.kubeconfig")), &own)?;
            if name != "hub" && matches!(workload, Workload::Vms) {
                let zone = self.zone_kubeconfig(name).await?;
                write_private(&dir.join(format!("zone-{name}.kubeconfig")), &zone)?;
            }
        }
        Ok(())
    }

    /// Installs the one thing that a user installs: the zone controller's chart.
    async fn install_zone_controller(&self, webhooks: bool) -> anyhow::Result<()> {
        let hub = self.cluster("hub").admin.clone();
        apply(&hub, &json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": SYSTEM_NAMESPACE } })).await?;
        let chart = Chart::embedded("site-recovery-protectionzone-controller")?;
        let release = Release {
            name: "site-recovery".into(),
            namespace: SYSTEM_NAMESPACE.into(),
        };
        // In a simulation every person is an administrator.
        let values = json!({ "webhooks": webhooks, "restrictForce": !self.clock.is_virtual() });
        for manifest in chart.render(&release, &values)? {
            apply(&hub, &manifest).await?;
        }
        let deployments: Api<Deployment> = Api::namespaced(hub, SYSTEM_NAMESPACE);
        let available = |object: Option<&Deployment>| {
            object
                .and_then(|d| d.status.as_ref())
                .and_then(|s| s.available_replicas)
                .unwrap_or(0)
                > 0
        };
        let name = deployments
            .list(&Default::default())
            .await?
            .items
            .first()
            .and_then(|d| d.metadata.name.clone())
            .context("the zone controller's chart has no Deployment")?;
        let wait = kube::runtime::wait::await_condition(deployments, &name, available);
        tokio::time::timeout(Duration::from_secs(60), wait)
            .await
            .context("the zone controller did not become available within 60 s")??;
        let crds: Api<k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition> =
            Api::all(self.cluster("hub").admin.clone());
        let established = kube::runtime::wait::conditions::is_crd_established();
        let wait = kube::runtime::wait::await_condition(
            crds,
            "protectionzones.siterecovery.trilio.io",
            established,
        );
        tokio::time::timeout(Duration::from_secs(60), wait)
            .await
            .context("the kinds were not served within 60 s")??;
        Ok(())
    }

    /// A whole site is lost (API server and nodes) or returns.
    pub fn set_site<'a>(&'a self, cluster: &'a str, up: bool) -> BoxFuture<'a, anyhow::Result<()>> {
        Box::pin(self.power(cluster, up))
    }

    async fn power(&self, cluster: &str, up: bool) -> anyhow::Result<()> {
        let site = self.cluster(cluster);
        if up {
            site.server.set_down(false);
        }
        if let Some(testudo) = &self.testudo {
            testudo.set_site(cluster, up);
        }
        if let Some(ramen) = &self.ramen {
            ramen.set_site(cluster, up);
        }
        for node in node_names(cluster, nodes_of(cluster, self.nodes)) {
            // The node's object cannot be written while its API server is away: the heartbeat does it.
            let _ = site.sim.set_node(&node, up).await;
        }
        if !up {
            site.server.set_down(true);
        }
        Ok(())
    }

    /// Cuts or restores the power of one node.
    pub async fn set_node(&self, cluster: &str, node: &str, up: bool) -> anyhow::Result<()> {
        let known = node_names(cluster, nodes_of(cluster, self.nodes)).any(|n| n == node);
        anyhow::ensure!(known, "cluster {cluster} has no node {node}");
        Ok(self.cluster(cluster).sim.set_node(node, up).await?)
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
    doors: Doors,
}

impl Access {
    fn real(server: RealServer) -> Self {
        Self {
            endpoint: Endpoint {
                inside: None,
                url: server.url(),
                authority: Some(server.authority().into()),
            },
            admin: server.admin_token().into(),
            simulators: server.simulators_token().into(),
            doors: Way::Outside(server.proxy().clone()).into(),
            server: Server::Kube(Arc::new(server)),
        }
    }

    async fn embedded(
        name: &str,
        index: u64,
        options: &LabOptions,
        shutdown: &CancellationToken,
    ) -> anyhow::Result<Self> {
        let seed = options.seed.wrapping_add(index);
        let hooks = Hooks::default();
        let server =
            crate::engine::embedded(name, seed, options.clock.clone(), hooks.clone(), shutdown);
        Ok(Self {
            endpoint: expose(name, &server, options.dir.is_some(), shutdown).await?,
            admin: server.admin_token(),
            simulators: server.issue_token("system:lab", &["system:masters"]),
            doors: Way::Inside(hooks).into(),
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
) -> anyhow::Result<Endpoint> {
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

/// Server-side applies any manifest.
pub fn apply<'a>(
    client: &'a Client,
    manifest: &'a Value,
) -> BoxFuture<'a, anyhow::Result<DynamicObject>> {
    Box::pin(apply_any(client, manifest))
}

async fn apply_any(client: &Client, manifest: &Value) -> anyhow::Result<DynamicObject> {
    let object: DynamicObject = serde_json::from_value(manifest.clone())?;
    let types = object
        .types
        .clone()
        .context("the manifest has no apiVersion and kind")?;
    let name = object
        .metadata
        .name
        .clone()
        .context("the manifest has no name")?;
    let gvk = kube::core::GroupVersionKind::try_from(&types)?;
    let (resource, capabilities): (ApiResource, _) =
        kube::discovery::pinned_kind(client, &gvk).await?;
    let api: Api<DynamicObject> = match (&object.metadata.namespace, capabilities.scope) {
        (Some(namespace), kube::discovery::Scope::Namespaced) => {
            Api::namespaced_with(client.clone(), namespace, &resource)
        }
        (None, kube::discovery::Scope::Namespaced) => {
            Api::default_namespaced_with(client.clone(), &resource)
        }
        (_, kube::discovery::Scope::Cluster) => Api::all_with(client.clone(), &resource),
    };
    let params = PatchParams::apply(sim::MANAGER).force();
    api.patch(&name, &params, &Patch::Apply(manifest))
        .await
        .with_context(|| format!("applying {} {name}", types.kind))
}

/// Writes a file that only its owner may read: it holds a token.
fn write_private(path: &std::path::Path, text: &str) -> anyhow::Result<()> {
    use std::io::Write;
    use std::os::unix::fs::OpenOptionsExt;
    let mut file = std::fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(path)
        .with_context(|| format!("writing {}", path.display()))?;
    Ok(file.write_all(text.as_bytes())?)
}
