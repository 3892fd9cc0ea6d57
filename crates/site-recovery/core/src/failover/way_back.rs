//! The way back after a restore. A point starts only on the site that took it, so a restore with `spec.failBack` is followed
//! by a planned failover of the VMs that it has moved.
//!
//! That is a FailoverRequest of its own, which the restore owns. So it has every guard of a failover: it waits for the resync
//! while the VMs run, checks before it stops them, and rolls back. The restore is `Completed` before it, and reports its
//! result in the condition `FailedBack`.

use std::collections::BTreeSet;
use std::time::Duration;

use farshore_common::conditions::{self, Truth};
use farshore_common::names::cut;
use farshore_common::{Note, meta};
use farshore_site_recovery_api::conditions::failover as reason;
use farshore_site_recovery_api::failover_request::{Failback, FailoverState as State};
use farshore_site_recovery_api::meta::annotations::FAILBACK;
use farshore_site_recovery_api::restore::FAILED_BACK;
use farshore_site_recovery_api::{FailoverRequest, GROUP, VERSION};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::LOOK_AGAIN;
use super::context::FailoverContext;
use super::journal::{Journal, VMS_LEFT_OUT};
use super::observed::Observed;
use super::step::Step;
use crate::refs;

/// Reason of `FailedBack` until the request was seen to exist. It is never created again after that.
const REQUESTING: &str = "Requesting";
/// Reason of `FailedBack=False`: the request could not be created.
const NOT_REQUESTED: &str = "NotRequested";
/// How long after the restore's end the request may be created. A manager that returns later must not stop the VMs.
const TO_REQUEST: SignedDuration = SignedDuration::from_mins(10);

/// The name of the failback whose end a restore still has to report.
pub fn awaited(restore: &FailoverRequest) -> Option<&str> {
    let failback = restore.status.as_ref()?.failback.as_ref()?;
    restore
        .awaits_failback()
        .then_some(failback.request.as_str())
}

/// Of a group's requests, the failback of an earlier restore that gives way to this one, or has.
pub fn displaced<'a>(
    restore: &FailoverRequest,
    of_group: &'a [FailoverRequest],
) -> Option<&'a FailoverRequest> {
    restore.point()?;
    let created = restore.metadata.creation_timestamp.as_ref();
    of_group.iter().find(|other| {
        let Some(status) = other.status.as_ref().filter(|_| other.follows_restore()) else {
            return false;
        };
        let has_given_way = conditions::is_true(&status.conditions, reason::ABORTED)
            && (status.completion_time.as_ref().zip(created))
                .is_some_and(|(end, at)| end.0 >= at.0);
        let is_withdrawn = other.spec.abort || other.metadata.deletion_timestamp.is_some();
        (waits(other) || has_given_way) && !is_withdrawn
    })
}

/// Whether a request is the failback of a restore, and has stopped nothing. It may wait for hours, and no user has chosen
/// its time, so it gives way to every other request.
pub(super) fn waits(request: &FailoverRequest) -> bool {
    let state = request.status.as_ref().and_then(|it| it.state);
    request.follows_restore() && matches!(state, Some(State::Pending | State::Validating))
}

/// Records which VMs return, for as long as no role has changed.
pub(super) fn choose(seen: &FailoverContext, journal: &mut Journal) {
    let request = &seen.request;
    let is_early = matches!(journal.state(), State::Pending | State::Validating);
    if !is_early || request.point().is_none() || request.spec.fail_back != Some(true) {
        return;
    }
    let (whole, home) = (seen.whole, &seen.source.cluster);
    let mut vms = BTreeSet::from_iter(seen.on_source().map(|it| it.vm.clone()));
    // An earlier restore has moved these, and this one has ended their way back.
    if let Some(earlier) = (whole.way_back.as_ref()).filter(|it| it.spec.target_cluster == *home) {
        let named = earlier.spec.vms.as_ref();
        let members = whole.members.iter().filter(|it| whole.flipped(it));
        let members = members.map(|it| it.vm());
        vms.extend(members.filter(|vm| named.is_none_or(|all| all.contains(vm))));
    }
    journal.status_mut().failback = if vms.is_empty() {
        None
    } else {
        if vms.len() == whole.members.len() {
            vms.clear();
        }
        Some(Failback {
            request: name(seen),
            cluster: home.clone(),
            vms: Vec::from_iter(vms),
        })
    };
}

fn name(seen: &Observed) -> String {
    format!("{}-back-{:.5}", cut(seen.name(), 50), seen.uid())
}

/// Announces the failback of a restore that has just completed.
pub(super) fn begin(journal: &mut Journal) {
    if let Some(failback) = &journal.status().failback {
        let sentence = format!("Failing back to {}.", failback.cluster);
        report(journal, Truth::Unknown, REQUESTING, &sentence);
    }
}

/// Whether the abort of a completed restore is its failback's to answer.
pub(super) fn takes_abort(journal: &Journal) -> bool {
    (journal.reason_of(FAILED_BACK)).is_some_and(|it| it != FAILED_BACK)
}

/// Creates or aborts the failback of a restore that has ended, and reports it. Returns the step, and when to look again.
pub(super) fn follow(
    seen: &Observed,
    journal: &mut Journal,
    now: Timestamp,
) -> Option<(Step, Duration)> {
    let name = awaited(&seen.request)?;
    let failback = journal.status().failback.clone()?;
    let found = (seen.way_back.as_ref()).filter(|it| meta::name(&it.metadata) == name);
    if let Some(found) = found {
        report_request(journal, &failback, found);
        let is_due = seen.request.spec.abort
            && !found.spec.abort
            && journal.reason_of(FAILED_BACK) == Some(reason::IN_PROGRESS);
        return is_due.then(|| (Step::AbortFailback { name: name.into() }, LOOK_AGAIN));
    }
    let is_requested = journal.reason_of(FAILED_BACK) != Some(REQUESTING);
    let is_withdrawn =
        seen.request.spec.abort || seen.request.metadata.deletion_timestamp.is_some();
    let ended = meta::time_or(&journal.status().completion_time, now);
    let (why, cause) = if is_requested {
        (
            reason::DELETED,
            format!("FailoverRequest {name} was deleted"),
        )
    } else if is_withdrawn {
        (reason::ABORTED, "the restore was aborted".to_owned())
    } else if now >= ended + TO_REQUEST {
        let error = seen.trouble.as_deref().unwrap_or("timed out");
        let cause = format!("FailoverRequest {name} was not created ({error})");
        (NOT_REQUESTED, cause)
    } else {
        let request = manifest(seen, &failback);
        return Some((Step::CreateFailback { request }, LOOK_AGAIN));
    };
    let sentence = format!(
        "The failback to {} has not completed: {cause}. To see where the VMs run, run: kubectl dr -n {} status pg/{}",
        failback.cluster,
        seen.namespace(),
        seen.group_name()
    );
    report(journal, Truth::False, why, &sentence);
    None
}

fn report_request(journal: &mut Journal, failback: &Failback, request: &FailoverRequest) {
    let Failback { cluster, .. } = failback;
    let status = request.status.clone().unwrap_or_default();
    let (name, message) = (&failback.request, status.message.unwrap_or_default());
    match status.state {
        Some(State::Completed) => report(journal, Truth::True, FAILED_BACK, &message),
        Some(state @ (State::Failed | State::Blocked)) => {
            let complete = conditions::get(&status.conditions, reason::COMPLETE);
            let why = complete.map_or(reason::FAILED, |it| it.reason.as_str());
            let sentence = format!(
                "The failback to {cluster} has not completed: FailoverRequest {name} has ended as {state}. {message}"
            );
            report(journal, Truth::False, why, &sentence);
        }
        _ => {
            let sentence =
                format!("Failing back to {cluster} with FailoverRequest {name}. {message}");
            report(
                journal,
                Truth::Unknown,
                reason::IN_PROGRESS,
                sentence.trim_end(),
            );
            // Whoever waits for the restore times out only without progress.
            journal.status_mut().progress = status.progress;
        }
    }
}

/// The restore's message no longer says that the VMs run on the point's site.
fn report(journal: &mut Journal, truth: Truth, why: &str, sentence: &str) {
    journal.fact(FAILED_BACK, truth, why, sentence);
    if truth == Truth::False {
        journal.note(Note::warning("NotFailedBack", sentence));
    }
    let status = journal.status_mut();
    let left_out = conditions::get(&status.conditions, VMS_LEFT_OUT);
    let left_out = left_out.map_or(String::new(), |it| format!(" {}", it.message));
    let point = status.point.as_deref().unwrap_or_default();
    status.message = Some(format!("Point {point} is restored.{left_out} {sentence}"));
    status.progress = None;
}

/// It takes neither `force` nor the restore's own hooks: the user has given those for the restore.
fn manifest(seen: &Observed, failback: &Failback) -> Value {
    let mut request = json!({
        "apiVersion": format!("{GROUP}/{VERSION}"),
        "kind": "FailoverRequest",
        "metadata": {
            "name": failback.request,
            "annotations": {FAILBACK: "true"},
            "ownerReferences": [refs::owner("FailoverRequest", &seen.request.metadata)],
        },
        "spec": {
            "protectionGroupRef": {"name": seen.group_name()},
            "targetCluster": failback.cluster,
            "failoverType": "planned",
            "reason": format!("The restore {} has moved the VMs.", seen.name()),
        },
    });
    if !failback.vms.is_empty() {
        request["spec"]["vms"] = json!(failback.vms);
    }
    request
}
