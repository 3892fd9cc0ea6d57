//! CreatingDRBD and Syncing: the pair is created, the VM is moved onto its replicated disks, the
//! standby is made.
//!
//! Offline: the VM is stopped, the pair syncs in full, and only when every DRBDVolume has
//! reported it does the VM move to its replicated disks and start again. Online: the VM is stopped
//! only between the moment when the standby side is bound and the moment when its own device is
//! Primary; it then runs on the replicated disks while they sync. In both the backing disks are never
//! written beside DRBD once DRBD holds them.

use farshore_common::conditions::{self, Truth};
use farshore_common::{Cause, Note, Problem, Seen};
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::drbd::{ConnectionState, Role};
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::names;
use farshore_site_recovery_api::protection_request::{ProtectionPhase, SyncMode};
use serde_json::Value;

use super::context::RequestContext;
use super::drbd_volumes;
use super::health::{self, Health};
use super::report;
use super::resource::Which;
use super::{Decision, MOVING, Step, disks, resource, roles};
use crate::{refs, vm};

/// Reason of waits without a better one.
const WORKING: &str = "InProgress";

pub(crate) fn decide(ctx: &RequestContext, decision: &mut Decision) {
    decision.requeue = Some(MOVING);

    if decision.status.target_cluster.as_deref() == Some(ctx.source) {
        let message = format!(
            "spec.sourceCluster was changed before the VM was Protected. Set it back to {}.",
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
            report::created(ctx, decision);
        }
        let told = ctx.unreachable("Protection is waiting", cluster, why);
        let truth = (
            condition::PROTECTED,
            Truth::False,
            condition::CLUSTER_UNREACHABLE,
        );
        return ctx.wait(decision, truth, told);
    }
    let Seen::Present(machine) = &ctx.s.vm else {
        let message = format!(
            "VM {} is gone from {}. Delete this request, or recreate the VM from its disks.",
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
    decision.steps.extend(drbd_volumes::reports(ctx, &health));
    report::progress(ctx, decision, &health);

    let primary = roles::seen(&ctx.s.resource, Role::Primary, epoch);
    let ready = primary && health::frontend_ready(ctx.s);
    let gate = online || drbd_volumes::all_reported(ctx, &volumes);
    if !swapped && at_rest && ready && gate {
        move_vm(ctx, decision, machine);
    }
    let synced = health.trouble.is_none() && drbd_volumes::all_reported(ctx, &volumes);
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
                    "VM {} was started on {} during the initial sync and is being stopped again. Writes that bypassed DRBD may be missing on {}. Recreate this request.",
                    ctx.vm, ctx.source, ctx.target
                ),
            ));
        }
    }
    if let Some(patch) = vm::patch(machine, &new) {
        let purpose = if stop {
            "stop it for the initial sync"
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
        .extend(drbd_volumes::missing_views(ctx, &volumes));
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
        let purpose = "switch it to its replicated disks";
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

/// A VM that has the standby's name, and may not become the standby.
fn name_conflict(ctx: &RequestContext) -> Option<Problem> {
    let there = ctx.t.vm.present()?;
    let ours = disks::owner(there) == Some(&ctx.owner());
    if ours || ctx.reuses_standby() && vm::is_halted(there) {
        return None;
    }
    let state = if vm::is_halted(there) {
        "exists"
    } else {
        "is running"
    };
    let cause = Cause::of(
        refs::vm(ctx.target, &ctx.vm),
        format!("{state} and was not created by this request"),
    );
    Some(
        Problem::new("Cannot create the standby", cause)
            .advise("Delete that VM if you do not need it. If it is an old standby of this VM, you can stop it and reuse it, which overwrites it")
            .run(ctx.annotate_command(annotations::REUSE_STANDBY, "true")),
    )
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
        (Some(_), Some(_)) => report::created(ctx, decision),
        _ => {
            let told = waiting_to_create(ctx, machine);
            ctx.progress(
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
        return report::in_sync(ctx, decision, None);
    }

    let trouble = health.trouble.as_ref().map(|t| t.reason);
    let reason = match trouble.filter(|r| *r == health::BEING_DELETED) {
        _ if s.is_none() || t.is_none() => WORKING,
        Some(leaving) => leaving,
        None => condition::INITIAL_SYNC,
    };
    let truth = (condition::PROTECTED, Truth::False, reason);
    match health
        .trouble
        .as_ref()
        .filter(|_| health::bound(ctx.s) && health::bound(ctx.t))
    {
        // However long it takes, a running sync is not stuck.
        Some(t) if t.reason == condition::RESYNCING && ctx.seen.trouble.is_none() => {
            ctx.set(
                decision,
                truth.0,
                truth.1,
                reason,
                format!("Syncing the disks to {} ({}%).", ctx.target, health.percent),
            );
        }
        Some(t)
            if t.reason == health::BEING_DELETED || t.reason == condition::SPLIT_BRAIN_DETECTED =>
        {
            ctx.wait(
                decision,
                truth,
                Problem::new("The VM is not protected", &t.cause).advise(&t.advice),
            )
        }
        _ => match name_conflict(ctx).filter(|_| health.trouble.is_none()) {
            Some(problem) => ctx.wait(decision, truth, problem),
            None => ctx.progress(
                decision,
                truth,
                waiting_to_protect(ctx, decision, health, machine),
            ),
        },
    }
}

fn waiting_to_create(ctx: &RequestContext, machine: &Value) -> Problem {
    let source = ctx.source;
    if !vm::is_halted(machine) || !ctx.s.vmi.is_absent() {
        return Problem::new(
            format!("Stopping the VM on {source}"),
            ctx.about_vm(source, "it is still running, and DRBD needs its disks"),
        );
    }
    Problem::new(
        "Creating the DRBDResources",
        ctx.about_vm(source, "they do not exist yet"),
    )
}

fn waiting_to_protect(
    ctx: &RequestContext,
    decision: &Decision,
    health: &Health,
    machine: &Value,
) -> Problem {
    for (cluster, side) in [(ctx.target, ctx.t), (ctx.source, ctx.s)] {
        if side.resource.present().is_none() {
            return waiting_to_create(ctx, machine);
        }
        if !health::bound(side) {
            return Problem::new(
                format!("Placing the disks on {cluster}"),
                ctx.about_resource(cluster, "the DRBDResource is not bound to a node"),
            );
        }
    }
    if let Some(trouble) = &health.trouble {
        return Problem::new("Starting replication", &trouble.cause);
    }
    for (cluster, side) in [(ctx.source, ctx.s), (ctx.target, ctx.t)] {
        if !health::frontend_ready(side) {
            let first = decision
                .status
                .volumes
                .first()
                .map(|v| names::frontend_pvc(&v.pvc));
            let cause = format!(
                "PersistentVolumeClaim {}/{} is not ready",
                ctx.vm.namespace,
                first.unwrap_or_default()
            );
            return Problem::new(
                format!("Provisioning the replicated disks on {cluster}"),
                ctx.about_resource(cluster, cause),
            );
        }
    }
    Problem::new(
        "Switching the VM to its replicated disks",
        ctx.about_vm(ctx.source, "the VM or its standby is not updated yet"),
    )
}
