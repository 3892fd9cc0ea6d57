//! The condition Recoverable: whether a failover now would bring the application up.

use farshore_common::conditions::{self, Truth};
use farshore_common::{Note, meta};
use farshore_testudo_api::instance::{
    DisasterInstance, DisasterInstanceStatus, StandbyLock, condition, reason,
};
use farshore_testudo_api::operation::{DisasterOperation, OperationType};
use farshore_testudo_api::sync::Cause;
use jiff::Timestamp;

use super::Syncs;
use crate::readiness;
use crate::recoverable::Report;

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
    use OperationType::{Cancel, Failover, Undo};
    let mut open = operations.iter().filter(|op| !op.has_ended());
    open.any(|op| matches!(op.spec.operation_type, Failover | Undo | Cancel))
}

/// Sets the condition. Returns an event if it names a new problem, or no longer any.
pub(super) fn evaluate(
    instance: &DisasterInstance,
    report: Option<&Report>,
    status: &mut DisasterInstanceStatus,
    now: Timestamp,
) -> Option<Note> {
    let before = conditions::get(instance.conditions(), condition::RECOVERABLE);
    let standby = status.secondary_cluster.as_deref().unwrap_or_default();
    let (truth, why, message) = match (status.standby_lock, report) {
        (Some(StandbyLock::FormerPrimary | StandbyLock::Undo), _) => (
            Truth::False,
            reason::NO_STANDBY,
            format!(
                "Cluster {standby} is no standby. To make it one, create a reprotect operation for {}.",
                meta::name(&instance.metadata)
            ),
        ),
        (Some(StandbyLock::Failover), _) | (None, None) => return None,
        (None, Some(report))
            if report.is_inconclusive()
                && before.is_some_and(|known| is_verdict(&known.reason)) =>
        {
            return None;
        }
        (None, Some(report)) => {
            let (truth, why) = report.verdict();
            let fine = (why == reason::CHECKS_PASSED)
                .then(|| format!("The application would start on cluster {standby}."));
            let lines = Vec::from_iter(fine.into_iter().chain(report.lines(|_| true)));
            (truth, why, lines.join("\n"))
        }
    };
    let mut all = readiness::Report::new(&mut status.conditions, &instance.metadata, now);
    all.set(condition::RECOVERABLE, truth, why, &message);
    let was_incomplete = instance.incomplete_standby().is_some();
    match why {
        reason::STANDBY_INCOMPLETE if before.is_none_or(|known| known.message != message) => {
            Some(Note::warning(why, message))
        }
        reason::CHECKS_PASSED if was_incomplete => {
            Some(Note::normal(condition::RECOVERABLE, message))
        }
        _ => None,
    }
}

/// Whether a reason is the result of a complete check.
fn is_verdict(why: &str) -> bool {
    ![reason::NO_STANDBY, reason::NOT_SYNCED, reason::CHECK_FAILED].contains(&why)
}
