//! Whether a StorageRepository can be read.

use farshore_common::{Cause, Note, Problem, words};
use farshore_testudo_api::storage::{StoragePhase, StorageRepository, StorageRepositoryStatus};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::readiness::{Fault, Report, deletion_blocked};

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
    /// It can be read.
    Readable,
    /// It can be read and holds this; None if that is too much to count.
    Counted(Option<Usage>),
}

/// Whether a missing bucket is created. One that was there has lost the backups, which a new one would hide.
pub fn may_create(repository: &StorageRepository) -> bool {
    let status = repository.status.as_ref();
    status.is_none_or(|s| {
        s.ready_timestamp.is_none() || s.observed_generation != repository.metadata.generation
    })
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
