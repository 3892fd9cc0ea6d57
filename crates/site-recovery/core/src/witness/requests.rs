//! The FailoverRequests of a witness with `failover: Automatic`.
//!
//! A term gets one when its failover is due. If that request's checks keep VMs back, another follows once they would pass.
//! Each carries the term, so it runs only as that term's takeover, and the standby's agents promote no disk that lacks a write.

use farshore_common::conditions;
use farshore_site_recovery_api::FailoverRequest;
use farshore_site_recovery_api::conditions::failover::{COMPLETE, VMS_LEFT};
use farshore_site_recovery_api::forecast::ForecastOutcome;
use farshore_site_recovery_api::witness::{TERM, WitnessFailover};
use farshore_site_recovery_witness::hub::{self, Facts, Need, Side, Vm};
use farshore_site_recovery_witness::{Record, State, Term};
use jiff::{SignedDuration, Timestamp};
use serde_json::json;

use super::observed::{Observed, Pair};
use super::{Memory, Step, needs, not_worth_it};
use crate::drbd::term;
use crate::has_begun;

/// The pause after a request, in which the group's forecast is renewed. Each further request adds as much.
const PAUSE: SignedDuration = SignedDuration::from_secs(15);
/// The most requests of a term, in case the forecast misses what keeps them back.
const MOST: usize = 10;

/// What has become of a term's requests.
pub(super) enum Standing<'a> {
    /// It has had none.
    Unrequested,
    /// A user has deleted one, so no other follows.
    Deleted,
    /// The checks of the last one have kept VMs back, so another follows.
    HeldBack(&'a FailoverRequest),
    /// No other follows this one, which may still run.
    Last(&'a FailoverRequest),
}

pub(super) fn has_ended(request: &FailoverRequest) -> bool {
    let state = request.status.as_ref().and_then(|it| it.state);
    state.is_some_and(|it| it.is_terminal(request.spec.queue))
}

fn is_automatic(seen: &Observed) -> bool {
    (seen.settings()).is_some_and(|it| it.failover == WitnessFailover::Automatic)
}

fn of_term(seen: &Observed, term: Term) -> impl Iterator<Item = &FailoverRequest> {
    let all = seen.failovers.iter();
    all.filter(move |it| term::term_of(&it.metadata) == Some(term))
}

/// The forecast cannot tell when any other failure has ended, and a repetition would run a failed hook again.
fn was_held_back(request: &FailoverRequest) -> bool {
    let is_called_off = request.spec.abort || request.metadata.deletion_timestamp.is_some();
    request.status.as_ref().is_some_and(|status| {
        let result = conditions::get(&status.conditions, COMPLETE);
        !is_called_off && (!has_begun(status) || result.is_some_and(|it| it.reason == VMS_LEFT))
    })
}

pub(super) fn standing<'a>(seen: &'a Observed, memory: &Memory, term: Term) -> Standing<'a> {
    if memory.requested == term && of_term(seen, term).count() < memory.requests {
        return Standing::Deleted;
    }
    let age = |it: &&'a FailoverRequest| crate::age(&it.metadata);
    let Some(last) = of_term(seen, term).max_by_key(age) else {
        return Standing::Unrequested;
    };
    // A user who has created a request since then has taken charge.
    let is_over = |it: &'a FailoverRequest| has_ended(it) && age(&it) <= age(&last);
    let may_repeat = is_automatic(seen) && of_term(seen, term).count() < MOST;
    if may_repeat && was_held_back(last) && seen.failovers.iter().all(is_over) {
        Standing::HeldBack(last)
    } else {
        Standing::Last(last)
    }
}

/// The members that a takeover has left on the lost site, if a failover of those alone would be due in its term.
///
/// Their primaries stay suspended until the hub has seen both sites, so their standbys still have every write. As for the
/// first request, only the term's holder decides this. Its successor would not know of a request that a user has deleted.
pub(super) fn left_and_due<'a>(
    seen: &Observed,
    pairs: &[Pair<'a>],
    facts: &Facts,
    now: Timestamp,
) -> Option<Vec<Pair<'a>>> {
    let record = facts.record.filter(|it| it.state == State::TakenOver)?;
    let lost = &seen.status()?.active_cluster;
    let all = pairs.iter().cloned().zip(facts.vms.iter().copied());
    let (left, vms): (Vec<Pair<'a>>, Vec<Vm>) =
        all.filter(|(it, _)| it.primary.cluster == lost).unzip();
    if vms.is_empty() || vms.iter().any(|it| it.primary != Side::Unreachable) {
        return None;
    }
    let need = needs::strongest(seen, &left, None, record.term, now);
    let is_due = hub::is_failover_due(&Facts {
        record: Some(Record {
            state: State::Armed,
            ..record
        }),
        need: need.map_or(Need::Nothing, |it| it.need),
        may_fail_over: not_worth_it(seen, true).is_none(),
        vms: &vms,
        ..*facts
    });
    is_due.then_some(left)
}

/// The step that creates the term's next request, if it is time for one.
pub(super) fn next(
    seen: &Observed,
    pairs: &[Pair],
    facts: &Facts,
    memory: &Memory,
    now: Timestamp,
) -> Option<Step> {
    let term = facts.record?.term;
    if !is_automatic(seen) || facts.failover.is_some() {
        return None;
    }
    let held_back = match standing(seen, memory, term) {
        Standing::Unrequested => None,
        Standing::HeldBack(last) => Some(last),
        Standing::Deleted | Standing::Last(_) => return None,
    };
    let sites = |pair: &Pair| {
        (
            pair.primary.cluster.to_owned(),
            pair.standby.cluster.to_owned(),
        )
    };
    let (source, target) = if hub::is_failover_due(facts) {
        sites(pairs.first()?)
    } else if held_back.is_some() {
        sites(left_and_due(seen, pairs, facts, now)?.first()?)
    } else {
        return None;
    };
    let earlier = of_term(seen, term).count();
    let short = |text: &str, length| String::from_iter(text.chars().take(length));
    // The group's UID keeps the name apart from those of a hub that was lost.
    let (group, uid) = (short(&seen.name, 36), short(&memory.group, 5));
    // No `-` may follow a dot.
    let mut name = format!("{}-witness-{term}-{uid}", group.trim_end_matches('.'));
    if let Some(last) = held_back {
        let ended = last.status.as_ref()?.completion_time.as_ref()?.0;
        let pause = PAUSE * i32::try_from(earlier).ok()?;
        if now < ended + pause || seen.forecast_to(&target)?.outcome == ForecastOutcome::Blocked {
            return None;
        }
        name += &format!("-{}", earlier + 1);
    }
    let request = json!({
        "apiVersion": "siterecovery.trilio.io/v1alpha1",
        "kind": "FailoverRequest",
        "metadata": {"name": name, "annotations": {TERM: term.to_string()}},
        "spec": {
            "protectionGroupRef": {"name": seen.name},
            "targetCluster": target,
            "failoverType": "unplanned",
            "reason": format!("The witness has lost the VMs on {source}."),
        },
    });
    Some(Step::FailOver {
        term,
        count: earlier + 1,
        request,
    })
}
