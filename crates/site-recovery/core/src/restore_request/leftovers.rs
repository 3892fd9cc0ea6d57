//! What a deleted VM has left of its protection: a standby VM, and replicas that no failover can restore in place.
//!
//! That happens when the namespaces are deleted one after the other, because the standby's is recreated while the primary runs.
//!
//! | replica | on the point's site | on the other site |
//! | --- | --- | --- |
//! | complete | becomes the undo point | is reused if the undo point has the same data, and is otherwise kept |
//! | never synced | is deleted | is reused |
//!
//! With `spec.skipUndoPoint`, the first is deleted and the second reused.

use farshore_common::converge::Write;
use farshore_common::object::is_deleted;
use farshore_common::{conditions, meta, words};
use farshore_site_recovery_api::conditions::request::SHARED_STORAGE;
use farshore_site_recovery_api::conditions::resource::BYPASSED;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState};
use farshore_site_recovery_api::failover_request::plan::NO_RISK;
use farshore_site_recovery_api::meta::finalizers;
use farshore_site_recovery_api::restore_request::{RestorePhase, RestoredVm, Retirement};
use farshore_site_recovery_api::{DRBDResource, VmRef, names};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::{Observed, OnSite, due, phase};
use crate::drbd::node::was_up_to_date;
use crate::drbd::restore::undo_point;
use crate::kinds::{DRBD_RESOURCE, VM};
use crate::placement::retirement;
use crate::points::contents::Match;
use crate::protection::manifest::disks;
use crate::replication::is_stale;
use crate::vm;

/// How long an order to retire holds. It covers the difference between the clocks.
const ORDER: SignedDuration = SignedDuration::from_mins(10);

/// Both sites of a VM whose primary is known to be gone, and that runs nowhere.
#[derive(Clone, Copy)]
pub struct Leftovers<'a> {
    seen: &'a Observed,
    vm: &'a VmRef,
    here: &'a OnSite,
    there: &'a OnSite,
}

/// Whether a VM is protected and halted.
pub(super) fn is_standby(machine: &Value) -> bool {
    vm::is_halted(machine) && disks::owner(machine).is_some()
}

/// Whether a replica may hold data that is worth keeping.
fn has_data(replica: &DRBDResource) -> bool {
    replica.spec.initial_source || was_up_to_date(replica)
}

/// A replica is Outdated once its primary has been taken down in order.
fn is_consistent(replica: &DRBDResource) -> bool {
    use DiskState::{Consistent, Outdated, UpToDate};
    let state = replica.status.as_ref().and_then(|it| it.disk_state);
    matches!(state, Some(UpToDate | Consistent | Outdated))
}

fn is_current(replica: &DRBDResource) -> bool {
    let status = replica.status.as_ref();
    status.is_some_and(|it| it.disk_state == Some(DiskState::UpToDate))
}

/// Whether a replica is known to have every write of its peer, and its peer every write to its disks.
fn is_replicating(replica: &DRBDResource) -> bool {
    let Some(status) = replica.status.as_ref().filter(|_| !is_stale(replica)) else {
        return false;
    };
    status.connection_state == Some(ConnectionState::Connected)
        && !conditions::is_true(&status.conditions, BYPASSED)
}

/// Whether a claim is a disk of a replica, its DRBD device, or the place of its TPM and EFI state without protection.
fn is_part_of(replica: &DRBDResource, claim: &str) -> bool {
    let mut all = replica.spec.all_volumes();
    all.any(|it| it.pvc_name == claim || names::frontend_pvc(&it.pvc_name) == claim)
        || retirement::state_claim(replica).is_some_and(|it| it == claim)
}

impl<'a> Leftovers<'a> {
    /// None unless the VM's primary is gone, and any other VM of its name is its halted standby.
    pub fn without_primary(seen: &'a Observed, vm: &VmRef) -> Option<Self> {
        if seen.request.spec.copy.is_some() {
            return None;
        }
        let (vm, found) = seen.vms.get_key_value(vm)?;
        let (here, there) = (found.here.as_ref().ok()?, found.there.as_ref().ok()?);
        let (primary, standby) = if seen.protection(vm)?.spec.source_cluster == seen.site() {
            (here, there)
        } else {
            (there, here)
        };
        let is_gone = primary.live_machine().is_none()
            && standby
                .live_machine()
                .is_none_or(|it| is_standby(it) && !standby.has_instance);
        is_gone.then_some(Self {
            seen,
            vm,
            here,
            there,
        })
    }

    /// The same, unless a FailoverRequest can restore the VM. That keeps its group together.
    pub(super) fn of(seen: &'a Observed, vm: &VmRef) -> Option<Self> {
        Self::without_primary(seen, vm).filter(|it| !it.is_restorable_in_place())
    }

    /// The complete replica of a standby VM on the point's site.
    pub fn standby(self) -> Option<&'a DRBDResource> {
        self.here.live_machine()?;
        self.here.live_replica().filter(|it| has_data(it))
    }

    fn is_restorable_in_place(self) -> bool {
        let (Some(replica), Some(point)) = (self.standby(), self.seen.point.present()) else {
            return false;
        };
        let name = &self.seen.request.spec.point;
        let is_known = |it| matches!(point.find(name, self.vm, it), Match::Same(_) | Match::Added);
        phase(&self.seen.request) == RestorePhase::Pending
            && replica.spec.all_volumes().all(is_known)
    }

    /// The replica that joins the undo point.
    fn kept(self) -> Option<&'a DRBDResource> {
        if self.seen.request.spec.skip_undo_point {
            return None;
        }
        self.here.live_replica().filter(|it| has_data(it))
    }

    /// Whether the other site's replica may be overwritten.
    pub(super) fn reuses_standby(self) -> bool {
        let Some(other) = self.there.live_replica() else {
            return false;
        };
        // The consent covers every claim that has a disk's name, also that of a disk which was removed after the point.
        let mut claims = self.there.claims.iter();
        if claims.any(|(claim, is_deleted)| !is_deleted && !is_part_of(other, claim)) {
            return false;
        }
        let request = self.seen.protection(self.vm);
        let was_bypassed = request.is_some_and(|it| it.status.iter().any(|it| it.bypassed));
        // To overwrite such a replica is to overwrite the undo point.
        let is_shared = request.is_some_and(|it| it.condition(SHARED_STORAGE).is_some());
        let is_equal = |own: &DRBDResource| {
            is_current(own)
                && !was_bypassed
                && !is_shared
                && [own, other].into_iter().all(is_replicating)
        };
        self.seen.request.spec.skip_undo_point
            || !has_data(other)
            || self.kept().is_some_and(is_equal)
    }

    /// Whether a claim on the point's site goes with its replica.
    pub(super) fn has_claim(self, claim: &str) -> bool {
        let replica = self.here.replica.as_ref();
        replica.is_some_and(|it| is_part_of(it, claim))
    }

    /// Whether the replica on the point's site cannot be taken down now.
    pub(super) fn is_agent_down(self) -> bool {
        self.here.live_replica().is_some_and(is_stale)
    }

    /// Whether the other site keeps data that the user has to decide about.
    pub(super) fn keeps_other_replica(self) -> bool {
        self.there.live_replica().is_some_and(has_data) && !self.reuses_standby()
    }
}

fn of_all<'a>(seen: &'a Observed, vms: &[RestoredVm]) -> Vec<Leftovers<'a>> {
    let waiting = vms.iter().filter(|it| seen.created(&it.vm).is_none());
    waiting
        .filter_map(|it| Leftovers::of(seen, &it.vm))
        .collect()
}

fn list<'a>(all: &[Leftovers<'a>], has: impl Fn(Leftovers<'a>) -> bool) -> Option<String> {
    let found = Vec::from_iter(all.iter().filter(|it| has(**it)));
    (!found.is_empty()).then(|| words::list_by(&found, |it| it.vm.to_string()))
}

/// What becomes of the leftovers of these VMs.
pub(super) fn warnings(seen: &Observed, vms: &[RestoredVm]) -> Vec<String> {
    let (all, site, peer) = (of_all(seen, vms), seen.site(), seen.other_site());
    let is_incomplete = |it: Leftovers| it.here.live_replica().is_some_and(|it| !has_data(it));
    let lines = [
        list(&all, |it| it.kept().is_some()).map(|vms| {
            format!("The replica of VM {vms} on {site} may be newer than the point. It becomes an undo point, with the reason BeforeRestore.")
        }),
        list(&all, is_incomplete)
            .map(|vms| format!("The replica of VM {vms} on {site} has never been in sync, and is deleted.")),
        list(&all, Leftovers::reuses_standby)
            .map(|vms| format!("The replica of VM {vms} on {peer} is overwritten, and becomes the standby.")),
    ];
    lines.into_iter().flatten().collect()
}

/// The preview's line about the data at risk.
pub(super) fn risk(seen: &Observed, vms: &[RestoredVm]) -> String {
    let loses_data = |it: Leftovers| {
        let mut replicas = [it.here, it.there].into_iter();
        seen.request.spec.skip_undo_point
            && replicas.any(|site| site.live_replica().is_some_and(has_data))
    };
    match list(&of_all(seen, vms), loses_data) {
        Some(vms) => format!(
            "Cluster {} keeps no undo point. The replicas of VM {vms} there and on {} are discarded, and may be newer than the point.",
            seen.site(),
            seen.other_site()
        ),
        None => format!("{NO_RISK}. Nothing is stopped, and no data is lost."),
    }
}

/// Whether the protection of a VM may overwrite the other site's replica now. The undo point may have failed to get the disks.
pub(super) fn may_reuse_standby(seen: &Observed, vm: &VmRef) -> bool {
    let is_planned = due(&seen.request)
        .iter()
        .any(|it| it.vm == *vm && it.reuses_standby);
    let other = seen.vms.get(vm).and_then(|it| it.there.as_ref().ok());
    let is_empty = other
        .and_then(OnSite::live_replica)
        .is_some_and(|it| !has_data(it));
    is_planned && (seen.request.spec.skip_undo_point || is_empty || seen.undone.contains(vm))
}

/// The name of the request's undo point.
pub fn undo_point_of(seen: &Observed) -> String {
    undo_point(meta::uid(&seen.request.metadata))
}

/// The next writes that remove the leftovers from the point's site. The hub's objects may be repaired once there are none, and
/// nothing is [`awaited`].
pub fn removal(seen: &Observed, now: Timestamp) -> Vec<Write> {
    let Some(status) = &seen.request.status else {
        return Vec::new();
    };
    let all = of_all(seen, &status.vms);
    let kept = Vec::from_iter(all.iter().filter_map(|it| it.kept()));
    let whole_group = seen.point.present().map_or(0, |it| it.vms.len());
    let mut writes = Vec::new();
    for left in all.iter().filter(|it| !it.here.is_terminating) {
        let Some(replica) = &left.here.replica else {
            // Last, because the undo point records its manifest.
            writes.extend(left.here.live_machine().map(|it| Write::delete(VM, it)));
            continue;
        };
        let object = json!({"metadata": replica.metadata});
        if is_deleted(&object) {
            continue;
        }
        let mut order = Retirement::new(&seen.request.spec, meta::time(now + ORDER));
        if left.kept().is_some() {
            let disks = kept.iter().flat_map(|it| it.spec.all_volumes()).count();
            order.undo_point = Some(undo_point_of(seen));
            order.disks = i32::try_from(disks).unwrap_or(i32::MAX);
            order.partial = kept.len() < whole_group || !kept.iter().all(|it| is_consistent(it));
        }
        let mut held = replica.metadata.finalizers.clone().unwrap_or_default();
        held.retain(|it| it != finalizers::RETIREMENT);
        held.push(finalizers::RETIREMENT.into());
        let mut patch = json!({"metadata": {"finalizers": held}, "spec": {"retirement": order}});
        // A merge patch would keep that of an earlier order.
        patch["spec"]["retirement"]["undoPoint"] = json!(order.undo_point);
        writes.push(Write::patch(DRBD_RESOURCE, &object, patch));
        writes.push(Write::delete(DRBD_RESOURCE, &object));
    }
    writes
}

/// The first leftover that is still on the point's site, as a clause.
pub fn awaited(seen: &Observed) -> Option<String> {
    let all = of_all(seen, &seen.request.status.as_ref()?.vms);
    let left = all
        .iter()
        .find(|it| it.here.replica.is_some() || it.here.machine.is_some())?;
    let command = words::kubectl(seen.site(), &left.vm.namespace, "describe drbdresources");
    Some(format!(
        "the earlier replica of VM {} is still being removed from {} (see {command})",
        left.vm,
        seen.site()
    ))
}
