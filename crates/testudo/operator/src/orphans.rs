//! Keeps the recovery points of deleted instances in ConfigMaps, and expires them.

use std::time::Duration;

use farshore_common::CauseKind;
use farshore_common::object::text;
use farshore_testudo_api::app_restore::Part;
use farshore_testudo_api::meta::annotations::DELETE_BACKUPS;
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::{AppBackup, DisasterInstance, names};
use farshore_testudo_core::app_backup::{Backup, deletion};
use farshore_testudo_core::instance::Syncs;
use farshore_testudo_core::instance::orphans::Orphans;
use farshore_testudo_core::kinds;
use kube::ResourceExt;
use serde_json::json;
use tokio::time::sleep;

use crate::{Context, Result, Velero, app_backup, instance_syncs};

/// Time between two searches for expired points.
const INTERVAL: Duration = Duration::from_mins(30);
/// The key in the ConfigMap.
const KEY: &str = "points";

/// What an earlier instance of this name has left.
pub(crate) async fn read(cx: &Context, instance: &str) -> Result<Option<Orphans>> {
    cx.record(&names::orphaned_points(instance), KEY).await
}

async fn write(cx: &Context, orphans: &Orphans) -> Result<()> {
    let name = names::orphaned_points(&orphans.instance);
    let metadata = json!({"name": name, "labels": {labels::ORPHANED_POINTS: "true"}});
    let data = json!({KEY: json!(orphans).to_string()});
    let record = kinds::CONFIG_MAP.manifest(json!({"metadata": metadata, "data": data}));
    cx.hub_json(kinds::CONFIG_MAP).ensure(&record).await
}

pub(crate) async fn forget(cx: &Context, instance: &str) -> Result<()> {
    let name = names::orphaned_points(instance);
    cx.hub_json(kinds::CONFIG_MAP).delete(&name).await
}

/// Records the points of an instance that is about to go, or passes on the request to delete them. It needs no site.
pub(crate) async fn leave(cx: &Context, instance: &DisasterInstance, syncs: &Syncs) -> Result<()> {
    if deletion::has_consent(&instance.metadata) {
        let patch = json!({"metadata": {"annotations": {DELETE_BACKUPS: "true"}}});
        for sync in syncs.both() {
            let name = match sync.part {
                Part::Data => names::data_backup(&sync.name),
                Part::Resources => names::resource_backup(&sync.name),
            };
            if cx.hub::<AppBackup>().get(&name).await?.is_some() {
                cx.hub::<AppBackup>().merge(&name, &patch).await?;
            }
        }
        return forget(cx, &instance.name_any()).await;
    }
    // In a foreground deletion the syncs go first, and have recorded more than is known now.
    if syncs.both().any(|sync| !sync.exists) && read(cx, &instance.name_any()).await?.is_some() {
        return Ok(());
    }
    let Some(orphans) = Orphans::of(instance, syncs, cx.now()) else {
        return Ok(());
    };
    match write(cx, &orphans).await {
        Ok(()) => cx.publish(instance, &[orphans.note()]).await,
        // A namespace that is being deleted takes no new object, and waits for this instance.
        Err(error) if error.0.kind == CauseKind::Forbidden => {
            let message = format!("The backups stay, but no new instance will list them: {error}");
            cx.warn(instance, "PointsNotRecorded", message).await;
        }
        Err(error) => return Err(error),
    }
    Ok(())
}

/// Before a sync goes, since only its status knows the last backup. Its instance may be deleted too, and go later.
pub(crate) async fn leave_before_sync(cx: &Context, instance: &str) -> Result<()> {
    let instance = cx.hub::<DisasterInstance>().get(instance).await?;
    let Some(instance) = instance.filter(|it| it.metadata.deletion_timestamp.is_some()) else {
        return Ok(());
    };
    let syncs = instance_syncs::read(cx, &instance).await?;
    leave(cx, &instance, &syncs).await
}

/// Runs until it is dropped.
pub(crate) async fn run(cx: &Context) {
    let cx = &cx.unwatched();
    loop {
        sleep(INTERVAL).await;
        let records = cx.hub_json(kinds::CONFIG_MAP);
        let all = records.list(labels::ORPHANED_POINTS).await;
        let all = all.inspect_err(|error| tracing::warn!(%error, "cannot list orphaned points"));
        for record in all.unwrap_or_default() {
            if let Ok(orphans) = serde_json::from_str::<Orphans>(text(&record["data"][KEY]))
                && let Err(error) = expire(cx, &orphans).await
            {
                tracing::warn!(%error, instance = orphans.instance, "cannot expire orphaned points");
            }
        }
    }
}

async fn expire(cx: &Context, before: &Orphans) -> Result<()> {
    let Some(orphans) = before.after_expiry(cx.now()) else {
        return Ok(());
    };
    let successor = cx.hub::<DisasterInstance>().get(&orphans.instance).await?;
    if successor.is_some() {
        return Ok(());
    }
    let roles = &orphans.roles;
    for cluster in [&roles.primary_cluster, &roles.secondary_cluster] {
        let remote = cx.cluster(cluster).await;
        for app in orphans.app_backups() {
            let taken = deletion::selector_by_name(&app, cluster);
            let backups = remote.velero::<Backup>(kinds::BACKUP).list(&taken).await?;
            for backup in backups.iter().filter(|it| orphans.is_surplus(it)) {
                app_backup::act(&remote, &backup.removal()).await?;
            }
        }
    }
    if orphans.is_empty() {
        return forget(cx, &orphans.instance).await;
    }
    write(cx, &orphans).await
}
