//! CreatingDRBD and Syncing: the pair is staged, and the VM is stopped and moved onto its replicated disks.
//!
//! Offline: the VM stays stopped until every DRBDVolume has reported a full sync, or until the sync stalls or is overdue.
//! Online: it is stopped only until its own device is Primary, and runs on the replicated disks while they sync. In both,
//! the backing disks are never written below DRBD once DRBD holds them.

use farshore_common::conditions::{self, Truth};
use farshore_common::kubevirt::Vm;
use farshore_common::progress::Timeout;
use farshore_common::{Problem, Seen};
use farshore_site_recovery_api::conditions::{
    request as condition, resource as resource_condition,
};
use farshore_site_recovery_api::drbd::{ConnectionState, Role};
use farshore_site_recovery_api::names;
use farshore_site_recovery_api::protection_request::{ProtectionPhase, SyncMode};
use farshore_site_recovery_api::rule::RESTART_NOT_ALLOWED;
use serde_json::Value;

use super::{interrupted, permit, rollback, staging};
use crate::drbd::sync;
use crate::protection::context::{RequestContext, Which};
use crate::protection::downtime::{self, AFTER_FAULT, Stage};
use crate::protection::manifest::{disk_io, disks};
use crate::protection::pair::health::{self, Health};
use crate::protection::pair::{backup, drbd_volumes, report, resource, state, tls};
use crate::protection::standby::{dependencies, recoverable};
use crate::protection::{Basis, Decision, MOVING, SETTLED, Side, WAITING, roles};
use crate::{message, run_state};

/// Reason of waits without a better one.
const WORKING: &str = "InProgress";

pub(crate) fn decide(ctx: &RequestContext, decision: &mut Decision) {
    decision.requeue = Some(MOVING);
    if interrupted::begin(ctx, decision) {
        return;
    }
    if decision.status.target_cluster.as_deref() == Some(ctx.source) {
        let message = format!(
            "spec.sourceCluster was changed before the VM was Protected. Set it back to {}.",
            ctx.target
        );
        return ctx.not_protected(decision, "SourceClusterChanged", message);
    }
    let epoch = decision.status.role_epoch.unwrap_or(roles::FIRST_EPOCH);
    // The source alone is enough to get a stopped VM running again.
    if let Some(machine) = ctx.s.vm.present().filter(|_| ctx.s.unknown().is_none())
        && !move_vm(ctx, decision, machine, epoch)
    {
        return;
    }
    if let Some((cluster, why)) = ctx.unknown() {
        if let Some(machine) = ctx.s.vm.present().filter(|_| ctx.s.unknown().is_none()) {
            let swapped = disks::is_swapped(machine, &decision.status.volumes);
            follow_pair(ctx, decision, machine, swapped, epoch);
        }
        let both = conditions::get(&decision.status.conditions, condition::DRBD_CREATED)
            .is_some_and(|c| c.status != "False");
        if both {
            report::created(ctx, decision);
        }
        let told = ctx.unreachable("Protection is waiting", cluster, why);
        return ctx.report_problem(decision, condition::CLUSTER_UNREACHABLE, told);
    }
    let Seen::Present(machine) = &ctx.s.vm else {
        let message = format!(
            "VM {} is gone from {}. Delete this request, or recreate the VM from its disks.",
            ctx.vm, ctx.source
        );
        return ctx.not_protected(decision, condition::VM_NOT_FOUND, message);
    };
    if super::lost_ports::replace(ctx, decision) {
        return;
    }
    staging::create(ctx, decision, epoch);
    let volumes = decision.status.volumes.clone();
    let health = health::of(ctx, &volumes, epoch);
    let swapped = disks::is_swapped(machine, &volumes);
    follow_pair(ctx, decision, machine, swapped, epoch);
    if !staging::is_staged(ctx.s) {
        decision.steps.extend(drbd_volumes::reports(ctx, &health));
        report::progress(ctx, decision, &health);
        tls::report(ctx, decision);
    }
    let labels = state::use_replicated(ctx, ctx.target, &volumes);
    let labelled = labels.as_ref().is_some_and(Vec::is_empty);
    decision.steps.extend(labels.into_iter().flatten());
    // KubeVirt before 1.6 refuses a VM whose instance type is missing, so its dependencies come first.
    let dependencies = ctx
        .t
        .namespace
        .present()
        .and_then(|_| dependencies::decide(ctx, decision));
    if staging::are_prepared(ctx) || swapped {
        staging::make_standby(ctx, decision, &volumes);
    }

    backup::follow(ctx, decision);

    let synced = health.trouble.is_none() && drbd_volumes::all_reported(ctx, &volumes);
    let down = conditions::is_true(&decision.status.conditions, condition::VM_STOPPED);
    let moved = swapped && !downtime::awaits_restart(machine) && !down;
    let standby = staging::has_standby(ctx) && health::frontend_ready(ctx.t) && labelled;
    phase(ctx, decision, &health, synced && moved && standby, machine);
    if let Some(dependencies) = dependencies {
        recoverable::report(ctx, decision, &dependencies);
    }
}

/// Edits the DRBDResources, and ends the staging of each when that is due.
fn follow_pair(
    ctx: &RequestContext,
    decision: &mut Decision,
    machine: &Value,
    swapped: bool,
    epoch: i64,
) {
    let prepared = staging::are_prepared(ctx);
    // A VM that is down already does not wait for a target that has failed since.
    let may_attach = staging::is_complete(ctx)
        || downtime::awaits_restart(machine) && !staging::is_staged(ctx.t);
    let at_rest = run_state::is_at_rest(machine, ctx.guest());
    resource::follow(ctx, decision, epoch, |which, _, options| {
        options.staged &= match which {
            Which::Target => !prepared,
            Which::Source => !(may_attach && (at_rest || swapped)),
        };
    });
}

/// Marks the VM, stops it, moves it onto its replicated disks and starts it again, each when it is due. Returns false if
/// the protection is rolled back instead.
fn move_vm(ctx: &RequestContext, decision: &mut Decision, machine: &Value, epoch: i64) -> bool {
    let volumes = decision.status.volumes.clone();
    let imported = state::frontend(&volumes).is_none()
        || state::is_copied(ctx.s, resource_condition::IMPORTED);
    let faulty = health::fault(ctx.source, ctx.s).is_some();
    let ready = !faulty
        && roles::seen(&ctx.s.resource, Role::Primary, epoch)
        && health::frontend_ready(ctx.s)
        && imported;
    let switch = health::hostname(ctx.s)
        .zip(state::use_replicated(ctx, ctx.source, &volumes))
        .filter(|_| ready);
    let may_switch = ctx.seen.request.spec.sync_mode == SyncMode::Online
        || crate::protection::restored::is_requested(&ctx.seen.request)
        || drbd_volumes::all_reported(ctx, &volumes)
        || is_stalled(ctx, decision)
        || is_overdue(ctx, decision);
    let stopped = match (faulty, switch.is_some() && may_switch) {
        (true, _) => Stage::Faulty,
        (false, true) => Stage::Switching,
        (false, false) => Stage::Stopped,
    };
    let down = downtime::track(ctx, decision, machine, stopped);
    if let Some(cause) = rollback::due(ctx, decision, machine, down, switch.is_some()) {
        rollback::begin(ctx, decision, cause);
        return false;
    }
    let why = |purpose| (purpose, Basis::PairAndSourceVm);
    if disks::is_swapped(machine, &volumes) {
        decision.edit_vm(
            ctx,
            ctx.source,
            why("start it on its replicated disks"),
            |new| downtime::release(new, ctx.guest()),
        );
    } else if may_switch && let Some((node, labels)) = switch {
        decision.steps.extend(labels);
        decision.edit_vm(
            ctx,
            ctx.source,
            why("switch it to its replicated disks"),
            |new| {
                disks::swap(new, &volumes, node);
                disk_io::follow(ctx, new);
                downtime::release(new, ctx.guest());
            },
        );
    } else if staging::is_staged(ctx.s)
        && ctx.unknown().is_none()
        && staging::is_complete(ctx)
        && staging::obstacle(ctx, machine).is_none()
        && !awaits_permit(ctx, machine)
    {
        decision.edit_vm(
            ctx,
            ctx.source,
            why("stop it for the initial sync"),
            |new| downtime::hold(new, ctx.guest()),
        );
    }
    let why = ("mark it as protected", Basis::Caches);
    decision.edit_vm(ctx, ctx.source, why, |new| {
        disks::mark(new, &ctx.owner(), &ctx.labels())
    });
    true
}

/// Whether the VM runs, and the rule that has created its request does not allow a restart now.
fn awaits_permit(ctx: &RequestContext, machine: &Value) -> bool {
    !permit::allows_restart(&ctx.seen.request, ctx.now)
        && !downtime::awaits_restart(machine)
        && !run_state::is_at_rest(machine, ctx.guest())
}

/// Whether the VM has been stopped for as long as the preview allowed. The sync then continues while it runs.
fn is_overdue(ctx: &RequestContext, decision: &Decision) -> bool {
    let Some(stopped) = conditions::get(&decision.status.conditions, condition::VM_STOPPED) else {
        return false;
    };
    let bytes = ctx.s.resource.present().map_or(0, sync::size);
    let max_kibps = ctx.policy.map_or(0, |it| it.spec.resync_rate.max_kibps);
    let waited = ctx.now.duration_since(stopped.last_transition_time.0);
    match stopped.reason.as_str() {
        condition::STOPPED => waited >= sync::offline_limit(bytes, max_kibps),
        // This stage has restarted the condition's time.
        condition::SWITCHING => true,
        _ => false,
    }
}

/// Whether the initial sync cannot end as things are. The VM then does not wait for it.
fn is_stalled(ctx: &RequestContext, decision: &Decision) -> bool {
    let all = &decision.status.conditions;
    let apart = message::since(all, condition::CONNECTED, Truth::False, ctx.now);
    let timeout = Timeout::new(None, downtime::TIMEOUT);
    let last_progress = decision
        .status
        .progress
        .as_ref()
        .map(|it| it.last_progress());
    ctx.t.unknown().is_some()
        || last_progress.is_some_and(|at| ctx.now >= timeout.deadline(at, None))
        || health::fault(ctx.target, ctx.t).is_some()
        || ctx.now.duration_since(apart) >= AFTER_FAULT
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
            let truth = (condition::DRBD_CREATED, Truth::False, WORKING);
            ctx.progress(decision, truth, staging::progress(ctx));
        }
    }
    let connection = |side: &Side| side.status()?.connection_state;
    let both_connected = [ctx.s, ctx.t].map(connection) == [Some(ConnectionState::Connected); 2];
    let creating = decision.status.phase == Some(ProtectionPhase::CreatingDRBD);
    if creating && both_connected {
        decision.status.phase = Some(ProtectionPhase::Syncing);
    }
    if done && !creating {
        return report::in_sync(ctx, decision, None);
    }

    if staging::is_staged(ctx.s) {
        let truth = (condition::PROTECTED, Truth::False, WORKING);
        return match staging::failed_check(ctx)
            .or_else(|| staging::name_conflict(ctx))
            .or_else(|| staging::obstacle(ctx, machine))
        {
            Some(problem) => ctx.wait(decision, truth, problem),
            None if staging::is_complete(ctx) && awaits_permit(ctx, machine) => {
                decision.requeue = Some(SETTLED);
                let message = permit::missing(&ctx.seen.request);
                ctx.not_protected(decision, RESTART_NOT_ALLOWED, message);
            }
            None if staging::is_complete(ctx) || downtime::awaits_restart(machine) => {
                let cause =
                    ctx.about_vm(ctx.source, "it is still running, and DRBD needs its disks");
                ctx.progress(
                    decision,
                    truth,
                    Problem::new(format!("Stopping the VM on {}", ctx.source), cause),
                )
            }
            None => ctx.progress(decision, truth, staging::progress(ctx)),
        };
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
            let done = sync::measured(decision.status.progress.as_ref())
                .map_or_else(|| format!("{}%", health.percent), ToString::to_string);
            let line = format!("Syncing the disks to {} ({done}).", ctx.target);
            ctx.not_protected(decision, reason, line);
            // The agents report a sync's progress and its end. Only a stopped VM has deadlines to keep.
            let is_down = conditions::is_true(&decision.status.conditions, condition::VM_STOPPED);
            if !is_down {
                decision.requeue = Some(WAITING);
            }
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
        _ => match staging::name_conflict(ctx).filter(|_| health.trouble.is_none()) {
            Some(problem) => ctx.wait(decision, truth, problem),
            None => ctx.progress(
                decision,
                truth,
                waiting_to_protect(ctx, decision, health, machine),
            ),
        },
    }
}

fn waiting_to_protect(
    ctx: &RequestContext,
    decision: &Decision,
    health: &Health,
    machine: &Value,
) -> Problem {
    for (cluster, side) in [(ctx.target, ctx.t), (ctx.source, ctx.s)] {
        if side.resource.present().is_none() {
            return staging::progress(ctx);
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
    if conditions::get(&decision.status.conditions, condition::VM_STOPPED)
        .is_some_and(|c| c.reason == condition::STARTING)
    {
        let state = Vm(machine).printable_status().unwrap_or("not running");
        let cause = ctx.about_vm(ctx.source, format!("it is {state}"));
        return Problem::new(format!("Starting the VM on {}", ctx.source), cause);
    }
    Problem::new(
        "Switching the VM to its replicated disks",
        ctx.about_vm(ctx.source, "the VM or its standby is not updated yet"),
    )
}
