//! BackupStorageLocations: their validation, and the sync of their backups into the cluster.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::Instant;

use crate::api::{Result, unless};
use crate::object::{
    BACKUP_UID, Object, PVC_NAME, STORAGE_LOCATION, duration, label_value, owned_by,
};
use crate::process::{BACKUPS, Controller, LOCATIONS, Process, SECRETS};
use crate::store::{Store, backup_file, backup_metadata, credential};
use crate::switches::names_any;

pub const CONTROLLER: Controller = Controller {
    needs_work: |_| true,
    work: |server, location| Box::pin(tend(server, location)),
};

const DIRECTORIES: [&str; 6] = [
    "backups", "restores", "restic", "kopia", "metadata", "plugins",
];

/// Runs until the location is gone.
async fn tend(server: &Process, location: Value) -> Result {
    let current = || {
        server
            .cached(LOCATIONS, location.name())
            .filter(|current| current.uid() == location.uid())
    };
    let validating = async {
        while let Some(seen) = current() {
            let inputs = || {
                (
                    server.cached(SECRETS, credential(&seen).0),
                    server.switches().locations_unavailable,
                )
            };
            let before = inputs();
            server.dwell(&seen).await;
            validate(server, &seen).await?;
            let period = duration(seen.text("spec.validationFrequency"))
                .unwrap_or(server.switches().timings.validation);
            rest(server, period, &|| {
                inputs() != before || current().is_none_or(|now| now["spec"] != seen["spec"])
            })
            .await;
        }
        Ok(())
    };
    let syncing = async {
        let period = |seen: &Value| {
            duration(seen.text("spec.backupSyncPeriod"))
                .unwrap_or(server.switches().timings.backup_sync)
        };
        loop {
            server
                .until(&|| {
                    !server.switches().sync_paused
                        && current().is_some_and(|seen| {
                            seen.phase() == "Available" && !period(&seen).is_zero()
                        })
                })
                .await;
            let Some(seen) = current() else { continue };
            if let Err(error) = sync(server, &seen).await {
                tracing::debug!(%error, location = seen.name(), "Velero's backup sync failed");
            }
            // A pass is due a period after lastSyncedTime, so clearing that field asks for one.
            tokio::time::sleep(server.switches().timings.phase).await;
            let synced = || {
                current().map(|now| {
                    (
                        now.has("status.lastSyncedTime"),
                        now.text("spec.backupSyncPeriod").to_owned(),
                    )
                })
            };
            let before = synced();
            rest(server, period(&seen), &|| synced() != before).await;
        }
    };
    tokio::select! {
        biased;
        ended = validating => ended,
        never = syncing => never,
    }
}

/// Waits for a period, of which zero means for ever, or until something has changed.
async fn rest(server: &Process, period: Duration, changed: &(dyn Fn() -> bool + Sync)) {
    if period.is_zero() {
        server.until(changed).await;
    } else {
        server.before(Instant::now() + period, changed).await;
    }
}

async fn validate(server: &Process, location: &Value) -> Result {
    let fault = check(server, location).await.err();
    let status = json!({
        "phase": if fault.is_none() { "Available" } else { "Unavailable" },
        "message": fault.map(|fault| format!("BackupStorageLocation {:?} is unavailable: {fault}", location.name())),
        "lastValidationTime": server.stamp(),
    });
    server.api.report(location, status).await.map(drop)
}

async fn check(server: &Process, location: &Value) -> Result {
    if server.switches().locations_unavailable {
        return Err(
            "operation error S3: StatusCode: 503, api error ServiceUnavailable"
                .to_owned()
                .into(),
        );
    }
    let (mut foreign, _) = Store::of(server, location)?.list("").await?;
    foreign.retain(|name| !DIRECTORIES.contains(&name.as_str()));
    if foreign.is_empty() {
        return Ok(());
    }
    Err(format!(
        "Backup store contains invalid top-level directories: [{}]",
        foreign.join(" ")
    )
    .into())
}

async fn sync(server: &Process, location: &Value) -> Result {
    let store = Store::of(server, location)?;
    let label = label_value(location.name());
    // Taken before the listing: a backup that completes during the pass is no orphan.
    let finished = server.select(BACKUPS, &|backup| {
        backup.label(STORAGE_LOCATION) == label
            && matches!(backup.phase(), "Completed" | "PartiallyFailed")
    });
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
        volume["metadata"]["ownerReferences"] = owned_by(&backup);
        volume["metadata"]["labels"][BACKUP_UID] = backup.uid().into();
        volume["spec"]["backupStorageLocation"] = location.into();
        unless(409, server.api.add(volume).await)?;
    }
    Ok(())
}
