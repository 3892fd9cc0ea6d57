//! A disk that is added to a protected VM joins those that replicate already, one at a time, while the VM runs on:
//!
//! 1. It gets a port, and stands in `status.joining`.
//! 2. The VM names its replicated disk, which does not exist yet: who starts the VM now waits for it, and nothing is
//!    written beside DRBD from then on.
//! 3. Only when no instance has the claim itself do both DRBDResources get the disk. The side that runs the VM is the
//!    source of its first copy.
//! 4. When both sides have every block, the standby VM gets the disk too; when it has it, the disk is one like the others.
//!
//! Until then it counts as a disk that nothing copies. A failover leaves it where it is, with what was written to it:
//! half a copy must never take its place.

use farshore_site_recovery_api::drbd::ConnectionState;
use farshore_site_recovery_api::drbd_resource::DRBDResourceSpec;
use farshore_site_recovery_api::names;
use farshore_site_recovery_api::protection_request::ProtectedVolume;
use serde_json::Value;

use super::context::RequestContext;
use super::health::{self, Health};
use super::join_checks::{in_use, is_free, names_replicated};
use super::{Decision, Side, Step, backing, disks, validate};
use crate::vm::{self, Source};

/// Takes the next step. Says, as a clause, how far the disk is or why it cannot join.
pub(crate) fn decide(
    ctx: &RequestContext,
    decision: &mut Decision,
    health: &mut Health,
) -> Option<String> {
    let machine = ctx.s.vm.present()?;
    let Some(new) = decision.status.joining.clone() else {
        return begin(ctx, decision, health, machine);
    };
    let source = vm::volumes(machine)
        .into_iter()
        .find(|v| v.name == new.name);
    let is_the_same = source.is_some_and(|v| names_either(&v.source, &new));
    let attached = side_has(ctx.s, |spec| spec.joining.is_some());
    let bypassed = attached && ctx.s.vmi.unknown().is_none() && in_use(ctx, &new.pvc);
    if !is_the_same || bypassed {
        // It was taken out, or is written to beside DRBD: if it comes back, it begins anew.
        decision.status.joining = None;
        remove_copy(ctx, decision, &new.pvc);
        return None;
    }
    if is_port_lost(ctx, new.port) {
        let Ok(port) = validate::added_port(ctx) else {
            return Some("no port is free for it on the VM's nodes".into());
        };
        decision.status.joining = Some(ProtectedVolume { port, ..new });
        return Some("its initial sync is about to start".into());
    }
    if !names_replicated(machine, &new) {
        if let Some(node) = health::hostname(ctx.s) {
            let mut after = machine.clone();
            disks::swap(&mut after, std::slice::from_ref(&new), node);
            let purpose = "replicate its new disk";
            patch(ctx.source, decision, (machine, &after), purpose);
        }
        return Some("its initial sync is about to start".into());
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
        let faults = super::node_storage::faults(ctx, Some(&new.pvc));
        if !faults.is_empty() {
            return Some(format!("it cannot be replicated: {}", faults.join(". ")));
        }
        return Some(match is_free(ctx, &new) {
            true => "it is being set up on both clusters".into(),
            false => "its sync starts when an earlier disk is fully removed; a running VM holds that disk until it is restarted".into(),
        });
    };
    if health::established(&here) && health::established(&there) {
        // Its replica is complete, so the standby VM may name it.
        let halted = ctx.t.vm.present().filter(|standby| vm::is_halted(standby));
        if let Some(standby) = halted.filter(|_| ctx.t.vmi.is_absent()) {
            let after = disks::with_disk(standby, machine, &new);
            let purpose = "add the new disk to the standby";
            patch(ctx.target, decision, (standby, &after), purpose);
        }
        return Some("it is in sync and is being added to the standby VM".into());
    }
    if here.connection_state != ConnectionState::Connected {
        return Some("its sync waits for DRBD to connect".into());
    }
    let percent = here.sync_percent.clamp(0, 99);
    Some(format!("its initial sync is at {percent}%"))
}

/// Takes up the first disk that can be, once nothing is left of the one before and the others are in sync.
fn begin(
    ctx: &RequestContext,
    decision: &mut Decision,
    health: &Health,
    machine: &Value,
) -> Option<String> {
    if give_back(ctx, decision, machine) {
        return Some("the VM's own disk is being restored first".into());
    }
    let new = candidates(ctx, machine);
    if new.is_empty() || ctx.seen.request.metadata.deletion_timestamp.is_some() {
        return None;
    }
    if ctx.seen.request.spec.paused {
        return Some("its sync starts when spec.paused is false".into());
    }
    if !health.in_sync || health.trouble.is_some() {
        return Some("its sync starts when the other disks are in sync".into());
    }
    let mut first = None;
    for (name, pvc) in new {
        let why = if !ctx.s.pvcs.contains_key(&pvc) {
            "its PVC has not been read yet".into()
        } else if in_use(ctx, &pvc)
            && disks::is_hotpluggable(&super::originals::volumes(machine), &name)
        {
            // KubeVirt would unplug it from the guest as soon as the manifest names the replicated disk.
            "it is hotplugged; its sync starts when the VM is stopped".into()
        } else if remove_copy(ctx, decision, &pvc) {
            "an old replica of it is being removed first".into()
        } else {
            match validate::added_disk(ctx, &name, &pvc) {
                Ok(new) => {
                    decision.status.joining = Some(new);
                    return Some("its initial sync is about to start".into());
                }
                Err(why) => format!("it cannot be replicated: {why}"),
            }
        };
        first.get_or_insert(why);
    }
    first
}

/// Whether another VM with this port has come to one of the pair's nodes. Placement knows of a disk's port only from step 3 on.
fn is_port_lost(ctx: &RequestContext, port: i32) -> bool {
    let is_taken = |side: &Side| {
        let mut held = side.ports.present().into_iter().flatten();
        held.any(|held| {
            held.port == port && held.node.is_some() && held.node.as_deref() == health::node(side)
        })
    };
    let sides = [ctx.s, ctx.t];
    sides
        .iter()
        .all(|side| side_has(side, |spec| spec.joining.is_none()))
        && sides.into_iter().any(is_taken)
}

fn side_has(side: &Side, what: impl Fn(&DRBDResourceSpec) -> bool) -> bool {
    side.resource.present().is_some_and(|r| what(&r.spec))
}

/// Deletes what was copied of a disk that did not join. Whether there is any.
fn remove_copy(ctx: &RequestContext, decision: &mut Decision, pvc: &str) -> bool {
    decision.steps.extend(backing::delete(ctx, ctx.target, pvc));
    ctx.t.claim(pvc).is_some_and(|c| backing::made(ctx, c))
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
    }
}

/// The disks of the VM that nothing copies and that can be, by name and claim.
fn candidates(ctx: &RequestContext, machine: &Value) -> Vec<(String, String)> {
    let known = |name: &str, source: &Source| {
        let mut held = ctx.seen.request.all_volumes();
        held.any(|v| v.name == name || names_either(source, v))
    };
    let new = vm::volumes(machine).into_iter();
    let new = new.filter(|v| !known(&v.name, &v.source));
    new.filter_map(|v| match v.source {
        Source::Claim(pvc) => Some((v.name, pvc)),
        Source::Other(_) => None,
    })
    .collect()
}

/// Whether this is the claim of a disk, or its replicated one.
fn names_either(source: &Source, volume: &ProtectedVolume) -> bool {
    let either = [volume.pvc.clone(), names::frontend_pvc(&volume.pvc)];
    either.map(Source::Claim).contains(source)
}

/// A disk that was left behind by a failover, which came back since, is the VM's own again, and joins anew. Whether that
/// has to be done.
fn give_back(ctx: &RequestContext, decision: &mut Decision, machine: &Value) -> bool {
    let held = ctx.seen.request.all_volumes();
    let held: Vec<&str> = held.map(|v| v.name.as_str()).collect();
    let after = disks::without_left(machine, &held);
    let purpose = "restore its own disk";
    patch(ctx.source, decision, (machine, &after), purpose);
    after != *machine
}

/// Writes a VM, if that changes anything and nothing else is written to it in this look.
pub(super) fn patch(
    cluster: &str,
    decision: &mut Decision,
    (old, new): (&Value, &Value),
    purpose: &'static str,
) {
    let taken = |s: &Step| matches!(s, Step::PatchVm { cluster: of, .. } if of == cluster);
    if let Some(patch) = vm::patch(old, new).filter(|_| !decision.steps.iter().any(taken)) {
        let cluster = cluster.into();
        decision.steps.push(Step::PatchVm {
            cluster,
            purpose,
            patch,
        });
    }
}
