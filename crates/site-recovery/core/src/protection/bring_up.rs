//! CreatingDRBD and Syncing: the pair is created, the VM is moved onto its replicated disks, the
//! standby is made.
//!
//! Offline (S2): the VM is stopped, the pair syncs in full, and only when every DRBDVolume has
//! reported it does the VM move to its replicated disks and start again. Online: the VM is stopped
//! only between the moment when the standby side is bound and the moment when its own device is
//! Primary; it then runs on the replicated disks while they sync. In both the backing disks are never
//! written beside DRBD once DRBD holds them.

use farshore_common::conditions::{self, Truth};
use farshore_common::words::Wait;
use farshore_common::{Note, Seen};
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::drbd::{ConnectionState, Role};
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::names;
use farshore_site_recovery_api::protection_request::{ProtectionPhase, SyncMode};
use serde_json::Value;

use super::context::RequestContext;
use super::health::{self, Health};
use super::resource::Which;
use super::{Decision, MOVING, Step, disks, resource, roles};
use crate::vm;

/// Reason of waits without a better one.
const WORKING: &str = "InProgress";

pub(crate) fn decide(ctx: &RequestContext, decision: &mut Decision) {
    decision.requeue = Some(MOVING);
    let what = format!("protection of VirtualMachine {}", ctx.vm);
    if decision.status.target_cluster.as_deref() == Some(ctx.source) {
        let message = format!(
            "spec.sourceCluster was changed before the VM was Protected; set it back to {}",
            ctx.target
        );
        return ctx.set(
            decision,
            condition::PROTECTED,
            Truth::False,
            "SourceClusterChanged",
            message,
        );
    }
    if let Some((cluster, why)) = ctx.unknown() {
        let both = conditions::get(&decision.status.conditions, condition::DRBD_CREATED)
            .is_some_and(|c| c.status != "False");
        if both {
            super::settled::created(ctx, decision);
        }
        let told = ctx.unreachable(format!("{what} stands still"), cluster, why);
        let truth = (
            condition::PROTECTED,
            Truth::False,
            condition::CLUSTER_UNREACHABLE,
        );
        return ctx.wait(decision, truth, told);
    }
    let Seen::Present(machine) = &ctx.s.vm else {
        let message = format!(
            "VirtualMachine {} is gone from cluster {}; delete this request, or create the VM again from its disks",
            ctx.vm, ctx.source
        );
        return ctx.set(
            decision,
            condition::PROTECTED,
            Truth::False,
            condition::VM_NOT_FOUND,
            message,
        );
    };
    let epoch = decision.status.role_epoch.unwrap_or(roles::FIRST_EPOCH);
    let volumes = decision.status.volumes.clone();
    let health = health::of(&volumes, (ctx.source, ctx.s), (ctx.target, ctx.t), epoch);
    let swapped = disks::is_swapped(machine, &volumes);
    let online = ctx.seen.request.spec.sync_mode == SyncMode::Online;
    let at_rest = vm::is_halted(machine) && ctx.s.vmi.is_absent();

    hold_vm(
        ctx,
        decision,
        machine,
        swapped || (online && !health::bound(ctx.t)),
    );
    create(
        ctx,
        decision,
        online || swapped || at_rest,
        swapped || at_rest,
        epoch,
    );
    decision.steps.extend(resource::changes(ctx, epoch));
    decision.steps.extend(resource::reports(ctx, &health));
    super::settled::progress(ctx, decision, &health);

    let primary = roles::seen(&ctx.s.resource, Role::Primary, epoch);
    let ready = primary && health::frontend_ready(ctx.s);
    let gate = online || resource::all_reported(ctx, &volumes);
    if !swapped && at_rest && ready && gate {
        move_vm(ctx, decision, machine);
    }
    let synced = health.trouble.is_none() && resource::all_reported(ctx, &volumes);
    let is_ours = |vm: &Value| disks::owner(vm) == Some(&ctx.owner());
    let standby = ctx.t.vm.present().is_some_and(is_ours);
    if synced && !standby {
        make_standby(ctx, decision, machine);
    }
    let moved = swapped && vm::annotation(machine, annotations::RESTART).is_none();
    let standby = standby && health::frontend_ready(ctx.t);
    phase(ctx, decision, &health, synced && moved && standby, machine);
}

/// Marks the VM as protected and, unless it may run, stops it.
fn hold_vm(ctx: &RequestContext, decision: &mut Decision, machine: &Value, may_run: bool) {
    let mut new = machine.clone();
    disks::mark(&mut new, &ctx.owner(), &ctx.labels());
    let stop = !may_run && !vm::is_halted(machine);
    if stop {
        vm::halt(&mut new);
        vm::annotate(&mut new, annotations::RESTART, Some("true"));
        if ctx.s.resource.present().is_some() {
            decision.notes.push(Note::warning(
                "VMStartedTooEarly",
                format!(
                    "VirtualMachine {} was started on cluster {} while DRBD copies its disks; it is stopped again. What it wrote beside DRBD may be missing on cluster {}: delete this request and create it anew",
                    ctx.vm, ctx.source, ctx.target
                ),
            ));
        }
    }
    if let Some(patch) = vm::patch(machine, &new) {
        let purpose = if stop {
            "stop it for the first sync"
        } else {
            "mark it as protected"
        };
        decision.steps.push(Step::PatchVm {
            cluster: ctx.source.into(),
            purpose,
            patch,
        });
    }
}

/// Creates what is missing of the pair.
fn create(ctx: &RequestContext, decision: &mut Decision, target: bool, source: bool, epoch: i64) {
    let volumes = decision.status.volumes.clone();
    decision
        .steps
        .extend(resource::missing_views(ctx, &volumes));
    if !target {
        return;
    }
    if ctx.t.namespace.is_absent() {
        decision.steps.push(Step::CreateNamespace {
            cluster: ctx.target.into(),
        });
    }
    if ctx.s.secret.is_absent() || ctx.t.secret.is_absent() {
        decision.steps.push(Step::ShareSecret);
    }
    for (which, cluster, side, due) in [
        (Which::Target, ctx.target, ctx.t, true),
        (Which::Source, ctx.source, ctx.s, source),
    ] {
        if due
            && side.resource.is_absent()
            && let Some(new) = resource::new(ctx, &volumes, which, epoch)
        {
            let resource = Box::new(new);
            decision.steps.push(Step::CreateResource {
                cluster: cluster.into(),
                resource,
            });
        }
    }
}

/// Moves the VM onto its replicated disks and starts it again if it ran, in one write.
fn move_vm(ctx: &RequestContext, decision: &mut Decision, machine: &Value) {
    let Some(node) = health::hostname(ctx.s) else {
        return;
    };
    let mut new = machine.clone();
    disks::mark(&mut new, &ctx.owner(), &ctx.labels());
    disks::swap(&mut new, &decision.status.volumes, node);
    if vm::annotation(machine, annotations::RESTART).is_some() {
        vm::resume(&mut new);
        vm::annotate(&mut new, annotations::RESTART, None);
    }
    if let Some(patch) = vm::patch(machine, &new) {
        // One write for the VM: a patch that only marks it would make this one stale.
        decision
            .steps
            .retain(|s| !matches!(s, Step::PatchVm { .. }));
        let purpose = "move it to its replicated disks";
        decision.steps.push(Step::PatchVm {
            cluster: ctx.source.into(),
            purpose,
            patch,
        });
    }
}

/// Creates the standby VM, or makes it of the old copy that a person has named.
fn make_standby(ctx: &RequestContext, decision: &mut Decision, machine: &Value) {
    let (Some(here), Some(there)) = (health::hostname(ctx.s), health::hostname(ctx.t)) else {
        return;
    };
    let volumes = &decision.status.volumes;
    let mut source = machine.clone();
    disks::swap(&mut source, volumes, here);
    let (owner, marks, cluster) = (ctx.owner(), ctx.labels(), ctx.target.into());
    let Some(old) = ctx.t.vm.present() else {
        let vm = disks::standby(&source, volumes, there, &owner, &marks);
        return decision.steps.push(Step::CreateVm { cluster, vm });
    };
    let rests = ctx.reuses_standby() && vm::is_halted(old) && ctx.t.vmi.is_absent();
    let new = disks::adopted(old, &source, volumes, there, &owner, &marks);
    if let Some(patch) = vm::patch(old, &new).filter(|_| rests) {
        let purpose = "make it the standby";
        decision.steps.push(Step::PatchVm {
            cluster,
            purpose,
            patch,
        });
    }
}

/// A VM that stands where the standby shall be, and that nobody said may become it.
fn foreign_standby<'a>(ctx: &RequestContext<'a>) -> Option<&'a Value> {
    let there = ctx.t.vm.present()?;
    let ours = disks::owner(there) == Some(&ctx.owner());
    let becomes = ctx.reuses_standby() && vm::is_halted(there);
    (!ours && !becomes).then_some(there)
}

/// Where the protection stands, and what it waits for.
fn phase(
    ctx: &RequestContext,
    decision: &mut Decision,
    health: &Health,
    done: bool,
    machine: &Value,
) {
    let (s, t) = (ctx.s.resource.present(), ctx.t.resource.present());
    match (s, t) {
        (Some(_), Some(_)) => super::settled::created(ctx, decision),
        _ => {
            let told = waiting_to_create(ctx, machine);
            ctx.wait(
                decision,
                (condition::DRBD_CREATED, Truth::False, WORKING),
                told,
            );
        }
    }
    let both_connected = [s, t].into_iter().all(|r| {
        r.and_then(|r| r.status.as_ref())
            .and_then(|s| s.connection_state)
            == Some(ConnectionState::Connected)
    });
    let creating = decision.status.phase == Some(ProtectionPhase::CreatingDRBD);
    if creating && both_connected {
        decision.status.phase = Some(ProtectionPhase::Syncing);
    }
    if done && !creating {
        return super::settled::in_sync(ctx, decision, None);
    }
    let told = waiting_to_protect(ctx, decision, health, machine);
    let trouble = health.trouble.as_ref().map(|t| t.reason);
    let reason = match trouble.filter(|r| *r == health::BEING_DELETED) {
        _ if s.is_none() || t.is_none() => WORKING,
        Some(leaving) => leaving,
        None => condition::INITIAL_SYNC,
    };
    ctx.wait(decision, (condition::PROTECTED, Truth::False, reason), told);
}

fn waiting_to_create(ctx: &RequestContext, machine: &Value) -> Wait<'static> {
    let stopping = !vm::is_halted(machine) || !ctx.s.vmi.is_absent();
    let by = if stopping {
        format!(
            "VirtualMachine {} still runs on cluster {}",
            ctx.vm, ctx.source
        )
    } else {
        "they are being created".into()
    };
    Wait {
        what: format!(
            "the DRBDResources of VirtualMachine {} do not exist",
            ctx.vm
        ),
        by,
        since: None,
        next: "They are created as soon as the VM has stopped, so that nothing writes beside DRBD",
        command: ctx.look_at_vm(ctx.source),
    }
}

fn waiting_to_protect(
    ctx: &RequestContext,
    decision: &Decision,
    health: &Health,
    machine: &Value,
) -> Wait<'static> {
    let what = format!("VirtualMachine {} is not protected yet", ctx.vm);
    let tell = |by: String, next: &'static str, command: String| Wait {
        what: what.clone(),
        by,
        since: None,
        next,
        command,
    };
    for (cluster, side) in [(ctx.target, ctx.t), (ctx.source, ctx.s)] {
        let Some(resource) = side.resource.present() else {
            let told = waiting_to_create(ctx, machine);
            return tell(told.by, told.next, told.command);
        };
        if !health::bound(side) {
            let message = resource.status.as_ref().and_then(|s| s.message.clone());
            return tell(
                format!(
                    "DRBDResource {}/{} (cluster {cluster}) is not bound to a node{}",
                    ctx.vm.namespace,
                    ctx.resource,
                    message.map_or(String::new(), |m| format!(": {m}"))
                ),
                "It goes on as soon as a node is bound and its disks are provisioned",
                ctx.look_at_resource(cluster),
            );
        }
    }
    if let Some(trouble) = &health.trouble {
        return tell(
            trouble.by.clone(),
            "It goes on by itself as soon as both sides are connected and in sync",
            ctx.look_at_resource(ctx.source),
        );
    }
    if let Some(other) = foreign_standby(ctx) {
        let by = format!(
            "VirtualMachine {} on cluster {} was not made by this protection{}",
            ctx.vm,
            ctx.target,
            if vm::is_halted(other) {
                ""
            } else {
                ", and runs"
            }
        );
        let next = "It is not touched. Delete it if nobody needs it; if it is an old copy of this VM, stop it and let it become the standby";
        let command = format!(
            "{}; to let it become the standby: kubectl -n {} annotate protectionrequest {} {}=true",
            ctx.look_at_vm(ctx.target),
            ctx.namespace(),
            ctx.request,
            annotations::REUSE_STANDBY
        );
        return tell(by, next, command);
    }
    for (cluster, side) in [(ctx.source, ctx.s), (ctx.target, ctx.t)] {
        if !health::frontend_ready(side) {
            let first = decision
                .status
                .volumes
                .first()
                .map(|v| names::frontend_pvc(&v.pvc));
            return tell(
                format!(
                    "PersistentVolumeClaim {}/{} (cluster {cluster}) is not ready",
                    ctx.vm.namespace,
                    first.unwrap_or_default()
                ),
                "It goes on as soon as the node agent has provisioned it",
                ctx.look_at_resource(cluster),
            );
        }
    }
    tell(
        "the VM is being moved to its replicated disks".into(),
        "The request is Protected as soon as the VM and its standby are in place",
        ctx.look(),
    )
}
