//! VolumeReplicationGroup: the volumes of one application on one cluster.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use farshore_common::inventory::Entry;
use farshore_common::meta::annotation;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, LabelSelector, ObjectMeta, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::inventory::{Comparison, InventoryStatus, Needs, ObjectList};
use super::kube_objects::{CaptureProgress, KubeObjectProtectionStatus};
use super::meta::annotations::DISCARD_VOLUMES;
use super::policy::{PeerClass, PeerClasses};
use super::volsync::{Endpoint, VolSyncStatus};
use super::{Action, Opaque, upstream_fields};

/// Keeps the PVCs of one application primary or secondary on this cluster. A DRPC creates one on each of its clusters.
#[serde_with::skip_serializing_none]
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
    #[serde(rename = "async")]
    pub async_: Option<AsyncSpec>,
    /// For storage that both clusters share.
    pub sync: Option<PeerClasses>,
    /// For the PVCs that VolSync replicates. It needs the annotation ramendr.openshift.io/enable-volsync, which the hub sets.
    #[serde(default)]
    #[schemars(schema_with = "upstream_fields::vol_sync")]
    pub vol_sync: Option<Opaque>,
    /// A relocation is about to remove the application.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub prepare_for_final_sync: bool,
    /// A relocation is removing the application.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub run_final_sync: bool,
    /// The action that led to this state. After Failover, a secondary discards its unreplicated writes.
    pub action: Option<Action>,
    /// Not supported: the VRG does nothing while it is set.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// Also captures the application's other resources with Velero, and restores them on the other cluster.
    #[serde(default)]
    #[schemars(schema_with = "upstream_fields::kube_object_protection")]
    pub kube_object_protection: Option<Opaque>,
    /// The namespaces of the PVCs, for a VRG in the ops namespace.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub protected_namespaces: Vec<String>,
    /// Has no effect: addresses are not translated.
    #[serde(default, rename = "staticIPTranslationSpec")]
    #[schemars(schema_with = "upstream_fields::static_ip_translation")]
    pub static_ip_translation_spec: Option<Opaque>,
    /// Set by the hub: what the other cluster last reported as the primary. A secondary checks its own cluster against it.
    pub primary_report: Option<PrimaryReport>,
}

/// What the hub repeats of the primary's status.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PrimaryReport {
    /// Its status.needs.
    pub needs: Option<Needs>,
    /// Its status.inventory.objects.
    pub objects: Option<ObjectList>,
}

impl VolumeReplicationGroupStatus {
    /// The status of this VRG. It is empty if there is no VRG, or no status yet.
    pub fn or_empty(vrg: Option<&VolumeReplicationGroup>) -> &Self {
        static EMPTY: LazyLock<VolumeReplicationGroupStatus> = LazyLock::new(Default::default);
        vrg.and_then(|vrg| vrg.status.as_ref()).unwrap_or(&EMPTY)
    }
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

    /// What `status.observedSpec` is for this spec.
    pub fn checksum(&self) -> String {
        let own = Self {
            primary_report: None,
            ..self.clone()
        };
        farshore_common::digest::of(&serde_json::json!(own))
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
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AsyncSpec {
    /// Narrows the replication classes to choose from, by matchLabels.
    #[serde(default)]
    pub replication_class_selector: LabelSelector,
    /// Narrows the VolumeSnapshotClasses that VolSync may use.
    pub volume_snapshot_class_selector: Option<LabelSelector>,
    /// Has no effect: VolSync replicates each PVC by itself.
    pub volume_group_snapshot_class_selector: Option<LabelSelector>,
    /// Must equal the schedulingInterval parameter of a replication class.
    #[schemars(regex(pattern = r"^\d+[mhd]$"))]
    pub scheduling_interval: String,
    /// From the DRPolicy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub peer_classes: Vec<PeerClass>,
}

/// Status of the volumes.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeReplicationGroupStatus {
    /// Primary or Secondary. Unknown until DataReady is true.
    #[serde(default, deserialize_with = "upstream_fields::known")]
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
    pub observed_generation: Option<i64>,
    /// Checksum of that generation's spec, without primaryReport. The volumes' state holds while only that field changes.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub observed_spec: String,
    /// The highest epoch received. A spec with a lower epoch is ignored.
    pub observed_epoch: Option<i64>,
    /// When this status last changed.
    pub last_update_time: Option<Time>,
    /// prepareForFinalSync has been processed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub prepare_for_final_sync_complete: bool,
    /// runFinalSync has been processed. The last data is replicated when the volumes are demoted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub final_sync_complete: bool,
    /// The time up to which all PVCs are replicated. Absent unless every PVC has one.
    pub last_group_sync_time: Option<Time>,
    /// Duration of the slowest PVC's last sync.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub last_group_sync_duration: String,
    /// Bytes transferred by the last syncs.
    pub last_group_sync_bytes: Option<i64>,
    /// On a primary: the PVCs that were deleted or are no longer selected. Of those that were released, only the last.
    #[serde(default, rename = "removedPVCs", skip_serializing_if = "Vec::is_empty")]
    pub removed_pvcs: Vec<RemovedPvc>,
    /// The captures of the application's resources.
    pub kube_object_protection: Option<KubeObjectProtectionStatus>,
    /// Every S3 profile that the VRG has named, so that its deletion also empties those that were removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub s3_profiles: Vec<String>,
    /// On a primary: what its last capture needs of a cluster. On a secondary: what it has checked its cluster for.
    pub needs: Option<Needs>,
    /// How far Velero has come with a long step of the running capture.
    pub capture_progress: Option<CaptureProgress>,
    /// The application's objects when this cluster last ran it.
    pub inventory: Option<InventoryStatus>,
    /// On a secondary: how its cluster differs from the primary's inventory.
    pub comparison: Option<Comparison>,
    /// On a primary: the objects of the capture that it has restored.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restored_objects: Vec<Entry>,
    /// On a primary: the PVCs, as `namespace/name`, whose replication has begun and has never reported a sync.
    #[serde(
        default,
        rename = "unsyncedPVCs",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub unsynced_pvcs: Vec<String>,
    /// On a primary: the PVCs that its failover went without, because they had no replica.
    #[serde(default, rename = "leftOutPVCs", skip_serializing_if = "Vec::is_empty")]
    pub left_out_pvcs: Vec<LeftOutPvc>,
    /// The PVCs that VolSync receives on this cluster, each with its address and the time of its newest snapshot.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Option<Vec<Opaque>>")]
    pub rd_info: Vec<Endpoint>,
    /// The PVCs that VolSync sends from this cluster, and its key. Absent if VolSync has no PVC of the application.
    pub vol_sync: Option<VolSyncStatus>,
    /// On a primary: the last two syncs of each PVC on Ceph RBD.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rbd_syncs: Vec<RbdSyncs>,
    /// On a primary: up to 50 PVCs of its namespaces, as `namespace/name`, that nothing protects and that are not accepted.
    #[serde(
        default,
        rename = "unselectedPVCs",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub unselected_pvcs: Vec<String>,
    /// On a primary with the interval `0m`: whether the storage reports the state of its link, and a sync, for every PVC.
    pub link_reported: Option<bool>,
    /// Ceph RBD pools, as `<cluster ID>/<pool ID>`. On a primary: those in its volumes' handles. On a secondary: those that ceph-csi maps.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ceph_pools: Vec<String>,
    /// Whether its namespaces have OpenShift's user ranges.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_user_ranges: bool,
    /// On a primary: the namespaces in whose last capture every pod with a PVC sets its user.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub namespaces_with_set_users: Vec<String>,
    /// Written only by RamenDR's operator.
    #[serde(rename = "staticIPDiscovery", skip)]
    #[schemars(!skip)]
    pub static_ip_discovery: Option<Opaque>,
}

/// The last two syncs of a PVC on Ceph RBD.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RbdSyncs {
    /// The PVC, as `namespace/name`.
    pub pvc: String,
    /// The newest sync that the storage reports. A failover during a transfer discards it.
    pub last: Time,
    /// The sync before, which every failover keeps. It is the PVC's lastSyncTime. Absent after the first sync.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<Time>,
}

impl RbdSyncs {
    /// The syncs of a PVC.
    pub fn new(pvc: String, last: Time, previous: Option<Time>) -> Self {
        Self {
            pvc,
            last,
            previous,
        }
    }
}

/// A PVC whose data is only on the former primary.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LeftOutPvc {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// Its PV, which is retained on both clusters.
    pub volume_name: String,
    /// The epoch of the failover.
    pub epoch: i64,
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
#[serde_with::skip_serializing_none]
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
    #[serde(rename = "storageID")]
    pub storage_id: Option<Identifier>,
    /// The replication class's ID.
    #[serde(rename = "replicationID")]
    pub replication_id: Option<Identifier>,
    /// Copied from the PVC's spec.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub access_modes: Vec<String>,
    /// Copied from the PVC's spec.
    pub resources: Option<Opaque>,
    /// Copied from the PVC's spec.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub volume_mode: String,
    /// `DataReady` and `DataProtected`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// The time up to which the PVC is replicated.
    pub last_sync_time: Option<Time>,
    /// Duration of the last sync.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub last_sync_duration: String,
    /// Bytes transferred by the last sync. For a group, the total of all its PVCs.
    pub last_sync_bytes: Option<i64>,
    /// Written only by RamenDR's operator.
    #[serde(skip)]
    #[schemars(!skip)]
    pub annotations: Option<BTreeMap<String, String>>,
    /// Written only by RamenDR's operator.
    #[serde(skip)]
    #[schemars(!skip)]
    pub labels: Option<BTreeMap<String, String>>,
    /// Written only by RamenDR's operator.
    #[serde(skip)]
    #[schemars(!skip)]
    pub protected_by_vol_sync: Option<bool>,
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
