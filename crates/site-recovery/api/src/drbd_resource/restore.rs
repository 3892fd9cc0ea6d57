//! A DRBDResource's `spec.restore`: the restore of one VM's disks from a recovery point.
//!
//! The zone manager writes the request and its [`Order`]. Placement writes `placement`, and the node agent writes `agent`. Once
//! the order is given, the site finishes without the hub. No disk is written: clones of the point take the disks' place.
//!
//! The progress is in the spec, because [`MARK`] has to change in the same write, which a write of the status cannot do.

use farshore_common::merge_patch::difference;
use farshore_common::meta;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::drbd::Role;
use crate::drbd_resource::DRBDVolumeSpec;
use crate::{DRBDResource, names};

/// On a DRBDResource: the point that only some of its disks may hold.
pub const MARK: &str = "siterecovery.trilio.io/half-restored";
/// Label of the clones and their pod: the UID of the DRBDResource.
pub const CLONE_FOR: &str = "siterecovery.trilio.io/clone-for";

/// Whether the disks may be a mix of two states. No VM starts on them.
pub fn is_half_restored(resource: &DRBDResource) -> bool {
    meta::entry(&resource.metadata.annotations, MARK).is_some()
}

/// The restore of one VM.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Restore {
    /// UID of the FailoverRequest.
    pub request: String,
    /// Name of the point's group.
    pub group: String,
    /// Name of the point.
    pub point: String,
    /// When the site removes the clones, unless it has the order.
    #[schemars(with = "Time")]
    pub until: Timestamp,
    /// The disks. A VM that keeps its data has none.
    pub disks: Vec<Disk>,
    /// The order to replace the disks, once it is given. It is void if placement has withdrawn the restore.
    pub order: Option<Order>,
    /// Placement's progress.
    #[serde(default)]
    pub placement: PlacementProgress,
    /// The node agent's progress.
    #[serde(default)]
    pub agent: AgentProgress,
}

/// One disk to restore.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Disk {
    /// Its present index.
    pub index: i32,
    /// The backing claim that gets the clone.
    pub claim: String,
    /// The UID that this claim had before the restore.
    #[serde(rename = "claimUID")]
    pub claim_uid: Option<String>,
    /// The volume as the point has it.
    pub volume: DRBDVolumeSpec,
}

/// The hub's order to replace the disks. The VM has stopped, and this side is Primary.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Order {
    /// The role epoch in which it holds. In a later one, the VM may have run elsewhere.
    pub epoch: i64,
    /// Whether the replaced disks are kept as the undo point.
    pub keeps_disks: bool,
    /// How many disks the request replaces, in all VMs.
    #[schemars(with = "i32", range(min = 0))]
    pub all_disks: usize,
    /// Whether those are no complete state of the group.
    pub is_partial: bool,
    /// Whether the disks were half restored before.
    pub was_half_restored: bool,
}

/// What placement has done.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PlacementProgress {
    /// The last phase that it has reached.
    pub phase: Option<Phase>,
    /// The clones, in the order of the disks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clones: Vec<ClonedDisk>,
    /// What holds it up.
    pub delay: Option<Delay>,
    /// Whether it has ended the restore, because it could replace no disk.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub withdrawn: bool,
}

/// The clone of one disk.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClonedDisk {
    /// The size that placement has asked for.
    pub bytes: i64,
    /// Its PersistentVolume, once that is checked.
    pub volume: Option<String>,
    /// A larger size that the owner has asked of the old claim during the swap. The new claim gets it afterwards.
    pub enlarged_to: Option<i64>,
}

/// Why placement has not finished its part, as a clause.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Delay {
    /// The storage or another controller is at work.
    Waiting(String),
    /// A request has failed, and is repeated.
    Error(String),
    /// Waiting would not help.
    Failed(String),
}

/// What the node agent has done.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AgentProgress {
    /// The last phase that it has reached.
    pub phase: Option<Phase>,
    /// The PersistentVolumes of the clones that it has read. If placement replaces them, the agent reads the new ones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub read: Vec<String>,
    /// When the agent that read them had found the resource. It changes when the agent or its node restarts.
    #[schemars(with = "Option<Time>")]
    pub since: Option<Timestamp>,
    /// What holds it up.
    pub error: Option<String>,
}

/// How far a restore is.
#[derive(
    JsonSchema, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize,
)]
pub enum Phase {
    /// Placement clones the point, and attaches the clones to the node.
    Cloning,
    /// The agent has read the clones, and DRBD could use them.
    Readable,
    /// Placement has detached the clones again, and the cluster would let them replace the disks.
    Cloned,
    /// After the order, the agent has taken DRBD down, and its metadata calls for a full resync.
    Detached,
    /// Placement has bound the backing claims to the clones.
    Swapped,
    /// Placement has cleaned up.
    Resyncing,
    /// The agent has seen the replicas in sync.
    Done,
}

impl Disk {
    /// A disk of the point that is to replace a present one.
    pub fn new(resource: &DRBDResource, present: &DRBDVolumeSpec, then: &DRBDVolumeSpec) -> Self {
        Self {
            index: present.index,
            claim: present.pvc_name.clone(),
            claim_uid: resource.backing_uid(&present.pvc_name).cloned(),
            volume: then.clone(),
        }
    }

    /// The volume that it replaces. An added disk reuses a removed one's index, so the claim is compared too.
    pub fn present<'a>(&self, resource: &'a DRBDResource) -> Option<&'a DRBDVolumeSpec> {
        let mut all = resource.spec.all_volumes();
        all.find(|it| it.index == self.index && it.pvc_name == self.claim)
    }

    fn has_its_claim(&self, resource: &DRBDResource) -> bool {
        self.present(resource).is_some()
            && self.claim_uid.as_ref() == resource.backing_uid(&self.claim)
    }
}

impl Restore {
    /// A restore that has yet to clone these disks.
    pub fn new(
        request: &str,
        group: &str,
        point: &str,
        disks: Vec<Disk>,
        until: Timestamp,
    ) -> Self {
        Self {
            request: request.into(),
            group: group.into(),
            point: point.into(),
            until,
            disks,
            order: None,
            placement: PlacementProgress::default(),
            agent: AgentProgress::default(),
        }
    }

    /// The last restore of a resource.
    pub fn of(resource: &DRBDResource) -> Option<Self> {
        resource.spec.restore.as_deref().cloned()
    }

    /// How far placement and the agent have come together.
    pub fn phase(&self) -> Phase {
        if self.disks.is_empty() {
            return Phase::Done;
        }
        let has_read = self.agent.phase.is_some() && self.agent.read == self.clone_volumes();
        let reached = self.placement.phase.max(self.agent.phase);
        match reached {
            Some(phase) if phase >= Phase::Detached || has_read => phase,
            _ => Phase::Cloning,
        }
    }

    /// Records a phase in the part of the process that reaches it. `Cloning` takes placement's `Cloned` back.
    pub fn reach(&mut self, phase: Phase) {
        match phase {
            Phase::Cloning => self.placement.phase = None,
            Phase::Cloned | Phase::Swapped | Phase::Resyncing => self.placement.phase = Some(phase),
            Phase::Readable => {
                (self.agent.phase, self.agent.read) = (Some(phase), self.clone_volumes())
            }
            Phase::Detached | Phase::Done => self.agent.phase = Some(phase),
        }
    }

    /// The order, unless placement has withdrawn the restore.
    pub fn order(&self) -> Option<&Order> {
        if self.placement.withdrawn {
            return None;
        }
        self.order.as_ref()
    }

    /// Each disk with its clone, which is blank until placement has asked for it.
    pub fn clones(&self) -> impl Iterator<Item = (&Disk, &ClonedDisk)> {
        static BLANK: ClonedDisk = ClonedDisk {
            bytes: 0,
            volume: None,
            enlarged_to: None,
        };
        let clones = self
            .placement
            .clones
            .iter()
            .chain(std::iter::repeat(&BLANK));
        self.disks.iter().zip(clones)
    }

    /// The same, for placement to change.
    pub fn clones_mut(&mut self) -> impl Iterator<Item = (&Disk, &mut ClonedDisk)> {
        let clones = &mut self.placement.clones;
        clones.resize_with(self.disks.len(), ClonedDisk::default);
        self.disks.iter().zip(clones)
    }

    /// The PersistentVolumes of the clones that placement has checked.
    pub fn clone_volumes(&self) -> Vec<String> {
        self.clones()
            .filter_map(|(_, clone)| clone.volume.clone())
            .collect()
    }

    /// Whether one of its disks was removed or replaced before DRBD went down. It then replaces none.
    pub fn has_lost_a_disk(&self, resource: &DRBDResource) -> bool {
        self.phase() < Phase::Detached && !self.disks.iter().all(|it| it.has_its_claim(resource))
    }

    /// The last restore, while it has yet to replace the disks and still may.
    pub fn active(resource: &DRBDResource, now: Timestamp) -> Option<Self> {
        let restore = Self::of(resource).filter(|it| !it.has_lost_a_disk(resource))?;
        let spec = &resource.spec;
        let goes_on = match restore.order() {
            _ if restore.phase() >= Phase::Detached => {
                restore.phase() == Phase::Detached && !restore.is_withdrawn()
            }
            // Without the mark, or on the other site, the VM may have started.
            Some(order) => {
                is_half_restored(resource)
                    && (spec.role, spec.role_epoch) == (Role::Primary, order.epoch)
            }
            None => now < restore.until,
        };
        (goes_on && resource.metadata.deletion_timestamp.is_none()).then_some(restore)
    }

    /// Whether the agent has to take DRBD down. A disk that has outgrown its clone gets a larger one first.
    pub fn is_due(&self, resource: &DRBDResource) -> bool {
        let fits = |(disk, clone): (&Disk, &ClonedDisk)| {
            let present = disk.present(resource);
            present.is_some_and(|it| it.size_bytes <= clone.bytes)
        };
        self.phase() == Phase::Cloned && self.order().is_some() && self.clones().all(fits)
    }

    /// Whether placement has checked a clone for every disk.
    pub fn has_clones(&self) -> bool {
        self.clones().all(|(_, clone)| clone.volume.is_some())
    }

    /// The record to store before unused clones are deleted, so that nothing counts on them any more.
    pub fn without_clones(&self) -> Option<Self> {
        if self.phase() >= Phase::Detached || self.clone_volumes().is_empty() {
            return None;
        }
        let mut next = self.clone();
        next.clones_mut().for_each(|(_, clone)| clone.volume = None);
        (next.placement.phase, next.placement.delay) = (None, None);
        Some(next)
    }

    /// Whether the disks have the [`MARK`] only because of this restore.
    pub fn has_set_the_mark(&self) -> bool {
        self.phase() < Phase::Swapped && self.order().is_some_and(|it| !it.was_half_restored)
    }

    /// The patch that stores what has changed. The mark is set and removed in the same write as what calls for it.
    pub fn patch(&self, resource: &DRBDResource) -> Value {
        let stored = resource.spec.restore.as_deref();
        let mut patch = patch(resource, Some(self));
        let mut mark = |value| patch["metadata"]["annotations"][MARK] = value;
        let is_withdrawal = self.is_withdrawn() && stored.is_some_and(Self::has_set_the_mark);
        if self.phase() == Phase::Swapped || is_withdrawal {
            mark(Value::Null);
        } else if self.order().is_some() && stored.is_none_or(|it| it.order().is_none()) {
            mark(json!(self.point));
        }
        patch
    }

    /// Whether the hub or placement has ended it while no disk was replaced. Placement then removes its clones. A full resync
    /// does the old disks no harm.
    pub fn is_withdrawn(&self) -> bool {
        self.placement.withdrawn || self.order.is_none() && self.until == Timestamp::UNIX_EPOCH
    }

    /// The patch by which the hub withdraws it.
    pub fn withdrawal(&self, resource: &DRBDResource) -> Value {
        let withdrawn = Self {
            order: None,
            until: Timestamp::UNIX_EPOCH,
            ..self.clone()
        };
        withdrawn.patch(resource)
    }

    /// The patch by which placement removes an abandoned restore, once its clones are gone.
    pub fn removal(&self, resource: &DRBDResource) -> Value {
        let mut patch = patch(resource, None);
        if self.has_set_the_mark() && self.phase() < Phase::Detached {
            patch["metadata"]["annotations"][MARK] = Value::Null;
        }
        patch
    }

    /// Name of the pod that attaches the clones. Like them, it is in the namespace of the points.
    pub fn pod(&self, resource: &DRBDResource) -> String {
        let hash = names::hash_of_resource(meta::name(&resource.metadata));
        format!("drbd-restore-{hash}-{}", names::test_mark(&self.request))
    }

    /// Name of a disk's clone.
    pub fn claim(&self, resource: &DRBDResource, disk: &Disk) -> String {
        format!("{}-{}", self.pod(resource), disk.index)
    }
}

fn patch(resource: &DRBDResource, next: Option<&Restore>) -> Value {
    let mut patch = json!({"metadata": {"resourceVersion": resource.metadata.resource_version}});
    if let Some(change) = difference(&json!(resource.spec.restore), &json!(next)) {
        patch["spec"]["restore"] = change;
    }
    patch
}
