//! The condition Recoverable: whether a failover now would bring the application up.

use farshore_common::conditions::{self, Truth};
use farshore_common::{Note, doubt, meta};
use farshore_testudo_api::instance::{
    DisasterInstance, DisasterInstanceStatus, StandbyLock, condition, reason,
};
use farshore_testudo_api::operation::{DisasterOperation, OperationType};
use farshore_testudo_api::sync::Cause;
use jiff::Timestamp;

use super::{Observed, Syncs, doubts};
use crate::readiness;
use crate::recoverable::Report;

/// The status, reason and message of the condition.
type Verdict = (Truth, &'static str, String);

/// Whether to check the standby. `periodic`: the instance's interval has passed.
pub fn is_due(
    instance: &DisasterInstance,
    syncs: &Syncs,
    operations: &[DisasterOperation],
    periodic: bool,
) -> bool {
    let Some(status) = instance
        .status
        .as_ref()
        .filter(|_| instance.roles().is_some())
    else {
        return false;
    };
    let is_outdated =
        conditions::get(&status.conditions, condition::RECOVERABLE).is_none_or(|known| {
            known.reason == reason::NO_STANDBY
                || (known.reason == reason::STANDBY_UPDATING && !is_rewriting(syncs))
                || known.observed_generation != instance.metadata.generation
        });
    let has_synced = status.last_data_sync_time != syncs.data.status.last_sync_time
        || status.last_resource_sync_time != syncs.resources.status.last_sync_time;
    // The first failure shows in the instance's reason. Further ones wait for the interval.
    let has_failed = status.reason.is_none()
        && !syncs.paused()
        && syncs
            .both()
            .any(|sync| sync.current_failure(status).is_some());
    !instance.standby_locked()
        && !is_urgent(operations)
        && (periodic || is_outdated || has_synced || has_failed)
}

/// Whether the standby has had the syncs after which it should equal the source.
pub fn may_compare(instance: &DisasterInstance, syncs: &Syncs) -> bool {
    instance.status.as_ref().is_some_and(|status| {
        (syncs.both()).all(|it| it.current_success(status).is_some() && !it.status.has_gone_back())
    })
}

/// The time that an inventory should not be older than. Who asks for a sync expects to see its result; a schedule must not
/// make the clusters list everything each minute.
pub fn inventory_since(syncs: &Syncs) -> Option<Timestamp> {
    let runs = syncs.both().flat_map(|it| &it.status.history);
    let manual = runs.filter(|it| it.trigger == Cause::Manual);
    manual
        .filter_map(|it| Some(it.completion_time.as_ref()?.0))
        .max()
}

/// Whether an operation that moves the application runs or waits. It needs the instance's answers at once.
pub fn is_urgent(operations: &[DisasterOperation]) -> bool {
    use OperationType::{Cancel, Failover, Restore, Undo};
    let mut open = operations.iter().filter(|op| !op.has_ended());
    open.any(|op| matches!(op.spec.operation_type, Failover | Restore | Undo | Cancel))
}

/// Whether a data sync has handed its backup to Velero, which overwrites the standby's files in place.
fn is_rewriting(syncs: &Syncs) -> bool {
    (syncs.data.status.run.as_ref()).is_some_and(|run| run.restore_name.is_some())
}

/// What the condition reports instead of True while the standby's volumes hold no complete backup.
fn incomplete_volumes(syncs: &Syncs, standby: &str) -> Option<Verdict> {
    let sync = &syncs.data;
    if sync.is_torn_on(standby) {
        let message = format!(
            "The standby is incomplete: {sync} left the volumes on cluster {standby} partly written. A failover repeats that restore first, which needs the object store."
        );
        return Some((Truth::False, reason::NOT_SYNCED, message));
    }
    if is_rewriting(syncs) {
        let message = format!(
            "{sync} is rewriting the volumes on cluster {standby}. A failover waits for that, which needs the object store."
        );
        return Some((Truth::Unknown, reason::STANDBY_UPDATING, message));
    }
    None
}

/// The gravest input gives the status and the reason. A doubt outranks the rewriting of the volumes, which every sync does.
fn verdict(
    report: &Report,
    incomplete: Option<Verdict>,
    doubted: Option<doubt::Unsettled>,
    would_start: String,
) -> Verdict {
    let (truth, why) = report.verdict();
    let lines = |first: Option<String>, last: Option<String>| {
        let all = first.into_iter().chain(report.lines(|_| true)).chain(last);
        Vec::from_iter(all).join("\n")
    };
    if why != reason::CHECKS_PASSED {
        return (truth, why, lines(None, doubted.map(|it| it.message)));
    }
    match (incomplete, doubted) {
        (Some(torn @ (Truth::False, ..)), _) => torn,
        (rewriting, Some(open)) => {
            let message = lines(Some(open.message), rewriting.map(|it| it.2));
            (Truth::Unknown, open.reason, message)
        }
        (Some(rewriting), None) => rewriting,
        (None, None) => (truth, why, lines(Some(would_start), None)),
    }
}

/// Sets the condition. Returns an event if it names a new problem, or no longer any.
pub(super) fn evaluate(
    seen: &Observed,
    status: &mut DisasterInstanceStatus,
    now: Timestamp,
) -> Option<Note> {
    let instance = &seen.instance;
    let before = conditions::get(instance.conditions(), condition::RECOVERABLE);
    let standby = status.secondary_cluster.as_deref().unwrap_or_default();
    let would_start = format!("The application would start on cluster {standby}.");
    let incomplete = incomplete_volumes(&seen.syncs, standby);
    let doubts = doubts::of(seen, now);
    let doubted = doubt::unsettled(&doubts, "disasterinstance", &instance.metadata);
    let has_standby = matches!(status.standby_lock, None | Some(StandbyLock::Failover));
    let mut all = readiness::Report::new(&mut status.conditions, &instance.metadata, now);
    match doubted.as_ref().filter(|_| has_standby) {
        Some(open) => _ = all.set(doubt::DOUBTED, true, open.reason, &open.message),
        None => all.warn(doubt::DOUBTED, None),
    }
    let has_verdict = before.is_some_and(|known| is_verdict(&known.reason));
    let was_true = before.is_some_and(|known| known.status == "True");
    let (truth, why, message) = match (status.standby_lock, &seen.standby) {
        (Some(StandbyLock::FormerPrimary | StandbyLock::Undo), _) => (
            Truth::False,
            reason::NO_STANDBY,
            format!(
                "Cluster {standby} is no standby. To make it one, create a reprotect operation for {}.",
                meta::name(&instance.metadata)
            ),
        ),
        (None, Some(report)) if !(report.is_inconclusive() && has_verdict) => {
            verdict(report, incomplete, doubted, would_start)
        }
        // The last check stands, but the volumes change between two checks.
        _ if was_true && doubted.is_none() => incomplete?,
        _ if was_true || instance.is_standby_updating() => {
            verdict(&Report::default(), incomplete, doubted, would_start)
        }
        _ => return None,
    };
    all.set(condition::RECOVERABLE, truth, why, &message);
    let was_incomplete = instance.incomplete_standby().is_some();
    match why {
        reason::STANDBY_INCOMPLETE if before.is_none_or(|known| known.message != message) => {
            Some(Note::warning(why, message))
        }
        reason::CHECKS_PASSED | reason::STANDBY_UPDATING if was_incomplete => {
            Some(Note::normal(condition::RECOVERABLE, message))
        }
        _ => None,
    }
}

/// Whether a reason is the result of a complete check.
fn is_verdict(why: &str) -> bool {
    ![reason::NO_STANDBY, reason::NOT_SYNCED, reason::CHECK_FAILED].contains(&why)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recoverable::Severity;

    #[test]
    fn a_doubt_decides_unless_something_graver_was_found() {
        let mut lacking = Report::default();
        lacking.add(Severity::Missing, "No class.");
        let torn = (Truth::False, reason::NOT_SYNCED, String::new());
        let rewriting = (Truth::Unknown, reason::STANDBY_UPDATING, String::new());
        for (report, incomplete, expected) in [
            (Report::default(), None, (Truth::Unknown, "MissedSyncs")),
            (
                Report::default(),
                Some(rewriting),
                (Truth::Unknown, "MissedSyncs"),
            ),
            (
                Report::default(),
                Some(torn),
                (Truth::False, reason::NOT_SYNCED),
            ),
            (lacking, None, (Truth::False, reason::STANDBY_INCOMPLETE)),
        ] {
            let doubted = doubt::Unsettled {
                reason: "MissedSyncs",
                message: "It is old.".into(),
            };
            let (truth, why, _) = verdict(&report, incomplete, Some(doubted), String::new());
            assert_eq!((truth, why), expected);
        }
    }
}
