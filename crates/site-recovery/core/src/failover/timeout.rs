//! A failover's timeouts, by the rule of [`farshore_common::progress`].

use std::collections::BTreeMap;

use farshore_common::progress::Timeout;
use jiff::SignedDuration;

use super::observed::Observed;
use super::{ROLLBACK_LIMIT, grace, unplanned};

/// The default timeouts are enough for one start order of so many VMs. Each further VM is expected to add a second.
const COVERED_VMS: usize = 20;
/// They also cover a shutdown of this length.
const COVERED_SHUTDOWN_SECONDS: i64 = 30;
/// The longest expected shutdown. Windows has a grace period of an hour, and one hung guest keeps its whole group down.
const LONGEST_SHUTDOWN_SECONDS: i64 = 300;
/// The expected boot of a start order, which the next one waits for.
const BOOT_SECONDS: i64 = 150;

/// How much longer than a small group this one is expected to take to stop and to start.
fn restart_time(seen: &Observed) -> SignedDuration {
    let members = seen.source.members();
    let mut delays: BTreeMap<i32, i64> = BTreeMap::new();
    for member in members {
        let delay = delays.entry(member.start_order).or_default();
        *delay = i64::from(member.start_delay_seconds).max(*delay);
    }
    let start: i64 = delays
        .values()
        .skip(1)
        .map(|delay| BOOT_SECONDS + delay)
        .sum();
    let stop: i64 = grace::by_start_order(seen)
        .map(|it| it.min(LONGEST_SHUTDOWN_SECONDS))
        .sum();
    let further_vms = i64::try_from(members.len().saturating_sub(COVERED_VMS)).unwrap_or(0);
    SignedDuration::from_secs((stop - COVERED_SHUTDOWN_SECONDS).max(0) + start + further_vms)
}

/// The timeout of a failover that is about to stop its VMs. An unplanned one powers slow guests off instead of waiting.
pub(super) fn while_stopped(seen: &Observed) -> SignedDuration {
    if unplanned::is(seen) {
        return seen.timeout().limit();
    }
    seen.timeout().while_stopped(restart_time(seen))
}

/// The seconds for a rollback to start the source. Its guests may still be shutting down.
pub(super) fn rollback_seconds(seen: &Observed) -> i64 {
    let limit = SignedDuration::from_secs(ROLLBACK_LIMIT.as_secs().cast_signed());
    Timeout::new(None, limit)
        .while_stopped(restart_time(seen))
        .as_secs()
}
