//! The entries of an AppBackup's history, from request to outcome.

use std::cmp::Reverse;
use std::time::Duration;

use farshore_common::text::shell;
use farshore_common::{Cause, Note, Problem, words};
use farshore_testudo_api::app_backup::{AppBackup, AppBackupStatus, BackupRecord, BackupState};
use farshore_testudo_api::velero;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::Observed;
use crate::schedule;

/// Phases of our own, beside Velero's.
pub(super) const REQUESTED: &str = "Requested";
pub(super) const CANCELED: &str = "Canceled";
pub(super) const TIMED_OUT: &str = "TimeoutFailed";
/// Entries that are kept.
const LENGTH: usize = 20;

pub(super) fn is_queued(phase: &str) -> bool {
    matches!(phase, "" | "New" | "Queued" | "ReadyToStart")
}

/// Longest time of a backup that Velero has begun.
pub(super) fn timeout(seen: &Observed) -> Duration {
    let own = seen
        .app
        .spec
        .timeout
        .as_deref()
        .and_then(schedule::duration);
    own.filter(|time| !time.is_zero())
        .unwrap_or(seen.settings.backup_max_wait)
}

pub(super) fn requested(name: &str, app: &AppBackup, at: Timestamp) -> BackupRecord {
    BackupRecord {
        name: name.into(),
        cluster: app.spec.cluster.clone(),
        phase: REQUESTED.into(),
        managed_status: BackupState::InProgress,
        request_timestamp: Some(Time(at)),
        start_timestamp: None,
        completion_timestamp: None,
        expiration: None,
        errors: None,
        warnings: None,
        velero_status: None,
        message: None,
    }
}

pub(super) fn running(status: &mut AppBackupStatus) -> impl Iterator<Item = &mut BackupRecord> {
    status
        .history
        .iter_mut()
        .filter(|r| r.managed_status == BackupState::InProgress)
}

/// Ends an entry without a usable backup.
pub(super) fn end(record: &mut BackupRecord, phase: &str, why: &str, now: Timestamp) {
    record.managed_status = if phase == CANCELED {
        BackupState::Canceled
    } else {
        BackupState::Failed
    };
    record.phase = phase.into();
    record.completion_timestamp.get_or_insert(Time(now));
    record.message = Some(failure_of(record, why).into());
}

fn failure_of(record: &BackupRecord, why: &str) -> Problem {
    let (name, cluster, phase) = (&record.name, &record.cluster, &record.phase);
    Problem::new(
        format!("Backup velero/{name} (cluster {cluster}) is {phase}"),
        why,
    )
}

/// Takes over what Velero says.
pub(super) fn follow(status: &mut AppBackupStatus, seen: &Observed, now: Timestamp) {
    let cluster = &seen.app.spec.cluster;
    for record in running(status).filter(|r| r.cluster != *cluster) {
        end(record, CANCELED, "spec.cluster changed.", now);
    }
    let Some(backups) = seen.backups.present() else {
        return;
    };
    // Those of a schedule appear by themselves. One that has left the history does not come back.
    let oldest = status
        .history
        .last()
        .and_then(|r| r.request_timestamp.as_ref())
        .map(|at| at.0);
    for backup in backups {
        let created = backup
            .metadata
            .creation_timestamp
            .as_ref()
            .map_or(now, |at| at.0);
        let known = status.history.iter().any(|r| r.name == backup.name());
        if !known && Some(created) > oldest && backup.status.phase() != "Deleting" {
            status
                .history
                .push(requested(backup.name(), &seen.app, created));
        }
    }
    let live = |record: &BackupRecord| {
        backups
            .iter()
            .find(|b| b.name() == record.name && b.status.phase() != "Deleting")
    };
    status.history.retain(|r| {
        r.managed_status != BackupState::Completed || r.cluster != *cluster || live(r).is_some()
    });
    for record in running(status) {
        match live(record) {
            Some(backup) => update(record, &backup.status, now),
            None if record.phase == REQUESTED => {}
            None => end(
                record,
                "Failed",
                "it was deleted. Request a new backup.",
                now,
            ),
        }
    }
}

fn update(record: &mut BackupRecord, live: &velero::Status, now: Timestamp) {
    record.phase = live.phase.clone().unwrap_or_else(|| "New".into());
    record.start_timestamp = live.start_timestamp.clone();
    if !velero::has_ended(live.phase()) {
        return;
    }
    record.completion_timestamp = live.completion_timestamp.clone();
    record.expiration = live.expiration.clone();
    (record.errors, record.warnings) = (live.errors, live.warnings);
    record.velero_status = Some(velero::Status {
        progress: live.progress.clone(),
        hook_status: live.hook_status.clone(),
        ..Default::default()
    });
    if live.phase() == velero::COMPLETED {
        record.managed_status = BackupState::Completed;
        return;
    }
    let why = match (&live.failure_reason, &live.validation_errors[..]) {
        (Some(reason), _) => reason.clone(),
        (None, []) => words::count(live.errors.unwrap_or_default() as usize, "error"),
        (None, errors) => words::list(errors),
    };
    let describe = format!(
        "velero --kubecontext {} backup describe {} --details",
        shell(&record.cluster),
        record.name
    );
    end(record, live.phase(), &why, now);
    record.message = Some(failure_of(record, &why).run(describe).into());
}

/// Times out what has taken too long. Returns the next deadline.
pub(super) fn expire(
    status: &mut AppBackupStatus,
    seen: &Observed,
    obstacle: Option<&Cause>,
    now: Timestamp,
) -> Option<Timestamp> {
    let obstacle = obstacle.map(Cause::to_string);
    let stalled = status
        .stalled_since
        .as_ref()
        .map(|at| at.0)
        .zip(obstacle.as_deref());
    let Observed { settings, .. } = seen;
    let mut deadlines = Vec::new();
    for record in running(status) {
        let asked = record.request_timestamp.as_ref().map_or(now, |at| at.0);
        // A cluster whose clock is behind does not shorten the time.
        let began = record
            .start_timestamp
            .as_ref()
            .map_or(asked, |at| at.0.max(asked));
        let own = match record.phase.as_str() {
            REQUESTED => (
                asked,
                settings.backup_unknown_max_wait,
                "it could not be created. See the events of this AppBackup",
            ),
            phase if is_queued(phase) => (
                asked,
                settings.backup_max_wait,
                "Velero did not start it. Take fewer backups, or raise Velero's --concurrent-backups",
            ),
            _ => (
                began,
                timeout(seen),
                "it did not finish. If the volumes need longer, raise the timeout",
            ),
        };
        let stalled =
            stalled.map(|(since, why)| (since.max(asked), settings.backup_unknown_max_wait, why));
        for (since, limit, why) in stalled.into_iter().chain([own]) {
            let deadline = since.checked_add(limit).unwrap_or(Timestamp::MAX);
            if deadline <= now {
                end(
                    record,
                    TIMED_OUT,
                    &format!("timed out after {} s: {why}", limit.as_secs()),
                    now,
                );
                break;
            }
            deadlines.push(deadline);
        }
    }
    deadlines.into_iter().min()
}

pub(super) fn trim(status: &mut AppBackupStatus) {
    status
        .history
        .sort_by_key(|r| Reverse(r.request_timestamp.clone()));
    let older = status.history.split_off(LENGTH.min(status.history.len()));
    status.history.extend(
        older
            .into_iter()
            .filter(|r| r.managed_status == BackupState::InProgress),
    );
}

pub(super) fn failure(record: &BackupRecord) -> Note {
    let reason = match record.phase.as_str() {
        TIMED_OUT => "TimeoutExceeded",
        "PartiallyFailed" => "BackupPartiallyFailed",
        _ => "BackupFailed",
    };
    Note::warning(reason, record.message.clone().unwrap_or_default())
}

/// A note for each backup that has just failed.
pub(super) fn failures(before: &AppBackup, status: &AppBackupStatus) -> Vec<Note> {
    let failed = |r: &BackupRecord| r.managed_status == BackupState::Failed;
    let new = status
        .history
        .iter()
        .filter(|r| failed(r) && !before.record(&r.name).is_some_and(failed));
    new.map(failure).collect()
}
