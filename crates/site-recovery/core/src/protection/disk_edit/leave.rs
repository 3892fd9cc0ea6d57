//! A disk that is taken out of a protected VM leaves the pair, while the others replicate on:
//!
//! 1. The standby VM loses it. It is still replicated as long as the running VM has it.
//! 2. The primary's claim becomes its owner's, so that the data stays even if a failover follows. A copy whose
//!    original exists is not kept.
//! 3. It moves to `status.leaving`, and both DRBDResources lose it. Each records that in its options, for a rebuilt hub.
//! 4. When both agents have released it, what was created for it is deleted.
//!
//! A disk that never joined begins at step 3. One disk joins or leaves at a time.

use farshore_common::last_copy::{self, Discard, OtherCopy};
use farshore_common::object::has_finished;
use farshore_common::{Note, Seen};
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState};
use farshore_site_recovery_api::names;
use farshore_site_recovery_api::protection_request::ProtectedVolume;
use serde_json::Value;

use crate::activity::Activity;
use crate::drbd::options::Origin;
use crate::protection::context::RequestContext;
use crate::protection::manifest::{disks, standby_vm, volumes};
use crate::protection::pair::health::Health;
use crate::protection::pair::resource::{is_on_a_site, set_options};
use crate::protection::pair::{backing, drbd_volumes, marks};
use crate::protection::{Basis, Decision, Observed, Side, Step};
use crate::vm;

/// Takes the next step. Returns whether a disk is in step 3 or 4.
pub(crate) fn decide(
    ctx: &RequestContext,
    decision: &mut Decision,
    health: &mut Health,
    machine: &Value,
) -> bool {
    // The webhook that keeps a copy read-only fails open.
    for copy in &health.volumes {
        if original(ctx.s, copy).is_some() && disks::uses(&volumes::writable(machine), copy) {
            decision.steps.extend(backing::disown(ctx, &copy.pvc));
        }
    }
    if let Some(old) = ctx.seen.request.leaving() {
        clean_up(ctx, decision, old);
        return true;
    }
    let mut recorded = [ctx.s, ctx.t].into_iter().filter_map(Side::leaving);
    if let Some(old) = recorded.find(|old| health.volumes.iter().all(|v| v.pvc != old.pvc_name)) {
        let volume = volumes::protected(&old.name, &old.pvc_name, old.size_bytes, old.port);
        record(ctx, decision, volume);
        let indexes = &mut decision.status.volume_indexes;
        indexes.insert(old.pvc_name, old.index);
        return true;
    }
    let removed = disks::removed(machine, &health.volumes);
    let Some(standby) = ctx.t.vm.present().filter(|_| !removed.is_empty()) else {
        return false;
    };
    // After a split brain or a bypass, the user has yet to choose whose data counts.
    let is_in_doubt = health.split_brain || decision.status.bypassed;
    if is_in_doubt || ctx.unknown().is_some() || !vm::is_halted(standby) || !ctx.t.vmi.is_absent() {
        return false;
    }
    if let Some(old) = removed.iter().find(|old| is_named(ctx.t, old)) {
        let why = ("remove a disk from the standby", Basis::Everything);
        decision.edit_vm(ctx, ctx.target, why, |standby| {
            // An update of the whole standby has removed it already.
            if disks::uses(&vm::volumes(standby), old) {
                let after = disks::without_disk(standby, machine, &old.name);
                *standby = standby_vm::record_change(machine, ctx.source, standby, after);
            }
        });
        return false;
    }
    if ctx.blocker(Activity::RemoveDisk).is_some() {
        return false;
    }
    // A copy cannot wait for the VM's restart: the end of protection would delete it.
    let disowned = removed
        .iter()
        .filter(|old| may_leave(ctx, old) || volumes::is_copy(&ctx.resource, &old.pvc))
        .filter(|old| !has_original(ctx, old))
        .find_map(|old| backing::disown(ctx, &old.pvc));
    if let Some(step) = disowned {
        decision.steps.push(step);
        return false;
    }
    let Some(old) = removed.into_iter().find(|old| may_leave(ctx, old)).cloned() else {
        return false;
    };
    let mut message = format!("Volume {} is no longer replicated.", old.name);
    if backing::delete(ctx, ctx.source, &old.pvc).is_none() {
        message += &format!(
            " Its data stays in PVC {}/{} on {}.",
            ctx.vm.namespace, old.pvc, ctx.source
        );
    }
    decision.notes.push(Note::normal("VolumeRemoved", message));
    health.volumes.retain(|v| v.pvc != old.pvc);
    record(ctx, decision, old);
    true
}

/// Begins step 3.
pub(crate) fn record(ctx: &RequestContext, decision: &mut Decision, old: ProtectedVolume) {
    let (request, status) = (&ctx.seen.request, &mut decision.status);
    let indexes = request
        .all_volumes()
        .map(|v| (v.pvc.clone(), request.index_of(v)));
    status.volume_indexes = indexes.collect();
    status.joining = None;
    status.leaving = Some(volumes::protected(
        &old.name,
        &old.pvc,
        old.size_bytes,
        old.port,
    ));
}

/// Whether a previous hub has taken a disk from one side, and no VM has it again.
pub(crate) fn has_begun(ctx: &RequestContext, volume: &ProtectedVolume) -> bool {
    let sides = [ctx.s, ctx.t];
    sides.iter().any(|side| is_recorded(side, volume))
        && !sides.iter().any(|side| is_named(side, volume))
}

fn is_recorded(side: &Side, volume: &ProtectedVolume) -> bool {
    side.leaving().is_some_and(|v| v.pvc_name == volume.pvc)
}

/// The read-only claims whose copies were taken out of the VM. They must be read on both sides.
pub fn removed_originals(seen: &Observed) -> Vec<String> {
    let Some(source) = seen.sides.get(&seen.request.spec.source_cluster) else {
        return Vec::new();
    };
    let machine = source.vm.present().into_iter();
    let removed = machine.flat_map(|machine| disks::removed(machine, seen.request.volumes()));
    removed.filter_map(|old| original(source, old)).collect()
}

fn original(side: &Side, copy: &ProtectedVolume) -> Option<String> {
    match side.options().origin(&copy.pvc)? {
        Origin::ReadOnly { claim } => Some(claim.clone()),
        Origin::State { .. } => None,
    }
}

/// Whether a disk is the copy of a claim that one of the sites still has.
fn has_original(ctx: &RequestContext, old: &ProtectedVolume) -> bool {
    let Some(name) = original(ctx.s, old) else {
        return false;
    };
    let mut found = [ctx.s.claim(&name), ctx.t.claim(&name)]
        .into_iter()
        .flatten();
    found.any(|claim| claim.metadata.deletion_timestamp.is_none())
}

fn is_named(side: &Side, volume: &ProtectedVolume) -> bool {
    side.vm
        .present()
        .is_some_and(|machine| disks::uses(&vm::volumes(machine), volume))
}

/// Whether the VM has let go of a disk, and its replica is known to hold nothing that the primary lacks.
fn may_leave(ctx: &RequestContext, old: &ProtectedVolume) -> bool {
    let instance = ctx.s.vmi.present().filter(|vmi| !has_finished(*vmi));
    let attached = instance.map(vm::attached).unwrap_or_default();
    let is_current = old.connection_state == Some(ConnectionState::Connected)
        && old.disk_state.as_ref().and_then(|d| d.source) == Some(DiskState::UpToDate);
    ctx.s.pvcs.contains_key(&old.pvc)
        && !disks::uses(&attached, old)
        && (is_current || !is_on_a_site(ctx, old))
}

fn has_released(side: &Side) -> bool {
    side.resource
        .present()
        .is_some_and(crate::drbd::has_released_disks)
}

/// Step 4. The record goes only when nothing is left to delete.
fn clean_up(ctx: &RequestContext, decision: &mut Decision, old: &ProtectedVolume) {
    let is_read = ctx.unknown().is_none() && ctx.s.pvcs.contains_key(&old.pvc);
    if !is_read || is_on_a_site(ctx, old) || ![ctx.s, ctx.t].into_iter().all(has_released) {
        return;
    }
    let index = ctx.seen.request.index_of(old);
    // A restored hub does not know of the disk that has taken its place.
    let is_reused = ctx
        .resources()
        .any(|r| r.spec.all_volumes().any(|v| v.index == index));
    let mut steps = Vec::from_iter(drbd_volumes::delete(ctx, old));
    for (cluster, side) in [(ctx.source, ctx.s), (ctx.target, ctx.t)] {
        match backing::delete(ctx, cluster, &old.pvc) {
            Some(_) if is_named(side, old) => {}
            Some(_) if cluster == ctx.source && is_last_copy(ctx, old) => {
                steps.extend(backing::disown(ctx, &old.pvc));
            }
            Some(deletion) => steps.push(deletion),
            None => steps.extend(marks::release(ctx, cluster, &old.pvc)),
        }
        steps.extend(delete_owned(ctx, cluster, names::frontend_pvc(&old.pvc)));
        let metadata = delete_owned(ctx, cluster, names::metadata_pvc(&ctx.resource, index));
        // The metadata goes last, because it stands for the pod and the PV, which are not read.
        if let Some(metadata) = metadata.filter(|_| !is_reused) {
            let cluster = cluster.into();
            steps.extend([Step::DetachDisk { cluster, index }, metadata]);
        }
    }
    if !steps.is_empty() {
        return decision.steps.extend(steps);
    }
    // After the deletions were seen, and before the hub's record, which the sites' records would bring back.
    let mut is_recorded_on_a_site = false;
    for cluster in [ctx.source, ctx.target] {
        if is_recorded(ctx.side(cluster), old) {
            is_recorded_on_a_site = true;
            set_options(ctx, decision, cluster, |o| o.leaving = None);
        }
    }
    if !is_recorded_on_a_site {
        decision.status.leaving = None;
        decision.status.volume_indexes.remove(&old.pvc);
    }
}

/// Whether a failover has interrupted the removal, and the site on which the data was to stay has lost it.
fn is_last_copy(ctx: &RequestContext, old: &ProtectedVolume) -> bool {
    // A read-only disk has no writes.
    if volumes::is_copy(&ctx.resource, &old.pvc) {
        return false;
    }
    let stays = ctx.t.claim(&old.pvc).is_some_and(|claim| {
        claim.metadata.deletion_timestamp.is_none() && !backing::made(ctx, claim)
    });
    let other = if stays {
        Seen::Present(OtherCopy::Complete)
    } else {
        Seen::Absent
    };
    let discard = Discard {
        other_cluster: ctx.target,
        other: &other,
        has_point: false,
        has_consent: false,
    };
    last_copy::may_discard(&discard).is_err()
}

/// The step that deletes a claim, if the DRBDResource owns it.
fn delete_owned(ctx: &RequestContext, cluster: &str, name: String) -> Option<Step> {
    let metadata = &ctx.side(cluster).claim(&name)?.metadata;
    let mut owners = metadata.owner_references.iter().flatten();
    let is_due = owners.any(|o| o.name == ctx.resource) && metadata.deletion_timestamp.is_none();
    let cluster = cluster.into();
    is_due.then_some(Step::DeletePvc { cluster, name })
}
