//! Simulators of what surrounds the API server in a real cluster: the controller manager, the scheduler, the kubelets
//! and the volume provisioner. Each works through the API like the thing it stands for.

pub mod access_modes;
mod addresses;
pub mod apps;
pub mod crds;
pub mod exec;
pub mod group_snapshots;
pub(crate) mod kubelet;
mod nodes;
pub(crate) mod openshift;
pub mod placement;
mod pods;
mod pools;
pub mod probes;
pub mod quotas;
pub mod requests;
pub mod snapshots;
mod volumes;
pub mod webhooks;
mod workloads;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryFutureExt};
use kube::api::DynamicObject;
use kube::runtime::controller::{Action, Controller};
use kube::runtime::watcher;
use kube::{Api, Client};
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::bandwidth::Bandwidth;
use crate::faults::short;
use crate::objects::{Objects, items, resource, text};
use crate::pod_network::PodNetwork;
use crate::processes::{Host, Processes};
use crate::profile::Profile;
use crate::storage::Storage;

pub use crate::manifests::MANAGER;
pub use addresses::Addresses;
pub use nodes::SCHEDULABLE;

/// The provisioner of the lab's storage classes.
pub const PROVISIONER: &str = "lab.farshore.io";
/// Annotation by which the scheduler tells a claim the node of its first consumer.
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// Label with the hash of the template that a pod was made from.
const TEMPLATE_HASH: &str = "pod-template-hash";

/// How long things take in the lab.
#[derive(Clone, Debug)]
pub struct Timings {
    /// From a pod bound to a node to its containers running.
    pub pod_start: Duration,
    /// From a VMI on its node to a booted guest.
    pub vm_boot: Duration,
    /// From the request to stop to a guest that is off.
    pub vm_stop: Duration,
    /// Between two writes of a guest to each disk.
    pub guest_write: Duration,
    /// Between two heartbeats of a node.
    pub node_heartbeat: Duration,
}

impl Default for Timings {
    fn default() -> Self {
        Self {
            pod_start: Duration::from_millis(100),
            vm_boot: Profile::Quick.figures().vm_boot,
            vm_stop: Profile::Quick.figures().vm_stop,
            guest_write: Duration::from_millis(50),
            node_heartbeat: Duration::from_secs(10),
        }
    }
}

/// Everything that the simulators of one cluster share.
pub struct Sim {
    /// Name of the cluster.
    pub cluster: String,
    /// Its place among the lab's clusters: part of its nodes' addresses.
    pub index: usize,
    /// Administrator's client.
    pub client: Client,
    pub(crate) pod_creator: Client,
    /// Bytes of the lab's volumes.
    pub storage: Storage,
    /// Files and containers of applications, if the cluster runs any.
    pub apps: Option<Arc<apps::Apps>>,
    /// Running processes of ours.
    pub processes: Processes,
    /// How the API server reaches them.
    pub network: PodNetwork,
    /// Of the pods.
    pub addresses: Addresses,
    /// The lab's sizes and rates.
    pub profile: Profile,
    /// The link and the disks, which all transfers share.
    pub bandwidth: Bandwidth,
    /// How long things take.
    pub timings: Timings,
    /// Nodes without power, and since when.
    pub down: Mutex<BTreeMap<String, Instant>>,
    /// What pods and VM instances take of each node.
    pub reservations: requests::Reservations,
    pub(crate) pools: pools::Pools,
    /// Held while the snapshot controller waits for its rate limit. Waiters are served in order.
    pub(crate) snapshot_queue: tokio::sync::Mutex<()>,
    /// The time.
    pub clock: farshore_runtime::Clock,
    /// The end of the lab.
    pub shutdown: CancellationToken,
}

/// Why a simulator could not go on; it tries again a second later.
#[derive(Debug, thiserror::Error)]
pub enum SimError {
    /// The API server said no.
    #[error(transparent)]
    Api(#[from] kube::Error),
    /// Something else, in words.
    #[error("{0}")]
    Other(String),
}

impl From<anyhow::Error> for SimError {
    fn from(error: anyhow::Error) -> Self {
        Self::Other(format!("{error:#}"))
    }
}

impl Sim {
    /// Whether a node has power.
    pub fn is_up(&self, node: &str) -> bool {
        self.down_for(node).is_none()
    }

    /// How long a node has been without power, if it is.
    pub fn down_for(&self, node: &str) -> Option<Duration> {
        let down = self.down.lock().expect("no panic while held");
        down.get(node).map(Instant::elapsed)
    }

    /// Whether the cluster can run VMs, which use volumes without a pod.
    fn runs_vms(&self) -> bool {
        self.apps
            .as_ref()
            .is_none_or(|apps| !apps.vm_images.is_empty())
    }

    /// The simulator of applications, if it runs this pod. It cannot start a node agent: it has no host network,
    /// readiness probes or block devices.
    fn apps_of_pod(&self, pod: &DynamicObject) -> Option<&apps::Apps> {
        let apps = self.apps.as_deref()?;
        let serves_vms = items(&pod.data["spec"]["containers"]).any(|container| {
            let name = short(text(&container["image"])).split([':', '@']).next();
            apps.vm_images
                .iter()
                .any(|image| Some(short(image)) == name)
        });
        (!serves_vms).then_some(apps)
    }

    /// The simulator of applications, if this claim is for their files and not for the disk of a VM.
    fn apps_of_claim(&self, claim: &Value) -> Option<&apps::Apps> {
        let is_disk = self.runs_vms() && claim["spec"]["volumeMode"] == "Block";
        self.apps.as_deref().filter(|_| !is_disk)
    }

    /// Creates what a cluster has from the start: nodes and storage classes.
    pub(crate) async fn install(&self, nodes: usize) -> Result<(), SimError> {
        nodes::install(self, nodes).await?;
        volumes::install(self).await
    }

    /// Starts the simulators; they end with the lab.
    pub(crate) fn start(self: &Arc<Self>, nodes: usize) {
        tokio::spawn(nodes::heartbeats(self.clone(), nodes));
        workloads::start(self);
        pods::start(self);
        if self
            .apps
            .as_ref()
            .is_none_or(|apps| apps.driver.is_none() || apps.is_shared())
        {
            volumes::start(self);
        }
        if let Some(apps) = &self.apps {
            tokio::spawn(apps::write(self.clone(), apps.clone()));
        }
    }

    /// Cuts or restores the power of a node.
    pub(crate) async fn set_node(self: &Arc<Self>, node: &str, up: bool) -> Result<(), SimError> {
        {
            let mut down = self.down.lock().expect("no panic while held");
            if up {
                down.remove(node);
            } else {
                down.insert(node.to_string(), Instant::now());
            }
        }
        if let Some(apps) = &self.apps {
            apps.set_node(node, up);
        }
        if !up {
            self.processes.kill_on(&self.cluster, node);
        }
        nodes::report(self, node).await
    }

    /// Destroys a volume or a snapshot, and frees its room.
    fn destroy(&self, name: &str) {
        self.storage.remove(&self.cluster, name);
        self.pools.free(name);
        if let Some(apps) = &self.apps {
            apps.destroy(name);
        }
    }

    fn host<'a>(&'a self, node: &'a str) -> Host<'a> {
        Host {
            cluster: &self.cluster,
            node,
            client: &self.client,
            network: &self.network,
        }
    }

    /// Objects of a kind; the namespace `""` is all. Simulators use plain JSON, so that no kind costs compile time.
    pub fn objects(&self, kind: &str, namespace: &str) -> Objects {
        Objects::new(&self.client, kind, namespace).managed_by(MANAGER)
    }

    /// Objects of a kind in the namespace of another object.
    pub fn beside(&self, object: &DynamicObject, kind: &str) -> Objects {
        self.objects(
            kind,
            object.metadata.namespace.as_deref().unwrap_or_default(),
        )
    }

    /// Creates a pod as a controller does, which may use none of an administrator's SecurityContextConstraints.
    async fn create_pod(&self, namespace: &str, pod: Value) -> kube::Result<Value> {
        Objects::new(&self.pod_creator, "Pod", namespace)
            .create(pod)
            .await
    }

    /// Creates a peer's CRD unless it exists. See [`crate::upstream`].
    pub async fn install_crd(&self, own: Value) -> Result<(), SimError> {
        let definitions = self.objects("CustomResourceDefinition", "");
        present_is_fine(definitions.create(crate::upstream::or_own(own)?).await)
    }

    fn all(&self, kind: &str) -> Api<DynamicObject> {
        Api::all_with(self.client.clone(), &resource(kind).0)
    }

    /// A controller of a kind.
    pub fn controller(&self, kind: &str) -> Controller<DynamicObject> {
        Controller::new_with(self.all(kind), watch(), resource(kind).0)
    }

    /// A controller that also watches the objects that its own objects own.
    pub fn owner_controller(&self, kind: &str, owned: &str) -> Controller<DynamicObject> {
        self.controller(kind)
            .owns_with(self.all(owned), resource(owned).0, watch())
    }
}

/// When to reconcile an object again, if it does not change before.
pub type Requeue = Result<Option<Duration>, SimError>;
type Reconcile =
    Box<dyn Fn(Arc<Sim>, Arc<DynamicObject>) -> BoxFuture<'static, Requeue> + Send + Sync>;

/// Runs one simulator. `reconcile` is called for each object that changed, and again after the duration that it
/// returns, or a second after an error.
pub fn drive<Fut: Future<Output = Requeue> + Send + 'static>(
    sim: &Arc<Sim>,
    controller: Controller<DynamicObject>,
    reconcile: impl Fn(Arc<Sim>, Arc<DynamicObject>) -> Fut + Send + Sync + 'static,
) {
    run(
        sim,
        controller,
        Box::new(move |sim, object| reconcile(sim, object).boxed()),
    );
}

/// Not generic, so that kube's controller is compiled once.
fn run(sim: &Arc<Sim>, controller: Controller<DynamicObject>, reconcile: Reconcile) {
    let action = |again: Option<Duration>| again.map_or_else(Action::await_change, Action::requeue);
    let stream = controller
        .graceful_shutdown_on(sim.shutdown.clone().cancelled_owned())
        .run(
            move |object, sim| reconcile(sim, object).map_ok(action),
            |_, _: &SimError, _| Action::requeue(Duration::from_secs(1)),
            sim.clone(),
        );
    let cluster = sim.cluster.clone();
    tokio::spawn(stream.for_each(move |result| {
        if let Err(error) = result {
            tracing::debug!(%cluster, %error, "simulator will retry");
        }
        futures::future::ready(())
    }));
}

/// How the simulators watch: with a short idle limit, so that they notice a returned server soon.
fn watch() -> watcher::Config {
    watcher::Config::default().timeout(60)
}

/// `not found` is no error.
pub fn absent_is_fine<T>(result: kube::Result<T>) -> Result<Option<T>, SimError> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// `already exists` is no error.
pub fn present_is_fine<T>(result: kube::Result<T>) -> Result<(), SimError> {
    match result {
        Ok(_) => Ok(()),
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Tells one pod template from another.
fn hash_of(template: &Value) -> String {
    let digest = Sha256::digest(template.to_string());
    digest.iter().take(4).map(|b| format!("{b:02x}")).collect()
}
