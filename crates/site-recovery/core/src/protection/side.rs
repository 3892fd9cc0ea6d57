//! What is observed on one workload cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use farshore_common::storage::Volume;
use farshore_common::{Cause, Seen, object};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::drbd_resource::{DRBDResourceStatus, DRBDVolumeSpec};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::drbd::options::{Options, Origin};
use crate::placement::{Held, Node, Placed, Topology};

const NOT_READ: &str = "not read yet";

/// What this reconcile has had no reason to read. A decision that needs it waits.
pub fn not_read<T>() -> Seen<T> {
    Seen::Unknown(NOT_READ.into())
}

/// What one workload cluster shows of the VM.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Side {
    /// The VirtualMachine.
    pub vm: Seen<Value>,
    /// Its VirtualMachineInstance: there while the VM runs.
    pub vmi: Seen<Value>,
    /// Names of unfinished migrations of the VM; read only on the source, while validating.
    pub migrations: Seen<Vec<String>>,
    /// The DRBDResource.
    pub resource: Seen<DRBDResource>,
    /// The PVCs that back its disks, by name.
    pub pvcs: BTreeMap<String, Seen<PersistentVolumeClaim>>,
    /// The PersistentVolumes of claims that may lead to the other side's storage, by claim.
    #[serde(skip)]
    pub volumes: BTreeMap<String, Volume>,
    /// Whether the claim of every replicated disk is bound, and `volumes` lacks none that may lead there.
    #[serde(skip)]
    pub has_all_volumes: bool,
    /// Names of the storage classes; read only while disks are checked or state claims created.
    pub storage_classes: Seen<Vec<String>>,
    /// Its nodes and the topology of its storage; read only while validating or moving a replica.
    pub site: Seen<Site>,
    /// The ports of its DRBDResources; read only while ports are chosen.
    pub ports: Seen<Vec<Arc<Held>>>,
    /// The ports of its pods and of its nodes' programs; read only when a port or a node has been chosen, or can still change.
    pub host_ports: Seen<Vec<Arc<Held>>>,
    /// The VM's namespace.
    pub namespace: Seen<Namespace>,
    /// The Secret of the peers. Its content is never observed.
    pub secret: Seen<()>,
    /// Whether the node of the DRBDResource does not report; read only while the pair is degraded, or an unplanned
    /// failover answers for the roles.
    pub node_lost: Seen<bool>,
    /// Whether that node is out of service, and the VM's group lets it restart on another; read with `node_lost`.
    pub may_leave_node: Seen<bool>,
    /// Whether its API server responds much later than the other side's.
    #[serde(default)]
    pub slow: bool,
    /// Whether a mirror of a group still lists the VM; read only while unprotecting or restoring, and where the VM runs on the other
    /// side than its source.
    pub mirrored: Seen<bool>,
    /// What the VM refers to beside its disks, by kind and name; on the source only what is portable.
    #[serde(default)]
    pub needs: BTreeMap<String, Seen<Found>>,
    /// The Services that select the VM, each with whether it may be copied; read on the source with `needs`, unless the
    /// request [copies all](super::copies_all).
    pub services: Seen<Vec<(String, bool)>>,
    /// The revisions of its instance type and preference, by the VM's field; read with `needs`, and on the source while
    /// validating.
    #[serde(default)]
    pub revisions: BTreeMap<String, Seen<Revision>>,
    /// The other VMs of the namespace that name one of its claims; read on the source while disks are checked.
    pub claim_users: Seen<Vec<ClaimUser>>,
    /// What a dry run showed of giving the VM its own disks back; tried while unprotecting.
    pub restore: Seen<DryRun>,
    /// Why a dry run of the VM's pod was refused; tried on the target while validating.
    /// Absent if it was accepted.
    pub pod_refusal: Seen<Cause>,
    /// Why a dry run of moving the VM onto its replicated disks was refused; tried on the source before the VM is stopped.
    /// Absent if it was accepted.
    pub swap_refusal: Seen<Cause>,
}

impl Side {
    /// A side of which nothing has been read.
    pub fn unread() -> Self {
        Self::unreachable(NOT_READ)
    }

    /// A side that is unreachable.
    pub fn unreachable(why: impl Into<Cause>) -> Self {
        let why = why.into();
        Self {
            vm: Seen::Unknown(why.clone()),
            vmi: Seen::Unknown(why.clone()),
            resource: Seen::Unknown(why.clone()),
            namespace: Seen::Unknown(why),
            migrations: not_read(),
            pvcs: BTreeMap::new(),
            volumes: BTreeMap::new(),
            has_all_volumes: false,
            storage_classes: not_read(),
            site: not_read(),
            ports: not_read(),
            host_ports: not_read(),
            secret: not_read(),
            node_lost: not_read(),
            may_leave_node: not_read(),
            slow: false,
            mirrored: not_read(),
            needs: BTreeMap::new(),
            services: not_read(),
            revisions: BTreeMap::new(),
            claim_users: not_read(),
            restore: not_read(),
            pod_refusal: not_read(),
            swap_refusal: not_read(),
        }
    }

    /// Whether its node is known to be lost. False does not show that the node reports.
    pub(super) fn is_node_lost(&self) -> bool {
        self.node_lost == Seen::Present(true)
    }

    /// Whether its VM is known to be free to restart on another node.
    pub(super) fn is_free_to_leave_node(&self) -> bool {
        self.may_leave_node == Seen::Present(true)
    }

    /// The ports that are known to be in use.
    pub(super) fn held_ports(&self) -> impl Iterator<Item = &Held> {
        let known = [self.ports.present(), self.host_ports.present()];
        known.into_iter().flatten().flatten().map(Arc::as_ref)
    }

    /// A claim that was read and exists.
    pub(super) fn claim(&self, name: &str) -> Option<&PersistentVolumeClaim> {
        self.pvcs.get(name)?.present()
    }

    /// The DRBDResource, borrowed.
    pub(super) fn replica(&self) -> Seen<&DRBDResource> {
        match &self.resource {
            Seen::Present(resource) => Seen::Present(resource),
            Seen::Absent => Seen::Absent,
            Seen::Unknown(why) => Seen::Unknown(why.clone()),
        }
    }

    /// The status of the DRBDResource.
    pub(super) fn status(&self) -> Option<&DRBDResourceStatus> {
        self.resource.present()?.status.as_ref()
    }

    /// Whether the VM's instance is in the phase Running.
    pub(super) fn runs(&self) -> bool {
        self.vmi.present().map(object::phase) == Some("Running")
    }

    /// The spec of the VM's preference, which is null if it has none. None while that is unknown.
    pub(super) fn preference(&self) -> Option<&Value> {
        match &self.vm.present()?["spec"]["preference"] {
            Value::Null => Some(&Value::Null),
            _ => Some(&self.revisions.get("preference")?.present()?.spec),
        }
    }

    /// Whether DRBD reports a split brain here.
    pub(super) fn is_split(&self) -> bool {
        self.status().is_some_and(|s| s.split_brain == Some(true))
    }

    /// The conditions of the DRBDResource.
    pub(super) fn conditions(&self) -> &[Condition] {
        self.status().map_or(&[], |s| &s.conditions)
    }

    /// The options of the DRBDResource.
    pub(super) fn options(&self) -> Options {
        let resource = self.resource.present();
        resource
            .map(|it| it.spec.options.clone())
            .unwrap_or_default()
    }

    /// The disk that the DRBDResource has lost, while its removal lasts.
    pub fn leaving(&self) -> Option<DRBDVolumeSpec> {
        self.options().leaving
    }

    /// The claim that holds the VM's TPM and EFI state without protection, if the DRBDResource replicates such state.
    pub fn plain_state_claim(&self) -> Option<String> {
        self.options()
            .volumes
            .into_values()
            .find_map(|volume| match volume.origin? {
                Origin::State { claim, .. } => Some(claim),
                Origin::ReadOnly { .. } => None,
            })
    }

    /// Why a read of this side has failed, if one has. Whoever needs a part that is read only sometimes must check that too.
    pub fn unknown(&self) -> Option<&Cause> {
        let always = [
            self.vm.unknown(),
            self.vmi.unknown(),
            self.resource.unknown(),
            self.namespace.unknown(),
        ];
        let sometimes = [
            self.migrations.unknown(),
            self.storage_classes.unknown(),
            self.site.unknown(),
            self.ports.unknown(),
            self.host_ports.unknown(),
            self.secret.unknown(),
            self.mirrored.unknown(),
        ];
        let skipped = Cause::from(NOT_READ);
        let mut failed = sometimes.into_iter().flatten();
        always
            .into_iter()
            .flatten()
            .next()
            .or_else(|| failed.find(|why| **why != skipped))
            .or_else(|| self.pvcs.values().find_map(Seen::unknown))
    }
}

/// Another VM that names a claim.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimUser {
    /// The claim.
    pub claim: String,
    /// The VM's name.
    pub vm: String,
    /// Whether it may write to the claim.
    pub writes: bool,
}

/// What a cluster's admission says to a VM as it was before protection.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum DryRun {
    /// It accepts it.
    Accepted,
    /// It accepts it without its `dataVolumeTemplates`, whose sources KubeVirt before 1.5 checks at every update.
    WithoutTemplates(Cause),
    /// It refuses it.
    Refused(Cause),
}

/// The nodes of a cluster, and where its storage is.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Site {
    /// All nodes.
    pub nodes: Vec<Node>,
    /// The other protected VMs that are bound to one of them.
    #[serde(default)]
    pub placed: Vec<Arc<Placed>>,
    /// The topologies of the VM's claims that have one, by name.
    pub claims: BTreeMap<String, Topology>,
    /// The topologies of the storage classes that have one, by name.
    pub classes: BTreeMap<String, Topology>,
    /// The PersistentVolumes with the reclaim policy Delete, by the name of their claim.
    #[serde(default)]
    pub deleted_with_claim: BTreeMap<String, String>,
    /// For each node, how many recovery points of the VM it cannot reach.
    #[serde(default)]
    pub stranded_points: BTreeMap<String, usize>,
}

/// An object that the VM refers to, as a cluster has it. Its content is never observed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Found {
    /// Which object in which state: its uid and resourceVersion.
    pub version: String,
    /// The cluster and the version that it was copied from; none for one that somebody else made.
    pub copied_from: Option<String>,
    /// A hash of its content, if it is portable. It is compared, and never written anywhere.
    #[serde(skip)]
    pub digest: Option<String>,
    /// A hash of its portable labels and annotations. A copy that was made without them has none.
    #[serde(skip)]
    pub metadata: Option<String>,
}

/// A namespace.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Namespace {
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// Its annotations.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// Whether it is being deleted.
    pub terminating: bool,
}

/// A ControllerRevision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revision {
    /// Its name.
    pub name: String,
    /// A hash of the spec in it.
    pub digest: String,
    /// That spec.
    #[serde(default)]
    pub spec: Value,
}
