//! The source is lost after the first sync, but before the request is Protected. The standby has all that the VM needs, so the
//! request counts as Degraded, and an unplanned failover can start the VM. If the source returns first, the protection continues.

use farshore_common::conditions::{self, Truth};
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use serde_json::Value;

use super::staging;
use crate::drbd::node::was_up_to_date;
use crate::protection::context::RequestContext;
use crate::protection::manifest::disks;
use crate::protection::pair::{health, state};
use crate::protection::{Basis, Decision, downtime, restored, roles};
use crate::vm;

/// A condition that is True from the loss of the source until its return, or until the VM fails over.
pub(crate) const SETUP_INTERRUPTED: &str = "SetupInterrupted";

fn flips(request: &ProtectionRequest) -> bool {
    let status = request.status.as_ref();
    status.is_some_and(|it| it.target_cluster.as_ref() == Some(&request.spec.source_cluster))
}

/// Whether the VM on the source may still have its own disks. Only the protection may start it there.
pub(crate) fn awaits_source(request: &ProtectionRequest) -> bool {
    request.condition(SETUP_INTERRUPTED).is_some() && !flips(request)
}

/// Whether the VM could start on the target.
fn is_standby_complete(ctx: &RequestContext) -> bool {
    let request = &ctx.seen.request;
    // TPM and EFI state is copied into its replicated volume on the source, which the target cannot show.
    let has_state = state::frontend(request.volumes()).is_none()
        || request.condition(condition::VM_STOPPED).is_some_and(|it| {
            it.reason == condition::SWITCHING || it.reason == condition::STARTING
        });
    has_state
        && ctx.t.resource.present().is_some_and(was_up_to_date)
        && health::frontend_ready(ctx.t)
        && staging::has_standby(ctx)
}

/// Makes a request Degraded that is still being set up, if that is due. Returns whether it does.
pub(crate) fn begin(ctx: &RequestContext, decision: &mut Decision) -> bool {
    let request = &ctx.seen.request;
    if flips(request) {
        // The source has returned after an unplanned failover passed its checks.
        let is_forced = ctx.is_forced(roles::epoch_with(request, ctx.source));
        if is_forced {
            decision.status.phase = Some(ProtectionPhase::Degraded);
            conditions::remove(&mut decision.status.conditions, condition::VM_STOPPED);
        }
        return is_forced;
    }
    if ctx.s.resource.unknown().is_none()
        || restored::is_requested(request)
        || !is_standby_complete(ctx)
    {
        return false;
    }
    let (source, target) = (ctx.source, ctx.target);
    let message = format!(
        "Cluster {source} became unreachable after the first sync. Protection continues when it returns. An unplanned failover can start the VM on {target}."
    );
    let reason = condition::CLUSTER_UNREACHABLE;
    decision.status.phase = Some(ProtectionPhase::Degraded);
    ctx.not_protected(decision, reason, &message);
    ctx.set(decision, SETUP_INTERRUPTED, Truth::True, reason, message);
    true
}

/// Ends the interruption, if that is due. Returns whether the request is being set up again.
pub(crate) fn end(ctx: &RequestContext, decision: &mut Decision) -> bool {
    let (request, status) = (&ctx.seen.request, &mut decision.status);
    if request.condition(SETUP_INTERRUPTED).is_none() {
        return false;
    }
    if flips(request) {
        // The failover starts the VM.
        conditions::remove(&mut status.conditions, condition::VM_STOPPED);
        conditions::remove(&mut status.conditions, SETUP_INTERRUPTED);
        return false;
    }
    let resumes =
        status.phase == Some(ProtectionPhase::Degraded) && ctx.s.resource.unknown().is_none();
    if resumes {
        conditions::remove(&mut status.conditions, SETUP_INTERRUPTED);
        status.phase = Some(ProtectionPhase::Syncing);
    }
    resumes
}

/// Finishes the switch of a VM that was stopped for it, and has become the standby since.
pub(crate) fn finish_standby(ctx: &RequestContext, decision: &mut Decision) {
    let is_held = |machine: &Value| vm::is_halted(machine) && downtime::awaits_restart(machine);
    if !ctx.t.vm.present().is_some_and(is_held) || !ctx.t.vmi.is_absent() {
        return;
    }
    let Some(node) = health::hostname(ctx.t) else {
        return;
    };
    let volumes = ctx.seen.request.volumes();
    let why = ("switch it to its replicated disks", Basis::Everything);
    decision.edit_vm(ctx, ctx.target, why, |machine| {
        if !disks::is_swapped_in_part(machine, volumes) {
            disks::swap(machine, volumes, node);
        }
        vm::annotate(machine, annotations::RESTART, None);
    });
}
