//! The condition `RunsOnBothClusters`, which a request has in any phase: after an unplanned failover from a site that was
//! only cut off, or when a site returns with a VM that was restored without it.

use farshore_common::conditions::{self, Truth};
use farshore_common::object::has_finished;
use farshore_common::{Cause, Problem};
use farshore_site_recovery_api::conditions::request as condition;
use farshore_site_recovery_api::drbd::{ConnectionState, Role};
use farshore_site_recovery_api::protection_request::ProtectionPhase;

use super::context::RequestContext;
use super::manifest::disks;
use super::{Decision, Side, downtime, restored, roles};
use crate::refs;

fn has_two(ctx: &RequestContext) -> bool {
    let runs = |side: &Side| side.vmi.present().is_some_and(|vmi| !has_finished(vmi));
    runs(ctx.s) && runs(ctx.t)
}

/// Stops the instance on the standby of an established pair, unless a group there does.
pub(super) fn stop_stray(ctx: &RequestContext, decision: &mut Decision) {
    if has_two(ctx) && ctx.t.mirrored.present() == Some(&false) {
        downtime::halt_standby(ctx, decision);
    }
}

/// Whether the target has this request's VM from before a restore.
fn is_from_before_restore(ctx: &RequestContext) -> bool {
    restored::is_requested(&ctx.seen.request)
        && ctx.t.vm.present().and_then(disks::owner) == Some(&ctx.owner())
}

/// Whether Farshore stops the target's instance. It does not own any other VM, and an outdated hub would stop the wrong one.
fn is_being_stopped(ctx: &RequestContext, decision: &Decision) -> bool {
    use ProtectionPhase::{Degraded, FailingOver, Protected, Unprotecting};
    let status = &decision.status;
    let has_pair = matches!(
        status.phase,
        Some(Protected | Degraded | FailingOver | Unprotecting)
    );
    let is_behind = conditions::get(&status.conditions, condition::PROTECTED)
        .is_some_and(|it| it.reason == condition::HUB_BEHIND);
    (has_pair && !is_behind) || is_from_before_restore(ctx)
}

/// Keeps the condition. Call it when the phase has been decided.
pub(super) fn report(ctx: &RequestContext, decision: &mut Decision) {
    let type_ = condition::RUNS_ON_BOTH_CLUSTERS;
    if !has_two(ctx) {
        // What is not known is not over.
        if ctx.s.vmi.unknown().is_none() && ctx.t.vmi.unknown().is_none() {
            conditions::remove(&mut decision.status.conditions, type_);
        }
        return;
    }
    let (source, target) = (ctx.source, ctx.target);
    let fact = format!("VM {} is running on both clusters", ctx.vm);
    if !is_being_stopped(ctx, decision) {
        let cause = format!("{source} and {target} each have an instance, with its own data");
        let problem = Problem::new(fact, cause)
            .advise("Farshore stops neither. Check which one has the data that you need, and stop the other")
            .run(format!(
                "virtctl --context <cluster> -n {} stop {}",
                ctx.vm.namespace, ctx.vm.name
            ));
        return ctx.wait(decision, (type_, Truth::True, "NotStopped"), problem);
    }
    let about_instance = |cause: Cause| cause.about(refs::instance(target, &ctx.vm));
    if let Some(cause) = doubt(ctx, decision) {
        let fact = format!("Cannot confirm that the VM has stopped on {target}");
        let problem = Problem::new(fact, about_instance(cause.into()))
            .advise("If it is running, it is stopped automatically");
        return ctx.wait(decision, (type_, Truth::Unknown, "InstanceListed"), problem);
    }
    let cause = format!("it is assigned to {source}, and {target} has not stopped it");
    let problem = Problem::new(fact, about_instance(cause.into())).advise(format!(
        "It is being stopped on {target}, where its writes are not replicated. If both clusters wrote, you must choose which data to keep"
    ));
    ctx.wait(decision, (type_, Truth::True, "NotStopped"), problem);
}

/// Why the instance that the target lists may not be running.
fn doubt(ctx: &RequestContext, decision: &Decision) -> Option<&'static str> {
    let is_forced = decision
        .status
        .role_epoch
        .is_some_and(|epoch| roles::is_forced(&ctx.seen.request, epoch));
    let instance = ctx.t.vmi.present()?;
    let bypasses = disks::runs_beside(instance, &decision.status.volumes);
    if bypasses || !(is_forced || is_from_before_restore(ctx)) {
        return None;
    }
    // A site that lost its power returns with the objects of its last moment. One that lived on has seen its peer go.
    let lived_on = !ctx.t.is_node_lost()
        && ctx.t.status().is_some_and(|it| {
            it.role == Some(Role::Primary)
                && it.connection_state != Some(ConnectionState::Connected)
        });
    if !lived_on {
        return Some("an instance is still listed there, possibly from before the site was lost");
    }
    // Kubernetes lists a paused guest as running.
    crate::drbd::term::term_of(&ctx.seen.request.metadata).map(|_| {
        "an instance is still listed there. The witness has suspended its disks, and its node pauses it"
    })
}
