//! Protecting one VM: from a ProtectionRequest to a replicated VM with a standby copy, and back.
//!
//! Each activity has a folder: `protect`, `disk_edit`, `replace_node` and `unprotect`. Between them, `settled` keeps the
//! pair in line, and `standby` the other site. All build on `pair` (DRBD and storage) and `manifest` (the VM).
//!
//! The VM is stopped last (`protect::staging`), and runs again if a later step fails (`protect::rollback`).
//!
//! Order of a protection: Pending → Validating → CreatingDRBD → Syncing → Protected. Each
//! phase is written before anything is done in it, and what must not be lost (ports, role epoch) is
//! decided in one reconcile and used in the next: the process may be killed between any two writes.
//!
//! The status of a decision speaks only of what was observed, so `act` writes it first and carries
//! out the steps after it.

mod adopt;
mod context;
mod desired;
mod disk_edit;
mod downtime;
pub mod manifest;
pub mod pair;
pub mod policy;
pub mod protect;
pub mod replace_node;
pub mod restored;
pub mod roles;
pub mod settled;
mod side;
mod standby;
#[cfg(test)]
mod tests;
mod two_instances;
pub mod unprotect;

use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) use adopt::ONE_TIME;
use context::RequestContext;
pub use desired::Basis;
pub use disk_edit::leave::removed_originals;
use farshore_common::conditions::{self, Truth};
use farshore_common::progress::Progress;
use farshore_common::{Note, Seen, meta};
use farshore_site_recovery_api::conditions::{request as condition, zone as zone_condition};
use farshore_site_recovery_api::drbd::ConnectionState;
use farshore_site_recovery_api::drbd_volume::DRBDVolumeStatus;
use farshore_site_recovery_api::meta::finalizers;
use farshore_site_recovery_api::protection_request::{ProtectionPhase, ProtectionRequestStatus};
use farshore_site_recovery_api::replication_policy::NetworkMapping;
use farshore_site_recovery_api::{
    DRBDReplicationPolicy, DRBDResource, DRBDVolume, ProtectionRequest, ProtectionZone,
};
use jiff::Timestamp;
pub use pair::backing::STATE_LABEL;
pub use pair::disk_labels;
use serde::{Deserialize, Serialize};
use serde_json::Value;
pub use side::{ClaimUser, DryRun, Found, Namespace, Revision, Side, Site, not_read};
pub use unprotect::source_first::needs_only_source;

use crate::activity::Lock;
use crate::drbd::budget::Budget;
use crate::drbd::sync;
use crate::ignored;
use crate::needs::Need;
use crate::surroundings::Checks;

/// A condition that is True while the node in `NodeLost` is the standby's, and absent otherwise.
pub const STANDBY_NODE_LOST: &str = "StandbyNodeLost";
/// What every VM loses while it is protected. Admission and the CLI warn of it beforehand.
pub const SIDE_EFFECTS: [&str; 3] = [
    "a VirtualMachineSnapshot cannot be restored over a protected VM, and lacks its TPM and EFI state",
    "a protected VM cannot live-migrate: adding CPU or memory and updating its virt-launcher and QEMU need a restart, and with evictionStrategy LiveMigrate the alert VMCannotBeEvicted fires",
    "a Velero backup of a protected VM is crash-consistent, and lacks its TPM and EFI state",
];
/// Pause while something moves; changes on either cluster are also watched.
pub const MOVING: Duration = Duration::from_secs(5);
/// Pause while something is wrong that only time or a person can change.
pub const WAITING: Duration = Duration::from_secs(15);
/// Pause when nothing is expected to change.
pub const SETTLED: Duration = Duration::from_secs(60);

/// Everything that the decision about one ProtectionRequest needs. What is read only sometimes is [`not_read`] otherwise.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Observed {
    /// The request.
    pub request: ProtectionRequest,
    /// The zone of its namespace.
    pub zone: Option<ProtectionZone>,
    /// UID of that namespace: part of every name.
    pub zone_namespace_uid: String,
    /// The policies of the namespace.
    pub policies: Vec<DRBDReplicationPolicy>,
    /// The other requests of the namespace; read only while ports are chosen.
    pub others: Seen<Others>,
    /// The DRBDVolumes of this request.
    pub drbd_volumes: Vec<DRBDVolume>,
    /// The lock of its group, until the holder has ended.
    pub lock: Seen<Lock>,
    /// Both workload clusters, by name.
    pub sides: BTreeMap<String, Side>,
    /// Why a step of the last attempt failed, if one did.
    pub trouble: Option<String>,
    /// Whether the VM's group has a witness.
    #[serde(default)]
    pub has_witness: bool,
    /// How many other VMs do the work of this one's [`settled::awaited_turn`]; read only while it has one.
    pub others_at_work: Seen<(pair::turn::Work, usize)>,
    /// The governing policy's budget for all syncs.
    #[serde(default)]
    pub sync_budget: Option<Budget>,
    /// Whether the request's namespace or CRD is being deleted; read only while the request is.
    pub swept: Seen<bool>,
    /// The bytes that each disk of other VMs has to sync in the same direction; read only while a move is requested.
    pub other_syncs: Seen<Vec<i64>>,
    /// The name of its group; read only when the source has no VM.
    pub group: Seen<String>,
    /// Whether a group with a rule lists it; read only while the request is being deleted. The rule recognizes its member by
    /// the request, so that must stay until the rule has removed the member.
    #[serde(default)]
    pub is_listed_by_rule: bool,
    /// The other requests that are being deleted; counted only while this one is.
    #[serde(skip)]
    pub removals: unprotect::turn::Queue,
    /// What was last found of the VM's surroundings on the standby site.
    #[serde(skip)]
    pub checks: Checks,
}

/// What a request must know of the others in its namespace.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Others {
    /// Those for the same VM.
    pub rivals: Vec<ProtectionRequest>,
    /// The ports of all, each with `namespace/name` of its DRBDResource.
    pub ports: Vec<(String, i32)>,
    /// The VMs of those that are in the phase `CreatingDRBD`.
    pub starting: Vec<farshore_site_recovery_api::VmRef>,
}

impl Observed {
    /// The policy that governs the request.
    pub fn policy(&self) -> Option<&DRBDReplicationPolicy> {
        policy::governing(&self.policies, self.zone.as_ref()?, &self.request)
    }

    /// Whether that policy asks for strict mode.
    fn is_strict(&self) -> bool {
        self.policy().is_some_and(|policy| policy.spec.strict)
    }

    /// Its names of the networks on each cluster.
    pub fn network_mappings(&self) -> &[NetworkMapping] {
        self.policy()
            .map_or(&[], |policy| &policy.spec.network_mappings)
    }

    /// Its schedule of online verification.
    fn verify_schedule(&self) -> Option<&str> {
        self.policy()?.spec.verify_schedule.as_deref()
    }
}

/// Whether all that can be copied is: also what leads to the VM, and the owner's labels and annotations.
pub fn copies_all(request: &ProtectionRequest) -> bool {
    request.spec.copy_dependencies && request.spec.copy_networking != Some(false)
}

/// One write. VMs and DRBDResources are those of the request's VM.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Step {
    /// Puts the finalizer on the request.
    AddFinalizer,
    /// Lets the request go.
    RemoveFinalizer,
    /// Sets `replace-node` on the request.
    RequestMove {
        /// The annotation's value.
        value: String,
    },
    /// Removes a user's annotation from the request, because it was carried out or does not apply.
    Forget {
        /// The annotation.
        annotation: &'static str,
    },
    /// Gives up the DRBDResource, the anchor pod and the disks on a node that will not come back. Its agent cannot let
    /// go of them.
    Abandon {
        /// Where.
        cluster: String,
    },
    /// Removes the finalizer and the frontend PVs of a deleted or moving DRBDResource whose agent is down.
    Release {
        /// Where.
        cluster: String,
    },
    /// Creates the VM's namespace.
    CreateNamespace {
        /// Where.
        cluster: String,
        /// Its labels.
        labels: BTreeMap<String, String>,
    },
    /// Sets labels of the VM's namespace.
    LabelNamespace {
        /// Where.
        cluster: String,
        /// The labels to set.
        labels: BTreeMap<String, String>,
    },
    /// Sets annotations of the VM's namespace.
    AnnotateNamespace {
        /// Where.
        cluster: String,
        /// The annotations to set.
        annotations: BTreeMap<String, String>,
    },
    /// Changes labels of a PVC.
    LabelPvc {
        /// Where.
        cluster: String,
        /// Its name.
        name: String,
        /// A merge patch of its labels.
        labels: Value,
    },
    /// Changes the labels that a backing claim has from its VM or from the other site's claim, and their record.
    PatchClaimMetadata {
        /// Where.
        cluster: String,
        /// Its name.
        name: String,
        /// A merge patch of its metadata, with its UID.
        metadata: Value,
    },
    /// Copies a ControllerRevision of the primary VM for the standby VM, which owns the copy.
    CopyRevision {
        /// Where to.
        cluster: String,
        /// Its name on the other side.
        original: String,
        /// The name of the copy.
        name: String,
    },
    /// Makes sure that both clusters hold the same shared secret; generates it when neither does.
    ShareSecret,
    /// Creates a DRBDVolume on the hub.
    CreateDrbdVolume {
        /// The object.
        volume: Box<DRBDVolume>,
    },
    /// Tells a DRBDVolume the new size of its disk.
    GrowDrbdVolume {
        /// Its name.
        name: String,
        /// In bytes.
        size_bytes: i64,
    },
    /// Deletes the DRBDVolume of a removed disk.
    DeleteDrbdVolume {
        /// Its name.
        name: String,
    },
    /// Deletes the frontend PV of a removed disk, and the anchor pod that it had for itself.
    DetachDisk {
        /// Where.
        cluster: String,
        /// The disk's index.
        index: i32,
    },
    /// Writes the status of a DRBDVolume.
    ReportDrbdVolume {
        /// Its name.
        name: String,
        /// The new status.
        status: DRBDVolumeStatus,
    },
    /// Creates the DRBDResource of one side.
    CreateResource {
        /// Where.
        cluster: String,
        /// The object.
        resource: Box<DRBDResource>,
    },
    /// Changes the DRBDResource of one side, provided that it is as it was read.
    PatchResource {
        /// Where.
        cluster: String,
        /// Its metadata and spec as they shall be.
        desired: Box<DRBDResource>,
        /// What the change rests on.
        basis: Basis,
    },
    /// Deletes the DRBDResource of one side.
    DeleteResource {
        /// Where.
        cluster: String,
    },
    /// Creates the standby VM, halted.
    CreateVm {
        /// Where.
        cluster: String,
        /// The object.
        vm: Value,
    },
    /// Changes a VM, provided that it is as it was read.
    PatchVm {
        /// Where.
        cluster: String,
        /// What for, in words.
        purpose: String,
        /// The VM as it shall be.
        desired: Value,
        /// What the change rests on.
        basis: Basis,
    },
    /// Copies to one side what the VM refers to, from the other.
    CopyNeed {
        /// Where to.
        cluster: String,
        /// The object.
        need: Need,
        /// The cluster and the version that it is copied from: noted on the copy. None where the original is updated.
        origin: Option<String>,
    },
    /// Removes KubeVirt's pending requests to start the standby VM, provided that the VM is as it was read.
    CancelStart {
        /// Where.
        cluster: String,
        /// A merge patch of the status, with resourceVersion.
        patch: Value,
    },
    /// Deletes the standby VM.
    DeleteVm {
        /// Where.
        cluster: String,
    },
    /// Deletes a PVC that the product created on the standby side.
    DeletePvc {
        /// Where.
        cluster: String,
        /// Its name.
        name: String,
    },
    /// Sets the reclaim policy of a PersistentVolume, if that exists.
    SetReclaimPolicy {
        /// Where.
        cluster: String,
        /// Its name.
        volume: String,
        /// `Retain` or `Delete`.
        policy: &'static str,
    },
    /// Deletes the Secret of the peers.
    DeleteSecret {
        /// Where.
        cluster: String,
    },
}

/// What to do about a request.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Decision {
    /// The status, written before the steps.
    pub status: ProtectionRequestStatus,
    /// The writes, in order.
    pub steps: Vec<Step>,
    /// What to tell.
    pub notes: Vec<Note>,
    /// When to look again.
    pub requeue: Option<Duration>,
}

/// Decides about one ProtectionRequest.
pub fn decide(seen: &Observed, now: Timestamp) -> Decision {
    let old = seen.request.status.clone().unwrap_or_default();
    let mut status = old.clone();
    status.observed_generation = seen.request.metadata.generation;
    status.progress = sync_progress(seen, old.progress.as_ref(), now);
    let mut decision = Decision {
        status,
        steps: Vec::new(),
        notes: Vec::new(),
        requeue: Some(MOVING),
    };

    let deleting = seen.request.metadata.deletion_timestamp.is_some();
    if deleting && !has_finalizer(&seen.request) {
        decision.requeue = None;
        return decision;
    }
    if !deleting && !has_finalizer(&seen.request) {
        decision.steps.push(Step::AddFinalizer);
    }
    // Without it, the deletion of a namespace would be taken for the wish to unprotect its VMs.
    if deleting && seen.swept.unknown().is_some() {
        return decision;
    }
    if deleting && seen.swept == Seen::Present(true) && unprotect::can_be_left(seen, &old) {
        // Nobody asked to unprotect this VM. It replicates on, and a request that is created again adopts the pair.
        decision.steps.push(Step::RemoveFinalizer);
    } else if deleting && old.volumes.is_empty() {
        // Nothing was created: ports come first.
        decision.status.phase = Some(ProtectionPhase::Unprotecting);
        conditions::set(
            &mut decision.status.conditions,
            condition::PROTECTED,
            Truth::False,
            "Unprotecting",
            "The request was deleted before anything was created for it.",
            seen.request.metadata.generation,
            now,
        );
        if !seen.is_listed_by_rule {
            decision.steps.push(Step::RemoveFinalizer);
        }
    } else if let Some(phase) = old.phase {
        match RequestContext::new(seen, now) {
            Ok(ctx) if deleting => {
                // A failover that runs is still carried out: left between the sides, the VM would be
                // down on both. And while nothing can be given back, the VM may still have to move.
                if unprotect::has_not_begun(phase) && unprotect::cannot_begin(&ctx).is_some() {
                    in_phase(&ctx, phase, &mut decision);
                }
                unprotect::decide(&ctx, &mut decision);
                two_instances::report(&ctx, &mut decision);
            }
            Ok(ctx) => {
                policy::report(&seen.request, ctx.policy, &mut decision.status, now);
                if !restored::decide(&ctx, &mut decision) {
                    in_phase(&ctx, phase, &mut decision);
                }
                two_instances::report(&ctx, &mut decision);
            }
            Err(wait) => {
                wait.report(&mut decision, phase, seen, now);
                if let Some(ctx) = RequestContext::for_report(seen, now) {
                    two_instances::report(&ctx, &mut decision);
                }
            }
        }
    } else {
        decision.status.phase = Some(ProtectionPhase::Pending);
    }
    standby::recoverable::not_protected(&mut decision);
    let (fields, generation) = (
        ignored::of_request(&seen.request),
        seen.request.metadata.generation,
    );
    ignored::report(&fields, &mut decision.status.conditions, generation, now);
    note_phase(&seen.request, &old, &mut decision);
    if !shows_sync(&decision.status) {
        decision.status.progress = None;
    }
    decision
}

/// Whether the status shows a disk that joins or syncs.
fn shows_sync(status: &ProtectionRequestStatus) -> bool {
    status.joining.is_some()
        || status.volumes.iter().any(|it| {
            it.connection_state == Some(ConnectionState::Connected) && it.sync_percent != Some(100)
        })
}

fn sync_progress(seen: &Observed, last: Option<&Progress>, now: Timestamp) -> Option<Progress> {
    let source = &seen.sides.get(&seen.request.spec.source_cluster)?.resource;
    if source.unknown().is_some() {
        return last.cloned();
    }
    let resource = source.present().filter(|it| sync::runs(it))?;
    Some(sync::progress(last, [resource], now))
}

fn in_phase(ctx: &RequestContext, phase: ProtectionPhase, decision: &mut Decision) {
    match phase {
        ProtectionPhase::Pending => decision.status.phase = Some(ProtectionPhase::Validating),
        ProtectionPhase::Failed if is_rolled_back(&ctx.seen.request) => {
            protect::rollback::decide(ctx, decision)
        }
        ProtectionPhase::Validating | ProtectionPhase::Failed => {
            if !adopt::decide(ctx, decision) {
                protect::validate::decide(ctx, decision);
            }
        }
        ProtectionPhase::CreatingDRBD | ProtectionPhase::Syncing => {
            protect::bring_up::decide(ctx, decision);
            replace_node::forget_early(ctx, decision);
        }
        ProtectionPhase::Protected
        | ProtectionPhase::Degraded
        | ProtectionPhase::FailingOver
        | ProtectionPhase::Unprotecting => {
            adopt::complete(ctx, decision);
            settled::decide(ctx, decision);
            restored::report_gone(ctx, decision);
            unprotect::source_first::order(ctx, &mut decision.steps);
        }
    }
}

/// Whether the request has given up a protection that failed after it had stopped the VM.
pub fn is_rolled_back(request: &ProtectionRequest) -> bool {
    let status = request.status.as_ref();
    status.is_some_and(|s| conditions::is_true(&s.conditions, condition::ROLLED_BACK))
}

/// Whether the request has adopted the replica of one cluster, and not yet that of the other.
pub fn is_half_adopted(request: &ProtectionRequest) -> bool {
    request.condition(condition::ADOPTED).is_some()
}

/// Whether the pair changes roles, or is to: a failover waits for each look at the request then.
pub fn is_changing_roles(request: &ProtectionRequest) -> bool {
    request.status.as_ref().is_some_and(|status| {
        status.phase == Some(ProtectionPhase::FailingOver)
            || status.target_cluster.as_ref() == Some(&request.spec.source_cluster)
    })
}

/// Whether the request holds our finalizer.
pub fn has_finalizer(request: &ProtectionRequest) -> bool {
    crate::has_finalizer(&request.metadata, finalizers::UNPROTECT)
}

/// Tells of a new phase, and of disks that nothing copies, once.
fn note_phase(request: &ProtectionRequest, old: &ProtectionRequestStatus, decision: &mut Decision) {
    let added = |s: &ProtectionRequestStatus| {
        conditions::get(&s.conditions, condition::PROTECTED)
            .is_some_and(|c| c.reason == condition::UNREPLICATED_VOLUME)
    };
    let came = added(&decision.status) && !added(old);
    for type_ in [condition::RESIZE_PENDING, condition::RUNS_ON_BOTH_CLUSTERS] {
        let told = |s: &ProtectionRequestStatus| conditions::is_true(&s.conditions, type_);
        if told(&decision.status) && !told(old) {
            let message = condition_message(decision, type_);
            decision.notes.push(Note::warning(type_, message));
        }
    }
    let Some(phase) = decision.status.phase.filter(|p| old.phase != Some(*p)) else {
        if came {
            let message = condition_message(decision, condition::PROTECTED);
            let note = Note::warning(condition::UNREPLICATED_VOLUME, message);
            decision.notes.push(note);
        }
        return;
    };
    let epoch = decision.status.role_epoch.unwrap_or_default();
    // The FailoverRequest reports a planned role change for all its VMs at once.
    let is_routine = |phase| {
        matches!(
            phase,
            ProtectionPhase::Protected | ProtectionPhase::FailingOver
        )
    };
    if is_routine(phase) && old.phase.is_some_and(is_routine) && !roles::is_forced(request, epoch) {
        return;
    }
    let from = old.phase.map_or("new", ProtectionPhase::as_str);
    let why = match phase {
        ProtectionPhase::Failed => condition_message(decision, condition::VALIDATED),
        ProtectionPhase::Degraded => condition_message(decision, condition::PROTECTED),
        ProtectionPhase::FailingOver => {
            let from = decision
                .status
                .target_cluster
                .as_deref()
                .unwrap_or_default();
            let first = if roles::is_forced(request, epoch) {
                format!(" Cluster {from} is not waited for while it is unreachable.")
            } else {
                format!(" They are demoted on {from} first.")
            };
            format!(
                "Promoting the disks on {} (role epoch {epoch}).{first}",
                request.spec.source_cluster,
            )
        }
        _ => String::new(),
    };
    let message = format!(
        "{from} → {phase}.{}{why}",
        if why.is_empty() { "" } else { " " }
    );
    let warning = matches!(phase, ProtectionPhase::Failed | ProtectionPhase::Degraded);
    let reason = if came {
        condition::UNREPLICATED_VOLUME
    } else {
        phase.as_str()
    };
    decision.notes.push(Note {
        warning,
        reason: reason.into(),
        message,
    });
}

fn condition_message(decision: &Decision, type_: &str) -> String {
    conditions::get(&decision.status.conditions, type_).map_or(String::new(), |c| c.message.clone())
}

/// Whether a zone's clusters are validated; else the sentence that says they are not.
pub fn zone_refusal(zone: &ProtectionZone) -> Option<String> {
    let name = meta::name(&zone.metadata);
    let conditions = zone.status.as_ref().map_or(&[][..], |s| &s.conditions);
    let validated = conditions::get(conditions, zone_condition::CLUSTERS_VALIDATED);
    let (status, reason) = validated.map_or(("Unknown", "NotYetProbed"), |c| {
        (c.status.as_str(), c.reason.as_str())
    });
    (status != "True").then(|| {
        format!(
            "ProtectionZone {name} is not validated: ClustersValidated={status} reason={reason}"
        )
    })
}
