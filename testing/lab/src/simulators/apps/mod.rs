//! Kubernetes as an application meets it: files in volumes, init containers, ReplicaSets, and the many reasons for
//! which a pod does not start. Only the workload clusters of labs for Testudo and Ramen have this. Site Recovery's own pods need none
//! of it, and each request would be paid for in every simulation run.

pub(super) mod claims;
pub mod cloudnativepg;
pub(super) mod containers;
pub mod database;
mod programs;
mod recorded;
pub mod replicas;
pub(super) mod scheduler;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use farshore_velero_sim::{Nodes, PodVolume, Tree, Volume, files};
use jiff::Timestamp;
use serde_json::Value;

use super::Sim;
use crate::logs::{LINES, Lines};

/// The image of an application that creates, changes and deletes files in its volumes, from whichever registry.
pub const WRITER: &str = "farshore/lab-writer:1";
/// Between two writes of it.
const WRITE_EVERY: Duration = Duration::from_secs(1);

/// Manifests that give the embedded API server the main rules of the Pod Security levels `baseline` and `restricted`.
pub const POD_SECURITY: &str = include_str!("pod-security.yaml");

/// What a volume holds, in short.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contents {
    /// Number of files.
    pub files: usize,
    /// Their size.
    pub bytes: u64,
    /// SHA-256 of their paths and bytes.
    pub checksum: String,
}

impl Contents {
    /// Of these files.
    pub fn of(tree: &Tree) -> Self {
        Self {
            files: tree.len(),
            bytes: files::size(tree),
            checksum: files::checksum(tree),
        }
    }
}

impl std::fmt::Display for Contents {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{} files, {} bytes, checksum {:.8}",
            self.files, self.bytes, self.checksum
        )
    }
}

/// The first start of a writer on a volume after a restore had begun there.
#[derive(Clone, Debug)]
pub struct Start {
    /// Namespace of the claim.
    pub namespace: String,
    /// The claim.
    pub claim: String,
    /// What the backup holds.
    pub restored: Contents,
    /// What the writer found.
    pub found: Contents,
    /// When the newest file that it found was written.
    pub last_write: Option<Timestamp>,
}

/// When the newest file of a volume was written.
pub fn last_write(volume: &Volume) -> Option<Timestamp> {
    volume.with(|tree| tree.values().map(|file| file.mtime).max())
}

/// A CSI driver's part on the nodes. Who brings one also binds the claims of its cluster: all of them, or only those of its
/// own classes if the cluster is [shared](Apps::shared).
pub trait Driver: Send + Sync {
    /// Its name in StorageClasses and PersistentVolumes.
    fn name(&self) -> &'static str;
    /// Gives a pod all of these PersistentVolumes, or none and says why.
    fn mount(&self, pod: &Value, volumes: &[Value]) -> Result<(), String>;
    /// The pod has stopped.
    fn unmount(&self, pod_uid: &str);
    /// A node loses its power, or gets it back.
    fn set_node(&self, node: &str, up: bool);
}

/// The file systems and containers on the nodes of one cluster.
#[derive(Default)]
pub struct Apps {
    state: Mutex<State>,
    pub(super) driver: Option<Box<dyn Driver>>,
    shared: bool,
    /// The images of the VM engine's pods, if the cluster also runs VMs.
    pub(super) vm_images: &'static [&'static str],
    /// Held from the choice of a node to the binding, so that two pods do not take the same host port.
    pub(super) scheduling: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    /// By PersistentVolume.
    disks: BTreeMap<String, Disk>,
    /// The PersistentVolume of each claim, by namespace and name.
    claims: BTreeMap<(String, String), String>,
    /// By the pod's UID.
    pods: BTreeMap<String, Sandbox>,
    starts: Vec<Start>,
    /// The capacity of each PersistentVolume that its first writer fills.
    to_fill: BTreeMap<String, u64>,
    refused_images: BTreeSet<String>,
    /// Images that name a numeric user other than root.
    unprivileged_images: BTreeSet<String>,
    nodes_down: BTreeSet<String>,
    resting: bool,
    /// What Velero's pods have logged, by namespace and name.
    logs: BTreeMap<(String, String), Lines>,
}

#[derive(Default)]
struct Disk {
    volume: Volume,
    /// What a restore has begun to put here since a writer last started.
    restored: Option<Contents>,
}

/// A pod whose volumes are mounted.
struct Sandbox {
    namespace: String,
    name: String,
    node: String,
    started: Timestamp,
    /// By the volume's name in the pod.
    mounts: BTreeMap<String, Mount>,
    /// `state` of each container that has started, as in a pod's status.
    containers: BTreeMap<String, Value>,
}

#[derive(Default)]
struct Mount {
    volume: Volume,
    /// The claim and its PersistentVolume; an emptyDir has neither.
    claim: Option<(String, String)>,
    /// Whether a writer runs on it.
    written: bool,
}

impl Mount {
    fn is_of(&self, pv: &str) -> bool {
        self.claim.as_ref().is_some_and(|(_, own)| own == pv)
    }
}

impl State {
    fn powered(&self) -> impl Iterator<Item = &Sandbox> {
        self.pods
            .values()
            .filter(|pod| !self.nodes_down.contains(&pod.node))
    }
}

impl Apps {
    /// Nodes whose volumes come from a driver.
    pub fn with(driver: Box<dyn Driver>) -> Self {
        Self {
            driver: Some(driver),
            ..Self::default()
        }
    }

    /// Nodes that several engines share. Pods with one of `vm_images`, and Block claims, behave as in a cluster without
    /// applications. A driver gets only its own volumes.
    pub fn shared(mut self, vm_images: &'static [&'static str]) -> Self {
        (self.shared, self.vm_images) = (true, vm_images);
        self
    }

    /// Whether several engines share these nodes.
    pub fn is_shared(&self) -> bool {
        self.shared
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn log_of(&self, namespace: &str, pod: &str) -> Option<Lines> {
        let key = (namespace.to_owned(), pod.to_owned());
        self.state().logs.get(&key).cloned()
    }

    /// The files of each bound claim of a namespace.
    pub fn claims(&self, namespace: &str) -> BTreeMap<String, Volume> {
        let state = self.state();
        let here = state.claims.iter().filter(|((n, _), _)| n == namespace);
        here.map(|((_, claim), pv)| (claim.clone(), state.disks[pv].volume.clone()))
            .collect()
    }

    /// Whether a writer of this namespace runs on a node that has power.
    pub fn runs(&self, namespace: &str) -> bool {
        self.state()
            .powered()
            .any(|pod| pod.namespace == namespace && pod.mounts.values().any(|m| m.written))
    }

    /// What writers found on restored volumes, oldest first.
    pub fn starts(&self) -> Vec<Start> {
        self.state().starts.clone()
    }

    /// Makes pulls of an image fail, also from the site's registry, or succeed again. Containers that run go on.
    pub fn refuse_image(&self, image: &str, refused: bool) {
        include(&mut self.state().refused_images, image, refused);
    }

    /// Lets an image start with `runAsNonRoot` alone, as one does that names a numeric user.
    pub fn set_unprivileged(&self, image: &str) {
        self.state().unprivileged_images.insert(image.into());
    }

    /// Lets the writers rest, or go on.
    pub fn set_writing(&self, on: bool) {
        self.state().resting = !on;
    }

    /// Notes that a restore writes into a pod's volume. Returns a pod whose writer runs on that volume, if any does.
    pub fn restoring(
        &self,
        pod_uid: &str,
        volume: &str,
        backup: Option<Contents>,
    ) -> Option<String> {
        let mut state = self.state();
        let (_, pv) = state.pods.get(pod_uid)?.mounts.get(volume)?.claim.clone()?;
        state.disks.get_mut(&pv)?.restored = backup;
        let live = state
            .powered()
            .find(|pod| pod.mounts.values().any(|m| m.written && m.is_of(&pv)))?;
        Some(format!("{}/{}", live.namespace, live.name))
    }

    pub(super) fn set_node(&self, node: &str, up: bool) {
        include(&mut self.state().nodes_down, node, !up);
        if let Some(driver) = &self.driver {
            driver.set_node(node, up);
        }
    }

    pub(super) fn bind(&self, namespace: &str, claim: &str, pv: &str) {
        let mut state = self.state();
        state.disks.entry(pv.into()).or_default();
        state
            .claims
            .insert((namespace.into(), claim.into()), pv.into());
    }

    pub(super) fn fill_at_first_write(&self, pv: &str, capacity: u64) {
        self.state().to_fill.insert(pv.into(), capacity);
    }

    /// Makes a snapshot or a clone of the files of a volume, if it has any and the copy does not exist.
    pub(super) fn copy(&self, from: &str, to: &str) {
        let mut state = self.state();
        if let Some(files) = state.disks.get(from).map(|disk| disk.volume.tree()) {
            let copy = Disk::default();
            copy.volume.with(|tree| *tree = files);
            state.disks.entry(to.into()).or_insert(copy);
        }
    }

    pub(super) fn destroy(&self, pv: &str) {
        let mut state = self.state();
        state.disks.remove(pv);
        state.claims.retain(|_, own| own != pv);
    }

    pub(super) fn stop(&self, pod_uid: &str) {
        self.state().pods.remove(pod_uid);
        if let Some(driver) = &self.driver {
            driver.unmount(pod_uid);
        }
    }
}

impl Nodes for Apps {
    fn volume(&self, wanted: &PodVolume) -> Option<Volume> {
        let state = self.state();
        let pod = state
            .pods
            .get(&wanted.pod_uid)
            .filter(|pod| !state.nodes_down.contains(&pod.node))?;
        Some(pod.mounts.get(&wanted.volume)?.volume.clone())
    }

    fn log(&self, namespace: &str, pod: &str, at: Timestamp, line: String) {
        let mut state = self.state();
        let lines = state
            .logs
            .entry((namespace.into(), pod.into()))
            .or_default();
        if lines.len() == LINES {
            lines.pop_front();
        }
        lines.push_back((at, line));
    }
}

/// Runs every writer of a cluster.
pub(super) async fn write(sim: Arc<Sim>, apps: Arc<Apps>) {
    while !sim.shutdown.is_cancelled() {
        tokio::time::sleep(WRITE_EVERY).await;
        let state = apps.state();
        for pod in state.powered().filter(|_| !state.resting) {
            for mount in pod.mounts.values().filter(|mount| mount.written) {
                programs::write(&mount.volume, &pod.name, sim.clock.now());
            }
        }
    }
}

fn include(set: &mut BTreeSet<String>, member: &str, included: bool) {
    if included {
        set.insert(member.into());
    } else {
        set.remove(member);
    }
}
