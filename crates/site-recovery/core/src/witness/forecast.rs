//! What the witness would decide after a loss. These ask [`hub::decide`] with changed facts, and only the report uses the
//! answers: no term begins or ends because of them.

use farshore_site_recovery_witness::hub::{self, Decision, Facts, Failover, Side, Vm, Which};
use farshore_site_recovery_witness::{Mode, Record, State};

use super::lost_node::has_lost_node;
use super::observed::{Pair, Place};
use crate::replication::is_stale;

/// Whether an agent would report what happens to this replica.
fn is_watched(place: Place) -> bool {
    place.resource.is_some_and(|it| !is_stale(it))
}

/// The VMs when their standbys have lost their peers, and every wait is over.
fn cut_off(facts: &Facts, pairs: &[Pair]) -> Vec<Vm> {
    let mut vms = facts.vms.to_vec();
    for (vm, pair) in vms.iter_mut().zip(pairs) {
        if let Side::Present(replica) = &mut vm.standby {
            replica.has_peer = false;
            replica.report.is_alone |= is_watched(pair.standby);
        }
        vm.is_node_lost = has_lost_node(pair);
    }
    vms
}

/// Whether this failover would be cleared as one that loses no write.
fn takes_over(facts: &Facts, failover: Failover) -> bool {
    let decision = hub::decide(&Facts {
        failover: Some(failover),
        ..*facts
    });
    matches!(decision, Decision::Record(it) if it.state == State::TakenOver && it.holder.is_some())
}

fn takes_over_automatically(facts: &Facts) -> bool {
    let failover = facts.record.map(|it| Failover::Automatic(it.term));
    failover.is_some_and(|it| takes_over(facts, it))
}

/// Whether a user's unplanned failover would lose no write now.
pub(super) fn is_lossless(facts: &Facts) -> bool {
    takes_over(facts, Failover::Manual)
}

/// Whether the standby would take over after the loss of the primary's site. A site that cannot be read for another
/// reason, such as its credential, would not be known to be lost.
pub(super) fn survives_site_loss(facts: &Facts, pairs: &[Pair], may_fail_over: bool) -> bool {
    let mut vms = cut_off(facts, pairs);
    for vm in vms.iter_mut().filter(|it| it.primary.replica().is_some()) {
        vm.primary = Side::Unreachable;
    }
    takes_over_automatically(&Facts {
        may_fail_over,
        vms: &vms,
        ..*facts
    })
}

/// Whether the guests would write again after the loss of the link. If their site is unreachable already, they would on
/// the other one. A strict guest waits by its owner's choice, which is no fault of the witness.
pub(super) fn survives_link_loss(facts: &Facts, pairs: &[Pair]) -> bool {
    let mut vms = cut_off(facts, pairs);
    for (vm, pair) in vms.iter_mut().zip(pairs) {
        if let Side::Present(replica) = &mut vm.primary {
            replica.has_peer = false;
            replica.is_suspended |= is_watched(pair.primary);
        }
        vm.is_strict = false;
    }
    let cut = Facts {
        failover: None,
        vms: &vms,
        ..*facts
    };
    match hub::decide(&cut) {
        Decision::Record(record) => releases_primaries(&cut, record),
        Decision::Orders(_) => takes_over_automatically(&cut),
    }
}

fn releases_primaries(facts: &Facts, record: Record) -> bool {
    let stored = Facts {
        record: Some(record),
        ..*facts
    };
    let Decision::Orders(orders) = hub::decide(&stored) else {
        return false;
    };
    let releases = orders
        .iter()
        .filter(|(_, which, order)| *which == Which::Primary && order.mode == Mode::Release);
    releases.count() == facts.vms.len()
}
