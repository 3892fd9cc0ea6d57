//! The verification of a VM whose policy has no schedule. Each reads both sites' disks, so only a few run at a time.

use farshore_common::meta;
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::{DRBDResource, ProtectionRequest};
use jiff::SignedDuration;

use crate::activity::Activity;
use crate::drbd::release;
use crate::drbd::verification::{latest, pending};
use crate::protection::context::RequestContext;
use crate::protection::pair::turn::Work;

const INTERVAL: SignedDuration = SignedDuration::from_hours(30 * 24);

fn is_protected(request: &ProtectionRequest) -> bool {
    request.status.as_ref().and_then(|it| it.phase) == Some(ProtectionPhase::Protected)
}

/// Whether it begins now.
pub(super) fn begins(ctx: &RequestContext) -> bool {
    Work::Verification.has_free_turn(ctx.seen) && is_due(ctx)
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
    ctx.seen.verify_schedule().is_none() && ctx.now.duration_since(since) >= INTERVAL
}

pub(super) fn is_due(ctx: &RequestContext) -> bool {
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
