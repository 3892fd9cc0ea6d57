//! VolumeReplicationGroup: the volumes of one application on one cluster.

use farshore_common::meta::annotation;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, LabelSelector, ObjectMeta, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::meta::annotations::DISCARD_VOLUMES;
use super::policy::{PeerClass, PeerClasses};
use super::{Action, Opaque, upstream_fields};

/// Keeps the PVCs of one application primary or secondary on this cluster. A DRPC creates one on each of its clusters.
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
    /// The PVCs to protect. An empty selector selects all PVCs in the namespace.
    pub pvc_selector: LabelSelector,
    /// primary or secondary.
    pub replication_state: String,
    /// The S3 profiles that store the PVs and PVCs. NoS3 means none.
    pub s3_profiles: Vec<String>,
    /// For storage that is replicated.
    #[serde(rename = "async", default, skip_serializing_if = "Option::is_none")]
    pub async_: Option<AsyncSpec>,
    /// For storage that both clusters share.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sync: Option<PeerClasses>,
    /// For the PVCs that VolSync replicates. It needs the annotation ramendr.openshift.io/enable-volsync, which the hub sets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "upstream_fields::vol_sync")]
    pub vol_sync: Option<Opaque>,
    /// A relocation is about to remove the application.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub prepare_for_final_sync: bool,
    /// A relocation is removing the application.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub run_final_sync: bool,
    /// The action that led to this state. After Failover, a secondary discards its unreplicated writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub action: Option<Action>,
    /// Not supported: the VRG does nothing while it is set.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// Also captures the application's other resources with Velero, and restores them on the other cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "upstream_fields::kube_object_protection")]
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
    #[schemars(schema_with = "upstream_fields::static_ip_translation")]
    pub static_ip_translation_spec: Option<Opaque>,
}

impl VolumeReplicationGroup {
    /// A condition, whichever spec it is for.
    pub fn condition(&self, type_: &str) -> Option<&Condition> {
        farshore_common::conditions::get(&self.status.as_ref()?.conditions, type_)
    }

    /// The state that it has last reported.
    pub fn state(&self) -> Option<State> {
        self.status.as_ref()?.state
    }

    /// The epoch that it has last followed.
    pub fn observed_epoch(&self) -> Option<i64> {
        self.status.as_ref()?.observed_epoch
    }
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
    /// Narrows the VolumeSnapshotClasses that VolSync may use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_snapshot_class_selector: Option<LabelSelector>,
    /// Has no effect: VolSync replicates each PVC by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_group_snapshot_class_selector: Option<LabelSelector>,
    /// Must equal the schedulingInterval parameter of a replication class.
    #[schemars(regex(pattern = r"^\d+[mhd]$"))]
    pub scheduling_interval: String,
    /// From the DRPolicy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub peer_classes: Vec<PeerClass>,
}

/// Status of the volumes.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeReplicationGroupStatus {
    /// Primary or Secondary. Unknown until DataReady is true.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "upstream_fields::known"
    )]
    #[schemars(with = "Option<String>")]
    pub state: Option<State>,
    /// The PVCs that are protected or about to be.
    #[serde(default, rename = "protectedPVCs")]
    pub protected_pvcs: Vec<ProtectedPvc>,
    /// Groups of PVCs that are replicated together.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pvcgroups: Vec<PvcGroup>,
    /// DataReady, DataProtected, ClusterDataReady, ClusterDataProtected and others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// The generation that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The highest epoch received. A spec with a lower epoch is ignored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_epoch: Option<i64>,
    /// When this status last changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_update_time: Option<Time>,
    /// prepareForFinalSync has been processed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub prepare_for_final_sync_complete: bool,
    /// runFinalSync has been processed. The last data is replicated when the volumes are demoted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub final_sync_complete: bool,
    /// The time up to which all PVCs are replicated. Absent unless every PVC has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_group_sync_time: Option<Time>,
    /// Duration of the slowest PVC's last sync.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub last_group_sync_duration: String,
    /// Bytes transferred by the last syncs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_group_sync_bytes: Option<i64>,
    /// On a primary: the PVCs that were deleted or are no longer selected. Of those that were released, only the last.
    #[serde(default, rename = "removedPVCs", skip_serializing_if = "Vec::is_empty")]
    pub removed_pvcs: Vec<RemovedPvc>,
}

/// A PVC that has left the application.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RemovedPvc {
    /// The PVC, as `namespace/name`.
    pub pvc: String,
    /// What the annotation discard-volumes calls it: the name of its PV, or its own name if it has none.
    pub volume: String,
    /// Whether its data may be discarded. Otherwise it is kept on both clusters.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub released: bool,
}

impl RemovedPvc {
    /// The entry of a PVC whose data is kept.
    pub fn new(namespace: &str, name: &str, volume_name: &str) -> Self {
        let volume = if volume_name.is_empty() {
            name
        } else {
            volume_name
        };
        Self {
            pvc: format!("{namespace}/{name}"),
            volume: volume.into(),
            released: false,
        }
    }

    /// Whether a DRPC or VRG with this metadata consents to the loss of its data.
    pub fn has_consent(&self, metadata: &ObjectMeta) -> bool {
        let mut named = annotation(metadata, DISCARD_VOLUMES).split(',');
        named.any(|it| it.trim() == self.volume)
    }
}

/// PVCs that are replicated together.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PvcGroup {
    /// Names of the PVCs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub grouped: Vec<String>,
}

/// One PVC.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProtectedPvc {
    /// Namespace of the PVC.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    /// Name of the PVC.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// StorageClass of the PVC.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub storage_class_name: String,
    /// CSI driver of the StorageClass.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub csi_provisioner: String,
    /// Storage system of the StorageClass.
    #[serde(rename = "storageID", default, skip_serializing_if = "Option::is_none")]
    pub storage_id: Option<Identifier>,
    /// The replication class's ID.
    #[serde(
        rename = "replicationID",
        default,
        skip_serializing_if = "Option::is_none"
    )]
    pub replication_id: Option<Identifier>,
    /// Copied from the PVC's spec.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub access_modes: Vec<String>,
    /// Copied from the PVC's spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Opaque>,
    /// Copied from the PVC's spec.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub volume_mode: String,
    /// `DataReady` and `DataProtected`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// The time up to which the PVC is replicated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_sync_time: Option<Time>,
    /// Duration of the last sync.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub last_sync_duration: String,
    /// Bytes transferred by the last sync. For a group, the total of all its PVCs.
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
    /// The maintenance modes that the class requires.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub modes: Vec<String>,
}

/// Lists the VRGs in an object store, once. To list again, create another.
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
    /// The S3 profile to read.
    pub s3_profile_name: String,
}

/// Contents of the store.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProtectedVolumeReplicationGroupListStatus {
    /// When the store was read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sample_time: Option<Time>,
    /// The VRGs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub items: Vec<Opaque>,
    /// Why the store has not been read yet.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
}
