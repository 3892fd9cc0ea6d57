//! The context of every reconciler: the zone's namespace on the hub, and its workload clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_common::kind::NAMESPACE;
use farshore_common::object::{annotation, text};
use farshore_common::{Cause, Seen};
use farshore_runtime::frame::{
    ClusterClient, ClusterRef, Collection, Engine, Frame, Objects, Own, Watch, lock,
};
use farshore_runtime::reconcile::ReconcileError;
use farshore_runtime::{Process, ProcessError};
use farshore_site_recovery_api::meta::{
    WORKLOAD_NAMESPACE, annotations, components, labels, managers,
};
use farshore_site_recovery_api::zone::ZoneCluster;
use farshore_site_recovery_api::{GROUP, ProtectionGroup, ProtectionZone};
use farshore_site_recovery_core::placement;
use farshore_site_recovery_core::remedy::not_claimed;
use farshore_site_recovery_core::zone::hand_over::{Record, Successor};
use farshore_site_recovery_core::zone::{self, Claim, READ_TIMEOUT};
use futures::future::join_all;
use k8s_openapi::api::core::v1::{Namespace, Node};
use kube::ResourceExt;
use serde_json::Value;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use crate::findings::Findings;
use crate::heartbeats::Heartbeats;
use crate::site_locks::SiteLocks;

/// Pause between reads of the zone at start.
const ZONE_PAUSE: Duration = Duration::from_secs(5);

/// How long the state of a node serves its VMs, while nodes cannot be watched.
const NODE_VALID: Duration = Duration::from_secs(2);

/// How long the zone counts as failing over after a round of a failover. The next round comes sooner.
pub(crate) const ROUND_VALID: Duration = Duration::from_secs(15);
/// How long the members of a large group are not looked at while they stop. A stop that takes longer waits for its guests.
const LARGE_STOP: Duration = Duration::from_secs(30);

/// The workload clusters, by name.
pub type Clusters = BTreeMap<String, ClusterClient>;

/// The frame, with the zone that the process serves. Clones share their state.
#[derive(Clone)]
pub struct Hub {
    frame: Frame,
    /// Name of the zone.
    pub zone: String,
    /// Its namespace: that of the process.
    pub namespace: String,
    /// It cannot change while the process runs in that namespace.
    own_uid: Arc<OnceCell<String>>,
    /// The zone's identity, once a cluster or a hand-over has established it.
    identity: Arc<OnceCell<String>>,
    /// By cluster: the claim as it was last read. It still counts while that cluster is unreachable.
    claims: Arc<Mutex<BTreeMap<String, (Claim, Record)>>>,
    /// The last round of a failover that stops or starts VMs, by the name of each of its ProtectionRequests.
    moved: Arc<Mutex<BTreeMap<String, Instant>>>,
    /// The same while it promotes the disks and starts the VMs of a large group.
    starting: Arc<Mutex<BTreeMap<String, Instant>>>,
    /// Until when each ProtectionRequest of a large group that is stopping waits for its role change.
    stopping: Arc<Mutex<BTreeMap<String, Instant>>>,
    pub(crate) heartbeats: Arc<Heartbeats>,
    pub(crate) findings: Arc<Findings>,
    pub(crate) site_access: Arc<SiteLocks>,
    /// The sites of which all processes were seen to read the current format.
    pub(crate) upgraded_sites: Arc<Mutex<BTreeSet<String>>>,
}

impl Deref for Hub {
    type Target = Frame;

    fn deref(&self) -> &Frame {
        &self.frame
    }
}

impl AsMut<Frame> for Hub {
    fn as_mut(&mut self) -> &mut Frame {
        &mut self.frame
    }
}

/// The label selector of node agents.
pub(crate) fn agent_selector() -> String {
    format!("{}={}", labels::COMPONENT, components::DRBD_NODE_AGENT)
}

fn watch(cluster: Option<&str>, read: &Collection) -> Option<Watch> {
    let (here, all) = (
        || Watch::cache(read.clone()),
        || Watch::cache(read.everywhere()),
    );
    Some(match (cluster, &*read.kind) {
        (None, "Secret" | "Namespace" | "CustomResourceDefinition") => return None,
        (None, "DRBDVolume") => here().text_only(),
        (None, _) | (Some(_), "Lease") => here(),
        // A VM has no label of ours before it is protected, and neither its instance nor its own claims ever have.
        (
            Some(_),
            "DRBDResource" | "ProtectionGroup" | "Service" | "Namespace" | "VirtualMachine",
        ) => all(),
        (Some(_), "NetworkPolicy" | "Ingress") => all().without(&["/status"]),
        (Some(_), "VirtualMachineInstance") => all().without(&["/status/guestOSInfo"]),
        (Some(_), "PersistentVolumeClaim") => all().text_only(),
        (Some(_), "Node") => all().without(&["/status/images"]),
        (Some(_), "Pod") => all().labels(agent_selector()),
        (Some(_), _) => return None,
    })
}

impl Hub {
    /// Reads the environment; an error names what to set.
    pub fn new(process: &Process) -> Result<Self, ProcessError> {
        let zone = process.required("ZONE_NAME")?.to_string();
        let namespace = process.namespace.clone();
        if namespace.is_empty() {
            let text = format!(
                "{} cannot start: POD_NAMESPACE is unset; set it to the zone's namespace",
                process.name
            );
            return Err(ProcessError::new(text));
        }
        let engine = Engine {
            manager: managers::PROTECTION,
            group: GROUP,
            all_namespaces: false,
            watch: Box::new(watch),
            kubeconfig: None,
            remote_read_timeout: READ_TIMEOUT,
            // The two clusters may run different versions of KubeVirt.
            strict: false,
            migrations: farshore_site_recovery_core::migrate::STEPS,
        };
        Ok(Self {
            frame: Frame::new(process, engine),
            zone,
            namespace,
            own_uid: Arc::default(),
            identity: Arc::default(),
            claims: Arc::default(),
            moved: Arc::default(),
            starting: Arc::default(),
            stopping: Arc::default(),
            heartbeats: Arc::default(),
            findings: Arc::default(),
            site_access: Arc::default(),
            upgraded_sites: Arc::default(),
        })
    }

    /// The same context with a changed frame.
    pub fn with(&self, change: impl FnOnce(&Frame) -> Frame) -> Self {
        Self {
            frame: change(&self.frame),
            ..self.clone()
        }
    }

    /// Objects of the zone's namespace.
    pub fn objects<K: Own>(&self) -> Objects<K> {
        self.own(&self.namespace)
    }

    /// The label selector of what belongs to the zone.
    pub fn selector(&self) -> String {
        format!("{}={}", labels::ZONE, self.zone)
    }

    /// The zone's identity, which is part of the replicas' names: the UID of its first namespace.
    pub async fn namespace_uid(&self) -> Result<&str, ReconcileError> {
        if let Some(identity) = self.identity.get() {
            return Ok(identity);
        }
        // Read each time until then: a hand-over may still come.
        let own = self.own_namespace().await?;
        Ok(match annotation(&own, annotations::ZONE_IDENTITY) {
            "" => self.own_uid().await?,
            noted => self.identity.get_or_init(async || noted.into()).await,
        })
    }

    async fn own_namespace(&self) -> Result<Value, ReconcileError> {
        self.local(NAMESPACE, "").require(&self.namespace).await
    }

    async fn own_uid(&self) -> Result<&str, ReconcileError> {
        let read = async || {
            let own = self.own_namespace().await?;
            Ok::<_, ReconcileError>(text(&own["metadata"]["uid"]).to_owned())
        };
        Ok(self.own_uid.get_or_try_init(read).await?)
    }

    /// Fails unless this hub may act on a cluster. The claim is read there: the zone's status may be as old as the
    /// backup that it came from, or as the outage that this hub returns from.
    async fn check_claim(&self, client: &ClusterClient) -> Result<(), Cause> {
        let namespaces = client.cached().objects::<Namespace>("");
        let namespaces = namespaces.wake_on(&["/metadata/annotations"]).shared();
        let found = match namespaces.look(WORKLOAD_NAMESPACE).await {
            Seen::Present(found) => found,
            Seen::Absent => return Ok(()),
            Seen::Unknown(cause) => return Err(cause),
        };
        let own = self.own_uid().await.map_err(|error| error.0)?;
        let claim = zone::claim(found.annotations(), false, own);
        let record = Record::of(found.annotations());
        let recorded = record.identity.clone();
        lock(&self.claims).insert(client.name.clone(), (claim.clone(), record));
        let refusal = match claim {
            Claim::Free | Claim::Terminating => return Ok(()),
            Claim::Foreign {
                zone,
                namespace_uid,
            } => format!(
                "it is claimed by ProtectionZone {zone} in another namespace (UID {namespace_uid}), so this hub sends it no request"
            ),
            Claim::Held => {
                let recorded = recorded.as_deref().unwrap_or(own);
                let used = self.identity.get_or_init(async || recorded.into()).await;
                if used == recorded {
                    return Ok(());
                }
                format!(
                    "it records the zone identity {recorded}, and the zone manager has started with {used}; restart the manager"
                )
            }
        };
        Err(not_claimed(&self.namespace, &self.zone, refusal))
    }

    /// Makes every request to a cluster fail if another hub has taken the zone over on either cluster.
    fn unless_replaced(&self, client: ClusterClient) -> ClusterClient {
        let claims = lock(&self.claims);
        let epochs = claims.values().map(|(claim, record)| (claim, record.epoch));
        match Successor::among(&self.zone, epochs) {
            None => client,
            Some(Successor { holder, epoch, .. }) => client.refusing(not_claimed(&self.namespace, &self.zone,
                format!(
                    "the zone is claimed by the hub whose namespace has the UID {holder}, at hub epoch {epoch}, so this hub sends it no request"
                ),
            )),
        }
    }

    /// The namespace of the mirrors on a cluster that [`Self::cluster`] has returned.
    pub fn mirror_namespace(&self, cluster: &str) -> String {
        let claims = lock(&self.claims);
        let record = claims.get(cluster).map(|(_, record)| record);
        record.map_or_else(
            || self.namespace.clone(),
            |r| r.mirror_namespace(&self.zone),
        )
    }

    /// The mirrors on such a cluster.
    pub fn mirrors(&self, cluster: &ClusterClient) -> Objects<ProtectionGroup> {
        cluster.objects(&self.mirror_namespace(&cluster.name))
    }

    /// The zone. Its counts change with every VM, and wake no reader.
    pub async fn read_zone(&self) -> Result<Option<ProtectionZone>, ReconcileError> {
        self.objects()
            .wake_on(&["/spec", "/status/conditions"])
            .get(&self.zone)
            .await
    }

    /// Returns when the zone exists.
    pub async fn await_zone(&self) {
        loop {
            let why = match self.read_zone().await {
                Ok(Some(_)) => return,
                Ok(None) => "it does not exist".into(),
                Err(error) => error.to_string(),
            };
            tracing::warn!(zone = self.zone, why, "waiting for the ProtectionZone");
            tokio::time::sleep(ZONE_PAUSE).await;
        }
    }

    /// A workload cluster of the zone. If another hub has claimed it, every request to it fails.
    pub async fn cluster(&self, zone: &ProtectionZone, cluster: &ZoneCluster) -> ClusterClient {
        let client = self.cluster_to_read(zone, cluster).await;
        match self.check_claim(&client).await {
            Ok(()) => self.unless_replaced(client),
            Err(cause) => client.refusing(cause),
        }
    }

    /// The same, whoever has claimed it. For a webhook, which only reads and has no time for two more requests.
    pub async fn cluster_to_read(
        &self,
        zone: &ProtectionZone,
        cluster: &ZoneCluster,
    ) -> ClusterClient {
        let secret = &cluster.kubeconfig_secret_ref;
        let reference =
            ClusterRef::stored(&cluster.name, &zone.metadata, &secret.name, &secret.key);
        let known = zone
            .status
            .iter()
            .flat_map(|s| &s.clusters)
            .find(|c| c.name == cluster.name);
        if let Some(uid) = known.and_then(|c| c.cluster_uid.as_ref()) {
            self.expect_identity(reference.clone(), uid);
        }
        self.frame.cluster(reference).await
    }

    /// Whether a node exists and is Ready. None if that cannot be read.
    pub async fn is_node_ready(&self, cluster: &ClusterClient, name: &str) -> Option<bool> {
        let node = self.node(cluster, name).await.known().ok()?;
        Some(node.is_some_and(|it| it.ready))
    }

    /// A node, as it was a moment ago.
    pub async fn node(&self, cluster: &ClusterClient, name: &str) -> Seen<placement::Node> {
        let nodes = cluster.unwatched().objects::<Node>("").max_age(NODE_VALID);
        match nodes.shared().look(name).await {
            Seen::Unknown(cause) => Seen::Unknown(cause),
            Seen::Absent => Seen::Absent,
            Seen::Present(node) => Seen::Present(placement::Node::of(&node)),
        }
    }

    /// Notes that a failover is stopping or starting the VMs of these ProtectionRequests.
    pub fn note_failover(&self, members: impl IntoIterator<Item = String>) {
        let (now, mut moved) = (Instant::now(), lock(&self.moved));
        moved.retain(|_, at| now - *at < ROUND_VALID);
        moved.extend(members.into_iter().map(|name| (name, now)));
    }

    /// Whether that was just noted of this ProtectionRequest.
    pub fn is_in_failover(&self, request: &str) -> bool {
        (lock(&self.moved).get(request)).is_some_and(|at| at.elapsed() < ROUND_VALID)
    }

    /// Whether that was just noted of any. Periodic checks then wait, to leave the servers to the failover.
    pub fn is_failing_over(&self) -> bool {
        let (now, moved) = (Instant::now(), lock(&self.moved));
        moved.values().any(|at| now - *at < ROUND_VALID)
    }

    /// Notes that a planned failover begins to stop the VMs of these many ProtectionRequests.
    pub fn note_large_stop(&self, members: impl IntoIterator<Item = String>) {
        let (now, mut stopping) = (Instant::now(), lock(&self.stopping));
        stopping.retain(|_, end| now < *end);
        stopping.extend(members.into_iter().map(|name| (name, now + LARGE_STOP)));
    }

    /// How long this ProtectionRequest may still wait for its role change, unless it has `other_work`, which ends the wait.
    pub fn wait_for_role_change(&self, request: &str, other_work: bool) -> Option<Duration> {
        let mut stopping = lock(&self.stopping);
        let rest = stopping.get(request)?.duration_since(Instant::now());
        if other_work || rest.is_zero() {
            stopping.remove(request);
            return None;
        }
        Some(rest)
    }

    /// Notes whether a failover is starting the VMs of these many ProtectionRequests. They are woken when that ends.
    pub fn note_large_start(&self, members: impl IntoIterator<Item = String>, goes_on: bool) {
        let (now, mut starting) = (Instant::now(), lock(&self.starting));
        starting.retain(|_, at| now - *at < ROUND_VALID);
        for name in members {
            if goes_on {
                starting.insert(name, now);
            } else if starting.remove(&name).is_some() {
                self.wake("ProtectionRequest", &self.namespace, &name);
            }
        }
    }

    /// Whether that was just noted of this ProtectionRequest, and has not ended.
    pub fn is_starting_with_many(&self, request: &str) -> bool {
        (lock(&self.starting).get(request)).is_some_and(|at| at.elapsed() < ROUND_VALID)
    }

    /// Both workload clusters; none without a zone.
    pub async fn clusters(&self, zone: Option<&ProtectionZone>) -> Clusters {
        let Some(zone) = zone else {
            return Clusters::new();
        };
        let all = join_all(
            zone.spec
                .clusters
                .iter()
                .map(|cluster| self.cluster(zone, cluster)),
        )
        .await;
        // The cluster that was read first is judged again, with the claim of the second.
        all.into_iter()
            .map(|cluster| (cluster.name.clone(), self.unless_replaced(cluster)))
            .collect()
    }
}

/// The cluster of this name.
pub fn named<'a>(clusters: &'a Clusters, name: &str) -> Result<&'a ClusterClient, ReconcileError> {
    clusters
        .get(name)
        .ok_or_else(|| ReconcileError::new(format!("cluster {name} is not in the zone")))
}
