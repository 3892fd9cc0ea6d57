//! ProtectionRequest: puts one KubeVirt VM under replication.

use std::collections::BTreeMap;

use farshore_common::progress::Progress;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use crate::drbd::{ConnectionState, DiskState, Protocol, protocol_c};
use crate::{LocalRef, VmRef};

/// Protects one KubeVirt VM by replicating its disks to the other cluster of the zone.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "siterecovery.trilio.io",
    version = "v1alpha1",
    kind = "ProtectionRequest",
    validation = ("self.metadata.name.size() <= 63", "the name of a ProtectionRequest has at most 63 characters: it is the value of the label siterecovery.trilio.io/protection-request on what belongs to it"),
    plural = "protectionrequests",
    shortname = "pr",
    shortname = "protect",
    namespaced,
    status = "ProtectionRequestStatus",
    derive = "PartialEq",
    printcolumn(name = "VM", type_ = "string", json_path = ".spec.vmName"),
    printcolumn(
        name = "VM-Namespace",
        type_ = "string",
        json_path = ".spec.vmNamespace"
    ),
    printcolumn(name = "Source", type_ = "string", json_path = ".spec.sourceCluster"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Synced%", type_ = "integer", json_path = ".status.syncPercent"),
    printcolumn(
        name = "Node-Source",
        type_ = "string",
        json_path = ".status.sourceNode"
    ),
    printcolumn(
        name = "Node-Target",
        type_ = "string",
        json_path = ".status.targetNode"
    ),
    printcolumn(
        name = "Recoverable",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Recoverable\")].status"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Recoverable\")].reason"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct ProtectionRequestSpec {
    /// Name of the VirtualMachine; it must exist on the source cluster.
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = ("self == oldSelf", "spec.vmName and spec.vmNamespace are immutable"))]
    pub vm_name: String,
    /// Namespace of the VirtualMachine.
    #[schemars(length(min = 1, max = 63))]
    #[x_kube(validation = ("self == oldSelf", "spec.vmName and spec.vmNamespace are immutable"))]
    pub vm_namespace: String,
    /// The cluster that runs the VM. A failover changes this field; do not edit it to fail over.
    #[schemars(length(min = 1, max = 63))]
    pub source_cluster: String,
    /// Replication protocol; A is not supported yet.
    #[serde(default = "protocol_c")]
    #[x_kube(validation = ("self == oldSelf", "spec.replicationProtocol is immutable"))]
    pub replication_protocol: Protocol,
    /// Has no effect, and must be 0 with protocol C. The objective is the ProtectionGroup's `spec.sla.rpoTargetSeconds`.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub rpo: i64,
    /// The DRBDReplicationPolicy to use. The default policy applies instead, unless the zone's feature gate
    /// CustomReplicationPolicy is on.
    pub replication_policy_ref: Option<LocalRef>,
    /// Offline stops the VM for the whole initial sync. Online stops it only to switch its disks.
    #[serde(default = "offline")]
    #[x_kube(validation = ("self == oldSelf", "spec.syncMode is immutable"))]
    pub sync_mode: SyncMode,
    /// Pauses replication. When it resumes, only changed blocks are synced.
    #[serde(default)]
    pub paused: bool,
    /// Copies the Secrets, ConfigMaps, instance types and preferences that the VM refers to in its namespace, and its
    /// Services, network policies and routes, to the standby cluster. Later changes follow from whichever side is primary.
    /// An object that was created or changed on the standby cluster is not overwritten, unless it is such a copy. With
    /// false, the condition Recoverable lists what the standby lacks.
    #[serde(default = "yes")]
    pub copy_dependencies: bool,
    /// Preferred nodes for the disks. They are used only when the disks are first placed.
    pub placement: Option<PlacementHint>,
    /// Whether copyDependencies also copies network policies, Ingresses, Routes and LoadBalancers. By default it does.
    pub copy_networking: Option<bool>,
}

string_enum! {
    /// How the initial sync is done.
    pub enum SyncMode { Offline = "Offline", Online = "Online" }
}

fn yes() -> bool {
    true
}

fn offline() -> SyncMode {
    SyncMode::Offline
}

/// Preferred nodes for the disks. They are used only when the disks are first placed.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PlacementHint {
    /// Node on the cluster that runs the VM.
    pub source_node: Option<String>,
    /// Node on the other cluster.
    pub target_node: Option<String>,
}

string_enum! {
    /// Phase of a ProtectionRequest. A new one passes Pending, Validating, CreatingDRBD, Syncing and Protected.
    pub enum ProtectionPhase {
        Pending = "Pending", Validating = "Validating", CreatingDRBD = "CreatingDRBD", Syncing = "Syncing",
        Protected = "Protected", Degraded = "Degraded", FailingOver = "FailingOver",
        Unprotecting = "Unprotecting", Failed = "Failed",
    }
}

impl ProtectionPhase {
    /// As the tools show it.
    pub fn title(self) -> &'static str {
        match self {
            Self::CreatingDRBD => "Setting up replication",
            Self::FailingOver => "Failing over",
            other => other.as_str(),
        }
    }
}

/// What the protection reconciler observed.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProtectionRequestStatus {
    /// Phase.
    pub phase: Option<ProtectionPhase>,
    /// The generation of the spec that was last observed.
    pub observed_generation: Option<i64>,
    /// The standby cluster.
    pub target_cluster: Option<String>,
    /// Name of the DRBDResource on both clusters.
    pub drbd_resource_name: Option<String>,
    /// The replicated disks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<ProtectedVolume>,
    /// A disk that was added to the protected VM, until its initial sync is complete.
    pub joining: Option<ProtectedVolume>,
    /// A disk that is no longer replicated, until both clusters have released it.
    pub leaving: Option<ProtectedVolume>,
    /// The index of each disk in the DRBDResources, by PVC. A disk that is not listed has its position as its index.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub volume_indexes: BTreeMap<String, i32>,
    /// Sync progress of the slowest volume, 0 to 100. It is 100 only when all are in sync.
    pub sync_percent: Option<i32>,
    /// While all volumes are in sync, when that began. Otherwise, when it ended.
    pub last_in_sync_time: Option<Time>,
    /// The node that holds the disks, by cluster.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub nodes: BTreeMap<String, String>,
    /// The node that holds the disks on the primary cluster.
    pub source_node: Option<String>,
    /// The node that holds the disks on the standby cluster.
    pub target_node: Option<String>,
    /// The cluster where the VM was seen running although the annotation `reuse-standby` marked it as an old replica.
    /// Its disks are not overwritten until you remove the annotation.
    pub copy_ran_on: Option<String>,
    /// Whether the VM bypassed DRBD or was recreated. A full resync is then required.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub bypassed: bool,
    /// A counter that increases with each role change.
    pub role_epoch: Option<i64>,
    /// Whether the defaults that are stored in the spec were brought up to date.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub migrated: bool,
    /// The UID of the RestoreRequest whose VM this status describes, until that VM is protected.
    pub restored_by: Option<String>,
    /// The copies of Services, policies and routes that were seen where the VM runs. If you delete one, its original is deleted too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub primary_copies: Vec<PrimaryCopy>,
    /// The sync of the disks, while one runs.
    pub progress: Option<Progress>,
    /// Conditions: Validated, DRBDCreated, Synced, Protected, Recoverable, Connected, SplitBrain, StandbyInStep. Present
    /// only while they apply: PolicyIgnored, ResizePending, RunsOnBothClusters, UnreplicatedVolume, DependenciesMissing,
    /// DependenciesDiffer, UnreplicatedState, NodeLost, StandbyNodeLost, MovingNode, Strict, VMStopped, RolledBack, Unprotected,
    /// StateTooSmall, FieldsIgnored, ObjectsNotCarried, InsufficientCapacity, ManagedElsewhere, BackupLabelsMissing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// A copy in the VM's namespace.
#[derive(schemars::JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PrimaryCopy {
    /// The cluster that has it.
    pub cluster: String,
    /// Its resource, such as `services`.
    pub resource: String,
    /// Its name.
    pub name: String,
    /// The UID of its original, and a hash of that object's settings.
    pub origin: String,
}

/// One replicated disk.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProtectedVolume {
    /// Name of the volume in the VM.
    pub name: String,
    /// The PVC that backs it on both sides.
    pub pvc: String,
    /// Size in bytes.
    pub size_bytes: i64,
    /// DRBD port, 7000 to 8000; allocated once and kept.
    pub port: i32,
    /// Progress, 0 to 100.
    pub sync_percent: Option<i32>,
    /// Bytes that differ between the sides.
    pub out_of_sync_bytes: Option<i64>,
    /// State of the connection as the source sees it.
    pub connection_state: Option<ConnectionState>,
    /// Disk state of each side.
    pub disk_state: Option<DiskStates>,
}

/// Disk state of each side.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct DiskStates {
    /// On the source cluster.
    pub source: Option<DiskState>,
    /// On the target cluster.
    pub target: Option<DiskState>,
}

impl ProtectionRequest {
    /// The replicated disks and the one that joins them.
    pub fn all_volumes(&self) -> impl Iterator<Item = &ProtectedVolume> {
        let status = self.status.iter();
        status.flat_map(|s| s.volumes.iter().chain(&s.joining))
    }

    /// The replicated disks, without one that joins them.
    pub fn volumes(&self) -> &[ProtectedVolume] {
        self.status.as_ref().map_or(&[], |s| &s.volumes)
    }

    /// The index of one of its disks in the DRBDResources. It stays when another disk is removed.
    pub fn index_of(&self, volume: &ProtectedVolume) -> i32 {
        let status = self.status.as_ref();
        let listed = status.and_then(|s| s.volume_indexes.get(&volume.pvc));
        let before = self.all_volumes().take_while(|v| v.pvc != volume.pvc);
        let position = i32::try_from(before.count()).unwrap_or(i32::MAX);
        listed.copied().unwrap_or(position)
    }

    /// The disk that is being removed.
    pub fn leaving(&self) -> Option<&ProtectedVolume> {
        self.status.as_ref()?.leaving.as_ref()
    }

    /// Its condition of this type.
    pub fn condition(&self, type_: &str) -> Option<&Condition> {
        farshore_common::conditions::get(&self.status.as_ref()?.conditions, type_)
    }

    /// The VM that this request protects.
    pub fn vm(&self) -> VmRef {
        VmRef::new(&self.spec.vm_namespace, &self.spec.vm_name)
    }
}
