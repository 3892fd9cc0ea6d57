//! Rules that all messages share: when progress is reported as a problem, and one cause is reported once.

use std::fmt::Display;

use farshore_common::conditions::{self, Truth};
use farshore_common::{Problem, words};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

/// A step that lasts this long is reported with its cause and a command. Until then it is one short line.
pub const STUCK_AFTER: SignedDuration = SignedDuration::from_secs(15);

/// Since when a condition has had this status; `now` if it has another.
pub fn since(all: &[Condition], type_: &str, truth: Truth, now: Timestamp) -> Timestamp {
    conditions::get(all, type_)
        .filter(|c| c.status == truth.as_str())
        .map_or(now, |c| c.last_transition_time.0)
}

/// Adds the error of the last write, if that failed.
pub fn with_last_error(problem: Problem, error: Option<&String>) -> Problem {
    match error {
        Some(error) => problem.advise(format!("The last attempt failed: {error}")),
        None => problem,
    }
}

/// The message of a step that began at `since`: its fact alone, until it is stuck or a write fails.
pub fn progress(step: Problem, error: Option<&String>, since: Timestamp, now: Timestamp) -> String {
    if error.is_none() && now.duration_since(since) < STUCK_AFTER {
        return format!("{}.", step.fact);
    }
    with_last_error(step, error).into()
}

/// Lists VMs by cause, each cause once: `VM shop/a, shop/b (split brain), VM shop/c (disk Outdated)`.
pub fn by_cause(found: impl IntoIterator<Item = (impl Display, String)>) -> String {
    let mut causes: Vec<(String, Vec<String>)> = Vec::new();
    for (vm, cause) in found {
        let vm = vm.to_string();
        match causes.iter_mut().find(|(known, _)| *known == cause) {
            Some((_, vms)) if vms.last() == Some(&vm) => {}
            Some((_, vms)) => vms.push(vm),
            None => causes.push((cause, vec![vm])),
        }
    }
    let clause =
        |(cause, vms): &(String, Vec<String>)| format!("VM {} ({cause})", words::list(vms));
    words::list_by(&causes, clause)
}

/// A stored message without its command, to be quoted in a message that has its own.
pub fn without_command(message: &str) -> &str {
    farshore_common::problem::split_command(message).0
}

/// How a deletion goes on without a cluster.
pub(crate) fn if_destroyed(cluster: &str) -> String {
    let annotation = farshore_site_recovery_api::meta::annotations::ABANDON_STANDBY;
    format!("Only if {cluster} is destroyed, set the annotation {annotation} to \"{cluster}\"")
}
