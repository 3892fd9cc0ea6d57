//! DRBDResource: replication of one VM's disks, one object on each workload cluster.

pub mod node_constraints;
pub mod node_move;
pub mod options;
pub mod restore;

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use self::node_constraints::Constraints;
use self::node_move::NodeMove;
use self::options::Options;
use self::restore::Restore;
use crate::drbd::{ConnectionState, DiskState, Protocol, ReplicationState, Role, protocol_c};
use crate::replication_policy::{NetOptions, ResyncRate};
use crate::restore_request::Retirement;
use crate::witness::{WitnessOrder, WitnessReport};
use crate::{LocalRef, VmRef};

/// Replication of one VM's disks on this cluster. The zone manager creates one on each workload cluster, the workload
/// control plane binds it to a node, and that node's agent configures DRBD. Do not edit it.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "siterecovery.trilio.io",
    version = "v1alpha1",
    kind = "DRBDResource",
    plural = "drbdresources",
    shortname = "drbdr",
    namespaced,
    status = "DRBDResourceStatus",
    derive = "PartialEq",
    selectable = ".spec.nodeName",
    printcolumn(name = "VM", type_ = "string", json_path = ".spec.vmRef.name"),
    printcolumn(name = "Role", type_ = "string", json_path = ".status.role"),
    printcolumn(name = "Node", type_ = "string", json_path = ".spec.nodeName"),
    printcolumn(
        name = "Connection",
        type_ = "string",
        json_path = ".status.connectionState"
    ),
    printcolumn(name = "Disk", type_ = "string", json_path = ".status.diskState"),
    printcolumn(
        name = "OOS",
        type_ = "integer",
        json_path = ".status.outOfSyncBytes",
        description = "bytes out of sync"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("!has(oldSelf.nodeName) || (has(self.nodeName) && (self.nodeName == oldSelf.nodeName || (has(oldSelf.nodeHint) && self.nodeName == oldSelf.nodeHint)))", "spec.nodeName is immutable once set"))]
pub struct DRBDResourceSpec {
    /// The node that holds the disks. Empty until the resource is bound. Only `replace-node` changes it afterwards.
    pub node_name: Option<String>,
    /// Preferred node for the first binding, or the node that the disks move to.
    pub node_hint: Option<String>,
    /// The VirtualMachine, in the same namespace.
    #[x_kube(validation = ("self == oldSelf", "spec.vmRef is immutable"))]
    pub vm_ref: LocalRef,
    /// Name of the zone.
    pub zone: String,
    /// Name of this cluster in the zone.
    pub cluster: String,
    /// Name of the other cluster in the zone.
    pub peer_cluster: String,
    /// The desired role of this side.
    pub role: Role,
    /// A counter that increases with each role change. The agent ignores a role of an older epoch.
    #[schemars(range(min = 1))]
    pub role_epoch: i64,
    /// The `status.roleAskedAt` for which the zone manager has confirmed the role.
    pub role_confirmed_for: Option<Time>,
    /// Whether this side is the source of the initial sync. It is set on the cluster that ran the VM, and unused once
    /// DRBD metadata exists.
    #[serde(default)]
    pub initial_source: bool,
    /// Replication protocol.
    #[serde(default = "protocol_c")]
    pub protocol: Protocol,
    /// The replicated disks.
    #[schemars(length(min = 1, max = 15))]
    pub volumes: Vec<DRBDVolumeSpec>,
    /// A disk that was added to the protected VM, until its initial sync is complete. It does not fail over, and the
    /// conditions do not cover it.
    pub joining: Option<DRBDVolumeSpec>,
    /// The other side, filled by the manager once that side is bound.
    pub peer: Option<Endpoint>,
    /// This side, filled by placement: the node's name and replication address.
    pub local: Option<Endpoint>,
    /// Network parameters, from the policy.
    #[serde(default)]
    pub net: NetOptions,
    /// Resynchronisation speed, from the policy.
    #[serde(default)]
    pub resync_rate: ResyncRate,
    /// Pauses replication. When it resumes, only changed blocks are synced.
    #[serde(default)]
    pub paused: bool,
    /// Holds replication to this side, the standby, until this time, so that snapshots of its volumes are consistent.
    /// Replication resumes earlier if the field is removed.
    pub held_until: Option<Time>,
    /// Set by the restore of a deleted VM: when this DRBDResource is deleted, its disks make way for those of the point.
    pub retirement: Option<Retirement>,
    /// The last order of its group's witness.
    pub witness: Option<WitnessOrder>,
    /// What else the zone manager asks of this side, such as strict mode and TLS.
    #[serde(default, skip_serializing_if = "is_default")]
    pub options: Options,
    /// What the VM requires of a node. Placement chooses the node by it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub node_constraints: Constraints,
    /// The move of this replica to another node, or the recreation of its peer on one.
    pub node_move: Option<Box<NodeMove>>,
    /// The last restore of the disks from a recovery point.
    pub restore: Option<Box<Restore>>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// One side of the replication.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Endpoint {
    /// Node.
    pub node_name: String,
    /// IP address that it replicates over.
    pub address: String,
}

/// One replicated disk.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DRBDVolumeSpec {
    /// Index, 0 to 14.
    #[schemars(range(min = 0, max = 14))]
    pub index: i32,
    /// Name of the volume in the VM.
    pub name: String,
    /// The PVC that backs it, of this name on both sides.
    pub pvc_name: String,
    /// Storage class of the PVC on this side.
    pub storage_class: String,
    /// Size in bytes, the same on both sides.
    #[schemars(range(min = 1))]
    pub size_bytes: i64,
    /// Volume mode of the PVC: Block or Filesystem.
    #[serde(default = "block")]
    pub volume_mode: VolumeMode,
    /// TCP port of this volume's DRBD connection.
    #[schemars(range(min = 7000, max = 8000))]
    pub port: i32,
}

string_enum! {
    /// Volume mode of a PVC.
    pub enum VolumeMode { Block = "Block", Filesystem = "Filesystem" }
}

fn block() -> VolumeMode {
    VolumeMode::Block
}

string_enum! {
    /// Phase of a DRBDResource.
    pub enum DRBDResourcePhase {
        Pending = "Pending", Bound = "Bound", Provisioning = "Provisioning", Up = "Up", Syncing = "Syncing",
        Ready = "Ready", Degraded = "Degraded", Deleting = "Deleting", Failed = "Failed",
    }
}

/// Observed state. Placement writes `anchorPod`, `backingUIDs` and the conditions NodeBound, BackingReady and
/// MetadataReady. The node agent writes the rest.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DRBDResourceStatus {
    /// Phase.
    pub phase: Option<DRBDResourcePhase>,
    /// The generation of the spec that the node agent last observed.
    pub observed_generation: Option<i64>,
    /// Role seen on the node: Primary only when every volume is.
    pub role: Option<Role>,
    /// The role epoch that the agent last applied.
    pub role_epoch: Option<i64>,
    /// The agent's start time. Set while a restarted node cannot reach its peer and waits for the zone manager to
    /// confirm its Primary role.
    pub role_asked_at: Option<Time>,
    /// Worst connection state of the volumes.
    pub connection_state: Option<ConnectionState>,
    /// Worst disk state of the volumes on this side.
    pub disk_state: Option<DiskState>,
    /// Sum of the bytes that differ.
    pub out_of_sync_bytes: Option<i64>,
    /// State of each volume.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<DRBDVolumeStatusEntry>,
    /// State of the added disk, or of a removed one until the node has released it.
    pub joining: Option<DRBDVolumeStatusEntry>,
    /// The storage below each volume, and what the node would do with it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backing_disks: Vec<BackingDisk>,
    /// The version of the node's DRBD module.
    pub module_version: Option<String>,
    /// The result of the last online verification that this side ran as the primary.
    pub verification: Option<Verification>,
    /// Name of the pod that keeps the volumes attached to the node (placement).
    pub anchor_pod: Option<String>,
    /// UIDs of the PVCs that hold the data, by name. A PVC with the same name and another UID does not hold it.
    #[serde(
        default,
        rename = "backingUIDs",
        skip_serializing_if = "BTreeMap::is_empty"
    )]
    pub backing_uids: BTreeMap<String, String>,
    /// When the agent last saw a change.
    pub last_change_time: Option<Time>,
    /// The `spec.heldUntil` that is in effect. While it is set, no volume is written.
    pub held_until: Option<Time>,
    /// Whether the kernel reported split brain.
    pub split_brain: Option<bool>,
    /// What the resource is waiting for, or why it failed.
    pub message: Option<String>,
    /// The agent's answer to spec.witness.
    pub witness: Option<WitnessReport>,
    /// Conditions: NodeBound, BackingReady, MetadataReady (placement); ConfigWritten, Up, Connected,
    /// UpToDate, FrontendReady, and while they are true CommandTimedOut and LegacyModule (agent).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// State of one volume.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DRBDVolumeStatusEntry {
    /// Index, as in spec.
    pub index: i32,
    /// DRBD minor number.
    pub minor: i32,
    /// Role of this volume.
    pub role: Role,
    /// State of its connection.
    pub connection_state: ConnectionState,
    /// Disk state on this side.
    pub disk_state: DiskState,
    /// Disk state of the peer as seen from here.
    pub peer_disk_state: DiskState,
    /// Replication state.
    pub replication_state: ReplicationState,
    /// Bytes that differ.
    pub out_of_sync_bytes: i64,
    /// Progress of a sync, 0 to 100.
    pub sync_percent: i32,
    /// Size of the DRBD device in bytes. It is less than in the spec until a resize is complete.
    pub size_bytes: Option<i64>,
    /// The PVC that the VM uses.
    #[serde(rename = "frontendPVC")]
    pub frontend_pvc: Option<String>,
    /// The PVC of DRBD's metadata.
    #[serde(rename = "metadataPVC")]
    pub metadata_pvc: Option<String>,
    /// The PVC of the data.
    #[serde(rename = "backingPVC")]
    pub backing_pvc: Option<String>,
}

/// The result of an online verification.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Verification {
    /// When it was requested.
    pub requested_at: Time,
    /// When it had covered every disk. A difference is reported before that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completed_at: Option<Time>,
    /// Bytes that differ between the replicas.
    #[serde(default)]
    pub differing_bytes: i64,
}

/// The storage below one volume.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackingDisk {
    /// The PVC of the data.
    #[serde(default)]
    pub pvc_name: String,
    /// Logical sector size in bytes.
    pub sector_bytes: Option<i64>,
    /// What the guest has written to the disk. Only the source reports it, until replication is set up.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub signatures: Vec<Signature>,
    /// The signatures for which the node's multipath, LVM or mdadm would take the disk.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub taken_with: Vec<Signature>,
    /// The devices through which the node's LVM reads the disk.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lvm_scans: Vec<String>,
    /// Why the node's LVM, multipath or mdadm settings are unknown.
    pub settings_error: Option<String>,
    /// Whether a device of the node holds the disk. The condition DiskHeld names it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub held: bool,
    /// While an added disk is checked: the size of its content in bytes.
    pub content_bytes: Option<i64>,
    /// While an added disk is checked: why DRBD could not attach it yet.
    pub not_ready: Option<String>,
}

string_enum! {
    /// A structure on a guest's disk that a node's own programs act on.
    pub enum Signature { PartitionTable = "PartitionTable", LvmLabel = "LVMLabel", LvmPartition = "LVMPartition", RaidMember = "RAIDMember" }
}

impl DRBDResource {
    /// The UID that placement has recorded for the backing claim of this name.
    pub fn backing_uid(&self, claim: &str) -> Option<&String> {
        self.status.as_ref()?.backing_uids.get(claim)
    }

    /// The VM whose disks it replicates.
    pub fn vm(&self) -> VmRef {
        let namespace = farshore_common::meta::namespace(&self.metadata);
        VmRef::new(namespace, &self.spec.vm_ref.name)
    }
}

impl DRBDResourceSpec {
    /// The cluster that the VM is assigned to in this role epoch.
    pub fn primary_cluster(&self) -> &str {
        match self.role {
            Role::Primary => &self.cluster,
            _ => &self.peer_cluster,
        }
    }

    /// The replicated disks and the one that joins them.
    pub fn all_volumes(&self) -> impl Iterator<Item = &DRBDVolumeSpec> {
        self.volumes.iter().chain(&self.joining)
    }
}
