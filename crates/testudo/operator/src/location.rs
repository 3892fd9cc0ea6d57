//! Gives a cluster's Velero access to a StorageRepository.

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_common::{Cause, ObjectRef};
use farshore_testudo_api::{Cluster, StorageRepository, names};
use farshore_testudo_core::{kinds, location, storage};
use farshore_velero::location::{credentials_file, unavailable};
use futures::future::BoxFuture;
use serde_json::{Value, json};

use crate::store::Access;
use crate::{ClusterClient, Context, Result, Velero};

impl Context {
    /// Makes the BackupStorageLocation on cluster `on` for the backups of `source`, with the current credential.
    /// Ok once Velero finds it Available; after an error the reconcile is woken when the location changes.
    pub fn ensure_location<'a>(
        &'a self,
        on: &'a ClusterClient,
        repository: &'a str,
        source: &'a str,
    ) -> BoxFuture<'a, Result<(), Cause>> {
        Box::pin(async move {
            let name = names::location(repository, source);
            let location =
                ObjectRef::new("BackupStorageLocation", &on.namespace, &name).on(&on.name);
            match ensure(self, on, repository, source).await {
                Ok(None) => Ok(()),
                Ok(Some(why)) => Err(Cause::of(location, format!("is not usable: {why}"))),
                Err(error) => Err(error.into()),
            }
        })
    }
}

/// Returns why the location cannot be used yet.
async fn ensure(
    cx: &Context,
    on: &ClusterClient,
    name: &str,
    source: &str,
) -> Result<Option<String>> {
    let repository = cx.hub::<StorageRepository>().require(name).await?;
    if storage::has_moved(&repository) {
        return Ok(Some(format!(
            "the bucket of StorageRepository {name} has changed and is not verified yet"
        )));
    }
    let cluster = cx.hub::<Cluster>().require(&on.name).await?;
    if let Some(why) = location::invalid(&repository, &cluster) {
        return Ok(Some(why));
    }
    let access = Access::read(cx, &repository).await?;
    let wanted = location::manifest(&repository, access.ca.as_deref(), &cluster, source);
    // Velero writes to a location every few seconds: only who waits for it is woken by that.
    let locations = on
        .unwatched()
        .velero::<Value>(kinds::BACKUP_STORAGE_LOCATION);
    let live = locations.get(&names::location(name, source)).await?;
    if let Some(why) = live
        .as_ref()
        .and_then(|live| location::taken(live, &wanted))
    {
        return Ok(Some(why));
    }
    credential(on, name, &access).await?;
    locations.ensure(&wanted).await?;
    if unavailable(&live.unwrap_or_default()).is_none() {
        return Ok(None);
    }
    let watched = on.velero(kinds::BACKUP_STORAGE_LOCATION);
    Ok(unavailable(
        &watched.require(&names::location(name, source)).await?,
    ))
}

/// Keeps one repository's key in the Secret that all share.
async fn credential(on: &ClusterClient, repository: &str, access: &Access) -> Result<()> {
    let file = BASE64_STANDARD.encode(credentials_file(&access.keys));
    let (secrets, name) = (on.velero::<Value>(kinds::SECRET), names::CREDENTIALS_SECRET);
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": {repository: file}});
    let done = match secrets.get(name).await? {
        Some(live) => live["data"][repository] == file,
        None => secrets.create(&secret).await?,
    };
    if done {
        Ok(())
    } else {
        secrets.merge(name, &secret).await
    }
}
