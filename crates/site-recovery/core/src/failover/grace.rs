//! How long a failover waits for the guests to shut down.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::Note;
use farshore_common::conditions::Truth;
use farshore_common::progress::Timeout;
use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::conditions::failover as reason;
use jiff::SignedDuration;

use super::journal::Journal;
use super::observed::Observed;
use super::unplanned;

/// The least that a planned failover waits, unless the group sets another `vmStopTimeoutSeconds`.
const DEFAULT_SECONDS: i64 = 120;
/// Time for KubeVirt to remove an instance that was killed.
const CLEANUP_SECONDS: i64 = 30;
/// What an unplanned failover keeps of its timeout to promote the disks and start the VMs.
const RESERVE_SECONDS: i64 = 60;

/// The timeouts of a stop, in seconds from its beginning.
pub(super) struct StopTimeouts {
    /// When the failover rolls back.
    pub limit: i64,
    /// The time of each start order, after which its guests are powered off.
    pub power_off: Option<i64>,
}

/// The longest that the guests may take: the start orders stop one after the other.
pub(super) fn seconds(seen: &Observed) -> i64 {
    by_start_order(seen).sum()
}

/// The longest grace period of each start order.
pub(super) fn by_start_order(seen: &Observed) -> impl Iterator<Item = i64> {
    let mut waves: BTreeMap<i32, i64> = BTreeMap::new();
    for member in seen.source.members() {
        let guest = member.vm_ref.as_ref().and_then(|vm| seen.guests.get(vm));
        let wave = waves.entry(member.start_order).or_default();
        *wave = guest.map_or(0, |g| g.grace_seconds).max(*wave);
    }
    waves.into_values()
}

/// How many start orders have stopped once this one has. The highest stops first.
pub(super) fn place_in_stop(seen: &Observed, order: i32) -> i64 {
    let orders = seen.source.members().iter().map(|m| m.start_order);
    let earlier: BTreeSet<i32> = orders.filter(|o| *o >= order).collect();
    i64::try_from(earlier.len()).unwrap_or(i64::MAX)
}

fn own_limit(seen: &Observed) -> Option<i64> {
    let own = seen.group.as_ref()?.spec.failover.as_ref()?;
    Some(own.vm_stop_timeout_seconds.into())
}

/// `left` is what remains of the failover's timeout when the stop begins.
pub(super) fn timeouts(seen: &Observed, left: i64) -> StopTimeouts {
    let (own, needed) = (own_limit(seen), seconds(seen) + CLEANUP_SECONDS);
    let waits = |limit| StopTimeouts {
        limit,
        power_off: None,
    };
    if !unplanned::is(seen) {
        let default = SignedDuration::from_secs(DEFAULT_SECONDS);
        let timeout = Timeout::new(own.map(SignedDuration::from_secs), default);
        let limit = timeout.limit().as_secs();
        return waits(if timeout.is_chosen() {
            limit
        } else {
            limit.max(needed)
        });
    }
    let own = own.unwrap_or(i64::MAX);
    let usual = own.min(unplanned::STOP_LIMIT.as_secs().cast_signed());
    if seen.guests.is_empty() || needed <= own.min(left - RESERVE_SECONDS) {
        return waits(usual.max(needed.min(own)));
    }
    let orders = place_in_stop(seen, i32::MIN).max(1);
    let power_off = usual.min(left / 3).min(left * 2 / 3 / orders);
    StopTimeouts {
        limit: power_off * orders + CLEANUP_SECONDS,
        power_off: Some(power_off),
    }
}

/// Warns, before anything is stopped, if a guest may need longer than the failover waits.
pub(super) fn warn(seen: &Observed, left: i64, journal: &mut Journal) {
    let (needed, timeouts) = (seconds(seen), timeouts(seen, left));
    let waits = timeouts.power_off.unwrap_or(timeouts.limit.min(left));
    let longest: Option<(&VmRef, _)> = seen.guests.iter().max_by_key(|(_, g)| g.grace_seconds);
    let Some((vm, guest)) = longest.filter(|_| needed > waits) else {
        return;
    };
    let fact = format!(
        "The guests may take {needed} s to shut down (VM {vm} has terminationGracePeriodSeconds {})",
        guest.grace_seconds
    );
    let (why, sentence) = if timeouts.power_off.is_some() {
        (
            reason::MAY_POWER_OFF,
            format!("{fact}. Those that still run after {waits} s are powered off."),
        )
    } else {
        let field = match timeouts.limit < left {
            true => "spec.failover.vmStopTimeoutSeconds of the group",
            false => "spec.timeoutSeconds of the request",
        };
        (
            reason::MAY_TIME_OUT,
            format!(
                "{fact}, but the failover times out after {waits} s. A slower guest still shuts down, and then restarts on {}. To wait longer, raise {field}.",
                seen.source.cluster
            ),
        )
    };
    let type_ = reason::GRACE_PERIOD_TOO_LONG;
    if journal.reason_of(type_).is_none() {
        journal.note(Note::warning(type_, &sentence));
    }
    journal.fact(type_, Truth::True, why, &sentence);
}
