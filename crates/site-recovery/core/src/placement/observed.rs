//! What placement looks at.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use farshore_site_recovery_api::names;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::{Deserialize, Serialize};

use super::{Node, Placed, Running, Topology};
use crate::MOST_DISKS;
use crate::drbd::node::was_up_to_date;
use crate::drbd::options::Options;

/// The world around one DRBDResource.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Observed {
    /// The resource, as it is now.
    pub resource: DRBDResource,
    /// Name of this cluster in its zone.
    pub cluster: String,
    /// All nodes while none is bound; else the bound one, if it exists.
    #[serde(default)]
    pub nodes: Vec<Node>,
    /// The VMs of the other resources that are bound; read while any node may be chosen.
    #[serde(default)]
    pub placed: Vec<Arc<Placed>>,
    /// The instances on this cluster; read while any node may be chosen.
    #[serde(default, skip_serializing)]
    pub running: Vec<Arc<Running>>,
    /// Where the PVCs and their classes allow the disks to be; read while no node is bound.
    #[serde(default)]
    pub topologies: Vec<Topology>,
    /// The classes that provision a volume without waiting for a pod; read while a PVC is missing.
    #[serde(default)]
    pub immediate_classes: BTreeSet<String>,
    /// The classes that cannot expand a volume; read while a PVC of a staged resource is too small.
    #[serde(default)]
    pub fixed_classes: BTreeSet<String>,
    /// The classes that do not exist; read while a PVC stays Pending.
    #[serde(default)]
    pub missing_classes: BTreeSet<String>,
    /// The least size of a new metadata PVC.
    #[serde(default)]
    pub metadata_min_bytes: i64,
    /// The agent of the bound node.
    #[serde(default)]
    pub agent: AgentState,
    /// What uses the PVCs beside the anchor pods; none until that was first looked at.
    #[serde(default)]
    pub users: Option<Vec<User>>,
    /// Node where the VM runs.
    #[serde(default)]
    pub vm_node: Option<String>,
    /// Whether the VM is on the bound node and has not ended; read while that node is cordoned.
    #[serde(default)]
    pub vm_runs: bool,
    /// Node of a pod other than the anchor that uses one of the PVCs.
    #[serde(default)]
    pub consumer_node: Option<String>,
    /// The PVCs of each volume, in the order of `spec.volumes` and `spec.joining`.
    #[serde(default)]
    pub volumes: Vec<VolumeClaims>,
    /// The anchor pod.
    #[serde(default)]
    pub anchor: Option<Anchor>,
    /// The anchor pods of single volumes that were added later, by index.
    #[serde(default)]
    pub added: BTreeMap<i32, Anchor>,
    /// The anchor pod that keeps the volumes attached while the first is recreated.
    #[serde(default)]
    pub handover: Option<Anchor>,
}

impl Observed {
    /// A resource of which nothing else was read yet.
    pub fn new(resource: DRBDResource, cluster: &str) -> Self {
        Self {
            resource,
            cluster: cluster.into(),
            nodes: Vec::new(),
            placed: Vec::new(),
            running: Vec::new(),
            topologies: Vec::new(),
            immediate_classes: BTreeSet::new(),
            fixed_classes: BTreeSet::new(),
            missing_classes: BTreeSet::new(),
            metadata_min_bytes: 0,
            agent: AgentState::default(),
            users: None,
            vm_node: None,
            vm_runs: false,
            consumer_node: None,
            volumes: Vec::new(),
            anchor: None,
            added: BTreeMap::new(),
            handover: None,
        }
    }

    pub(super) fn options(&self) -> Options {
        self.resource.spec.options.clone()
    }

    /// Whether the VM may still run on the disks of this side.
    pub fn is_staged_source(&self) -> bool {
        self.resource.spec.initial_source && self.options().staged
    }

    /// Whether DRBD has not used the volumes yet, so that those which placement created hold nothing of value.
    pub fn is_blank(&self) -> bool {
        self.options().staged && !was_up_to_date(&self.resource)
    }

    /// Each volume with its PVCs, the joining one last.
    pub(super) fn all_volumes(&self) -> impl Iterator<Item = (&DRBDVolumeSpec, &VolumeClaims)> {
        self.resource.spec.all_volumes().zip(&self.volumes)
    }

    /// The volumes that the conditions cover.
    pub(super) fn covered(&self) -> impl Iterator<Item = (&DRBDVolumeSpec, &VolumeClaims)> {
        self.resource.spec.volumes.iter().zip(&self.volumes)
    }

    pub(super) fn users_of<'a>(&'a self, claim: &'a str) -> impl Iterator<Item = &'a User> {
        self.users
            .iter()
            .flatten()
            .filter(move |u| u.claim == claim)
    }

    /// Whether an anchor pod still attaches a disk that was removed.
    pub fn has_removed_disk(&self, anchor: &Anchor) -> bool {
        let name = farshore_common::meta::name(&self.resource.metadata);
        let is_unused = |index: &i32| self.resource.spec.all_volumes().all(|v| v.index != *index);
        let mut unused = (0..).take(MOST_DISKS).filter(is_unused);
        unused.any(|index| anchor.has(&names::metadata_pvc(name, index)))
    }
}

/// Name of [`Observed::handover`].
pub fn handover_pod(resource: &str) -> String {
    format!("{}-handover", names::anchor_pod(resource))
}

/// The PVCs of one volume.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct VolumeClaims {
    /// The PVC with the data.
    pub backing: Option<Claim>,
    /// The PVC with DRBD's metadata.
    pub metadata: Option<Claim>,
    /// The PVC that the volume holds a copy of.
    pub origin: Option<Claim>,
}

impl VolumeClaims {
    /// Those that exist.
    pub fn iter(&self) -> impl Iterator<Item = &Claim> {
        [&self.backing, &self.metadata, &self.origin]
            .into_iter()
            .flatten()
    }
}

/// The event that explains why an object waits.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Warning {
    /// Its reason.
    pub reason: String,
    /// Its message.
    pub message: String,
}

/// A PVC.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Claim {
    /// UID.
    pub uid: String,
    /// Its resourceVersion.
    pub version: Option<String>,
    /// When it was created.
    pub created_at: Option<Timestamp>,
    /// Whether placement created it for this resource and its ProtectionRequest.
    pub created: bool,
    /// Its storage class.
    pub class: Option<String>,
    /// Its access modes.
    pub access_modes: Vec<String>,
    /// Whether its volume was deleted.
    pub lost: bool,
    /// Read while it stays Pending.
    pub warning: Option<Warning>,
    /// Capacity in bytes once bound, the request before.
    pub bytes: i64,
    /// What was asked for, in bytes.
    pub asked: i64,
    /// Whether it lacks the annotation `requested-bytes`.
    pub unrecorded: bool,
    /// Whether its volumeMode is Block.
    pub block: bool,
    /// Whether it is bound to a volume.
    pub bound: bool,
    /// Whether it is being deleted.
    pub deleting: bool,
    /// UID of the DRBDResource that owns it.
    pub owner: Option<String>,
    /// What its mark is judged by: its UID, labels and annotations.
    pub metadata: ObjectMeta,
}

impl Claim {
    /// Whether one pod alone can use it.
    pub fn is_exclusive(&self) -> bool {
        self.access_modes.iter().any(|m| m == "ReadWriteOncePod")
    }

    /// Whether several nodes can attach it.
    pub(super) fn is_shared(&self) -> bool {
        self.access_modes.iter().any(|m| m.ends_with("Many"))
    }
}

/// The anchor pod.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Anchor {
    /// UID.
    pub uid: String,
    /// UID of the DRBDResource that owns it.
    #[serde(default)]
    pub owner: Option<String>,
    /// Node that it was scheduled to.
    #[serde(default)]
    pub node: Option<String>,
    /// The label `kubernetes.io/hostname` in its `nodeSelector`, if it has one.
    #[serde(default)]
    pub selects: Option<String>,
    /// `status.phase`.
    pub phase: String,
    /// Whether its container is reported and does not run, as after a reboot, which leaves the phase Running.
    #[serde(default)]
    pub stalled: bool,
    /// The PVCs that it attaches; none where that was not looked at.
    #[serde(default)]
    pub claims: Option<Vec<String>>,
    /// Whether it is being deleted.
    #[serde(default)]
    pub deleting: bool,
    /// Why it is not scheduled or does not run, in the cluster's words.
    #[serde(default)]
    pub message: Option<String>,
}

impl Anchor {
    /// Whether it keeps its volumes attached.
    pub fn runs(&self) -> bool {
        self.phase == "Running" && !self.stalled && !self.deleting
    }

    /// Whether it has ended.
    pub fn has_ended(&self) -> bool {
        ["Failed", "Succeeded"].contains(&self.phase.as_str())
    }

    /// Whether this PVC is known to be among its volumes.
    pub fn has(&self, claim: &str) -> bool {
        self.claims.iter().flatten().any(|c| c == claim)
    }
}

/// What is known of an agent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum AgentState {
    /// Neither a renewal nor its lack has been seen yet. What was reported before stands.
    #[default]
    Undecided,
    /// It has no Lease, as before its first start on the node.
    NoLease,
    /// It renews its Lease.
    Alive,
    /// It has stopped.
    Down,
}

/// The kind of a [`User`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum UserKind {
    /// A VirtualMachineInstance.
    Instance,
    /// A pod.
    Pod,
    /// A launcher or hotplug pod, which uses the PVC for an instance.
    KubeVirtPod,
}

/// One use of a PVC.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// Name of the PVC.
    pub claim: String,
    /// What uses it.
    pub kind: UserKind,
    /// Name of that, in the PVC's namespace.
    pub name: String,
    /// Its node, once it has one.
    #[serde(default)]
    pub node: Option<String>,
    /// Whether it can write to the PVC.
    pub writes: bool,
    /// Whether it is being deleted.
    #[serde(default)]
    pub terminating: bool,
}
