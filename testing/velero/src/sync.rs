//! Backup sync: the Backups of a cluster follow what its locations hold.

use std::sync::Arc;

use serde_json::{Value, json};

use crate::api::{Result, unless};
use crate::object::{
    BACKUP_UID, Object, PVC_NAME, STORAGE_LOCATION, duration, label_value, owned_by,
};
use crate::process::{BACKUPS, LOCATIONS, Process};
use crate::store::{Store, backup_file, backup_metadata};
use crate::switches::names_any;

/// Looks at the start and then at each tick. Nothing that happens to a location brings a pass forward.
pub async fn run(server: Arc<Process>) {
    loop {
        let next = tokio::time::Instant::now() + server.switches().timings.sync_tick;
        for location in server.select(LOCATIONS, &|location| is_due(&server, location)) {
            if let Err(error) = sync(&server, &location).await {
                tracing::debug!(%error, location = location.name(), "Velero's backup sync failed");
            }
        }
        tokio::time::sleep_until(next).await;
    }
}

fn is_due(server: &Process, location: &Value) -> bool {
    let switches = server.switches();
    let period =
        duration(location.text("spec.backupSyncPeriod")).unwrap_or(switches.timings.backup_sync);
    let last = location.time("status.lastSyncedTime");
    !switches.sync_paused
        && location.phase() == "Available"
        && !period.is_zero()
        && last.is_none_or(|last| last + period <= (server.now)())
}

async fn sync(server: &Process, location: &Value) -> Result {
    let store = Store::of(server, location)?;
    let label = label_value(location.name());
    let (mut stored, _) = store.list("backups/").await?;
    stored.sort();
    for name in &stored {
        // A Backup that exists is never looked at again, even if it lacks its PodVolumeBackups.
        if server.cached(BACKUPS, name).is_none()
            && let Err(error) = import(server, &store, location.name(), name).await
        {
            tracing::debug!(%error, backup = name, "Velero could not sync a backup");
        }
    }
    // Taken after the listing, so a Backup that has appeared since then counts as an orphan.
    let finished = server.select(BACKUPS, &|backup| {
        backup.label(STORAGE_LOCATION) == label
            && matches!(backup.phase(), "Completed" | "PartiallyFailed")
    });
    for backup in finished {
        if stored
            .binary_search_by(|name| name.as_str().cmp(backup.name()))
            .is_err()
        {
            server.api.delete(&backup).await?;
        }
    }
    server
        .api
        .report(location, json!({"lastSyncedTime": server.stamp()}))
        .await
        .map(drop)
}

async fn import(server: &Process, store: &Store<'_>, location: &str, name: &str) -> Result {
    const LOCAL: [&str; 4] = ["resourceVersion", "uid", "managedFields", "ownerReferences"];
    let mut backup = store.get_json(&backup_metadata(name)).await?;
    if backup.name().is_empty() {
        return Err("velero-backup.json holds no Backup".to_owned().into());
    }
    if backup.phase().starts_with("Finalizing")
        || backup.phase().starts_with("WaitingForPluginOperations")
    {
        if backup
            .time("status.expiration")
            .is_none_or(|end| end > (server.now)())
        {
            return Ok(());
        }
        backup["status"]["phase"] = "PartiallyFailed".into();
    }
    backup.unset("metadata", &LOCAL);
    backup["metadata"]["namespace"] = server.namespace.as_str().into();
    backup["spec"]["storageLocation"] = location.into();
    backup["metadata"]["labels"][STORAGE_LOCATION] = label_value(location).into();
    let backup = server.api.add(&backup).await?;
    let mut volumes = store
        .get_json(&backup_file(name, "-podvolumebackups.json.gz"))
        .await?;
    for volume in volumes.list_mut("") {
        tokio::time::sleep(server.switches().sync_volume_delay).await;
        if names_any(
            &server.switches().sync_loses_volumes,
            [
                volume.annotation(PVC_NAME),
                volume.text("spec.pod.name"),
                volume.text("spec.volume"),
            ],
        ) {
            continue;
        }
        volume.unset("metadata", &LOCAL);
        volume["apiVersion"] = backup["apiVersion"].clone();
        volume["kind"] = "PodVolumeBackup".into();
        volume["metadata"]["namespace"] = backup.namespace().into();
        volume["metadata"]["ownerReferences"] = owned_by(&backup);
        volume["metadata"]["labels"][BACKUP_UID] = backup.uid().into();
        volume["spec"]["backupStorageLocation"] = location.into();
        unless(409, server.api.add(volume).await)?;
    }
    Ok(())
}
