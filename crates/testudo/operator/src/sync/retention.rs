//! Deletes the backups and AppRestores that a sync no longer keeps.

use farshore_testudo_api::meta::labels;
use farshore_testudo_api::{AppRestore, velero};
use farshore_testudo_core::kinds;
use farshore_testudo_core::sync::AnySync;
use farshore_testudo_core::sync::points::Points;
use farshore_testudo_core::sync::retention::surplus;
use serde_json::{Value, json};

use crate::context::labelled;
use crate::{Context, Result, Velero};

pub(super) async fn prune(cx: &Context, sync: &AnySync, points: &Points) -> Result<()> {
    let Some(run) = sync.status.history.last() else {
        return Ok(());
    };
    let mut backups = Vec::new();
    // Only the cluster that took a backup can delete it, and before a reprotect that was the target.
    for cluster in [&run.source_cluster, &run.target_cluster] {
        let here = labelled(labels::APP_BACKUP_CLUSTER, cluster);
        let taken = format!("{here},{}={}", labels::APP_BACKUP_NAME, sync.app_backup());
        let found = cx
            .cluster(cluster)
            .await
            .velero::<Value>(kinds::BACKUP)
            .list(&taken)
            .await?;
        backups.extend(found.into_iter().map(|backup| (cluster.clone(), backup)));
    }
    let restores = super::restores(cx, sync).await?;
    let others = cx.hub().list(&format!("!{}", labels::OWNER_KIND)).await?;
    let surplus = surplus(sync, points, &restores, &backups, &others);
    for name in surplus.restores {
        cx.hub::<AppRestore>().delete(name).await?;
    }
    for (cluster, name) in surplus.backups {
        let kind = kinds::DELETE_BACKUP_REQUEST;
        // Velero never looks again at a request that it refused, so each try has a name of its own.
        let metadata = json!({"name": format!("{name}-{:x}", cx.now().as_second()), "labels": {velero::BACKUP_NAME: name}});
        let request = json!({"apiVersion": kind.api_version, "kind": kind.kind, "metadata": metadata, "spec": {"backupName": name}});
        cx.cluster(cluster)
            .await
            .velero::<Value>(kind)
            .create(&request)
            .await?;
    }
    Ok(())
}
