//! The import of a stored backup on the target: see [`farshore_velero::stored`].
//!
//! Velero leaves a Backup that exists alone, so whoever creates one must see to its PodVolumeBackups. The label of its
//! location is set only when the restore has ended.

use std::time::Duration;

use farshore_common::object::{annotation, is_deleted, items, label, name, phase, text};
use farshore_common::words;
use farshore_testudo_api::app_restore::{IMPORTED_VOLUMES, reason};
use farshore_testudo_api::{names, velero};
use farshore_velero::stored::{STORAGE_LOCATION, import, portable};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};

use super::{Pass, Step, Target};
use crate::kinds;
use crate::readiness::Fault;

const BACKUP_UID: &str = "velero.io/backup-uid";
/// After this time PodVolumeBackups are not late but lost.
const RESYNC_AFTER: Duration = Duration::from_secs(90);

/// A finished backup as the object store has it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Import {
    /// Its Backup.
    pub backup: Value,
    /// Its PodVolumeBackups.
    pub volume_backups: Vec<Value>,
    /// The BackupStorageLocation through which the target sees it.
    pub location: String,
}

impl Import {
    /// The Backup for the target.
    pub fn backup(&self) -> Value {
        let mut backup = import(&self.backup, &self.location);
        backup["metadata"]["annotations"][IMPORTED_VOLUMES] =
            json!(self.volume_backups.len().to_string());
        backup
    }

    /// The PodVolumeBackups for the target, whose Backup is `owner`.
    pub fn volume_backups(&self, owner: &Value) -> Vec<Value> {
        let uid = &owner["metadata"]["uid"];
        let for_target = |stored: &Value| {
            let mut copy = portable(stored, kinds::POD_VOLUME_BACKUP);
            copy["metadata"]["ownerReferences"] = json!([{
                "apiVersion": velero::API_VERSION, "kind": kinds::BACKUP.kind, "name": name(owner), "uid": uid, "controller": true,
            }]);
            copy["metadata"]["labels"][BACKUP_UID] = uid.clone();
            copy["spec"]["backupStorageLocation"] = owner["spec"]["storageLocation"].clone();
            if !velero::has_ended(phase(stored)) {
                // The agent of a node of the same name would take it up.
                copy["status"]["phase"] = json!("Failed");
            }
            copy
        };
        self.volume_backups.iter().map(for_target).collect()
    }
}

/// Whether this Backup was imported and is not yet left to Velero.
pub fn is_held(backup: &Value) -> bool {
    !annotation(backup, IMPORTED_VOLUMES).is_empty() && label(backup, STORAGE_LOCATION).is_empty()
}

/// The patch that leaves an imported Backup to Velero. None if the import was interrupted: then it must be deleted, or a
/// restore by hand would yield empty volumes.
pub fn release(backup: &Value, volume_backups: usize) -> Option<Value> {
    let complete = annotation(backup, IMPORTED_VOLUMES)
        .parse()
        .is_ok_and(|n: usize| n <= volume_backups);
    let location = names::label(text(&backup["spec"]["storageLocation"]));
    complete.then(|| json!({"metadata": {"labels": {STORAGE_LOCATION: location}}}))
}

/// The stored PodVolumeBackups that the target lacks. One of an earlier Backup object is about to be collected.
fn missing<'a>(stored: &'a Import, target: &Target) -> Vec<&'a Value> {
    let owner = target.backup.as_ref().map(|b| &b["metadata"]["uid"]);
    let is_known = |stored: &Value| {
        target.volume_backups.iter().any(|known| {
            name(known) == name(stored)
                && known["status"]["snapshotID"] == stored["status"]["snapshotID"]
                && items(&known["metadata"]["ownerReferences"]).all(|o| Some(&o["uid"]) == owner)
        })
    };
    let all = stored.volume_backups.iter();
    all.filter(|stored| !is_known(stored)).collect()
}

impl Pass<'_> {
    /// Ok once the target has the Backup and all its PodVolumeBackups: Velero restores a volume without one as an empty one.
    pub(super) fn import(&mut self, target: &Target) -> Result<(), Fault> {
        let Some(stored) = &target.stored else {
            return Ok(());
        };
        let missing = missing(stored, target);
        if target.backup.is_some() && missing.is_empty() {
            return Ok(());
        }
        let source = self.observed.restore.spec.source_cluster.as_deref();
        if target.backup.is_some()
            && source.is_some_and(|source| source != self.cluster())
            && self.now >= self.last_progress() + RESYNC_AFTER
        {
            self.out.status.last_progress_time = Some(Time(self.now));
            self.out.steps.push(Step::ForgetBackup);
        } else if !target.backup.as_ref().is_some_and(is_deleted) {
            self.out.steps.push(Step::Import(Box::new(Import {
                volume_backups: missing.iter().copied().cloned().collect(),
                ..stored.clone()
            })));
        }
        let why = match target.backup {
            None => "Velero has not found the backup in the object store yet".into(),
            Some(_) => format!(
                "Velero lacks PodVolumeBackup {}",
                words::list_by(&missing, |copy| name(copy).into())
            ),
        };
        Err(Fault::new(reason::BACKUP_SYNC_TIMEOUT, why))
    }
}
