//! A workload cluster: DRCluster on the hub, DRClusterConfig and MaintenanceMode on the cluster itself.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Opaque;

/// Registers a workload cluster. It is named after its ManagedCluster, or after the Secret with its kubeconfig.
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "ramendr.openshift.io",
    version = "v1alpha1",
    kind = "DRCluster",
    plural = "drclusters",
    status = "DRClusterStatus",
    derive = "PartialEq",
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(
        name = "Validated",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Validated\")].status"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct DRClusterSpec {
    /// The networks of the cluster's nodes. Fencing blocks them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cidrs: Vec<String>,
    /// Fenced disconnects the cluster from the shared storage with a NetworkFence, and Unfenced reconnects it. Set
    /// ManuallyFenced or ManuallyUnfenced after you have done so yourself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_fence: Option<Fence>,
    /// The region. Informational only.
    #[x_kube(validation = ("self == oldSelf", "region is immutable"))]
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub region: String,
    /// The S3 profile of this site, or NoS3.
    #[x_kube(validation = ("self == oldSelf", "s3ProfileName is immutable"))]
    pub s3_profile_name: String,
    /// How VolSync runs on this site.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vol_sync: Option<SiteVolSync>,
}

/// The settings of VolSync that differ between sites.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SiteVolSync {
    /// Annotations of the load balancers that receive data on this site, such as those that make them internal. They replace
    /// VolSync's own.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub service_annotations: BTreeMap<String, String>,
}

string_enum! {
    /// Whether and how a cluster is fenced from shared storage.
    pub enum Fence { Unfenced = "Unfenced", Fenced = "Fenced", ManuallyFenced = "ManuallyFenced", ManuallyUnfenced = "ManuallyUnfenced" }
}

/// Whether the cluster can be used.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DRClusterStatus {
    /// Starting, Available, Fencing, Fenced, Unfencing or Unfenced.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub phase: String,
    /// The ID that the cluster first reported. The hub sends nothing to a cluster that reports a different ID.
    #[serde(
        rename = "clusterID",
        default,
        skip_serializing_if = "String::is_empty"
    )]
    pub cluster_id: String,
    /// Whether spec.clusterFence was set to Fenced when that had no effect. It has none until you remove it and set it again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fence_ignored: bool,
    /// `Validated`, `Fenced`, `Clean` and `CIDRsValidated`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// The maintenance modes that failovers to this cluster need.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub maintenance_modes: Vec<ClusterMaintenanceMode>,
}

/// A MaintenanceMode of the cluster, as the hub sees it.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterMaintenanceMode {
    /// The CSI driver.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub storage_provisioner: String,
    /// The replication ID.
    #[serde(rename = "targetID", default, skip_serializing_if = "String::is_empty")]
    pub target_id: String,
    /// The state reported by the storage vendor.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub state: String,
    /// `FailoverActivated`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

/// Cluster-wide settings and storage classes, exchanged between the hub and a workload cluster. The hub creates it.
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "ramendr.openshift.io",
    version = "v1alpha1",
    kind = "DRClusterConfig",
    plural = "drclusterconfigs",
    status = "DRClusterConfigStatus",
    derive = "PartialEq",
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct DRClusterConfigSpec {
    /// The intervals of all policies that include this cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replication_schedules: Vec<String>,
    /// The cluster's ID.
    #[serde(rename = "clusterID")]
    #[x_kube(validation = ("self == oldSelf", "ClusterID is immutable"))]
    pub cluster_id: String,
    /// VRGs, as namespace/name, whose DRPC is leaving its global group. They are listed here because a ManifestWork that is being
    /// deleted no longer updates its VRG.
    #[serde(rename = "leavingVRGs", default, skip_serializing_if = "Vec::is_empty")]
    pub leaving_vrgs: Vec<String>,
}

/// The classes that are labelled for disaster recovery, by name.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DRClusterConfigStatus {
    /// `Processed`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// StorageClasses with the label `storageid`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub storage_classes: Vec<String>,
    /// VolumeSnapshotClasses with the label `storageid`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volume_snapshot_classes: Vec<String>,
    /// VolumeGroupSnapshotClasses with the label `storageid`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volume_group_snapshot_classes: Vec<String>,
    /// VolumeReplicationClasses with the label `replicationid`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volume_replication_classes: Vec<String>,
    /// VolumeGroupReplicationClasses with the label `groupreplicationid`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volume_group_replication_classes: Vec<String>,
    /// The NetworkFenceClasses for disaster recovery, by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub network_fence_classes: Vec<String>,
    /// The addresses from which the cluster's nodes reach each storage system.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub storage_access_details: Vec<StorageAccessDetail>,
    /// Written only by RamenDR's operator.
    #[serde(skip)]
    #[schemars(!skip)]
    pub network_attachments: Option<Vec<Opaque>>,
}

/// The clients of one CSI driver.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StorageAccessDetail {
    /// The CSI driver.
    pub storage_provisioner: String,
    /// The clients' networks.
    pub cidrs: Vec<String>,
}

/// Asks the storage vendor to prepare for a failover. The hub creates it.
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "ramendr.openshift.io",
    version = "v1alpha1",
    kind = "MaintenanceMode",
    plural = "maintenancemodes",
    status = "MaintenanceModeStatus",
    derive = "PartialEq",
    printcolumn(name = "State", type_ = "string", json_path = ".status.state"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct MaintenanceModeSpec {
    /// The CSI driver.
    pub storage_provisioner: String,
    /// The replication ID.
    #[serde(rename = "targetID", default, skip_serializing_if = "String::is_empty")]
    pub target_id: String,
    /// What to prepare for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub modes: Vec<Mode>,
}

string_enum! {
    /// What storage can be prepared for.
    pub enum Mode { Failover = "Failover" }
}

/// The status reported by the storage vendor.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MaintenanceModeStatus {
    /// Unknown, Error, Progressing or Completed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub state: String,
    /// The generation that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// `FailoverActivated`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

impl DRCluster {
    /// A condition, whichever spec it is for.
    pub fn condition(&self, type_: &str) -> Option<&Condition> {
        farshore_common::conditions::get(&self.status.as_ref()?.conditions, type_)
    }
}
