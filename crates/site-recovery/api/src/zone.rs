//! ProtectionZone: one disaster-recovery domain of two workload clusters under one manager.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use crate::recovery_points::OrphanedPoints;
use crate::replication_policy::DRBDReplicationPolicySpec;
use crate::zone_settings::{Anchor, BYTES, ModuleLoader};

/// A disaster-recovery domain of exactly two workload clusters under this hub. Creating it installs the control planes
/// on all three clusters.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "siterecovery.trilio.io",
    version = "v1alpha1",
    kind = "ProtectionZone",
    validation = ("self.metadata.name.size() <= 60 && !self.metadata.name.contains('.')", "the name of a ProtectionZone has at most 60 characters and no dot: its namespace is named dr-<name>, which is a DNS label of at most 63"),
    plural = "protectionzones",
    shortname = "pz",
    shortname = "zone",
    namespaced,
    status = "ProtectionZoneStatus",
    derive = "PartialEq",
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(
        name = "Validated",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"ClustersValidated\")].status"
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(
        name = "Clusters",
        type_ = "string",
        json_path = ".status.clusterNames"
    ),
    printcolumn(name = "VMs", type_ = "integer", json_path = ".status.protectedVMs"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct ProtectionZoneSpec {
    /// The workload clusters. There must be exactly two.
    #[schemars(length(min = 2, max = 2))]
    #[x_kube(
        validation = ("self.all(x, self.exists_one(y, y.name == x.name))", "spec.clusters: cluster names must be unique"),
        validation = ("self.map(c, c.name) == oldSelf.map(c, c.name)", "spec.clusters: names and order of clusters are immutable"),
    )]
    pub clusters: Vec<ZoneCluster>,
    /// TCP ports for DRBD, one for each replicated volume, both ends included.
    #[serde(default)]
    pub ports: PortRange,
    /// Initial spec of the default DRBDReplicationPolicy. Ignored once that policy exists.
    pub default_policy: Option<DRBDReplicationPolicySpec>,
    /// Timeouts and safety check of the failovers in this zone.
    #[serde(default)]
    pub failover: ZoneFailover,
    /// Features that are off by default, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub feature_gates: BTreeMap<String, bool>,
    /// Pauses reconciliation of this zone, including its deletion.
    #[serde(default)]
    pub paused: bool,
    /// The DRBD module loader of each cluster, by the cluster's name. It is off by default.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub module_loader: BTreeMap<String, ModuleLoader>,
    /// The pods that keep the disks of protected VMs attached. A change applies to anchors that are created afterwards.
    pub anchor: Option<Anchor>,
    /// Smallest claim to create for DRBD's metadata, such as 1Gi, for storage that has a minimum volume size.
    #[schemars(regex(pattern = BYTES))]
    pub minimum_metadata_size: Option<String>,
    /// Most VMs that are down at a time for planned failovers; 80 by default. Further groups keep running and wait for
    /// their turn. A group with more VMs fails over alone. Unplanned failovers never wait.
    #[serde(rename = "maxFailingOverVMs")]
    #[schemars(range(min = 1))]
    pub max_failing_over_vms: Option<i32>,
}

/// One workload cluster of a zone.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ZoneCluster {
    /// Name used by `sourceCluster` and `targetCluster`; a DNS-1123 label.
    #[schemars(
        length(min = 1, max = 63),
        regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")
    )]
    pub name: String,
    /// The Secret of the zone namespace that holds this cluster's kubeconfig.
    pub kubeconfig_secret_ref: SecretKeyRef,
    /// Operating system family of the nodes; selects the image of the module loader, if `spec.moduleLoader` turns it on.
    #[serde(default = "Distribution::default_value")]
    pub distribution_name: Distribution,
    /// The network for replication. Without it, nodes replicate over their InternalIP.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replication_network: Option<ReplicationNetwork>,
    /// The registry from which this cluster pulls Farshore's images, such as `registry.west.example/farshore`. Default: the
    /// controller's value `image.registry`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 253),
        regex(pattern = r"^[a-zA-Z0-9][-a-zA-Z0-9._:]*(/[-a-z0-9._]+)*$")
    )]
    pub image_registry: Option<String>,
}

/// A key of a Secret in the same namespace.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SecretKeyRef {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Key in the Secret's data.
    #[serde(default = "default_key")]
    #[schemars(length(min = 1))]
    pub key: String,
}

fn default_key() -> String {
    crate::meta::KUBECONFIG_KEY.into()
}

string_enum! {
    /// Operating system family of a cluster's nodes.
    pub enum Distribution { RhelCoreOs9 = "RHEL-CoreOS-9", RhelCoreOs10 = "RHEL-CoreOS-10" }
}

impl Distribution {
    fn default_value() -> Self {
        Self::RhelCoreOs9
    }
}

/// The network that node agents replicate over.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReplicationNetwork {
    /// Each node replicates over its address in this network, such as 192.0.2.0/24. The condition ReplicationNetworkReady
    /// reports whether it is in force.
    pub cidr: String,
}

/// A range of TCP ports, both ends included.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[x_kube(validation = ("self.start < self.end", "spec.ports: start must be below end"))]
pub struct PortRange {
    /// First port.
    #[serde(default = "first_port")]
    #[schemars(range(min = 7000, max = 8000))]
    pub start: i32,
    /// Last port, inclusive.
    #[serde(default = "last_port")]
    #[schemars(range(min = 7000, max = 8000))]
    pub end: i32,
}

fn first_port() -> i32 {
    7000
}
fn last_port() -> i32 {
    8000
}

impl Default for PortRange {
    fn default() -> Self {
        Self {
            start: first_port(),
            end: last_port(),
        }
    }
}

/// Timeouts and safety check of failovers.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ZoneFailover {
    /// Timeout of a failover in seconds, including its hooks.
    #[serde(default = "five_minutes")]
    #[schemars(range(min = 60, max = 86400))]
    pub budget_seconds: i32,
    /// Seconds after its last renewal at which a group's failover lock expires.
    #[serde(default = "five_minutes")]
    #[schemars(range(min = 60, max = 3600))]
    pub lock_lease_seconds: i32,
    /// Which other groups the safety check considers before quorum taints are removed.
    #[serde(default = "SafetyCheckScope::default_value")]
    pub safety_check_scope: SafetyCheckScope,
}

fn five_minutes() -> i32 {
    300
}

impl Default for ZoneFailover {
    fn default() -> Self {
        Self {
            budget_seconds: 300,
            lock_lease_seconds: 300,
            safety_check_scope: SafetyCheckScope::Namespace,
        }
    }
}

string_enum! {
    /// Scope of the safety check: the groups in the zone's namespace, all groups on the target cluster, or only the
    /// groups on nodes that would lose a taint.
    pub enum SafetyCheckScope { Namespace = "Namespace", Cluster = "Cluster", Node = "Node" }
}

impl SafetyCheckScope {
    fn default_value() -> Self {
        Self::Namespace
    }
}

string_enum! {
    /// Summary of a zone.
    pub enum ZonePhase {
        Pending = "Pending", Validating = "Validating", Claiming = "Claiming", Deploying = "Deploying",
        Ready = "Ready", Degraded = "Degraded", Failed = "Failed", Deleting = "Deleting",
    }
}

/// What the zone controller observed.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProtectionZoneStatus {
    /// Overall state of the zone.
    pub phase: Option<ZonePhase>,
    /// The generation of the spec that was last observed.
    pub observed_generation: Option<i64>,
    /// Names of the clusters, joined by a comma, for listings.
    pub cluster_names: Option<String>,
    /// Result of the probes of each cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clusters: Vec<ZoneClusterStatus>,
    /// Number of protected VMs in this zone.
    #[serde(rename = "protectedVMs")]
    pub protected_vms: Option<i32>,
    /// Number of DRBD ports in use.
    pub ports_in_use: Option<i32>,
    /// The round trip between the sites in milliseconds. It changes only if the measurement moves by more than a quarter.
    pub link_round_trip_millis: Option<i64>,
    /// The throughput that `kubectl dr check --link` has last measured, by the name of the sending cluster.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub link_throughput: BTreeMap<String, Throughput>,
    /// Credentials in use.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub credentials: Vec<CredentialStatus>,
    /// Webhook certificates in use: one for each control plane.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub webhook_certificates: Vec<WebhookCertificateStatus>,
    /// The recovery points that no ProtectionGroup lists. A RestoreRequest restores them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub orphaned_points: Vec<OrphanedPoints>,
    /// Conditions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// The last measured throughput from one cluster to the other.
#[derive(KubeSchema, Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Throughput {
    /// Of one TCP connection.
    pub bytes_per_second: i64,
    /// When it was measured.
    #[schemars(with = "Time")]
    pub measured_at: Timestamp,
}

/// Result of the probes of one cluster.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ZoneClusterStatus {
    /// Name of the cluster.
    pub name: String,
    /// Whether its API server responded to the last probe.
    #[serde(default)]
    pub reachable: bool,
    /// Version of its API server.
    pub server_version: Option<String>,
    /// Group and version of its KubeVirt API.
    pub kubevirt_version: Option<String>,
    /// UID of the cluster's kube-system namespace: its identity.
    #[serde(rename = "clusterUID")]
    pub cluster_uid: Option<String>,
    /// Whether this zone has claimed the cluster.
    #[serde(default)]
    pub lease_held: bool,
    /// Number of Ready nodes.
    pub nodes_ready: Option<i32>,
    /// Number of nodes.
    pub nodes_total: Option<i32>,
    /// The driver toolkits that the zone has chosen for the module loader, separated by commas.
    pub driver_toolkit_image: Option<String>,
    /// When the result of the probe last changed.
    pub last_probe_time: Option<Time>,
    /// Why the probe failed.
    pub message: Option<String>,
}

/// The serving certificate of one control plane's webhooks.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WebhookCertificateStatus {
    /// Workload cluster of the control plane; absent for the one on the hub.
    pub cluster: Option<String>,
    /// When it expires. It is renewed 30 days before.
    pub not_after: Option<Time>,
}

/// One kubeconfig Secret in use.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CredentialStatus {
    /// The cluster that it gives access to.
    pub cluster: String,
    /// resourceVersion of the Secret whose content is in use.
    pub secret_resource_version: Option<String>,
    /// When the credential expires, where known.
    pub not_after: Option<Time>,
}

impl ProtectionZoneSpec {
    /// `maxFailingOverVMs`, or its default.
    pub fn failing_over_vms(&self) -> usize {
        let limit = self.max_failing_over_vms;
        limit.and_then(|vms| vms.try_into().ok()).unwrap_or(80)
    }
}

impl ProtectionZone {
    /// Its cluster of this name.
    pub fn cluster(&self, name: &str) -> Option<&ZoneCluster> {
        self.spec.clusters.iter().find(|c| c.name == name)
    }

    /// The names of its clusters.
    pub fn cluster_names(&self) -> Vec<&str> {
        self.spec.clusters.iter().map(|c| c.name.as_str()).collect()
    }

    /// Whether this feature gate is on.
    pub fn has_gate(&self, gate: &str) -> bool {
        self.spec.feature_gates.get(gate) == Some(&true)
    }
}
