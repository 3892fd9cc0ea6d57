//! The reconciler of StorageRepositories: probes each bucket.

use std::time::Duration;

use farshore_common::{Cause, Note, object};
use farshore_runtime::metrics::{Figures, labels};
use farshore_testudo_api::meta::{self, finalizers};
use farshore_testudo_api::storage::ADDRESS;
use farshore_testudo_api::{Cluster, StorageRepository, names};
use farshore_testudo_core::kinds;
use farshore_testudo_core::storage::{
    Observed, address, decide, has_moved, may_create, restore_points,
};
use kube::ResourceExt;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};

use crate::context::labelled;
use crate::{ClusterClient, Context, ReconcileError, Requeue, Result, Velero, in_use, probe};

/// Time between two counts of what a bucket holds.
const COUNT_EVERY: Duration = Duration::from_mins(10);
/// Time for one count.
const COUNT_LIMIT: Duration = Duration::from_secs(30);

pub(crate) async fn reconcile(cx: &Context, mut repository: StorageRepository) -> Result<Requeue> {
    let Some(users) = in_use::hold(cx, &mut repository, finalizers::STORAGE).await? else {
        withdraw(&cx.unwatched(), &repository).await?;
        cx.remove_finalizer(&mut repository, finalizers::STORAGE)
            .await?;
        return Ok(Requeue::Change);
    };
    let seen = probe::confirmed(repository.is_available(), || observe(cx, &repository)).await;
    let seen = seen.unwrap_or_else(Observed::Unreadable);
    let (status, notes) = decide(&repository, &seen, &users, cx.now());
    cx.write_status(&mut repository, &status).await?;
    cx.publish(&repository, &notes).await;
    let address = address(&repository);
    if repository.is_available() && repository.annotations().get(ADDRESS) != Some(&address) {
        let patch = json!({"metadata": {"annotations": {ADDRESS: address}}});
        cx.hub::<StorageRepository>()
            .merge(&repository.name_any(), &patch)
            .await?;
    }
    Ok(Requeue::After(cx.settings().storage_interval))
}

async fn observe(cx: &Context, repository: &StorageRepository) -> Result<Observed, Cause> {
    let store = cx.store(repository).await?;
    let exists = store.bucket.exists().await?;
    if has_moved(repository) {
        let backups = cx.unwatched().hub().list("").await?;
        for backup in restore_points(&repository.name_any(), &backups, cx.now()) {
            let key = format!("{backup}/velero-backup.json");
            if !exists || store.bucket.get(&key).await?.is_none() {
                return Ok(Observed::Lacks(backup));
            }
        }
    }
    if !exists {
        cx.confirm().await;
        if !may_create(repository) {
            return Err("it no longer exists, and its backups are lost. Recreate it".into());
        }
        store.bucket.create().await.map_err(|why| {
            format!("it does not exist and could not be created ({why}). Create it manually")
        })?;
    }
    let name = repository.name_any();
    if cx
        .stores()
        .counted
        .get(&name)
        .is_some_and(|at| at.elapsed() < COUNT_EVERY)
    {
        return Ok(Observed::Readable);
    }
    // A run that is repeated would find the count made, and drop it.
    cx.confirm().await;
    cx.stores().counted.insert(name, Instant::now());
    let usage = timeout(COUNT_LIMIT, store.usage())
        .await
        .unwrap_or(Ok(None));
    Ok(usage.map_or(Observed::Readable, Observed::Counted))
}

/// Takes the repository's locations and keys from the clusters that answer. The bucket stays as it is.
async fn withdraw(cx: &Context, repository: &StorageRepository) -> Result<()> {
    let name = repository.name_any();
    for cluster in cx.hub::<Cluster>().list("").await? {
        if let Err(why) = withdraw_from(&cx.cluster(&cluster.name_any()).await, &name).await {
            cx.publish(repository, &[left_behind(&why)]).await;
        }
    }
    cx.stores().open.remove(&name);
    cx.stores().counted.remove(&name);
    Ok(())
}

/// Takes a repository's locations and keys from one cluster.
pub(crate) async fn withdraw_from(cluster: &ClusterClient, repository: &str) -> Result<()> {
    let locations = cluster.velero::<Value>(kinds::BACKUP_STORAGE_LOCATION);
    let selector = labelled(meta::labels::STORAGE_REPOSITORY, repository);
    for location in locations.list(&selector).await? {
        locations.delete(object::name(&location)).await?;
    }
    let secrets = cluster.velero::<Value>(kinds::SECRET);
    if secrets.get(names::CREDENTIALS_SECRET).await?.is_some() {
        secrets
            .merge(
                names::CREDENTIALS_SECRET,
                &json!({"data": {repository: null}}),
            )
            .await?;
    }
    Ok(())
}

pub(crate) fn left_behind(why: &ReconcileError) -> Note {
    let secret = names::CREDENTIALS_SECRET;
    Note::warning(
        "CleanupIncomplete",
        format!(
            "BackupStorageLocations and keys in Velero's Secret {secret} may remain: {why}. Remove them manually."
        ),
    )
}

pub(crate) fn export_metrics(repositories: &[StorageRepository], figures: &mut Figures) {
    let of = |repository: &StorageRepository| labels([("repository", &repository.name_any())]);
    let available = repositories
        .iter()
        .map(|r| (of(r), r.is_available().into()));
    figures.gauge(
        "testudo_storage_available",
        "1 if the bucket can be read",
        available,
    );
    let used = repositories
        .iter()
        .filter_map(|r| Some((of(r), r.status.as_ref()?.used_space_bytes?)));
    figures.gauge("testudo_storage_used_bytes", "Size of the bucket", used);
}
