//! An unplanned failover of a group with a witness. It stops and promotes nothing before the witness has ended the term.

use farshore_common::Problem;
use farshore_site_recovery_api::failover_request::FailoverType;
use farshore_site_recovery_api::witness::WitnessState;
use farshore_site_recovery_witness::State;
use farshore_site_recovery_witness::Term;
use farshore_site_recovery_witness::hub::{self, Clearance, Failover};

use super::observed::Observed;
use crate::drbd::term;

pub(super) fn clearance(seen: &Observed) -> Clearance {
    if seen.request.spec.failover_type != FailoverType::Unplanned {
        return Clearance::Go(None);
    }
    let (status, failover) = (seen.witness(), term::failover_of(&seen.request));
    // A term says nothing about the way back.
    let is_back = status.is_some_and(|it| it.active_cluster == seen.target.cluster);
    match hub::clearance(status.map(term::record), failover) {
        _ if is_back && failover != Failover::Manual => Clearance::Refuse,
        Clearance::Go(_) if is_back => Clearance::Go(None),
        clearance => clearance,
    }
}

/// The term in which the target has every acknowledged write. Its agents check that again, unless the request has `force`.
pub(super) fn takeover(seen: &Observed) -> Option<Term> {
    match clearance(seen) {
        Clearance::Go(term) if !seen.request.spec.force && seen.request.point().is_none() => term,
        _ => None,
    }
}

/// Whether the witness vouches for the target's disks, or has yet to decide that.
pub(super) fn is_armed(seen: &Observed) -> bool {
    let record = seen.witness().map(term::record);
    let is_armed = record.is_some_and(|it| it.state == State::Armed);
    is_armed && clearance(seen) == Clearance::Wait || takeover(seen).is_some()
}

/// For a dry run: the witness ends its term with the takeover, which is lossless if the group reports so.
pub(super) fn foresee(seen: &mut Observed) {
    if clearance(seen) != Clearance::Wait {
        return;
    }
    if let Some(group) = seen.group.as_mut().and_then(|it| it.status.as_mut())
        && let Some(status) = &mut group.witness
    {
        status.state = WitnessState::TakenOver;
        if !status.lossless {
            status.holder = None;
        }
    }
}

/// Why an automatic request ends.
pub(super) fn refusal(seen: &Observed) -> Problem {
    Problem::new(
        "The automatic failover is called off",
        format!("the witness no longer vouches that {} has every write", seen.target.cluster),
    )
    .advise("Nothing was stopped. If the site is lost, you can create an unplanned FailoverRequest, which may lose data")
    .run(seen.hub_command(&format!("describe protectiongroup {}", seen.group_name())))
}
