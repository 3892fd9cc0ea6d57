//! The fields that a DRBDReplicationPolicy's spec has gained since release 0.1.0. See [`crate::extension`] for why they are apart.

use std::collections::BTreeMap;

use kube::core::ObjectMeta;
use kube::{KubeSchema, Resource};
use serde::{Deserialize, Serialize};

use crate::DRBDReplicationPolicy;

/// A DRBDReplicationPolicy, read for `strict` alone.
#[derive(Resource, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[resource(inherit = DRBDReplicationPolicy)]
pub struct PolicySettings {
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub spec: PolicySettingsSpec,
}

/// The first of the added fields. It is released, and cannot grow.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PolicySettingsSpec {
    /// See [`PolicyAdditionsSpec::strict`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub strict: bool,
}

/// A DRBDReplicationPolicy, read for all added fields.
#[derive(Resource, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[resource(inherit = DRBDReplicationPolicy)]
pub struct PolicyAdditions {
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub spec: PolicyAdditionsSpec,
}

/// The added fields.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct PolicyAdditionsSpec {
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
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verify_schedule: Option<String>,
    /// KiB per second that all syncs of the zone share, in both directions together. Each disk that syncs gets an equal
    /// part, and at least 250. The guests' own writes do not count. By default there is no such limit.
    #[serde(
        default,
        rename = "syncBudgetKiBps",
        skip_serializing_if = "Option::is_none"
    )]
    #[schemars(range(min = 1024, max = 1_073_741_824))]
    pub sync_budget_kibps: Option<i64>,
    /// The Multus networks that have another name on each cluster, or a network for tests. A network that is not listed
    /// has the same name on both clusters, and test VMs are not attached to it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub network_mappings: Vec<NetworkMapping>,
    /// Whether replication is encrypted with TLS, as it is by default. With `false`, anyone on the link can read the disks.
    /// Nodes with DRBD 8.4 need that. A change disconnects each VM's replicas for some seconds, four VMs at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<bool>,
}

/// One network of the VMs, on both clusters.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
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
