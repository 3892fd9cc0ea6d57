//! The restore of one VM's disks, as the annotations of its DRBDResource record it.
//!
//! The hub, placement and the agent advance one record, each with the resourceVersion that it read. Once the hub has
//! given its [`Order`], the site finishes without it. No disk is written: clones of the point take the disks' place.

use farshore_common::meta;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use farshore_site_recovery_api::{DRBDResource, names};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// On the DRBDResource of the site that holds the point: JSON of a [`Restore`].
pub const ANNOTATION: &str = "siterecovery.trilio.io/restore";
/// On a DRBDResource: the point that only some of its disks may hold.
pub const MARK: &str = "siterecovery.trilio.io/half-restored";
/// Label of the clones and their pod: the UID of the DRBDResource.
pub const CLONE_FOR: &str = "siterecovery.trilio.io/clone-for";
/// Reason of a DRBDResource's conditions while its disks are being replaced.
pub const RESTORING: &str = "Restoring";

/// Condition of a ProtectionRequest, only while it is True: a failover would bring back the data that a restore has replaced.
pub const STANDBY_PREDATES_RESTORE: &str = "StandbyPredatesRestore";

/// Whether the disks may be a mix of two states. No VM starts on them.
pub fn is_half_restored(resource: &DRBDResource) -> bool {
    meta::entry(&resource.metadata.annotations, MARK).is_some()
}

/// Whether the backing claims are being recreated, while DRBD is down.
pub fn is_detached(resource: &DRBDResource) -> bool {
    Restore::of(resource).is_some_and(|it| it.phase == Phase::Detached)
}

/// Whether this backing claim is one of them.
pub(crate) fn replaces(resource: &DRBDResource, claim: &str) -> bool {
    let restore = Restore::of(resource).filter(|it| it.phase == Phase::Detached);
    restore.is_some_and(|it| it.disks.iter().any(|disk| disk.backing_claim() == claim))
}

/// Whether the peer has yet to get the restored data. Strict mode is off meanwhile, or the VM would wait for the resync.
pub(crate) fn awaits_resync(resource: &DRBDResource) -> bool {
    Restore::of(resource)
        .is_some_and(|it| it.order.is_some() && (Phase::Detached..Phase::Done).contains(&it.phase))
}

/// Name of the point that keeps the disks which a request replaces. It differs from the name under which release 0.2.0 may
/// have taken snapshots for the same request.
pub(crate) fn undo_point(request: &str) -> String {
    let mark = names::test_mark(&format!("{request}/disks"));
    format!("before-restore-{mark}")
}

fn annotate(resource: &DRBDResource, annotations: &Value) -> Value {
    json!({"metadata": {"resourceVersion": resource.metadata.resource_version, "annotations": annotations}})
}

/// The patch by which the standby's mark follows the primary's. Only release 0.2.0 replicated a half-written disk.
pub(crate) fn follow_mark(
    primary: &DRBDResource,
    standby: &DRBDResource,
    in_sync: bool,
    now: Timestamp,
) -> Option<Value> {
    let point = meta::entry(&primary.metadata.annotations, MARK);
    let is_due = match (point, is_half_restored(standby)) {
        (Some(_), false) => !Restore::of(primary).is_some_and(|it| it.has_set_the_mark()),
        (None, true) => in_sync && Restore::active(primary, now).is_none(),
        _ => false,
    };
    is_due.then(|| annotate(standby, &json!({MARK: point})))
}

/// How far a restore is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Phase {
    /// Set by the hub: placement clones the point, and attaches the clones to the node.
    Cloning,
    /// Set by the agent: it has read the clones, and DRBD could use them.
    Readable,
    /// Set by placement: the clones are detached again, and the cluster would let them replace the disks.
    Cloned,
    /// Set by the agent after the order: DRBD is down, and its metadata calls for a full resync.
    Detached,
    /// Set by placement: the backing claims are bound to the clones.
    Swapped,
    /// Set by placement: it has cleaned up.
    Resyncing,
    /// Set by the agent: the replicas are in sync.
    Done,
}

/// One disk to restore.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Disk {
    /// Its present index.
    pub index: i32,
    /// The claim that gets the clone. Release 0.2.0 did not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    target: Option<Target>,
    /// The volume as the point has it.
    pub volume: DRBDVolumeSpec,
    /// The size that placement has asked of the clone.
    #[serde(default)]
    pub bytes: i64,
    /// The clone's PersistentVolume, once that is checked.
    pub clone_volume: Option<String>,
    /// A larger size that the owner has asked of the old claim during the swap. The new claim gets it afterwards.
    pub enlarged_to: Option<i64>,
}

impl Disk {
    /// A disk of the point that is to replace a present one.
    pub fn new(resource: &DRBDResource, present: &DRBDVolumeSpec, then: &DRBDVolumeSpec) -> Self {
        Self {
            index: present.index,
            target: Some(Target::behind(resource, present)),
            volume: then.clone(),
            bytes: 0,
            clone_volume: None,
            enlarged_to: None,
        }
    }

    /// Name of the claim that gets the clone.
    pub fn backing_claim(&self) -> &str {
        let target = self.target.as_ref();
        target.map_or(&self.volume.pvc_name, |it| &it.claim)
    }

    /// The volume that it replaces. An added disk reuses a removed one's index, so the claim is compared too.
    pub fn present<'a>(&self, resource: &'a DRBDResource) -> Option<&'a DRBDVolumeSpec> {
        let mut all = resource.spec.all_volumes();
        all.find(|it| it.index == self.index && it.pvc_name == self.backing_claim())
    }

    /// The UID that the backing claim had before the restore, if that is known.
    pub(crate) fn original_uid(&self) -> Option<&str> {
        self.target.as_ref()?.uid.as_deref()
    }

    fn has_target(&self, resource: &DRBDResource) -> bool {
        self.present(resource).is_some_and(|volume| {
            let target = self.target.as_ref();
            target.is_none_or(|it| *it == Target::behind(resource, volume))
        })
    }
}

/// The backing claim of a disk.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Target {
    claim: String,
    uid: Option<String>,
}

impl Target {
    fn behind(resource: &DRBDResource, volume: &DRBDVolumeSpec) -> Self {
        let status = resource.status.as_ref();
        Self {
            claim: volume.pvc_name.clone(),
            uid: status.and_then(|it| it.backing_uids.get(&volume.pvc_name).cloned()),
        }
    }
}

/// The hub's order to replace the disks. The VM has stopped, and this side is Primary.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Order {
    /// The role epoch in which it holds. In a later one, the VM may have run elsewhere.
    pub epoch: i64,
    /// Whether the replaced disks are kept as the undo point.
    pub keeps_disks: bool,
    /// How many disks the request replaces, in all VMs.
    pub all_disks: usize,
    /// Whether those are no complete state of the group.
    pub is_partial: bool,
    /// Whether the disks had the [`MARK`] before.
    pub was_half_restored: bool,
}

/// Why placement has not finished its part, as a clause.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Delay {
    /// The storage or another controller is at work.
    Waiting(String),
    /// A request has failed, and is repeated.
    Error(String),
    /// Waiting would not help.
    Failed(String),
}

/// The restore of one VM.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Restore {
    /// UID of the FailoverRequest.
    pub request: String,
    /// Name of the point's group. In a record of release 0.2.0, it is empty until placement has found it.
    pub group: String,
    /// Name of the point.
    pub point: String,
    /// How far it is.
    pub phase: Phase,
    /// When the site removes the clones, unless it has the order.
    pub until: Timestamp,
    /// The disks. A VM that keeps its data has none.
    pub disks: Vec<Disk>,
    /// The order, once it is given.
    pub order: Option<Order>,
    /// When the agent that read the clones had found the resource. It changes when the agent or its node restarts.
    pub agent_since: Option<Timestamp>,
    /// What holds placement up.
    pub delay: Option<Delay>,
    /// What holds the agent up.
    pub agent_error: Option<String>,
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
            phase: if disks.is_empty() {
                Phase::Done
            } else {
                Phase::Cloning
            },
            until,
            disks,
            order: None,
            agent_since: None,
            delay: None,
            agent_error: None,
        }
    }

    /// The last restore of a resource.
    pub fn of(resource: &DRBDResource) -> Option<Self> {
        let text = meta::entry(&resource.metadata.annotations, ANNOTATION)?;
        let parsed = serde_json::from_str(text).ok();
        parsed.or_else(|| Self::from_release_0_2(text, resource))
    }

    /// That release wrote the point's blocks over the disks. An unfinished restore begins again, and replaces them.
    fn from_release_0_2(text: &str, resource: &DRBDResource) -> Option<Self> {
        #[derive(Deserialize)]
        struct Stored {
            request: String,
            point: String,
            phase: String,
            until: Timestamp,
            disks: Vec<Disk>,
        }
        let old: Stored = serde_json::from_str(text).ok()?;
        Some(Self {
            phase: match old.phase.as_str() {
                "Cloning" | "Cloned" | "Writing" => Phase::Cloning,
                "Written" => Phase::Swapped,
                "Done" => Phase::Done,
                _ => return None,
            },
            order: (old.phase == "Writing").then(|| Order {
                epoch: resource.spec.role_epoch,
                all_disks: old.disks.len(),
                was_half_restored: true,
                ..Order::default()
            }),
            ..Self::new(&old.request, "", &old.point, old.disks, old.until)
        })
    }

    /// Whether one of its disks was removed or replaced before DRBD went down. It then replaces none.
    pub(crate) fn has_lost_a_disk(&self, resource: &DRBDResource) -> bool {
        self.phase < Phase::Detached && !self.disks.iter().all(|it| it.has_target(resource))
    }

    /// The last restore, while it has yet to replace the disks and still may.
    pub fn active(resource: &DRBDResource, now: Timestamp) -> Option<Self> {
        let restore = Self::of(resource).filter(|it| !it.has_lost_a_disk(resource))?;
        let spec = &resource.spec;
        let goes_on = match &restore.order {
            _ if restore.phase >= Phase::Detached => {
                restore.phase == Phase::Detached && !restore.is_withdrawn()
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
        let fits = |disk: &Disk| {
            let present = disk.present(resource);
            present.is_some_and(|it| it.size_bytes <= disk.bytes)
        };
        self.phase == Phase::Cloned && self.order.is_some() && self.disks.iter().all(fits)
    }

    /// Whether placement has checked a clone for every disk.
    pub fn has_clones(&self) -> bool {
        self.disks.iter().all(|it| it.clone_volume.is_some())
    }

    /// The record to store before unused clones are deleted, so that nothing counts on them any more.
    pub fn without_clones(&self) -> Option<Self> {
        if self.phase >= Phase::Detached || self.disks.iter().all(|it| it.clone_volume.is_none()) {
            return None;
        }
        let mut next = self.clone();
        next.disks.iter_mut().for_each(|it| it.clone_volume = None);
        (next.phase, next.delay) = (Phase::Cloning, None);
        Some(next)
    }

    fn has_set_the_mark(&self) -> bool {
        let order = self.order.as_ref();
        self.phase < Phase::Swapped && order.is_some_and(|it| !it.was_half_restored)
    }

    /// The patch that stores it. The mark is set and removed in the same write as what calls for it.
    pub fn patch(&self, resource: &DRBDResource) -> Value {
        let mut annotations = json!({ANNOTATION: json!(self).to_string()});
        if self.phase == Phase::Swapped {
            annotations[MARK] = Value::Null;
        } else if self.order.is_some() && Self::of(resource).is_none_or(|it| it.order.is_none()) {
            annotations[MARK] = json!(self.point);
        }
        annotate(resource, &annotations)
    }

    /// Whether it has had its [`Self::withdrawal`].
    pub(crate) fn is_withdrawn(&self) -> bool {
        self.order.is_none() && self.until == Timestamp::UNIX_EPOCH
    }

    /// The patch that ends it while no disk is replaced. Placement then removes its clones. A full resync does the old disks no harm.
    pub fn withdrawal(&self, resource: &DRBDResource) -> Value {
        let withdrawn = Self {
            order: None,
            until: Timestamp::UNIX_EPOCH,
            ..self.clone()
        };
        let mut annotations = json!({ANNOTATION: json!(withdrawn).to_string()});
        if self.has_set_the_mark() {
            annotations[MARK] = Value::Null;
        }
        annotate(resource, &annotations)
    }

    /// The patch that removes an abandoned restore, once its clones are gone.
    pub fn removal(&self, resource: &DRBDResource) -> Value {
        let mut annotations = json!({ANNOTATION: null});
        if self.has_set_the_mark() && self.phase < Phase::Detached {
            annotations[MARK] = Value::Null;
        }
        annotate(resource, &annotations)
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
