//! DRBDReplicationPolicy: DRBD parameters and storage mapping of a zone.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use crate::LocalRef;
use crate::drbd::{Protocol, protocol_c};

/// The DRBD parameters and storage mapping used when a VM is protected. Only the policy with
/// `isDefault: true` of the request's namespace is consulted.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "siterecovery.trilio.io",
    version = "v1alpha1",
    kind = "DRBDReplicationPolicy",
    plural = "drbdreplicationpolicies",
    shortname = "drp",
    shortname = "policy",
    namespaced,
    status = "DRBDReplicationPolicyStatus",
    derive = "PartialEq",
    printcolumn(name = "Default", type_ = "boolean", json_path = ".spec.isDefault"),
    printcolumn(name = "Protocol", type_ = "string", json_path = ".spec.protocol"),
    printcolumn(name = "InUse", type_ = "integer", json_path = ".status.inUseBy"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct DRBDReplicationPolicySpec {
    /// Whether this is the default policy of its namespace.
    #[serde(default)]
    pub is_default: bool,
    /// Replication protocol. A is accepted here but refused in a ProtectionRequest.
    #[serde(default = "protocol_c")]
    pub protocol: Protocol,
    /// Storage class on the standby side for each class of the VM's volumes. Without any mapping a
    /// class maps to the class of the same name; with mappings every class must be covered. For a VM on the zone's
    /// second cluster, a class without an entry maps to the one class that maps to it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub storage_class_mappings: Vec<StorageClassMapping>,
    /// Speed of resynchronisation.
    #[serde(default)]
    pub resync_rate: ResyncRate,
    /// Network parameters of DRBD.
    #[serde(default)]
    pub net: NetOptions,
    /// Behaviour options of DRBD.
    #[serde(default)]
    pub options: ResourceOptions,
    /// How a split brain is resolved: both sides wrote while they were disconnected.
    #[serde(default)]
    pub split_brain: SplitBrainOptions,
    /// Where DRBD keeps its metadata.
    #[serde(default)]
    pub metadata: MetadataOptions,
    /// Acknowledges no write on one site alone: without its peer, a VM's writes wait until a cut link is back or you set
    /// the annotation `siterecovery.trilio.io/allow-single-site` on its ProtectionRequest. Needs DRBD 9.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub strict: bool,
    /// Storage class of the small claims for DRBD's metadata and for TPM and EFI state, by the cluster's name. By default
    /// they have the class of the VM's disk. Claims that are bound keep their class.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub metadata_storage_classes: BTreeMap<String, String>,
    /// When the replicas are compared block by block: a cron expression in UTC, such as `0 2 * * 6`. By default, each VM is
    /// verified every 30 days, four at a time. With `never`, only on request.
    pub verify_schedule: Option<String>,
    /// KiB per second that all syncs of the zone share, in both directions together. Each disk that syncs gets an equal
    /// part, and at least 250. The guests' own writes do not count. By default there is no such limit.
    #[serde(rename = "syncBudgetKiBps")]
    #[schemars(range(min = 1024, max = 1_073_741_824))]
    pub sync_budget_kibps: Option<i64>,
    /// The Multus networks that have another name on each cluster, or a network for tests. A network that is not listed
    /// has the same name on both clusters, and test VMs are not attached to it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub network_mappings: Vec<NetworkMapping>,
    /// Whether replication is encrypted with TLS, as it is by default. With `false`, anyone on the link can read the disks.
    /// Nodes with DRBD 8.4 need that. A change disconnects each VM's replicas for some seconds, four VMs at a time.
    pub tls: Option<bool>,
}

impl Default for DRBDReplicationPolicySpec {
    fn default() -> Self {
        Self {
            is_default: false,
            protocol: Protocol::C,
            storage_class_mappings: Vec::new(),
            resync_rate: ResyncRate::default(),
            net: NetOptions::default(),
            options: ResourceOptions::default(),
            split_brain: SplitBrainOptions::default(),
            metadata: MetadataOptions::default(),
            strict: false,
            metadata_storage_classes: BTreeMap::new(),
            verify_schedule: None,
            sync_budget_kibps: None,
            network_mappings: Vec::new(),
            tls: None,
        }
    }
}

/// One network of the VMs, on both clusters.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NetworkMapping {
    /// Its NetworkAttachmentDefinition on each of the two clusters, by the cluster's name: `namespace/name`, or `name` for
    /// the one in each VM's own namespace.
    pub networks: BTreeMap<String, String>,
    /// The NetworkAttachmentDefinition that test VMs get in its place, by the cluster's name: `namespace/name`. It must not
    /// reach production.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub test_networks: BTreeMap<String, String>,
}

/// The `spec.verifySchedule` that starts no verification.
pub const NEVER: &str = "never";

/// Maps a storage class to its counterpart on the other side.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StorageClassMapping {
    /// Class of the VM's volume.
    #[schemars(length(min = 1))]
    pub source: String,
    /// Class of the standby volume.
    #[schemars(length(min = 1))]
    pub target: String,
}

/// Speed of resynchronisation in KiB per second.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ResyncRate {
    /// Minimum rate under load.
    #[serde(default = "min_rate", rename = "minKiBps")]
    #[schemars(range(min = 0))]
    pub min_kibps: i64,
    /// Maximum rate; 0 is unlimited.
    #[serde(default, rename = "maxKiBps")]
    #[schemars(range(min = 0))]
    pub max_kibps: i64,
}

/// A third of 1 Gbit/s. A busy guest's first sync of 1 TiB then takes 7 hours, instead of 3 days.
fn min_rate() -> i64 {
    40 << 10
}

impl Default for ResyncRate {
    fn default() -> Self {
        Self {
            min_kibps: min_rate(),
            max_kibps: 0,
        }
    }
}

/// Network parameters; defaults are DRBD's own.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NetOptions {
    /// Seconds between keep-alive packets on an idle link.
    #[serde(default = "ten")]
    #[schemars(range(min = 1, max = 120))]
    pub ping_interval_seconds: i32,
    /// Timeout of a keep-alive packet, in tenths of a second.
    #[serde(default = "five")]
    #[schemars(range(min = 1, max = 300))]
    pub ping_timeout_tenths: i32,
    /// Seconds between attempts to connect.
    #[serde(default = "ten")]
    #[schemars(range(min = 1, max = 120))]
    pub connect_interval_seconds: i32,
    /// Tenths of a second without a response after which the peer counts as dead.
    #[serde(default = "sixty")]
    #[schemars(range(min = 1, max = 600))]
    pub timeout_tenths: i32,
    /// Checksum of online verification. With one that is not cryptographic, a guest can craft a block that it misses.
    #[serde(default = "sha256")]
    pub verify_algorithm: String,
    /// Checksum algorithm for resyncs. Blocks with equal checksums are not copied, so it must be strong: with crc32c,
    /// one in sixteen resyncs of 1 TiB would miss a block. xxhash64 is faster, but a guest can craft a block that it skips.
    #[serde(default = "sha256")]
    pub csums_algorithm: String,
    /// Secret with the shared secret of the peers; generated for each DRBDResource when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared_secret_ref: Option<LocalRef>,
}

fn ten() -> i32 {
    10
}
fn five() -> i32 {
    5
}
fn sixty() -> i32 {
    60
}
fn sha256() -> String {
    "sha256".into()
}

impl Default for NetOptions {
    fn default() -> Self {
        Self {
            ping_interval_seconds: ten(),
            ping_timeout_tenths: five(),
            connect_interval_seconds: ten(),
            timeout_tenths: sixty(),
            verify_algorithm: sha256(),
            csums_algorithm: sha256(),
            shared_secret_ref: None,
        }
    }
}

string_enum! {
    /// What DRBD does with I/O when it loses quorum.
    pub enum OnNoQuorum { SuspendIo = "suspend-io", IoError = "io-error" }
}

/// Behaviour options of DRBD.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResourceOptions {
    /// Has no effect: without its peer, a VM goes on writing on one site. `spec.strict` suspends its writes instead.
    #[serde(default = "suspend_io")]
    pub on_no_quorum: OnNoQuorum,
}

fn suspend_io() -> OnNoQuorum {
    OnNoQuorum::SuspendIo
}

impl Default for ResourceOptions {
    fn default() -> Self {
        Self {
            on_no_quorum: suspend_io(),
        }
    }
}

string_enum! {
    /// How split brain is resolved.
    pub enum SplitBrainPolicy { Manual = "Manual", DiscardOldPrimary = "DiscardOldPrimary" }
}

/// How a split brain is resolved: both sides wrote while they were disconnected.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SplitBrainOptions {
    /// The resolution policy. Only manual resolution is supported.
    #[serde(default = "manual")]
    pub policy: SplitBrainPolicy,
}

fn manual() -> SplitBrainPolicy {
    SplitBrainPolicy::Manual
}

impl Default for SplitBrainOptions {
    fn default() -> Self {
        Self { policy: manual() }
    }
}

string_enum! {
    /// Where DRBD keeps its metadata: on a separate PVC.
    pub enum MetadataPlacement { External = "External" }
}

/// Where DRBD keeps its metadata.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MetadataOptions {
    /// Placement.
    #[serde(default = "external")]
    pub placement: MetadataPlacement,
}

fn external() -> MetadataPlacement {
    MetadataPlacement::External
}

impl Default for MetadataOptions {
    fn default() -> Self {
        Self {
            placement: external(),
        }
    }
}

/// Use of the policy.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DRBDReplicationPolicyStatus {
    /// Number of ProtectionRequests that use it.
    pub in_use_by: Option<i32>,
    /// The generation of the spec that was last observed.
    pub observed_generation: Option<i64>,
    /// Whether the defaults that are stored in the spec were brought up to date.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub migrated: bool,
    /// Conditions: `Accepted`, and `FieldsIgnored` while it applies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}
