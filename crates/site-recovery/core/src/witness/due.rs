//! The condition `FailoverDue`. While a failover is due and does not start, it names the obstacle and the next command.

use farshore_common::{conditions, meta, words};
use farshore_site_recovery_api::FailoverRequest;
use farshore_site_recovery_api::conditions::failover::{COMPLETE, IN_PROGRESS};
use farshore_site_recovery_api::failover_request::FailoverType;
use farshore_site_recovery_api::forecast::ForecastOutcome;
use farshore_site_recovery_api::witness::{WitnessFailover, reasons};
use farshore_site_recovery_witness::hub::{self, Facts, Side};
use farshore_site_recovery_witness::{Record, State, Term};
use jiff::Timestamp;

use super::observed::{Observed, Pair};
use super::requests::{Standing, has_ended, standing};
use super::{Memory, not_worth_it};
use crate::message::without_command;
use crate::new_condition::NewCondition;

/// `record` is the one that was decided on these facts.
pub(super) fn condition(
    seen: &Observed,
    pairs: &[Pair],
    facts: &Facts,
    record: Option<Record>,
    memory: &Memory,
    now: Timestamp,
) -> NewCondition {
    let armed = record.filter(|it| it.state == State::Armed && record == facts.record);
    let Some((first, record)) = pairs.iter().find(|it| it.is_cut()).zip(armed) else {
        return NewCondition::unmet(reasons::NOT_DUE, "No failover is due.");
    };
    let (source, target) = (first.primary.cluster, first.standby.cluster);
    let mut cut = pairs.iter().filter(|it| it.is_cut());
    let lost_node = cut.find_map(|it| memory.lost_nodes.of(seen, &it.vm));
    if hub::is_failover_due(facts) {
        let (reason, what) = match lost_node {
            Some((node, _)) => (reasons::NODE_LOST, format!("Node {node} on {source}")),
            None => (reasons::SITE_LOST, format!("Cluster {source}")),
        };
        let next = next_step(seen, memory, record.term, target);
        let message = format!("{what} is lost, and {target} has every acknowledged write. {next}");
        return NewCondition::met(reason, message);
    }
    let cut = format!("The standby of VM {} has lost its peer.", first.vm);
    let unread = format!("The hub cannot tell whether {source} is lost");
    let is_due_otherwise = hub::is_failover_due(&Facts {
        may_fail_over: true,
        ..*facts
    });
    let message = if record.holder != Some(facts.me) {
        format!(
            "{cut} This manager has not seen both sites since its start, so it starts no failover. If {source} is lost, fail over yourself. Run: {}",
            failover_command(seen, target)
        )
    } else if first.primary.side() == Side::Unknown
        && let Some(problem) = seen.unread(source, unread)
    {
        format!("{cut} {problem}")
    } else if is_due_otherwise && let Some(why) = not_worth_it(seen, false) {
        format!("{cut} No failover is due, because {why}.")
    } else if let Some((node, until)) = lost_node.filter(|(_, until)| *until > now) {
        format!(
            "Node {node} on {source} is lost. A failover is due at {}, unless its VMs have begun to move to another node.",
            words::moment(until)
        )
    } else {
        format!(
            "{cut} A failover is due after the hold-down, if {source} is unreachable or the VM's node is not Ready."
        )
    };
    NewCondition::unmet(reasons::WAITING, message)
}

fn failover_command(seen: &Observed, target: &str) -> String {
    format!(
        "kubectl dr failover pg/{} -n {} --to {target} --type unplanned",
        seen.name, seen.namespace
    )
}

/// What keeps a request from going on, or has ended it, in its own words.
fn obstacle(request: &FailoverRequest) -> Option<&str> {
    let status = request.status.as_ref()?;
    conditions::get(&status.conditions, COMPLETE).filter(|it| it.reason != IN_PROGRESS)?;
    status.message.as_deref()
}

/// What becomes of a failover that is due, as sentences.
fn next_step(seen: &Observed, memory: &Memory, term: Term, target: &str) -> String {
    let is_open =
        |it: &&FailoverRequest| it.spec.failover_type == FailoverType::Unplanned && !has_ended(it);
    if let Some(request) = seen.failovers.iter().find(is_open) {
        let name = meta::name(&request.metadata);
        return match obstacle(request) {
            Some(why) => format!("FailoverRequest {name} waits. {why}"),
            None => format!("See FailoverRequest {name}."),
        };
    }
    let forecast = seen.forecast_to(target);
    let blocked = forecast.filter(|it| it.outcome == ForecastOutcome::Blocked);
    let blocked = blocked.and_then(|it| it.message.as_deref());
    let refusal = memory.refusal.as_ref().filter(|(of, _)| *of == term);
    let mode = seen.settings().map(|it| it.failover);
    let so_far = match (standing(seen, memory, term), refusal) {
        (Standing::Last(request), _) => {
            let name = meta::name(&request.metadata);
            let sentence = format!("FailoverRequest {name} has ended, and is not repeated.");
            match obstacle(request) {
                Some(why) if blocked.is_none() => format!("{sentence} {}", without_command(why)),
                _ => sentence,
            }
        }
        (Standing::Deleted, _) => {
            "Its FailoverRequest was deleted, and is not created again.".into()
        }
        (_, Some((_, cause))) => {
            let cause = cause.to_string();
            let cause = without_command(&cause).trim_end_matches('.');
            format!("The witness cannot create its FailoverRequest: {cause}.")
        }
        (Standing::HeldBack(request), None) => format!(
            "FailoverRequest {} has ended. The witness creates another when its checks would pass.",
            meta::name(&request.metadata)
        ),
        (Standing::Unrequested, None) if mode == Some(WitnessFailover::Automatic) => {
            return "Failing over.".into();
        }
        (Standing::Unrequested, None) => match blocked {
            Some(blocked) => return blocked.into(),
            None => "With failover: Automatic, the group would fail over now.".into(),
        },
    };
    match blocked {
        Some(blocked) => format!("{so_far} {blocked}"),
        None => format!("{so_far} Run: {}", failover_command(seen, target)),
    }
}
