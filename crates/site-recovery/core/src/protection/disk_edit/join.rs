//! A disk that is added to a protected VM joins those that replicate already, one at a time, while the VM runs on:
//!
//! 1. It gets a port and an index, and stands in `status.joining`. The source stages it: its agent checks and measures the
//!    claim, or copies a read-only one, while the VM can still start on it.
//! 2. The VM names its replicated disk, which does not exist yet: who starts the VM now waits for it, and nothing is
//!    written beside DRBD from then on.
//! 3. Only when no instance has the claim itself does DRBD attach it. The side that runs the VM is the source of its
//!    first copy.
//! 4. When both sides have every block, the standby VM gets the disk too; when it has it, the disk is one like the others.
//!
//! Until then it counts as a disk that nothing copies. A failover leaves it where it is, with what was written to it:
//! half a copy must never take its place.

use farshore_site_recovery_api::drbd::ConnectionState;
use farshore_site_recovery_api::names;
use farshore_site_recovery_api::protection_request::ProtectedVolume;
use serde_json::Value;

use super::leave;
use crate::MOST_DISKS;
use crate::activity::Activity;
use crate::drbd::sync;
use crate::protection::context::RequestContext;
use crate::protection::manifest::{disks, originals, standby_vm};
use crate::protection::pair::backing;
use crate::protection::pair::health::{self, Health};
use crate::protection::pair::join_checks::{self, in_use, names_replicated};
use crate::protection::protect::{claim_checks, validate};
use crate::protection::{Basis, Decision, Side};
use crate::vm::{self, Source};

const AFTER_REMOVAL: &str = "its sync starts when an earlier disk is fully removed; a running VM holds that disk until it is restarted";
const STARTING: &str = "its initial sync is about to start";

/// Takes the next step. Says, as a clause, how far the disk is or why it cannot join.
pub(crate) fn decide(
    ctx: &RequestContext,
    decision: &mut Decision,
    health: &mut Health,
) -> Option<String> {
    let machine = ctx.s.vm.present()?;
    let Some(new) = decision.status.joining.clone() else {
        if give_back(ctx, decision) {
            return Some("the VM's own disk is being restored first".into());
        }
        if leave::decide(ctx, decision, health, machine) {
            return Some(AFTER_REMOVAL.into());
        }
        return begin(ctx, decision, health, machine);
    };
    let claim = backing::original(ctx, machine, &new).unwrap_or_else(|| new.pvc.clone());
    let own = vm::Volume {
        name: new.name.clone(),
        source: Source::Claim(claim.clone()),
    };
    let attached = ctx
        .s
        .resource
        .present()
        .map(|_| join_checks::is_attached(ctx))?;
    let goes_on = match (attached, names_replicated(machine, &new)) {
        (true, _) => join_checks::is_clear(ctx, &new) != Some(false),
        (false, true) => true,
        (false, false) => {
            vm::volumes(machine).contains(&own) && !join_checks::is_reserved(ctx, &claim)
        }
    };
    if !goes_on {
        // It was taken out, or the VM uses the claim itself: if it comes back, it begins anew.
        leave::record(ctx, decision, new);
        return None;
    }
    if !attached && let Some(progress) = stage(ctx, decision, machine, &new, &claim) {
        return Some(progress);
    }
    if in_use(ctx, &new.pvc) {
        return Some(format!(
            "the running VM uses PersistentVolumeClaim {} directly; restart the VM to start the sync",
            new.pvc
        ));
    }
    if ctx
        .t
        .vm
        .present()
        .is_some_and(|standby| names_replicated(standby, &new))
    {
        health.volumes.push(new);
        decision.status.joining = None;
        return None;
    }
    let told = |side: &Side| side.resource.present()?.status.as_ref()?.joining.clone();
    let (Some(here), Some(there)) = (told(ctx.s), told(ctx.t)) else {
        let old = ctx.t.claim(&new.pvc);
        if old.is_some_and(|c| c.metadata.deletion_timestamp.is_some()) {
            return Some(format!(
                "its old replica, PersistentVolumeClaim {} on {}, is still being deleted",
                new.pvc, ctx.target
            ));
        }
        let obstacle = join_checks::obstacle(ctx, &new);
        return obstacle.or_else(|| Some("it is being set up on both clusters".into()));
    };
    if health::established(&here) && health::established(&there) {
        // Its replica is complete, so the standby VM may name it.
        if ctx.t.vm.present().is_some_and(vm::is_halted) && ctx.t.vmi.is_absent() {
            let why = ("add the new disk to the standby", Basis::Everything);
            decision.edit_vm(ctx, ctx.target, why, |standby| {
                let after = disks::with_disk(standby, machine, &new);
                *standby = standby_vm::record_change(machine, ctx.source, standby, after);
            });
        }
        return Some("it is in sync and is being added to the standby VM".into());
    }
    if here.connection_state != ConnectionState::Connected {
        return Some("its sync waits for DRBD to connect".into());
    }
    if let Some(progress) = sync::measured(decision.status.progress.as_ref()) {
        return Some(format!(
            "its initial sync is running (all disks: {progress})"
        ));
    }
    let percent = here.sync_percent.clamp(0, 99);
    Some(format!("its initial sync is at {percent}%"))
}

/// Steps 1 and 2; none once they are done. `claim` is the one that the owner has named.
fn stage(
    ctx: &RequestContext,
    decision: &mut Decision,
    machine: &Value,
    new: &ProtectedVolume,
    claim: &str,
) -> Option<String> {
    let mut planned = join_checks::measured(ctx, new).unwrap_or_else(|| new.clone());
    if is_port_lost(ctx, new.port) {
        let Ok(port) = validate::added_port(ctx) else {
            return Some("no port is free for it on the VM's nodes".into());
        };
        planned.port = port;
    }
    if planned != *new {
        decision.status.joining = Some(planned);
        return Some(STARTING.into());
    }
    if let Some(obstacle) = join_checks::obstacle(ctx, new) {
        // The VM could not start on a device that DRBD cannot attach.
        give_back(ctx, decision);
        return Some(obstacle);
    }
    if names_replicated(machine, new) {
        return None;
    }
    // An import may have begun when the anchor pod bound the claim.
    match claim_checks::added(ctx, &new.name, ctx.seen.request.index_of(new)) {
        Err(why) => {
            return Some(format!(
                "it cannot be replicated: {}",
                claim_checks::as_clause(why)
            ));
        }
        // It has become read-only, or writable.
        Ok(now) if now.pvc != new.pvc => leave::record(ctx, decision, new.clone()),
        // KubeVirt would unplug it from the guest as soon as the manifest names the replicated disk.
        Ok(_)
            if in_use(ctx, claim)
                && disks::is_hotpluggable(&originals::volumes(machine), &new.name) =>
        {
            return Some("it is hotplugged; its sync starts when the VM is stopped".into());
        }
        Ok(_) => {
            let Some(node) = health::hostname(ctx.s).filter(|_| join_checks::has_passed(ctx, new))
            else {
                return Some(format!("the node agent on {} is checking it", ctx.source));
            };
            let why = ("replicate its new disk", Basis::Everything);
            decision.edit_vm(ctx, ctx.source, why, |after| {
                disks::swap(after, std::slice::from_ref(new), node)
            });
        }
    }
    Some(STARTING.into())
}

/// Takes up the first disk that can be, once nothing is left of the one before and the others are in sync.
fn begin(
    ctx: &RequestContext,
    decision: &mut Decision,
    health: &Health,
    machine: &Value,
) -> Option<String> {
    let new = candidates(ctx, machine);
    if new.is_empty() {
        return None;
    }
    if let Some(other) = ctx.blocker(Activity::AddDisk) {
        return Some(format!(
            "its sync waits while {}. {}",
            other.cause(),
            other.advice()
        ));
    }
    if !health.in_sync || health.trouble.is_some() {
        return Some("its sync starts when the other disks are in sync".into());
    }
    let index = match free_index(ctx) {
        Ok(index) => index,
        Err(why) => return Some(format!("it cannot be replicated: {why}")),
    };
    let mut first = None;
    for (name, pvc) in new {
        let why = if health.volumes.iter().any(|old| old.name == name) {
            AFTER_REMOVAL.into()
        } else if !ctx.s.pvcs.contains_key(&pvc) {
            "its PVC has not been read yet".into()
        } else if let Some(step) =
            backing::disown(ctx, &pvc).or_else(|| backing::delete(ctx, ctx.target, &pvc))
        {
            decision.steps.push(step);
            "an old replica of it is being removed first".into()
        } else {
            match validate::added_disk(ctx, &name, index) {
                Ok(new) => {
                    decision
                        .status
                        .volume_indexes
                        .insert(new.pvc.clone(), index);
                    decision.status.joining = Some(new);
                    return Some(STARTING.into());
                }
                Err(why) => format!("it cannot be replicated: {why}"),
            }
        };
        first.get_or_insert(why);
    }
    first
}

/// The lowest index of which neither side has anything left.
fn free_index(ctx: &RequestContext) -> Result<i32, String> {
    let request = &ctx.seen.request;
    if request.volumes().len() >= MOST_DISKS {
        return Err(format!("a VM can have {MOST_DISKS} replicated disks"));
    }
    let is_free = |index: &i32| {
        let metadata = names::metadata_pvc(&ctx.resource, *index);
        request.all_volumes().all(|v| request.index_of(v) != *index)
            && [ctx.s, ctx.t]
                .iter()
                .all(|side| side.claim(&metadata).is_none())
    };
    let free = (0..).take(MOST_DISKS).find(is_free);
    free.ok_or_else(|| "the metadata PVCs of removed disks are still being deleted".into())
}

/// Whether something else has taken this port on one of the pair's nodes before the disk was attached there.
fn is_port_lost(ctx: &RequestContext, port: i32) -> bool {
    let lacks = |side: &Side| {
        side.resource
            .present()
            .is_some_and(|r| r.spec.joining.is_none())
    };
    [ctx.s, ctx.t].into_iter().any(|side| {
        (lacks(side) || lacks(ctx.t))
            && crate::protection::protect::lost_ports::is_taken(side, port)
    })
}

/// The roles change: the disk joins at once if the standby VM has it, whose copy is whole then. Else it is left behind.
pub(crate) fn leave_behind(ctx: &RequestContext, decision: &mut Decision, health: &mut Health) {
    let Some(new) = decision.status.joining.take() else {
        return;
    };
    if ctx
        .s
        .vm
        .present()
        .is_some_and(|vm| names_replicated(vm, &new))
    {
        health.volumes.push(new);
    } else {
        leave::record(ctx, decision, new);
    }
}

/// The disks of the VM that nothing copies and that can be, by name and claim.
fn candidates(ctx: &RequestContext, machine: &Value) -> Vec<(String, String)> {
    let known = |volume: &vm::Volume| {
        let mut held = ctx.seen.request.all_volumes();
        held.any(|disk| disks::uses(std::slice::from_ref(volume), disk))
    };
    let new = vm::volumes(machine).into_iter().filter(|v| !known(v));
    new.filter_map(|v| match v.source {
        Source::Claim(pvc) => Some((v.name, pvc)),
        Source::Other(_) | Source::Malformed => None,
    })
    .collect()
}

/// Gives the VM its own claim back for each disk that has not joined, and forgets those that were removed. Whether that has
/// to be done.
fn give_back(ctx: &RequestContext, decision: &mut Decision) -> bool {
    let held = ctx.seen.request.volumes().iter();
    let held: Vec<&str> = held.map(|v| v.name.as_str()).collect();
    let why = ("restore its own disk", Basis::Everything);
    decision.edit_vm(ctx, ctx.source, why, |machine| {
        *machine = disks::without_left(machine, &held)
    })
}
