//! Imports a stored backup on the target.

use farshore_common::object::name;
use farshore_testudo_api::{names, velero};
use farshore_testudo_core::app_restore::import::{self, Import};
use farshore_testudo_core::kinds;
use serde_json::Value;

use crate::{ClusterClient, Result, Velero};

/// Creates the Backup and the PodVolumeBackups, unless Velero's sync is first.
pub(super) async fn create(cluster: &ClusterClient, import: &Import) -> Result<()> {
    let backups = cluster.velero::<Value>(kinds::BACKUP);
    // The source's Velero may be newer, with fields that this one lacks.
    let owner = match backups.create_pruned(&import.backup()).await? {
        Some(created) => created,
        None => backups.require(name(&import.backup)).await?,
    };
    let copies = cluster.velero::<Value>(kinds::POD_VOLUME_BACKUP);
    for copy in import.volume_backups(&owner) {
        copies.create_pruned(&copy).await?;
    }
    Ok(())
}

/// Leaves a Backup to Velero, if it was imported.
pub(super) async fn release(cluster: &ClusterClient, backup: &str) -> Result<()> {
    let backups = cluster.velero::<Value>(kinds::BACKUP);
    let Some(held) = backups.get(backup).await?.filter(import::is_held) else {
        return Ok(());
    };
    match import::release(&held, volume_backups(cluster, backup).await?.len()) {
        Some(patch) => backups.merge(backup, &patch).await,
        // Velero's sync creates it again.
        None => backups.delete(backup).await,
    }
}

/// The PodVolumeBackups that Velero would restore a backup with.
pub(super) async fn volume_backups(cluster: &ClusterClient, backup: &str) -> Result<Vec<Value>> {
    let of_backup = format!("{}={}", velero::BACKUP_NAME, names::label(backup));
    cluster
        .velero(kinds::POD_VOLUME_BACKUP)
        .list(&of_backup)
        .await
}
