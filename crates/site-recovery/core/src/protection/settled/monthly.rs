//! The verification of a VM whose policy has no schedule. Each reads both sites' disks, so only a few run at a time.

use farshore_common::meta;
use farshore_site_recovery_api::conditions::request::{REPLICAS_VERIFIED, VERIFYING};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::{DRBDResource, ProtectionRequest};
use jiff::{SignedDuration, Timestamp};

use crate::activity::Activity;
use crate::drbd::release;
use crate::drbd::verification::{latest, pending};
use crate::protection::Observed;
use crate::protection::context::RequestContext;

const INTERVAL: SignedDuration = SignedDuration::from_hours(30 * 24);
/// The most VMs of a zone that are verified at a time.
const AT_ONCE: usize = 4;
/// A run that keeps being interrupted must not hold up all others.
const LONGEST_TURN: SignedDuration = SignedDuration::from_hours(24);

fn is_protected(request: &ProtectionRequest) -> bool {
    request.status.as_ref().and_then(|it| it.phase) == Some(ProtectionPhase::Protected)
}

/// Whether the VM's verification is due, so that [`Observed::verifying_others`] must be read.
pub fn awaits_turn(seen: &Observed, now: Timestamp) -> bool {
    let created = meta::time_or(&seen.request.metadata.creation_timestamp, now);
    now.duration_since(created) >= INTERVAL
        && RequestContext::new(seen, now).is_ok_and(|ctx| is_due(&ctx))
}

/// Whether a request counts towards [`Observed::verifying_others`].
pub fn has_turn(request: &ProtectionRequest, now: Timestamp) -> bool {
    is_protected(request)
        && request.condition(REPLICAS_VERIFIED).is_some_and(|it| {
            it.reason == VERIFYING && now.duration_since(it.last_transition_time.0) < LONGEST_TURN
        })
}

/// Whether it begins now.
pub(super) fn begins(ctx: &RequestContext) -> bool {
    ctx.seen.verifying_others.is_some_and(|it| it < AT_ONCE) && is_due(ctx)
}

/// Why a verification that is due does not begin by itself, as sentences.
pub(super) fn left_out(ctx: &RequestContext) -> Option<String> {
    let side = ctx.resources().find(|side| !is_safe(side))?;
    if !has_interval_passed(ctx) {
        return None;
    }
    let release =
        release::of(side).map_or("an unknown DRBD release".into(), |it| format!("DRBD {it}"));
    Some(format!(
        "The monthly verification is skipped: the node on {} runs {release}, which may crash in it. Upgrade the node agent, and DRBD to {}.",
        side.spec.cluster,
        release::FIXED
    ))
}

/// An agent that reports no release may run one that crashes.
fn is_safe(side: &DRBDResource) -> bool {
    release::of(side).is_some_and(|it| !release::may_crash_in_verification(it))
}

fn has_interval_passed(ctx: &RequestContext) -> bool {
    let created = meta::time_or(&ctx.seen.request.metadata.creation_timestamp, ctx.now);
    let since = latest(ctx.resources()).map_or(created, |it| it.requested_at.0);
    ctx.seen.verify_schedule.is_none() && ctx.now.duration_since(since) >= INTERVAL
}

fn is_due(ctx: &RequestContext) -> bool {
    // A run would keep the policy's algorithm from the pair.
    let ready = ctx.resources().filter(|side| {
        is_safe(side)
            && ctx.policy.is_some_and(|it| it.spec.net == side.spec.net)
            && pending(side).is_none()
    });
    has_interval_passed(ctx)
        && is_protected(&ctx.seen.request)
        && ready.count() == 2
        && ctx.blocker(Activity::Verify).is_none()
}
