//! The entries of an AppBackup's history, from request to outcome.

use std::cmp::Reverse;

use farshore_common::meta::time_or;
use farshore_common::progress::{Progress, Timeout};
use farshore_common::{Cause, Note, Problem, Seen, words};
use farshore_testudo_api::app_backup::{AppBackup, AppBackupStatus, BackupRecord, BackupState};
use farshore_testudo_api::velero;
use farshore_velero::errors;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::{Observed, volumes};
use crate::copies::{self, Work};

/// Phases of our own, beside Velero's.
pub(super) const REQUESTED: &str = "Requested";
pub(super) const CANCELED: &str = "Canceled";
pub(super) const TIMED_OUT: &str = "TimeoutFailed";
/// Entries that are kept.
const LENGTH: usize = 20;

pub(super) fn is_queued(phase: &str) -> bool {
    matches!(phase, "" | "New" | "Queued" | "ReadyToStart")
}

/// The timeout of a backup that Velero has begun.
pub(super) fn timeout(seen: &Observed) -> Timeout {
    seen.settings
        .backup_timeout(seen.app.spec.timeout.as_deref())
}

fn oldest_running(status: &AppBackupStatus) -> Option<&BackupRecord> {
    status
        .history
        .iter()
        .rfind(|r| r.managed_status == BackupState::InProgress)
}

/// Records the progress of the oldest running backup, for which the others wait. Returns whether that needs the backlog.
pub(super) fn record_progress(
    status: &mut AppBackupStatus,
    seen: &Observed,
    now: Timestamp,
) -> bool {
    let before = seen.app.status.as_ref().and_then(oldest_running);
    let Some((before, record)) = before.zip(oldest_running(status).cloned()) else {
        (status.progress, status.bytes_ahead) = (None, None);
        return false;
    };
    if before.name != record.name && status.progress.is_some() {
        // The queue has moved, and the bytes start again.
        status.progress = Some(Progress::observe(None, 0, 0, now));
    }
    let own = [&seen.volumes, &seen.uploads]
        .map(|all| volumes::of(all, &record.name))
        .concat();
    let (done, total) = copies::sum(own.iter().copied());
    let work = Work {
        since: time_or(&record.request_timestamp, now),
        done,
        total,
        is_queued: is_queued(&record.phase) || own.iter().copied().any(copies::waits_for_agent),
        backlog: seen.backlog,
    };
    work.record(&mut status.progress, &mut status.bytes_ahead, now)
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
pub(super) fn end(
    record: &mut BackupRecord,
    phase: &str,
    why: &str,
    seen: &Observed,
    now: Timestamp,
) {
    record.managed_status = if phase == CANCELED {
        BackupState::Canceled
    } else {
        BackupState::Failed
    };
    record.phase = phase.into();
    record.completion_timestamp.get_or_insert(Time(now));
    record.message = Some(failure_of(record, why, seen).into());
}

fn failure_of(record: &BackupRecord, why: &str, seen: &Observed) -> Problem {
    let (name, cluster, phase) = (&record.name, &record.cluster, &record.phase);
    Problem::new(
        format!(
            "Backup {}/{name} (cluster {cluster}) is {phase}",
            seen.velero_namespace
        ),
        why,
    )
}

/// Takes over what Velero says.
pub(super) fn follow(status: &mut AppBackupStatus, seen: &Observed, now: Timestamp) {
    let cluster = &seen.app.spec.cluster;
    for record in running(status).filter(|r| r.cluster != *cluster) {
        end(record, CANCELED, "spec.cluster changed.", seen, now);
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
        let created = time_or(&backup.metadata.creation_timestamp, now);
        let known = status.history.iter().any(|r| r.name == backup.name());
        if !known && Some(created) > oldest && backup.status.phase() != "Deleting" {
            status
                .history
                .push(requested(backup.name(), &seen.app, created));
        }
    }
    let live = |r: &BackupRecord| {
        seen.backup(&r.name)
            .filter(|b| b.status.phase() != "Deleting")
    };
    status.history.retain(|r| {
        r.managed_status != BackupState::Completed || r.cluster != *cluster || live(r).is_some()
    });
    // One that was given up runs its post hooks later.
    for record in &mut status.history {
        let ended = live(record).filter(|backup| velero::has_ended(backup.status.phase()));
        if let Some(backup) = ended.filter(|_| [CANCELED, TIMED_OUT].contains(&&*record.phase)) {
            record.velero_status = Some(counts(&backup.status));
        }
    }
    for record in running(status) {
        match live(record) {
            Some(backup) => update(record, &backup.status, seen, now),
            None if record.phase == REQUESTED => {}
            None => end(
                record,
                "Failed",
                "it was deleted. Request a new backup.",
                seen,
                now,
            ),
        }
    }
}

fn counts(live: &velero::Status) -> velero::Status {
    velero::Status {
        progress: live.progress.clone(),
        hook_status: live.hook_status.clone(),
        ..Default::default()
    }
}

fn update(record: &mut BackupRecord, live: &velero::Status, seen: &Observed, now: Timestamp) {
    record.phase = live.phase.clone().unwrap_or_else(|| "New".into());
    record.start_timestamp = live.start_timestamp.clone();
    if !velero::has_ended(live.phase()) {
        return;
    }
    record.completion_timestamp = live.completion_timestamp.clone();
    record.expiration = live.expiration.clone();
    (record.errors, record.warnings) = (live.errors, live.warnings);
    record.velero_status = Some(counts(live));
    if live.phase() == velero::COMPLETED {
        record.managed_status = BackupState::Completed;
        return;
    }
    let why = why_failed(&record.name, live, seen);
    let describe = errors::describe_command(
        &record.cluster,
        &seen.velero_namespace,
        "backup",
        &record.name,
    );
    end(record, live.phase(), &why, seen, now);
    record.message = Some(failure_of(record, &why, seen).run(describe).into());
}

/// Velero's own words for a Backup that did not complete.
fn why_failed(name: &str, live: &velero::Status, seen: &Observed) -> String {
    let results = seen.results.get(name);
    let stored = results.and_then(Seen::present).map(errors::of);
    let mut all: Vec<String> = (live.failure_reason.iter())
        .chain(&live.validation_errors)
        .cloned()
        .collect();
    all.extend(volumes::with_failures(
        &volumes::of(&seen.volumes, name),
        stored.unwrap_or_default(),
    ));
    if !all.is_empty() {
        return errors::quote_all(&all);
    }
    let count = words::count(live.errors.unwrap_or_default() as usize, "error");
    match results.and_then(Seen::unknown) {
        Some(why) => format!("{count}, which cannot be read ({why})"),
        None => count,
    }
}

/// If no node agent works for a running backup that has volumes left: since when, and why that ends it.
pub(super) fn idle(record: &BackupRecord, seen: &Observed) -> Option<(Timestamp, String)> {
    let (since, why) = volumes::idle(&volumes::of(&seen.volumes, &record.name))?;
    // A cluster whose clock is behind does not shorten the time.
    let asked = time_or(&record.request_timestamp, since);
    Some((since.max(asked), why))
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
    let last_progress = status.progress.as_ref().map(Progress::last_progress);
    let extended = |since, timeout: Timeout, why| {
        let limit = timeout.limit().unsigned_abs();
        (timeout.deadline(since, last_progress) - limit, limit, why)
    };
    let unfinished = if timeout(seen).is_chosen() {
        "it did not finish. If the volumes need longer, raise or remove the timeout"
    } else {
        "it made no progress"
    };
    let mut deadlines = Vec::new();
    for record in running(status) {
        let asked = time_or(&record.request_timestamp, now);
        // A cluster whose clock is behind does not shorten the time.
        let began = time_or(&record.start_timestamp, asked).max(asked);
        let own = match record.phase.as_str() {
            REQUESTED => (
                asked,
                settings.backup_unknown_max_wait,
                "it could not be created. See the events of this AppBackup",
            ),
            phase if is_queued(phase) => extended(
                asked,
                settings.backup_timeout(None),
                "Velero did not start it. Take fewer backups, or raise Velero's --concurrent-backups",
            ),
            _ => extended(began, timeout(seen), unfinished),
        };
        let stalled =
            stalled.map(|(since, why)| (since.max(asked), settings.backup_unknown_max_wait, why));
        let idle = idle(record, seen);
        let idle = (idle.as_ref())
            .map(|(since, why)| (*since, volumes::IDLE_LIMIT, why.as_str()))
            .filter(|(since, limit, _)| seen.others_wait || now < *since + *limit);
        for (since, limit, why) in stalled.into_iter().chain(idle).chain([own]) {
            let deadline = since.checked_add(limit).unwrap_or(Timestamp::MAX);
            if deadline <= now {
                end(
                    record,
                    TIMED_OUT,
                    &format!("timed out after {} s: {why}", limit.as_secs()),
                    seen,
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
