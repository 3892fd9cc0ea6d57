//! When a step times out.

use std::time::Duration;

use farshore_common::meta;
use farshore_common::progress::{Progress, Timeout};
use farshore_testudo_api::operation::{DisasterOperationStatus, OperationType, StepName};
use jiff::{SignedDuration, Timestamp};

use super::Observed;

pub(super) fn timeout(seen: &Observed) -> Timeout {
    let own = seen
        .operation
        .spec
        .timeout_minutes
        .filter(|minutes| *minutes > 0);
    let minutes = own.or_else(|| seen.instance.as_ref()?.spec.operation_timeout_minutes);
    seen.settings.step_timeout(minutes)
}

/// The progress of the copies that a step waits for. Scheduled syncs must not extend any other step.
pub(super) fn awaited(
    seen: &Observed,
    status: &DisasterOperationStatus,
    step: StepName,
) -> Option<Progress> {
    use StepName::*;
    match (seen.operation.spec.operation_type, step) {
        (OperationType::Drill, _) => {
            let names = status
                .data_restore_name
                .iter()
                .chain(&status.resource_restore_name);
            let restores = names.filter_map(|name| meta::named(&seen.drill.restores, name));
            Progress::sum(restores.filter_map(|it| it.status.as_ref()?.progress.as_ref()))
        }
        (OperationType::SyncData, _) => seen.syncs.data.status.progress.clone(),
        (OperationType::SyncResource, _) => seen.syncs.resources.status.progress.clone(),
        (_, FinalSync | Sync | ScaleDownSource | RestoreResource | RestoreData) => {
            seen.syncs.progress()
        }
        (_, UndoPoint) => {
            let backups = seen.undo.backups.iter();
            Progress::sum(backups.filter_map(|it| it.status.as_ref()?.progress.as_ref()))
        }
        _ => None,
    }
}

/// An operation's record of progress. Between two copies it keeps the time of the last progress, with nothing left to do.
pub(super) fn record(before: Option<&Progress>, current: Option<Progress>) -> Option<Progress> {
    let last = before
        .into_iter()
        .chain(&current)
        .map(Progress::last_progress)
        .max()?;
    let mut progress = current.unwrap_or_else(|| Progress::observe(None, 0, 0, last));
    progress.last_progress_time.0 = last;
    Some(progress)
}

/// How long a step may take while the application is stopped and can be rolled back.
pub(super) fn while_stopped(seen: &Observed, step: StepName) -> Duration {
    let status = seen.operation.status.as_ref();
    let copy = match step {
        StepName::Sync => status.and_then(|it| it.predicted_sync_seconds),
        _ => None,
    };
    let previewed = status
        .and_then(|it| it.longest_sync_seconds)
        .unwrap_or(i64::MAX);
    timeout(seen)
        .while_stopped(SignedDuration::from_secs(copy.unwrap_or(0).min(previewed)))
        .unsigned_abs()
}

/// How long a step that began at `since` may take otherwise, by its progress so far.
pub(super) fn with_progress(
    seen: &Observed,
    since: Timestamp,
    progress: Option<&Progress>,
) -> Duration {
    let deadline = timeout(seen).deadline(since, progress.map(Progress::last_progress));
    deadline.duration_since(since).unsigned_abs()
}
