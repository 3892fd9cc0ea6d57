//! How long a lossless failover is expected to stop the application.
//!
//! Its last sync is predicted from measured ones, so whatever shared the link with them counts. Velero runs one restore at a
//! time on a cluster, so the restores of other instances come on top.

use std::time::Duration;

use farshore_common::progress::{Timeout, rounded};
use farshore_testudo_api::app_backup::BackupRecord;
use farshore_testudo_api::sync::SyncTiming;
use farshore_testudo_api::sync::{DataSync, Run, SyncStatus};
use farshore_testudo_api::{DisasterInstance, velero};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::Observed;

/// Condition of a DisasterInstance. Its message has the estimate.
pub const EXPECTED_DOWNTIME: &str = "ExpectedDowntime";

/// The most seconds of a run outside Velero's backup and restore. The rest was spent in a queue.
const OVERHEAD: i64 = 60;
/// A paused sync that has succeeded this recently may be between a failover's final sync and its last.
const BETWEEN_SYNCS: Duration = Duration::from_mins(10);

fn seconds(from: Option<&Time>, to: Option<&Time>) -> i64 {
    from.zip(to)
        .map_or(0, |(from, to)| to.0.duration_since(from.0).as_secs().max(0))
}

fn duration(run: &Run) -> i64 {
    seconds(Some(&run.start_time), run.completion_time.as_ref())
}

/// The timing after a run whose restore has just succeeded.
pub(super) fn measure(
    seen: &Observed,
    run: &Run,
    backup: &BackupRecord,
    restore: &velero::Status,
) -> SyncTiming {
    let backup = seconds(
        backup.start_timestamp.as_ref(),
        backup.completion_timestamp.as_ref(),
    );
    let rest = seen.now.duration_since(run.start_time.0).as_secs() - backup;
    let restore_seconds = match &restore.completion_timestamp {
        Some(end) => rest.min(seconds(restore.start_timestamp.as_ref(), Some(end)) + OVERHEAD),
        None => rest,
    };
    let mut timing = SyncTiming {
        restore_seconds,
        ..SyncTiming::default()
    };
    match (&seen.sync.status.timing, &seen.sync.status.last_success) {
        (Some(before), Some(last)) if last.source_cluster == run.source_cluster => {
            timing.first_backup_seconds = before.first_backup_seconds;
            timing.backup_seconds = backup;
        }
        (None, Some(last)) if last.source_cluster == run.source_cluster => {
            timing.first_backup_seconds =
                crate::migrate::first_backup_seconds(backup, restore_seconds);
            timing.backup_seconds = backup;
        }
        _ => timing.first_backup_seconds = backup,
    }
    timing
}

/// The seconds that the backup and the restore of a last sync would take alone. None before the first success.
pub fn alone(status: &SyncStatus) -> Option<(i64, i64)> {
    let last = status.last_success.as_ref()?;
    Some(match &status.timing {
        Some(timing) if last.backup_name.is_some() => {
            // Kopia finds no parent snapshot for another pod. It reads every file as the first backup did, but uploads few.
            let reread = (timing.first_backup_seconds / 2).min(timing.restore_seconds);
            (timing.backup_seconds.max(reread), timing.restore_seconds)
        }
        _ => (0, duration(last)),
    })
}

/// The seconds for which other instances' restores on the same standby would delay an instance's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Contention {
    /// On average, by their schedules.
    pub usual: i64,
    /// With those that run now.
    pub current: i64,
    /// The same without paused instances, which may be failing over together with this one.
    pub unpaused: i64,
    /// If all come first.
    pub worst: i64,
}

impl Contention {
    /// Counts a DataSync, if it is in the instance's way.
    pub fn count(&mut self, instance: &DisasterInstance, other: &DataSync, now: Timestamp) {
        let (Some((_, standby)), Some(status)) = (instance.roles(), &other.status) else {
            return;
        };
        let latest = status.run.as_ref().or(status.history.last());
        if Some(&other.spec.instance) == instance.metadata.name.as_ref()
            || latest.is_none_or(|run| run.target_cluster != standby)
        {
            return;
        }
        let first_sync = || {
            let progress = status.progress.as_ref()?;
            Some((0, progress.bytes_total / progress.bytes_per_second?.max(1)))
        };
        let (backup, restore) = alone(status).or_else(first_sync).unwrap_or_default();
        let usual = match status.history.as_slice() {
            _ if other.spec.paused || other.spec.trigger.schedule.is_none() => 0,
            [] => 0,
            [.., before, last] => {
                let period = seconds(
                    before.completion_time.as_ref(),
                    last.completion_time.as_ref(),
                );
                restore.min(restore.saturating_mul(duration(last)) / period.max(1))
            }
            _ => restore,
        };
        let left = status.progress.as_ref().and_then(|it| it.seconds_left);
        let is_recent = status
            .last_sync_time
            .as_ref()
            .is_some_and(|at| now < at.0 + BETWEEN_SYNCS);
        let current = match &status.run {
            Some(run) if run.restore_name.is_some() => left.unwrap_or(restore),
            Some(_) => left.unwrap_or(0) + restore,
            None if other.spec.paused && is_recent => backup + restore,
            None => usual,
        };
        self.current += current;
        if !other.spec.paused {
            self.unpaused += current;
        }
        self.usual += usual;
        self.worst += restore;
    }
}

/// The seconds of a last sync that takes this long [`alone`], behind `queue` seconds of other restores.
pub fn predict((backup, restore): (i64, i64), queue: i64) -> i64 {
    // Rounded, so that not every sync rewrites the status of every other instance.
    let precision = 60_i64 << (queue / 600).max(1).ilog2();
    // Its backup runs meanwhile.
    backup.max(queue / precision * precision) + restore
}

/// A prediction and its deadline, as sentences. The deadline allows for a last sync of `longest` seconds.
pub fn describe(predicted: i64, longest: i64, timeout: Timeout) -> String {
    let limit = timeout
        .while_stopped(SignedDuration::from_secs(longest))
        .as_secs();
    let advice = if limit < predicted {
        " Raise or remove the timeout."
    } else {
        ""
    };
    format!(
        "A lossless failover stops the application for about {}, plus the time that its pods take to stop and start. It rolls back if the last sync takes more than {}, or another step more than {}.{advice}",
        rounded(predicted),
        rounded(limit),
        rounded(timeout.limit().as_secs())
    )
}

/// The message of [`EXPECTED_DOWNTIME`].
pub fn message(alone: (i64, i64), others: Contention, timeout: Timeout) -> String {
    let (usual, worst) = (predict(alone, others.usual), predict(alone, others.worst));
    let message = describe(usual, worst, timeout);
    if worst <= usual + usual / 4 {
        return message;
    }
    format!(
        "{message} If other instances sync or fail over at the same time, expect up to {}.",
        rounded(worst)
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::settings::Settings;
    use crate::typed;

    #[test]
    fn the_restores_of_other_instances_on_the_standby_count_by_how_often_they_run() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let instance: DisasterInstance = typed(json!({
            "metadata": {"name": "shop"}, "spec": {"config": "c", "namespaces": ["shop"]},
            "status": {"primaryCluster": "east", "secondaryCluster": "west"},
        }));
        for (name, target, paused, runs, expected) in [
            ("shop", "west", false, true, [0, 0, 0]),
            ("other", "east", false, true, [0, 0, 0]),
            ("other", "west", false, false, [900, 900, 1800]),
            ("other", "west", true, false, [0, 0, 1800]),
            ("other", "west", true, true, [0, 1800, 1800]),
        ] {
            let run = |start| {
                json!({
                    "trigger": "Schedule", "sourceCluster": "any", "targetCluster": target, "storageRepository": "s3",
                    "startTime": at(start), "backupTime": at(start), "completionTime": at(start + 1800),
                })
            };
            let other = typed(json!({
                "metadata": {}, "spec": {"instance": name, "paused": paused, "trigger": {"schedule": "0 * * * *"}},
                "status": {"history": [run(0), run(3600)], "lastSuccess": run(3600), "run": runs.then(|| run(7200))},
            }));
            let mut others = Contention::default();
            others.count(&instance, &other, at(7200));
            assert_eq!([others.usual, others.current, others.worst], expected);
        }
    }

    #[test]
    fn the_message_has_the_deadline_and_the_worst_case() {
        let others = Contention {
            usual: 900,
            current: 0,
            unpaused: 0,
            worst: 3600,
        };
        let with = |minutes| {
            message(
                (300, 2700),
                others,
                Settings::default().step_timeout(minutes),
            )
        };
        for part in ["about 1 h,", "more than 4 h 30 min,", "up to 1 h 45 min."] {
            assert!(with(None).contains(part), "{}", with(None));
        }
        assert!(with(Some(30)).contains("more than 30 min. Raise"));
    }
}
