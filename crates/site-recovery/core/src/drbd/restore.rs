//! The restore of one VM's disks, as the annotations of its DRBDResources record it.
//!
//! The hub, placement and the agent advance one record, each with the resourceVersion that it read. Once the hub has
//! ordered the writing, the site finishes without it.

use farshore_common::meta;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use farshore_site_recovery_api::{DRBDResource, names};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// On the DRBDResource of the site that holds the point: JSON of a [`Restore`].
pub const ANNOTATION: &str = "siterecovery.trilio.io/restore";
/// On both DRBDResources: the point that is being written. It outlasts a [`Restore`] that is replaced or abandoned.
pub const MARK: &str = "siterecovery.trilio.io/half-restored";
/// Label of the clones and their pod: the UID of the DRBDResource.
pub const CLONE_FOR: &str = "siterecovery.trilio.io/clone-for";

/// Whether the disks may be a mix of two states. No VM starts on them.
pub fn is_half_restored(resource: &DRBDResource) -> bool {
    meta::entry(&resource.metadata.annotations, MARK).is_some()
}

/// The patch that sets or removes [`MARK`].
pub fn mark(resource: &DRBDResource, point: Option<&str>) -> Value {
    json!({"metadata": {"resourceVersion": resource.metadata.resource_version, "annotations": {MARK: point}}})
}

/// The patch by which the standby's mark follows the primary's. A standby that has missed the last writes keeps it.
pub(crate) fn follow_mark(
    primary: &DRBDResource,
    standby: &DRBDResource,
    in_sync: bool,
    now: Timestamp,
) -> Option<Value> {
    let point = meta::entry(&primary.metadata.annotations, MARK);
    let is_due = match (point, is_half_restored(standby)) {
        (Some(_), false) => true,
        // A restore marks the standby first.
        (None, true) => in_sync && Restore::active(primary, now).is_none(),
        _ => false,
    };
    is_due.then(|| mark(standby, point))
}

/// How far a restore is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Phase {
    /// Set by the hub: placement clones the snapshots, and attaches them.
    Cloning,
    /// Set by the agent: it can read the clones.
    Cloned,
    /// Set by the hub: the agent writes the blocks that differ.
    Writing,
    /// Set by the agent: the disks hold the point.
    Written,
    /// Set by placement: the clones are deleted.
    Done,
}

/// One disk to restore.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Disk {
    /// Its present index.
    pub index: i32,
    /// The claim that is overwritten. Release 0.2.0 did not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<Target>,
    /// The volume as the point has it.
    pub volume: DRBDVolumeSpec,
    /// The VolumeSnapshot.
    pub snapshot: String,
    /// The size of its clone.
    pub claim_bytes: i64,
    /// Up to here the device equals the clone, and is flushed.
    pub offset: i64,
}

impl Disk {
    /// Whether its index still leads to the claim for which it was ordered. An added disk reuses a removed one's index.
    fn has_target(&self, resource: &DRBDResource) -> bool {
        let mut all = resource.spec.all_volumes();
        let Some(volume) = all.find(|it| it.index == self.index) else {
            return false;
        };
        match &self.target {
            Some(target) => *target == Target::behind(resource, volume),
            None => volume.pvc_name == self.volume.pvc_name,
        }
    }
}

/// The backing claim of a disk.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Target {
    claim: String,
    uid: Option<String>,
}

impl Target {
    /// The claim that DRBD has attached for a volume.
    pub(crate) fn behind(resource: &DRBDResource, volume: &DRBDVolumeSpec) -> Self {
        let status = resource.status.as_ref();
        Self {
            claim: volume.pvc_name.clone(),
            uid: status.and_then(|it| it.backing_uids.get(&volume.pvc_name).cloned()),
        }
    }
}

/// The restore of one VM.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Restore {
    /// UID of the FailoverRequest.
    pub request: String,
    /// Name of the point.
    pub point: String,
    /// How far it is.
    pub phase: Phase,
    /// When the site removes the clones, unless the writing has begun.
    pub until: Timestamp,
    /// The disks.
    pub disks: Vec<Disk>,
    /// Why placement cannot attach the clones.
    pub clone_error: Option<String>,
    /// Why the agent cannot read or write.
    pub agent_error: Option<String>,
}

impl Restore {
    /// The last restore of a resource.
    pub fn of(resource: &DRBDResource) -> Option<Self> {
        serde_json::from_str(meta::entry(&resource.metadata.annotations, ANNOTATION)?).ok()
    }

    /// Whether one of its disks was removed or replaced before it was written. It then writes nothing more.
    pub(crate) fn has_lost_a_disk(&self, resource: &DRBDResource) -> bool {
        self.phase < Phase::Written && !self.disks.iter().all(|it| it.has_target(resource))
    }

    /// The last restore, while it needs its clones. The agent writes for no other.
    pub fn active(resource: &DRBDResource, now: Timestamp) -> Option<Self> {
        let restore = Self::of(resource).filter(|it| !it.has_lost_a_disk(resource))?;
        let goes_on = match restore.phase {
            Phase::Cloning | Phase::Cloned => now < restore.until,
            // Without the mark, or on the other site, a VM may have started.
            Phase::Writing => is_half_restored(resource) && resource.spec.role == Role::Primary,
            Phase::Written | Phase::Done => false,
        };
        (goes_on && resource.metadata.deletion_timestamp.is_none()).then_some(restore)
    }

    /// The patch that stores it. The mark is set and removed in the same write as the phase that calls for it.
    pub fn patch(&self, resource: &DRBDResource) -> Value {
        let mut patch = match self.phase {
            Phase::Writing => mark(resource, Some(&self.point)),
            Phase::Written => mark(resource, None),
            _ => json!({"metadata": {"resourceVersion": resource.metadata.resource_version}}),
        };
        patch["metadata"]["annotations"][ANNOTATION] = json!(self).to_string().into();
        patch
    }

    /// Name of the pod that attaches the clones.
    pub fn pod(&self, resource: &DRBDResource) -> String {
        let hash = names::hash_of_resource(meta::name(&resource.metadata));
        format!("drbd-restore-{hash}-{}", names::test_mark(&self.request))
    }

    /// Name of a disk's clone.
    pub fn claim(&self, resource: &DRBDResource, disk: &Disk) -> String {
        format!("{}-{}", self.pod(resource), disk.index)
    }
}
