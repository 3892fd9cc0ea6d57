//! Strict mode: when it is in force for a pair, and the condition `Strict`.

use farshore_common::Problem;
use farshore_common::conditions::{self, Truth};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::conditions::{
    request as condition, resource as resource_condition,
};
use farshore_site_recovery_api::drbd::{DiskState, ReplicationState, Role};
use farshore_site_recovery_api::meta::annotations;

use crate::drbd::is_on_drained_node;
use crate::drbd::verification::differing;
use crate::protection::context::{RequestContext, Which};
use crate::protection::manifest::disk_io;
use crate::protection::pair::health::Health;
use crate::protection::pair::tls;
use crate::protection::{Decision, Step};

/// Reason and message of what keeps the mode off although the policy asks for it.
fn exemption(ctx: &RequestContext) -> Option<(&'static str, &'static str)> {
    let legacy = [ctx.s, ctx.t]
        .map(|side| conditions::is_true(side.conditions(), resource_condition::LEGACY_MODULE));
    if legacy.contains(&true) {
        Some((
            "DRBD84",
            "Strict mode needs DRBD 9 on both nodes. Writes continue without the peer.",
        ))
    } else if ctx.seen.request.spec.paused {
        Some(("Paused", "Strict mode is off while spec.paused is true."))
    } else if ctx.allows_single_site() {
        Some((
            condition::SINGLE_SITE_ALLOWED,
            "Writes continue without the peer, as the annotation allow-single-site permits. It is removed after the next resync.",
        ))
    } else {
        None
    }
}

/// Whether one side suspends writes without its peer. The mode begins only in sync, so that it never freezes a VM by itself.
pub(crate) fn is_in_force(
    ctx: &RequestContext,
    health: &Health,
    epoch: i64,
    which: Which,
    live: &DRBDResource,
) -> bool {
    let promoted = live.spec.role == Role::Primary && live.spec.role_epoch == epoch;
    let survivor = ctx.is_forced(epoch) && which == Which::Source && !promoted;
    // The mode would attach its disks to the drained node again, whose reboot would then freeze the VM.
    let left_behind =
        ctx.is_forced(epoch) && which == Which::Target && crate::drbd::released(live).is_some();
    // Its replica is recreated, which DRBD refuses while the primary needs it.
    let bypassed = ctx.seen.request.status.as_ref().is_some_and(|s| s.bypassed);
    // With quorum on this side alone, its DRBD takes a split brain for resolved and never reports it. The primary goes on
    // refusing it, and no choice of the data to keep would take effect.
    let hides_split_brain = health.split_brain
        && which == Which::Target
        && ctx
            .s
            .resource
            .present()
            .is_some_and(|r| !r.spec.options.strict);
    let in_sync = stays_in_sync(ctx, health) && health.trouble.is_none();
    ctx.seen.is_strict()
        && exemption(ctx).is_none()
        && !survivor
        && !left_behind
        && !bypassed
        && !ctx.resources().any(crate::drbd::restore::awaits_resync)
        && !hides_split_brain
        && (in_sync || live.spec.options.strict)
}

/// A replica that has returned to a drained node for a failover is about to leave again, and so is one that switches TLS.
fn stays_in_sync(ctx: &RequestContext, health: &Health) -> bool {
    health.in_sync && !ctx.resources().any(is_on_drained_node) && !tls::is_switching(ctx)
}

/// Why a write would not reach two UpToDate disks, and what ends that.
fn one_copy(ctx: &RequestContext, health: &Health) -> Option<(String, &'static str)> {
    let disks = health.volumes.iter().filter_map(|v| {
        let states = v.disk_state.as_ref()?;
        Some([(ctx.source, states.source?), (ctx.target, states.target?)].map(|d| (&v.name, d)))
    });
    let disks = Vec::from_iter(disks.flatten());
    let below = |least| disks.iter().find(|(_, (_, disk))| *disk < least);
    if let Some((name, (cluster, _))) = below(DiskState::Inconsistent) {
        let cause = format!("the disk of volume {name} on {cluster} has failed");
        return Some((cause, "it is repaired and resynced"));
    }
    if health.connected == Some(false) {
        let cause = format!("DRBD is not connected to {}", ctx.target);
        return Some((cause, "it reconnects"));
    }
    let (name, (cluster, disk)) = below(DiskState::UpToDate)?;
    let source = ctx.s.status();
    let mut volumes = source.iter().flat_map(|s| &s.volumes);
    let is_blocked = volumes.any(|v| v.replication_state == ReplicationState::WFBitMapS);
    let until = match is_blocked {
        true => "you allow them, because DRBD begins no resync while it holds writes",
        false => "its resync is complete",
    };
    Some((format!("volume {name} is {disk} on {cluster}"), until))
}

/// Strict mode and a witness both make writes wait, which a running VM tolerates only after a restart.
pub(crate) fn report_restart(ctx: &RequestContext, decision: &mut Decision) {
    let type_ = condition::RESTART_REQUIRED;
    if !ctx.seen.is_strict() && !ctx.seen.has_witness {
        return conditions::remove(&mut decision.status.conditions, type_);
    }
    if ctx.s.vm.unknown().is_some() || ctx.s.vmi.unknown().is_some() {
        return;
    }
    match disk_io::problem(ctx) {
        Some(problem) => ctx.set(decision, type_, Truth::True, type_, problem),
        None => conditions::remove(&mut decision.status.conditions, type_),
    }
}

/// Keeps the condition, and withdraws a permission that was used.
pub(crate) fn report(ctx: &RequestContext, decision: &mut Decision, health: &Health) {
    let type_ = condition::STRICT;
    if !ctx.seen.is_strict() {
        return conditions::remove(&mut decision.status.conditions, type_);
    }
    if let Some((mut reason, message)) = exemption(ctx) {
        let before = conditions::get(&decision.status.conditions, type_);
        let used = before.is_some_and(|c| c.reason == condition::SINGLE_SITE);
        // The resync of a few differing blocks is too short to be seen, and so may be a switch of TLS.
        let needed = one_copy(ctx, health).is_some()
            || differing(ctx.resources()).is_some()
            || tls::is_switching(ctx);
        if reason == condition::SINGLE_SITE_ALLOWED && (used || needed) {
            reason = condition::SINGLE_SITE;
        }
        if used && stays_in_sync(ctx, health) {
            let annotation = annotations::ALLOW_SINGLE_SITE;
            decision.steps.push(Step::Forget { annotation });
        }
        return ctx.set(decision, type_, Truth::False, reason, message);
    }
    if ctx.s.resource.unknown().is_some() {
        return;
    }
    let mode = conditions::get(ctx.s.conditions(), resource_condition::STRICT_MODE);
    let mode = mode.filter(|c| c.status == "True");
    let cause = one_copy(ctx, health);
    let is_suspended = mode.is_some_and(|c| c.reason == resource_condition::SUSPENDED)
        || health.connected == Some(false);
    // If a disk is behind and no write is suspended, the mode is not in effect, whatever the agent reports.
    let source = ctx.s.status();
    let mut volumes = source.iter().flat_map(|s| &s.volumes);
    let continues =
        !is_suspended && volumes.any(|v| v.disk_state.min(v.peer_disk_state) < DiskState::UpToDate);
    if mode.is_none() || continues {
        let message = "Strict mode begins when the disks are in sync and the node agent has applied it. Until then, writes continue without the peer.";
        ctx.set(decision, type_, Truth::False, "NotInSync", message);
    } else if let Some((cause, until)) = cause.filter(|_| is_suspended) {
        let hangs = disk_io::problem(ctx).map(|it| format!("{}: {}", it.fact, it.cause));
        let problem = Problem::new("The VM's writes are suspended", cause)
            .advise(hangs.unwrap_or_default())
            .advise(format!("The writes resume when {until}. You can let them continue with one copy, which is lost with its site"))
            .run(ctx.annotate_command(annotations::ALLOW_SINGLE_SITE, "true"));
        ctx.set(decision, type_, Truth::True, "Suspended", problem);
    } else {
        let hangs = disk_io::problem(ctx).map_or_else(String::new, |it| format!(" {it}"));
        let message = format!("No write is acknowledged on one site alone.{hangs}");
        ctx.set(decision, type_, Truth::True, "Enforced", message);
    }
}
