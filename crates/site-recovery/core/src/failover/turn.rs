//! Planned failovers of many groups roll: a group is stopped only when the zone has room for its VMs. So a VM's downtime does
//! not grow with the number of groups that fail over at once. An unplanned failover takes room, and waits for none.

use farshore_common::conditions::{self, Truth};
use farshore_common::hold::HELD;
use farshore_common::progress::Timeout;
use farshore_site_recovery_api::FailoverRequest;
use farshore_site_recovery_api::conditions::failover as reason;
use farshore_site_recovery_api::failover_request::{
    FailoverState as State, FailoverType, VmFailoverPhase,
};
use jiff::{SignedDuration, Timestamp};

use super::journal::Journal;
use super::observed::{Observed, turn};
use super::{unplanned, way_back};

/// Longest wait for room in a queue that does not advance. The failover's own timeout begins after it.
pub const TURN_LIMIT: SignedDuration = SignedDuration::from_secs(3600);
/// The wait is extended in steps. Otherwise each failover that ends would cost a write for each that waits.
const EXTENSION_STEP_SECONDS: i64 = 600;

/// When a request that came before this one last ended.
pub fn last_end_ahead<'a>(
    request: &FailoverRequest,
    all: impl IntoIterator<Item = &'a FailoverRequest>,
) -> Option<Timestamp> {
    all.into_iter()
        .filter(|other| turn(other) < turn(request))
        .filter_map(|other| Some(other.status.as_ref()?.completion_time.as_ref()?.0))
        .max()
}

/// When a wait for room times out.
pub(super) fn deadline(seen: &Observed, since: Timestamp) -> Timestamp {
    let advanced = seen.queue_advanced_at.map(|at| {
        let seconds = at.duration_since(since).as_secs();
        since + SignedDuration::from_secs(seconds - seconds % EXTENSION_STEP_SECONDS)
    });
    Timeout::new(None, TURN_LIMIT).deadline(since, advanced)
}

/// Whether a request has passed its checks, and waits for room.
pub fn waits(request: &FailoverRequest) -> bool {
    request.status.as_ref().is_some_and(|status| {
        status.state == Some(State::Validating)
            && conditions::is_true(&status.conditions, reason::WAITING_FOR_TURN)
    })
}

/// Whether it needs room. One that continues a failover has VMs that are down already.
pub(super) fn takes_turns(seen: &Observed) -> bool {
    !unplanned::is(seen) && !seen.any_flipped()
}

/// Whether it cannot begin yet, whatever its checks find.
pub fn lacks_room(seen: &Observed) -> bool {
    seen.full_at.is_some() && takes_turns(seen)
}

/// Whether it waits, and there is still no room.
pub fn keeps_waiting(seen: &Observed) -> bool {
    seen.full_at.is_some() && waits(&seen.request)
}

/// Whether a request waits in its checks for what `force` would accept.
pub(super) fn lacks_force(request: &FailoverRequest) -> bool {
    request.status.as_ref().is_some_and(|status| {
        status.state == Some(State::Validating)
            && conditions::is_true(&status.conditions, reason::NEEDS_FORCE)
    })
}

/// Of a group's other requests, an unplanned one that waits for the lock. One that would lack the same consent is not urgent.
/// Every request goes before the failback of a restore that has stopped nothing.
pub fn urgent(own: &FailoverRequest, of_group: &[FailoverRequest]) -> Option<String> {
    let found = of_group.iter().find(|request| {
        (request.spec.failover_type == FailoverType::Unplanned || way_back::waits(own))
            && request.metadata.name != own.metadata.name
            && (request.spec.force || !lacks_force(own))
            && request.status.as_ref().and_then(|s| s.state) == Some(State::Pending)
            && request.metadata.deletion_timestamp.is_none()
            && !request.spec.abort
    });
    found?.metadata.name.clone()
}

/// The VMs of a request that are down, or about to be. Those that a plan holds take no room: it may wait for the others
/// to stop.
fn in_flight(request: &FailoverRequest) -> usize {
    let moves = request.status.as_ref().filter(|status| {
        let is_under_way = matches!(
            status.state,
            Some(
                State::RunningPreHooks
                    | State::StoppingOnSource
                    | State::RemovingTaints
                    | State::PromotingTarget
                    | State::StartingOnTarget
            )
        );
        is_under_way && !conditions::is_true(&status.conditions, HELD)
    });
    let vms = moves.into_iter().flat_map(|status| &status.vm_statuses);
    // A guest that boots costs the zone nothing.
    vms.filter(|vm| vm.end_time.is_none() && vm.phase != VmFailoverPhase::Running)
        .count()
}

fn size(request: &FailoverRequest) -> usize {
    request.status.as_ref().map_or(0, |s| s.vm_statuses.len())
}

/// A group that is larger than the limit goes alone.
fn fits(vms: usize, taken: usize, limit: usize) -> bool {
    taken == 0 || taken + vms <= limit
}

/// Whether there is room for a request with so many VMs, after all that wait and were created before it.
pub fn has_room<'a>(
    request: &FailoverRequest,
    vms: usize,
    all: impl IntoIterator<Item = &'a FailoverRequest>,
    limit: usize,
) -> bool {
    let takes = |other: &FailoverRequest| match waits(other) && turn(other) < turn(request) {
        true => size(other),
        false => in_flight(other),
    };
    fits(vms, all.into_iter().map(takes).sum(), limit)
}

/// The waiting requests that have room now.
pub fn admitted<'a>(
    all: impl IntoIterator<Item = &'a FailoverRequest> + Clone,
    limit: usize,
) -> Vec<&'a FailoverRequest> {
    let mut taken: usize = all.clone().into_iter().map(in_flight).sum();
    let mut waiting = Vec::from_iter(all.into_iter().filter(|request| waits(request)));
    waiting.sort_by_key(|request| turn(request));
    let goes = |request: &&FailoverRequest| {
        let goes = fits(size(request), taken, limit);
        taken += size(request);
        goes
    };
    waiting.into_iter().take_while(goes).collect()
}

/// Records the wait. Its time does not count against the failover's timeout.
pub(super) fn wait(seen: &Observed, journal: &mut Journal, until: Timestamp, sentence: &str) {
    journal.restart_timeout(seen, until);
    journal.fact(
        reason::WAITING_FOR_TURN,
        Truth::True,
        reason::ZONE_BUSY,
        sentence,
    );
}

/// Ends the wait, if there is one: there is room, or a check no longer passes.
pub(super) fn leave(seen: &Observed, journal: &mut Journal, now: Timestamp) {
    if conditions::is_true(&journal.status().conditions, reason::WAITING_FOR_TURN) {
        journal.restart_timeout(seen, now);
        let sentence = "The request no longer waits for other failovers.";
        journal.fact(reason::WAITING_FOR_TURN, Truth::False, "Ended", sentence);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The name also orders the requests.
    fn request(name: &str, vms: usize, state: &str, condition: &str) -> FailoverRequest {
        let vm = json!({"vmName": "db", "vmNamespace": "shop", "phase": "Pending"});
        let condition = json!({"type": condition, "status": "True", "reason": "", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        serde_json::from_value(json!({
            "metadata": {"name": name},
            "spec": {"protectionGroupRef": {"name": name}, "targetCluster": "west", "failoverType": "planned"},
            "status": {"state": state, "vmStatuses": vec![vm; vms], "conditions": [condition]},
        }))
        .unwrap()
    }

    #[test]
    fn a_request_gives_way_neither_to_itself_nor_to_one_that_also_lacks_force() {
        let own = request("a", 1, "Validating", reason::NEEDS_FORCE);
        for (name, force, is_urgent) in [("a", true, false), ("b", false, false), ("b", true, true)]
        {
            let mut other = request(name, 1, "Pending", "Locked");
            (other.spec.failover_type, other.spec.force) = (FailoverType::Unplanned, force);
            assert_eq!(
                urgent(&own, &[other]).is_some(),
                is_urgent,
                "{name} {force}"
            );
        }
    }

    #[test]
    fn requests_get_room_in_their_order_and_a_large_one_goes_alone() {
        let waiting = |name, vms| request(name, vms, "Validating", reason::WAITING_FOR_TURN);
        let moving = |vms| request("z", vms, "StoppingOnSource", "Locked");
        for (other, sizes, expected) in [
            (moving(4), [3, 3, 1], "ab"),
            (moving(4), [7, 1, 1], ""),
            (moving(1), [11, 1, 1], ""),
            (moving(0), [11, 1, 1], "a"),
            (request("z", 9, "RemovingTaints", HELD), [5, 4, 1], "abc"),
            (request("0", 9, "Validating", "Locked"), [5, 5, 1], "ab"),
            (request("z", 9, "Completed", "Complete"), [5, 5, 1], "ab"),
        ] {
            let [a, b, c] = sizes;
            let all = [waiting("c", c), other, waiting("a", a), waiting("b", b)];
            let names = admitted(&all, 10).into_iter().map(|r| turn(r).1);
            assert_eq!(String::from_iter(names), expected, "{sizes:?}");
            for one in all.iter().filter(|request| waits(request)) {
                let goes = expected.contains(turn(one).1);
                assert_eq!(has_room(one, size(one), &all, 10), goes, "{sizes:?}");
            }
        }
    }
}
