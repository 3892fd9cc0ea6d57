//! Whether a StorageRepository can be read.

use farshore_common::{Cause, Note, Problem, meta, words};
use farshore_testudo_api::app_backup::{AppBackup, BackupState};
use farshore_testudo_api::storage::{
    ADDRESS, StoragePhase, StorageRepository, StorageRepositoryStatus,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::app_backup::repository_of;
use super::readiness::{Fault, Report, deletion_blocked};

const RESTORE_POINTS_MISSING: &str = "RestorePointsMissing";

/// What a bucket holds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// Size of all objects.
    pub bytes: i64,
    /// Number of Velero's backups.
    pub backups: i64,
}

/// What the store has said.
#[derive(Clone, Debug)]
pub enum Observed {
    /// The bucket cannot be read, for this reason.
    Unreadable(Cause),
    /// The spec names another bucket than before, which lacks this backup.
    Lacks(String),
    /// It can be read.
    Readable,
    /// It can be read and holds this; None if that is too much to count.
    Counted(Option<Usage>),
}

/// Whether a missing bucket is created. One that was there has lost the backups, which a new one would hide.
pub fn may_create(repository: &StorageRepository) -> bool {
    let status = repository.status.as_ref();
    status.is_none_or(|s| {
        s.ready_timestamp.is_none()
            || s.observed_generation != repository.metadata.generation
            || s.reason.as_deref() == Some(RESTORE_POINTS_MISSING)
    })
}

/// The value of the annotation [`ADDRESS`] for the bucket that the spec names.
pub fn address(repository: &StorageRepository) -> String {
    let spec = &repository.spec;
    format!("{}/{}", spec.endpoint.trim_end_matches('/'), spec.bucket)
}

/// Whether the spec may name another bucket than the one that was last read.
pub fn has_moved(repository: &StorageRepository) -> bool {
    match meta::annotation(&repository.metadata, ADDRESS) {
        // `kubectl replace` drops the annotation.
        "" => repository.status.as_ref().is_some_and(|s| {
            s.ready_timestamp.is_some()
                && (s.observed_generation != repository.metadata.generation
                    || !repository.is_available())
        }),
        last => last != address(repository),
    }
}

/// The newest completed backup of each AppBackup in the repository, as its folder in the bucket. Syncs have AppBackups too.
pub fn restore_points(repository: &str, backups: &[AppBackup], now: Timestamp) -> Vec<String> {
    let ours = backups.iter().filter(|b| repository_of(b) == repository);
    ours.filter_map(|backup| {
        let history = backup.status.as_ref()?.history.iter();
        let newest = history
            .filter(|r| r.managed_status == BackupState::Completed)
            .filter(|r| r.expiration.as_ref().is_none_or(|at| at.0 > now))
            .max_by_key(|r| &r.completion_timestamp)?;
        Some(format!("{}/backups/{}", newest.cluster, newest.name))
    })
    .collect()
}

fn left_behind(repository: &StorageRepository, backup: &str) -> Fault {
    let (new, object) = (address(repository), &repository.metadata);
    let old = match meta::annotation(object, ADDRESS) {
        "" => "the former bucket",
        old => old,
    };
    let (namespace, name) = meta::namespace_and_name(object);
    let problem = Problem::new(
        format!("The bucket was changed to {new}, which lacks the backup {backup}"),
        format!("the restore points are in {old}"),
    )
    .advise("Syncs are stopped. Change the spec back, or copy the bucket. To continue without restore points until the next sync, confirm the change")
    .run(format!("kubectl -n {namespace} annotate storagerepository {name} --overwrite {ADDRESS}={new}"));
    Fault::new(RESTORE_POINTS_MISSING, problem.to_string())
}

/// The status of a repository. `users` keep it from being deleted.
pub fn decide(
    repository: &StorageRepository,
    seen: &Observed,
    users: &[String],
    now: Timestamp,
) -> (StorageRepositoryStatus, Vec<Note>) {
    let (spec, before) = (
        &repository.spec,
        repository.status.clone().unwrap_or_default(),
    );
    let mut status = before.clone();
    let mut fault = None;
    match seen {
        Observed::Unreadable(why) => {
            let fact = format!("Bucket {} at {} cannot be read", spec.bucket, spec.endpoint);
            let effect = "Syncs are stopped. A failover without a final sync still works";
            let problem = Problem::new(fact, why).advise(effect);
            fault = Some(Fault::new("ValidationFailed", problem.to_string()));
        }
        Observed::Lacks(backup) => fault = Some(left_behind(repository, backup)),
        Observed::Readable => {}
        Observed::Counted(usage) => {
            (status.used_space_bytes, status.total_backup_count) =
                usage.map(|u| (u.bytes, u.backups)).unzip()
        }
    }
    let mut report = Report::new(&mut status.conditions, &repository.metadata, now);
    report.ready(fault.as_ref(), "The bucket can be read.");
    let exceeded = spec
        .quota_bytes
        .filter(|quota| *quota > 0 && status.used_space_bytes > Some(*quota));
    let advice = |quota| {
        format!(
            "The bucket holds more than {}. Keep fewer backups, or raise quotaBytes.",
            words::bytes(quota)
        )
    };
    report.warn("QuotaExceeded", exceeded.map(advice));
    report.warn("DeletionBlocked", deletion_blocked(users));
    let notes = report.notes;

    if fault.is_none() && !repository.is_available() {
        status.ready_timestamp = Some(Time(now));
    }
    status.status = Some(if fault.is_none() {
        StoragePhase::Available
    } else {
        StoragePhase::Unavailable
    });
    status.reason = Some(fault.as_ref().map_or("Available", |f| f.reason).into());
    status.message = fault.map(|f| f.cause.into());
    status.observed_generation = repository.metadata.generation;
    if status != before {
        status.last_check_time = Some(Time(now));
    }
    (status, notes)
}
