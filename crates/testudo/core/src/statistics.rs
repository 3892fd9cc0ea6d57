//! Counts of runs, taken from a history that keeps only the latest.

use farshore_testudo_api::app_backup::{AppBackupStatus, BackupState};
use farshore_testudo_api::statistics::BackupRestoreStatisticsStatus;
use farshore_testudo_api::sync::{Run, SyncStatus};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

/// Runs, each with what tells it from the others.
pub type Runs = Vec<(String, BackupState)>;

/// The runs that a DataSync or ResourceSync remembers.
pub fn of_sync(status: &SyncStatus) -> Runs {
    let told = |run: &Run| {
        let state = match run.status {
            None => BackupState::InProgress,
            Some(_) if run.succeeded() => BackupState::Completed,
            Some(_) => BackupState::Failed,
        };
        (format!("{} {}", run.start_time.0, run.trigger), state)
    };
    status.history.iter().chain(&status.run).map(told).collect()
}

/// The backups that an AppBackup remembers.
pub fn of_backups(status: &AppBackupStatus) -> Runs {
    status
        .history
        .iter()
        .map(|record| (record.name.clone(), record.managed_status))
        .collect()
}

/// Adds the runs that have ended since `before`.
pub fn decide(
    before: &BackupRestoreStatisticsStatus,
    runs: Runs,
    now: Timestamp,
) -> BackupRestoreStatisticsStatus {
    let mut status = BackupRestoreStatisticsStatus {
        counted: Vec::new(),
        ..before.clone()
    };
    let counts = &mut status.statistics;
    counts.in_progress = 0;
    for (run, state) in runs {
        let count = match state {
            BackupState::InProgress => {
                counts.in_progress += 1;
                continue;
            }
            BackupState::Completed => &mut counts.completed,
            BackupState::Failed => &mut counts.failed,
            BackupState::Canceled => &mut counts.canceled,
        };
        *count += i64::from(!before.counted.contains(&run));
        status.counted.push(run);
    }
    counts.total =
        counts.in_progress + counts.completed + counts.failed + counts.canceled + counts.unknown;
    if status.statistics != before.statistics {
        status.last_update_time = Some(Time(now));
    }
    status
}

#[cfg(test)]
mod tests {
    use BackupState::{Completed, Failed, InProgress};

    use super::*;

    #[test]
    fn a_run_is_counted_once_and_stays_counted_when_it_leaves_the_history() {
        let mut status = BackupRestoreStatisticsStatus::default();
        for history in [
            [("a", Completed), ("b", InProgress)],
            [("a", Completed), ("b", Failed)],
            [("b", Failed), ("c", Completed)],
        ] {
            status = decide(
                &status,
                history.map(|(run, state)| (run.into(), state)).into(),
                Timestamp::UNIX_EPOCH,
            );
        }
        let counts = status.statistics;
        assert_eq!(
            [
                counts.total,
                counts.completed,
                counts.failed,
                counts.in_progress
            ],
            [3, 2, 1, 0]
        );
    }
}
