//! Strict mode: when it is in force for a pair, and the condition `Strict`.

use farshore_common::Problem;
use farshore_common::conditions::{self, Truth};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::conditions::{
    request as condition, resource as resource_condition,
};
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::annotations;

use super::context::{RequestContext, Which};
use super::health::Health;
use super::{Decision, Step};
use crate::drbd::options::Options;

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
pub(super) fn is_in_force(
    ctx: &RequestContext,
    health: &Health,
    epoch: i64,
    which: Which,
    live: &DRBDResource,
) -> bool {
    let promoted = live.spec.role == Role::Primary && live.spec.role_epoch == epoch;
    let survivor = ctx.declared(epoch) && which == Which::Source && !promoted;
    // Its replica is recreated, which DRBD refuses while the primary needs it.
    let bypassed = ctx.seen.request.status.as_ref().is_some_and(|s| s.bypassed);
    let in_sync = health.in_sync && health.trouble.is_none();
    ctx.seen.strict
        && exemption(ctx).is_none()
        && !survivor
        && !bypassed
        && (in_sync || Options::of(live).strict)
}

/// Keeps the condition, and withdraws a permission that was used.
pub(super) fn report(ctx: &RequestContext, decision: &mut Decision, health: &Health) {
    let type_ = condition::STRICT;
    if !ctx.seen.strict {
        return conditions::remove(&mut decision.status.conditions, type_);
    }
    if let Some((mut reason, message)) = exemption(ctx) {
        let before = conditions::get(&decision.status.conditions, type_);
        let used = before.is_some_and(|c| c.reason == condition::SINGLE_SITE);
        if reason == condition::SINGLE_SITE_ALLOWED && (used || health.connected == Some(false)) {
            reason = condition::SINGLE_SITE;
        }
        if used && health.in_sync {
            let annotation = annotations::ALLOW_SINGLE_SITE;
            decision.steps.push(Step::Forget { annotation });
        }
        return ctx.set(decision, type_, Truth::False, reason, message);
    }
    if ctx.s.resource.unknown().is_some() {
        return;
    }
    if !conditions::is_true(ctx.s.conditions(), resource_condition::STRICT_MODE) {
        let message = "Strict mode begins when the disks are in sync and the node agent has applied it. Until then, writes continue without the peer.";
        ctx.set(decision, type_, Truth::False, "NotInSync", message);
    } else if health.connected == Some(false) {
        let problem = Problem::new("The VM's writes are suspended", format!("DRBD is not connected to {}", ctx.target))
            .advise(format!("They resume when it reconnects. You can let them continue on {} alone, where they are lost with that site", ctx.source))
            .run(ctx.annotate_command(annotations::ALLOW_SINGLE_SITE, "true"));
        ctx.set(decision, type_, Truth::True, "Suspended", problem);
    } else {
        ctx.set(
            decision,
            type_,
            Truth::True,
            "Enforced",
            "No write is acknowledged on one site alone.",
        );
    }
}
