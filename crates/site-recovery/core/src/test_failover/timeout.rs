//! A test's timeouts, which by default count from its last progress.

use farshore_common::conditions;
use farshore_common::progress::{Progress, Timeout};
use jiff::{SignedDuration, Timestamp};

use super::{Decision, TestContext};

/// The default of `spec.ttlSeconds`.
const DEFAULT_TTL: SignedDuration = SignedDuration::from_hours(1);

fn deadline(ctx: &TestContext, decision: &Decision, timeout: Timeout) -> Timestamp {
    let last = decision
        .status
        .progress
        .as_ref()
        .map(Progress::last_progress);
    timeout.deadline(ctx.since(decision), last)
}

/// Whether the test has made no progress for this long.
pub(super) fn has_stalled(ctx: &TestContext, decision: &Decision, limit: SignedDuration) -> bool {
    ctx.now >= deadline(ctx, decision, Timeout::new(None, limit))
}

/// When the test is cleaned up.
pub(super) fn expiry(ctx: &TestContext, decision: &Decision) -> Timestamp {
    let ttl = SignedDuration::from_secs(ctx.seen.test.spec.ttl_seconds.into());
    let timeout = Timeout::new(Some(ttl), DEFAULT_TTL);
    match &decision.status.expiry_time {
        Some(stored) if timeout.is_chosen() => stored.0,
        Some(stored) => stored.0.max(deadline(ctx, decision, timeout)),
        None => timeout.deadline(conditions::whole_second(ctx.now), None),
    }
}
