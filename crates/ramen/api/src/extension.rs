//! The later fields of each kind. See [`farshore_common::extension`] for why they are not in the released structs.

pub use farshore_common::extension::Extended;
use farshore_common::extension::{Extensible, NoFields};
use farshore_common::inventory::Entry;
use farshore_common::progress::Progress;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::added::{KubeObjectProtectionStatus, Needs, StorageAccessDetail};
use crate::inventory::{Comparison, InventoryStatus};
use crate::volsync::{Endpoint, VolSyncStatus};

impl Extensible for crate::DRPlacementControl {
    type SpecExtension = NoFields;
    type StatusExtension = DrpcStatusExtension;
}

/// The later fields of a DRPlacementControl's status.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DrpcStatusExtension {
    /// When the capture ended from which a failover would restore the application's resources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_kube_object_protection_time: Option<Time>,
    /// The first sync or resync that the condition Syncing names. The storage reports only completed syncs, so this counts
    /// whole PVCs by their requested size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
    /// When the running relocation stopped the application, or was released from its hold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_time: Option<Time>,
    /// When that relocation rolls back, unless it has placed the application on the target.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback_time: Option<Time>,
    /// The names of the protected PVCs that VolSync replicates. The application can be tested if that is all of them.
    #[serde(default, rename = "volSyncPVCs", skip_serializing_if = "Vec::is_empty")]
    pub vol_sync_pvcs: Vec<String>,
    /// With Ceph RBD: the newest sync of all PVCs. A failover during a transfer discards it, so lastGroupSyncTime is earlier.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newest_group_sync_time: Option<Time>,
}

impl Extensible for crate::VolumeReplicationGroup {
    type SpecExtension = NoFields;
    type StatusExtension = VrgStatusExtension;
}

/// The later fields of a VolumeReplicationGroup's status.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct VrgStatusExtension {
    /// The captures of the application's resources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kube_object_protection: Option<KubeObjectProtectionStatus>,
    /// Every S3 profile that the VRG has named, so that its deletion also empties those that were removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub s3_profiles: Vec<String>,
    /// On a primary: what its last capture needs of a cluster. On a secondary: what it has checked its cluster for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub needs: Option<Needs>,
    /// How far Velero has come with a long step of the running capture.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capture_progress: Option<CaptureProgress>,
    /// The application's objects when this cluster last ran it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inventory: Option<InventoryStatus>,
    /// On a secondary: how its cluster differs from the primary's inventory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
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
    #[schemars(with = "Option<Vec<crate::Opaque>>")]
    pub rd_info: Vec<Endpoint>,
    /// The PVCs that VolSync sends from this cluster, and its key. Absent if VolSync has no PVC of the application.
    #[serde(default, skip_serializing_if = "Option::is_none")]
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
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link_reported: Option<bool>,
    /// Ceph RBD pools, as `<cluster ID>/<pool ID>`. On a primary: those in its volumes' handles. On a secondary: those that ceph-csi maps.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ceph_pools: Vec<String>,
}

/// The last two syncs of a PVC on Ceph RBD.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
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
#[non_exhaustive]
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

/// The progress of Velero's backups of resources, which count objects instead of bytes.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct CaptureProgress {
    /// The most objects that were backed up so far, summed over the S3 stores.
    pub items_done: i64,
    /// When that number last grew.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_progress_time: Option<Time>,
}

impl Extensible for crate::DRClusterConfig {
    type SpecExtension = NoFields;
    type StatusExtension = ClusterConfigStatusExtension;
}

/// The later fields of a DRClusterConfig's status.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ClusterConfigStatusExtension {
    /// The NetworkFenceClasses for disaster recovery, by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub network_fence_classes: Vec<String>,
    /// The addresses from which the cluster's nodes reach each storage system.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub storage_access_details: Vec<StorageAccessDetail>,
}
