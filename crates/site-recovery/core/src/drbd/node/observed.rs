//! What the node agent decides on.

use std::collections::BTreeMap;

use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::drbd_resource::{BackingDisk, DRBDVolumeSpec};
use farshore_site_recovery_api::witness::WitnessReport;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::{Deserialize, Serialize};

use super::super::model::{Conflict, Disk, Holder, ResourceConfig, ResourceState, Secret, Series};
use super::super::options::Options;
use super::super::skew::Interruption;
use super::super::tls;

/// What the agent looks at.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Observed {
    /// The resource, as it is now.
    pub resource: DRBDResource,
    /// What [`super::witness::TermWatch`] reports.
    #[serde(default)]
    pub witness: Option<WitnessReport>,
    /// The pod that keeps the volumes attached to this node.
    #[serde(default)]
    pub anchor: Option<Anchor>,
    /// The shared secret of the peers.
    #[serde(default)]
    pub secret: Option<Secret>,
    /// What is known of each volume, in the order of `spec.volumes` and `spec.joining`.
    #[serde(default)]
    pub volumes: Vec<VolumeSeen>,
    /// The kernel's resources of this DRBDResource, by name.
    #[serde(default)]
    pub kernel: BTreeMap<String, ResourceState>,
    /// What is on this node of a disk that has left it.
    #[serde(default)]
    pub left: Option<Left>,
    /// The kernel's resources that are in the way of these and that nobody asks for any more: see [`super::leftovers`].
    #[serde(default)]
    pub leftovers: Vec<String>,
    /// Which DRBD the node runs.
    #[serde(default)]
    pub series: Series,
    /// Its version.
    #[serde(default)]
    pub module_version: Option<String>,
    /// Why the node cannot use TLS. It is looked for only if [`Self::needs_tls`].
    #[serde(default)]
    pub tls_obstacle: Option<tls::Obstacle>,
    /// Why the kernel's state could not be read.
    #[serde(default)]
    pub kernel_error: Option<String>,
    /// Whether that is because no module is loaded.
    #[serde(default)]
    pub no_module: bool,
    /// What this process has done with the persistent state, until the status has it.
    #[serde(default)]
    pub state_copied: Option<StateCopy>,
    /// What this process has configured before, by the kernel's name.
    #[serde(default)]
    pub applied: BTreeMap<String, Applied>,
    /// Since when each of the kernel's resources has been [`super::stalled::is_suspect`] at every look.
    #[serde(default)]
    pub stalled_since: BTreeMap<String, Timestamp>,
    /// Whether any disk of this node is being verified.
    #[serde(default)]
    pub node_verifies: bool,
    /// What [`super::Watch`] has recorded.
    #[serde(default)]
    pub interruption: Option<Interruption>,
    /// How this process found the resource.
    #[serde(default)]
    pub found: Found,
    /// What the other DRBDResources of this node take.
    #[serde(default)]
    pub others: Vec<Claimed>,
    /// The `spec.heldUntil` for which this process has stopped all volumes at once.
    #[serde(default)]
    pub held: Option<Time>,
    /// The step that failed just now.
    #[serde(default)]
    pub failure: Option<Failure>,
    /// When this process last wrote the status.
    #[serde(default)]
    pub last_write: Option<Timestamp>,
}

impl Observed {
    /// The added disk that this side checks while the VM may still use its claim.
    pub fn staged_disk(&self) -> Option<&DRBDVolumeSpec> {
        super::super::options::staged_disk(&self.resource)
    }

    /// Whether TLS is ordered, or is about to be.
    pub fn needs_tls(&self) -> bool {
        let options = &self.resource.spec.options;
        options.tls || options.check_tls
    }

    /// What the manager asks for beyond the spec.
    pub fn options(&self) -> Options {
        let mut options = self.resource.spec.options.clone();
        // The manager asks for the same, but a restore ends without it.
        options.strict = options.strict && !crate::drbd::restore::awaits_resync(&self.resource);
        // A witness's term is strict mode that the hub can end.
        options.strict |= self.term().is_some();
        options
    }
}

/// The direction in which persistent state was copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StateCopy {
    /// From the plain claim to the DRBD device.
    Imported,
    /// Back to the plain claim.
    Exported,
}

/// How a process found a resource when it first saw it. What was asked of the node before may hold no
/// longer; what is asked since is new.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Found {
    /// The role epoch that was asked for then; 0 when none was.
    pub epoch: i64,
    /// When that was.
    pub at: Timestamp,
}

/// What is left of a disk that was removed, or that a failover left behind before it had joined the others.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Left {
    /// Its index.
    pub index: i32,
    /// The kernel's resource, if it is up.
    pub kernel: Option<String>,
    /// Whether a VM has it open.
    pub open: bool,
    /// Whether what the VM used is being deleted, which lasts as long as a pod names it.
    pub going: bool,
}

/// The anchor pod.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Anchor {
    /// Its name.
    pub name: String,
    /// Whether it runs on this node.
    pub running: bool,
    /// Whether it is being deleted.
    #[serde(default)]
    pub terminating: bool,
}

/// What is known of a volume's devices and of what the VM uses.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct VolumeSeen {
    /// Device of the data on this node.
    pub data: Option<String>,
    /// Device of the metadata on this node.
    pub meta: Option<String>,
    /// Whether the metadata device carries DRBD metadata; `None` while it cannot be read.
    pub has_metadata: Option<bool>,
    /// Why its devices or its metadata could not be read.
    pub error: Option<String>,
    /// Whether the frontend PVC and PV are there and as they shall be.
    pub frontend: bool,
    /// Whether a PVC of the frontend's name leads somewhere else.
    pub frontend_replaced: bool,
    /// Whether its frontend works, and its PV is not yet left out of backups.
    pub frontend_unlabelled: bool,
    /// The volume of the data.
    pub data_disk: Option<Disk>,
    /// The volume of the metadata.
    pub meta_disk: Option<Disk>,
    /// The storage of the data, if it was inspected this time.
    pub backing: Option<BackingDisk>,
    /// While DRBD has not attached them: what holds the volumes of the data and the metadata.
    pub holders: Vec<Holder>,
    /// The volume of the claim that this one holds a copy of.
    pub origin: Option<Disk>,
    /// How much of a read-only origin this process has copied.
    pub copied_bytes: i64,
    /// While staged: the size of the files in the plain claim of persistent state.
    pub state_bytes: i64,
    /// Whether something else has taken the place of the image of its data or metadata.
    pub image_replaced: bool,
    /// A Filesystem claim of this volume that is bound to a hostPath PV.
    pub host_path_claim: Option<String>,
    /// Whether the pod that holds this volume alone is being deleted.
    pub anchor_terminating: bool,
    /// While staged: what is in the way on this node.
    pub conflict: Option<Conflict>,
    /// While staged: why the peer's port is unreachable.
    pub unreachable: Option<String>,
}

/// A configuration that was given to the kernel.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Applied {
    /// The configuration.
    pub config: ResourceConfig,
    /// When it was given last.
    pub at: Timestamp,
}

/// A step that failed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Failure {
    /// Why, as a clause.
    pub why: String,
    /// Whether somebody has the device open.
    #[serde(default)]
    pub held_open: bool,
    /// Whether a command did not end within its deadline.
    #[serde(default)]
    pub timed_out: bool,
}

/// Whether the spec asks for a role of an older epoch than one that was carried out already.
pub fn is_stale(seen: &Observed) -> bool {
    let carried_out = seen.resource.status.as_ref().and_then(|s| s.role_epoch);
    carried_out.is_some_and(|epoch| seen.resource.spec.role_epoch < epoch)
}

/// What another DRBDResource of this node takes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Claimed {
    /// Its `namespace/name`.
    pub owner: String,
    /// Its ports; minor numbers follow from them.
    pub ports: Vec<i32>,
    /// Its PVCs as `namespace/name`.
    pub claims: Vec<String>,
}
