//! How an activity ends an armed term, so that the loss of a site in that instant breaks no promise.
//!
//! 1. One round only sets `WitnessArmed` to False.
//! 2. The next asks the site that the end relies on, live: the primary's for a release, the standby's for a takeover.
//! 3. The record changes only if that site responds.
//!
//! So a site that is lost while the condition is True is always noticed before the term ends.

use farshore_common::conditions;
use farshore_site_recovery_api::FailoverRequest;
use farshore_site_recovery_api::witness::{ARMED, WitnessState};
use farshore_site_recovery_witness::hub::{Facts, Vm};
use farshore_site_recovery_witness::{Record, State};

use super::needs::Demand;
use super::observed::Observed;

/// Whether this record ends an armed term for an activity. After a fault, guests may be waiting, so that is never delayed.
pub(super) fn is_for_activity(facts: &Facts, new: Record, demand: Option<&Demand>) -> bool {
    let is_replicating = |vm: &Vm| {
        vm.primary.replica().is_some_and(|it| !it.is_suspended)
            && vm.standby.replica().is_some_and(|it| it.has_peer)
    };
    facts.record.is_some_and(|it| it.state == State::Armed)
        && facts.record == facts.latest
        && facts.vms.iter().all(is_replicating)
        && (new.state == State::TakenOver || demand.is_some_and(Demand::is_activity))
}

/// Whether the stored status promises a failover.
pub(super) fn is_promised(seen: &Observed) -> bool {
    let status = seen.group.as_ref().and_then(|it| it.status.as_ref());
    status.is_some_and(|it| conditions::is_true(&it.conditions, ARMED))
}

/// Whether a failover has lost its target before the witness has let it take over. A takeover cannot be revoked without that
/// site, so it would keep the guests paused on the only site that is left.
pub(super) fn has_lost_target(seen: &Observed, request: &FailoverRequest) -> bool {
    let state = request.status.as_ref().and_then(|it| it.state);
    let target = seen.sites.get(&request.spec.target_cluster);
    state.is_some_and(|it| !it.is_past_flip())
        && (seen.status()).is_some_and(|it| it.state != WitnessState::TakenOver)
        && target.is_some_and(|it| it.resources.unknown().is_some())
}
