//! Replication by VolSync: what the VRGs and the hub tell each other. The two kinds for groups are served so that manifests
//! apply; nothing acts on them.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Opaque;

/// "true" on a VRG: it may use VolSync. The hub sets it, which tells its VRGs from RamenDR's.
pub const ENABLE: &str = "ramendr.openshift.io/enable-volsync";
/// "true" on a DRPC and its VRGs: VolSync also takes the PVCs that the storage could mirror, unless it already does.
pub const FOR_ALL_PVCS: &str =
    "drplacementcontrol.ramendr.openshift.io/use-volsync-for-pvc-protection";
/// "true" on a DRPC and its VRGs: the sites reach each other by exported Services instead of load balancers.
pub const SUBMARINER: &str = "drplacementcontrol.ramendr.openshift.io/is-submariner-enabled";
/// The Secret, in the operator's namespace of the hub and of each site, from which the key of each PVC is derived.
pub const KEY_SECRET: &str = "ramen-volsync-key";
/// Its only entry.
pub const KEY_ENTRY: &str = "key";

/// `spec.volSync` of a VRG. `spec.volSyncSpec` of a DRPC has the same form.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct VolSyncSpec {
    /// No further PVC is given to VolSync.
    pub disabled: bool,
    /// On a secondary: the PVCs to receive. Absent means unknown, and then no replica is removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rd_spec: Option<Vec<Endpoint>>,
    /// On a primary: where to send each PVC.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rs_spec: Vec<Endpoint>,
    /// Settings for the pods that copy a PVC.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub mover_config: Vec<MoverConfig>,
    /// The annotations of this site's load balancers, from its DRCluster.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub service_annotations: BTreeMap<String, String>,
}

impl VolSyncSpec {
    /// Reads the field. An error says what is wrong with it.
    pub fn read(field: Option<&Opaque>) -> Result<Self, String> {
        let fields = field.cloned().unwrap_or_default().0;
        serde_json::from_value(fields.into()).map_err(|why| why.to_string())
    }
}

/// Settings for the pods that copy one PVC.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct MoverConfig {
    /// Name of the PVC.
    pub pvc_name: String,
    /// Its namespace.
    pub pvc_namespace: String,
    /// The pods' securityContext.
    pub mover_security_context: Option<Opaque>,
    /// Their ServiceAccount.
    pub mover_service_account: Option<String>,
}

/// One end of a PVC's replication: an entry of `rdSpec`, `rsSpec` or `status.rdInfo`.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Endpoint {
    /// The PVC.
    #[serde(rename = "protectedPVC")]
    pub pvc: VolSyncPvc,
    /// Where its destination listens.
    #[serde(rename = "rsyncTLS")]
    pub rsync_tls: Option<RsyncTls>,
    /// In `rdInfo`: when the destination published the newest snapshot that is ready.
    pub last_snapshot_time: Option<Time>,
    /// In `rdInfo`: when it published its newest snapshot, ready or not. The replica was complete then.
    pub last_transfer_time: Option<Time>,
    /// In `rdSpec`: the epoch in which the primary reported the PVC. Within one, its PV does not change.
    pub epoch: Option<i64>,
}

/// The address of a destination.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RsyncTls {
    /// A host name or an IP address.
    pub address: String,
}

/// What it takes to create a PVC on the other cluster.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct VolSyncPvc {
    /// Namespace of the PVC.
    pub namespace: String,
    /// Name of the PVC.
    pub name: String,
    /// Always true.
    pub protected_by_vol_sync: bool,
    /// StorageClass of the PVC.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub storage_class_name: String,
    /// Copied from the PVC's spec.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub access_modes: Vec<String>,
    /// Copied from the PVC's spec.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resources: Option<Opaque>,
    /// Copied from the PVC's spec.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub volume_mode: String,
    /// Its PV on the primary.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub volume_name: String,
    /// Whether it has left the application. Its replica is kept, and receives nothing more until a relocation.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub removed: bool,
    /// Its labels, without Ramen's.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Its annotations, without those that hold for one cluster only.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

impl VolSyncPvc {
    /// `namespace/name`.
    pub fn path(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    /// Whether it is the PVC of this name.
    pub fn is(&self, namespace: &str, name: &str) -> bool {
        self.namespace == namespace && self.name == name
    }
}

/// What a VRG reports of VolSync, beside `rdInfo`.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct VolSyncStatus {
    /// The namespace in which the operator expects the Secret ramen-volsync-key.
    pub key_namespace: String,
    /// A checksum of that key, which tells whether both sites have the same. Absent while there is none.
    #[serde(rename = "keyID", skip_serializing_if = "String::is_empty")]
    pub key_id: String,
    /// The PVCs that this cluster sends. A former primary lists each until it receives it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<Source>,
}

/// A PVC that a cluster sends.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Source {
    /// The PVC.
    #[serde(rename = "protectedPVC")]
    pub pvc: VolSyncPvc,
    /// Its last two syncs, the older first. The standby may not have a snapshot of the newer yet.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub syncs: Vec<CompletedSync>,
}

/// One sync of a PVC.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CompletedSync {
    /// It has sent all that was written before this time.
    pub start_time: Time,
    /// When it ended.
    pub end_time: Time,
}

impl CompletedSync {
    /// The sync between these times.
    pub fn new(start_time: Time, end_time: Time) -> Self {
        Self {
            start_time,
            end_time,
        }
    }
}

/// Has no effect: VolSync replicates each PVC by itself.
#[derive(CustomResource, JsonSchema, Clone, Debug, Serialize, Deserialize)]
#[kube(
    group = "ramendr.openshift.io",
    version = "v1alpha1",
    kind = "ReplicationGroupSource",
    namespaced,
    shortname = "rgs",
    status = "Opaque",
    deprecated = "Farshore does not replicate groups with VolSync: a ReplicationGroupSource has no effect"
)]
pub struct ReplicationGroupSourceSpec(Opaque);

/// Has no effect: VolSync replicates each PVC by itself.
#[derive(CustomResource, JsonSchema, Clone, Debug, Serialize, Deserialize)]
#[kube(
    group = "ramendr.openshift.io",
    version = "v1alpha1",
    kind = "ReplicationGroupDestination",
    namespaced,
    shortname = "rgd",
    status = "Opaque",
    deprecated = "Farshore does not replicate groups with VolSync: a ReplicationGroupDestination has no effect"
)]
pub struct ReplicationGroupDestinationSpec(Opaque);
