//! VolumeReplicationGroup: the volumes of one application on one cluster.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, LabelSelector, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::policy::{PeerClass, PeerClasses};
use super::{Action, Opaque};

/// Keeps the PVCs of one application primary or secondary on this cluster. A DRPC makes one on each of its clusters.
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "ramendr.openshift.io",
    version = "v1alpha1",
    kind = "VolumeReplicationGroup",
    plural = "volumereplicationgroups",
    namespaced,
    shortname = "vrg",
    status = "VolumeReplicationGroupStatus",
    derive = "PartialEq",
    printcolumn(
        name = "desiredState",
        type_ = "string",
        json_path = ".spec.replicationState"
    ),
    printcolumn(name = "currentState", type_ = "string", json_path = ".status.state"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct VolumeReplicationGroupSpec {
    /// The PVCs to protect. Empty selects all of the namespace.
    pub pvc_selector: LabelSelector,
    /// primary or secondary.
    pub replication_state: String,
    /// The stores that keep its PVs and PVCs. NoS3 stands for none.
    pub s3_profiles: Vec<String>,
    /// For storage that is replicated.
    #[serde(rename = "async", default, skip_serializing_if = "Option::is_none")]
    pub async_: Option<AsyncSpec>,
    /// For storage that both clusters share.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sync: Option<PeerClasses>,
    /// Has no effect: VolSync is not supported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vol_sync: Option<Opaque>,
    /// A relocation is about to remove the application.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub prepare_for_final_sync: bool,
    /// It is removing it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub run_final_sync: bool,
    /// What brought this state about. After Failover a secondary gives up what it alone has written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub action: Option<Action>,
    /// Not supported: the VRG does nothing while it is set.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// Has no effect: only PVs and PVCs are protected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kube_object_protection: Option<Opaque>,
    /// The namespaces of the PVCs, for a VRG in the ops namespace.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub protected_namespaces: Vec<String>,
    /// Has no effect: addresses are not translated.
    #[serde(
        rename = "staticIPTranslationSpec",
        default,
        skip_serializing_if = "Option::is_none"
    )]
    pub static_ip_translation_spec: Option<Opaque>,
}

impl VolumeReplicationGroupSpec {
    /// `replicationState`, if it is valid.
    pub fn role(&self) -> Option<Role> {
        [Role::Primary, Role::Secondary]
            .into_iter()
            .find(|role| role.as_str() == self.replication_state)
    }
}

string_enum! {
    /// A desired state.
    pub enum Role { Primary = "primary", Secondary = "secondary" }
}

string_enum! {
    /// An achieved state.
    pub enum State { Primary = "Primary", Secondary = "Secondary", Unknown = "Unknown" }
}

impl Role {
    /// The state in which it is achieved.
    pub fn achieved(self) -> State {
        match self {
            Self::Primary => State::Primary,
            Self::Secondary => State::Secondary,
        }
    }
}

/// How volumes are replicated.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AsyncSpec {
    /// Narrows the replication classes to choose from, by matchLabels.
    #[serde(default)]
    pub replication_class_selector: LabelSelector,
    /// Has no effect: VolSync is not supported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_snapshot_class_selector: Option<LabelSelector>,
    /// Has no effect: VolSync is not supported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_group_snapshot_class_selector: Option<LabelSelector>,
    /// It must equal the parameter of a replication class.
    #[schemars(regex(pattern = r"^\d+[mhd]$"))]
    pub scheduling_interval: String,
    /// From the DRPolicy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub peer_classes: Vec<PeerClass>,
}

/// How far the volumes are.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeReplicationGroupStatus {
    /// Unknown until DataReady is true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<State>,
    /// The PVCs that it protects, or is about to.
    #[serde(default, rename = "protectedPVCs")]
    pub protected_pvcs: Vec<ProtectedPvc>,
    /// Those that are replicated together.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pvcgroups: Vec<PvcGroup>,
    /// DataReady, DataProtected, ClusterDataReady, ClusterDataProtected and others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// The generation that this status answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The highest epoch that it has been given. It does not follow a lower one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_epoch: Option<i64>,
    /// When this status last changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_update_time: Option<Time>,
    /// It has seen prepareForFinalSync.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub prepare_for_final_sync_complete: bool,
    /// It has seen runFinalSync. The last data crosses when the volumes are demoted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub final_sync_complete: bool,
    /// The moment up to which all PVCs are replicated; absent unless each has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_group_sync_time: Option<Time>,
    /// How long the slowest PVC's last sync took.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub last_group_sync_duration: String,
    /// Bytes that the last syncs carried.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_group_sync_bytes: Option<i64>,
}

/// PVCs that are replicated together.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PvcGroup {
    /// Their names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub grouped: Vec<String>,
}

/// One PVC.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProtectedPvc {
    /// Its namespace.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    /// Its name.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Its StorageClass.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub storage_class_name: String,
    /// That class's CSI driver.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub csi_provisioner: String,
    /// That class's storage system.
    #[serde(rename = "storageID", default, skip_serializing_if = "Option::is_none")]
    pub storage_id: Option<Identifier>,
    /// The replication class's ID.
    #[serde(
        rename = "replicationID",
        default,
        skip_serializing_if = "Option::is_none"
    )]
    pub replication_id: Option<Identifier>,
    /// As in its spec.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub access_modes: Vec<String>,
    /// As in its spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Opaque>,
    /// As in its spec.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub volume_mode: String,
    /// `DataReady` and `DataProtected`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// The moment up to which it is replicated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_sync_time: Option<Time>,
    /// How long its last sync took.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub last_sync_duration: String,
    /// Bytes that this carried, for a group those of all its PVCs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_sync_bytes: Option<i64>,
}

/// An ID from the label of a class.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Identifier {
    /// The label's value.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub id: String,
    /// The maintenance modes that the class asks for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub modes: Vec<String>,
}

/// Lists the VRGs in an object store, once. To list again, make another.
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "ramendr.openshift.io",
    version = "v1alpha1",
    kind = "ProtectedVolumeReplicationGroupList",
    plural = "protectedvolumereplicationgrouplists",
    status = "ProtectedVolumeReplicationGroupListStatus",
    derive = "PartialEq",
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct ProtectedVolumeReplicationGroupListSpec {
    /// The store.
    pub s3_profile_name: String,
}

/// What the store held.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProtectedVolumeReplicationGroupListStatus {
    /// When it was read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sample_time: Option<Time>,
    /// The VRGs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub items: Vec<Opaque>,
    /// Why it has not been read yet.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
}
