//! DeleteBackupRequests, and the garbage collection that makes them for expired backups.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::Instant;

use crate::api::Result;
use crate::object::{BACKUP_NAME, BACKUP_UID, Object, label_value};
use crate::process::{
    BACKUPS, Controller, DELETE_REQUESTS, LOCATIONS, Process, RESTORES, VOLUME_BACKUPS,
};
use crate::repository::snapshot_key;
use crate::store::Store;

/// A request that a restart has left InProgress is not taken up again.
pub const CONTROLLER: Controller = Controller {
    needs_work: Value::is_new,
    work: |server, request| Box::pin(work(server, request)),
};

const REQUEST_LIFETIME: Duration = Duration::from_secs(24 * 3600);

async fn work(server: &Process, request: Value) -> Result {
    let error = delete_backup(server, &request).await.err();
    let status =
        json!({"phase": "Processed", "errors": error.as_ref().map(|error| [&error.message])});
    server.api.report(&request, status).await?;
    // Only a request that failed stays.
    if error.is_none() {
        server.api.delete(&request).await?;
    }
    Ok(())
}

async fn delete_backup(server: &Process, request: &Value) -> Result {
    let name = request.text("spec.backupName");
    let label = label_value(name);
    let earlier = server.select(DELETE_REQUESTS, &|other| {
        other.label(BACKUP_NAME) == label && other.phase() == "Processed"
    });
    for other in earlier {
        server.api.delete(&other).await?;
    }
    let backup = server
        .api
        .get(&server.own(BACKUPS), name)
        .await
        .map_err(|_| "backup not found".to_owned())?;
    if ["InProgress", "Finalizing", "WaitingForPluginOperations"]
        .iter()
        .any(|phase| backup.phase().starts_with(phase))
    {
        return Err("backup is still in progress".to_owned().into());
    }
    let store = Store::writable(server, backup.text("spec.storageLocation"))
        .map_err(|error| format!("cannot delete backup because {error}"))?;
    server.api.change(request, json!({"metadata": {"labels": {BACKUP_NAME: label, BACKUP_UID: backup.uid()}}, "status": {"phase": "InProgress"}})).await?;
    server
        .dwell(
            &server
                .api
                .report(&backup, json!({"phase": "Deleting"}))
                .await?,
        )
        .await;
    let snapshots = server.select(VOLUME_BACKUPS, &|copy| {
        copy.label(BACKUP_NAME) == label && copy.has("status.snapshotID")
    });
    for copy in snapshots {
        store
            .delete(&snapshot_key(
                copy.text("spec.pod.namespace"),
                copy.text("status.snapshotID"),
            ))
            .await?;
    }
    store.delete_directory(&format!("backups/{name}/")).await?;
    let restores = || server.select(RESTORES, &|restore| restore.text("spec.backupName") == name);
    for restore in restores() {
        server.api.delete(&restore).await?;
    }
    if !server
        .before(Instant::now() + Duration::from_secs(60), &|| {
            restores().is_empty()
        })
        .await
    {
        return Err("timed out waiting for the backup's restores to be deleted"
            .to_owned()
            .into());
    }
    server.api.delete(&backup).await
}

/// Every cluster that may write to a location collects in it, whichever took the backups.
pub async fn collect_garbage(server: &Process) -> Result {
    const FAILURE: &str = "velero.io/gc-failure";
    let now = (server.now)();
    let old = server.select(DELETE_REQUESTS, &|request| {
        !request.is_new()
            && request
                .time("metadata.creationTimestamp")
                .is_some_and(|made| made + REQUEST_LIFETIME <= now)
    });
    for request in old {
        server.api.delete(&request).await?;
    }
    let expired = server.select(BACKUPS, &|backup| {
        backup
            .time("status.expiration")
            .is_some_and(|end| end <= now)
    });
    for backup in expired {
        let obstacle = match server.cached(LOCATIONS, backup.text("spec.storageLocation")) {
            None => Some("BSLNotFound"),
            Some(location) if location.phase() != "Available" => Some("BSLUnavailable"),
            Some(location) if location.text("spec.accessMode") == "ReadOnly" => Some("BSLReadOnly"),
            Some(_) => None,
        };
        if backup.label(FAILURE) != obstacle.unwrap_or_default() {
            server
                .api
                .change(
                    &backup,
                    json!({"metadata": {"labels": {FAILURE: obstacle}}}),
                )
                .await?;
        }
        let pending = server.select(DELETE_REQUESTS, &|request| {
            request.label(BACKUP_UID) == backup.uid() && request.phase() != "Processed"
        });
        if obstacle.is_none() && pending.is_empty() {
            let metadata = json!({"generateName": format!("{}-", backup.name()), "labels": {BACKUP_NAME: label_value(backup.name()), BACKUP_UID: backup.uid()}});
            server
                .create(
                    "DeleteBackupRequest",
                    metadata,
                    json!({"backupName": backup.name()}),
                )
                .await?;
        }
    }
    Ok(())
}
