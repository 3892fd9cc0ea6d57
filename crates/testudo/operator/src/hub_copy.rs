//! Keeps the copies of the hub's objects on the sites and in the buckets. It is a task of its own, so that no sync and
//! no failover waits for a copy.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use farshore_common::Cause;
use farshore_common::object::{name, text};
use farshore_runtime::frame::{Objects, Own, lock};
use farshore_testudo_api::hub_copy::{
    self, CLAIM, INDEX, Index, InstanceCopy, SAVED_AT, config_map,
};
use farshore_testudo_api::{
    Cluster, DataSync, DisasterConfig, DisasterGroup, DisasterInstance, DisasterPolicy,
    OperatorRuntimeConfig, ResourceSync, StorageRepository, names,
};
use farshore_testudo_core::hub_copy::{SiteCopy, copies, hub_epoch};
use farshore_testudo_core::kinds;
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use crate::store::Store;
use crate::{ClusterClient, Context, Result, Velero};

/// Time between two comparisons. One that finds no change reads only caches.
const INTERVAL: Duration = Duration::from_secs(5);
/// Time for one place in one round, so that a lost one does not hold up the others. The next round continues.
const LIMIT: Duration = Duration::from_secs(10);
/// After this time a copy is read again: it may have been deleted.
const TRUSTED_FOR: Duration = Duration::from_mins(10);

/// What was last seen stored, and when: by cluster, repository (none for the site itself) and name.
type Known = Mutex<BTreeMap<(String, Option<String>, String), (Value, Instant)>>;

/// Runs until it is dropped.
pub(crate) async fn run(cx: &Context) {
    let mut cx = cx.clone();
    *cx.as_mut() = cx.cached();
    let known = Known::default();
    loop {
        sleep(INTERVAL).await;
        lock(&known).retain(|_, (_, at)| at.elapsed() < TRUSTED_FOR);
        if let Err(error) = round(&cx, &known).await {
            tracing::warn!(%error, "cannot read the objects for the hub's copies");
        }
    }
}

/// Appends the objects of a kind, by name.
async fn list<K: Own>(cx: &Context, all: &mut Vec<Value>) -> Result<()> {
    let first = all.len();
    let mut keep = |mut object: Value| {
        object["apiVersion"] = json!(K::api_version(&()));
        object["kind"] = json!(K::kind(&()));
        all.push(object);
        Ok(())
    };
    cx.hub::<K>().each("", &mut keep).await?;
    all[first..].sort_by(|a, b| name(a).cmp(name(b)));
    Ok(())
}

async fn round(cx: &Context, known: &Known) -> Result<()> {
    let mut all = Vec::new();
    list::<Cluster>(cx, &mut all).await?;
    let epoch = hub_epoch(&all);
    list::<OperatorRuntimeConfig>(cx, &mut all).await?;
    list::<StorageRepository>(cx, &mut all).await?;
    list::<DisasterPolicy>(cx, &mut all).await?;
    list::<DisasterConfig>(cx, &mut all).await?;
    list::<DisasterGroup>(cx, &mut all).await?;
    list::<DisasterInstance>(cx, &mut all).await?;
    list::<DataSync>(cx, &mut all).await?;
    list::<ResourceSync>(cx, &mut all).await?;
    let (mut copies, process) = (copies(&all), cx.process());
    for copy in &mut copies {
        copy.index.namespace.clone_from(&process.namespace);
        let image = [("registry", "IMAGE_REGISTRY"), ("tag", "IMAGE_TAG")].into_iter();
        let image = image.filter_map(|(key, set)| Some((key, process.env.get(set)?.clone())));
        copy.index.image = image.collect();
    }
    let mut saves = Vec::new();
    for copy in &copies {
        let repositories = copy.repositories.iter().map(|name| Some(name.as_str()));
        for repository in repositories.chain([None]) {
            saves.push(Box::pin(async move {
                let saved = timeout(LIMIT, save(cx, known, copy, repository, epoch)).await;
                if let Ok(Err(error)) = saved {
                    let cluster = &copy.index.cluster;
                    tracing::warn!(cluster, repository, %error, "cannot write the hub's copy");
                }
            }));
        }
    }
    join_all(saves).await;
    Ok(())
}

/// Writes what differs to a bucket, or to the site itself.
async fn save(
    cx: &Context,
    known: &Known,
    copy: &SiteCopy,
    repository: Option<&str>,
    epoch: i64,
) -> Result<(), Cause> {
    let cluster = &copy.index.cluster;
    let key = |map: &Value| {
        (
            cluster.clone(),
            repository.map(Into::into),
            name(map).into(),
        )
    };
    let of_instance =
        |copy: &InstanceCopy| config_map(&hub_copy::name_of(name(&copy.instance)), copy, epoch);
    // The index is last: it names only what is there.
    let mut changed = Vec::from_iter(copy.instances.iter().map(|i| (of_instance(i), Some(i))));
    changed.push((config_map(INDEX, &copy.index, epoch), None));
    changed.retain(|(map, _)| lock(known).get(&key(map)).is_none_or(|(was, _)| was != map));
    if changed.is_empty() {
        return Ok(());
    }
    let site = cx.cluster(cluster).await;
    let place = match repository {
        None => Place::of(&site),
        Some(repository) => {
            let repository = cx.hub::<StorageRepository>().require(repository).await?;
            // The site may belong to a newer hub, whose copies are in the same bucket.
            if !repository.is_available() || cx.newer_hub(&site).await?.is_some() {
                return Ok(());
            }
            Place::Bucket(cx.store(&repository).await?, hub_copy::prefix(cluster))
        }
    };
    for (map, instance) in changed {
        let stored = place.get(name(&map)).await?;
        let mut wanted = map.clone();
        match instance {
            // The counts change only in a run, which also changes its sync. So they need no watch.
            Some(instance) => wanted = of_instance(&with_replicas(cx, instance).await?),
            None => place.prune(&stored, &copy.index.instances).await?,
        }
        if stored["data"] != wanted["data"] || hub_copy::epoch(&stored) != epoch {
            wanted["metadata"]["annotations"][SAVED_AT] = cx.now().as_second().to_string().into();
            place.put(&wanted).await?;
        }
        lock(known).insert(key(&map), (map, Instant::now()));
    }
    Ok(())
}

async fn with_replicas(cx: &Context, copy: &InstanceCopy) -> Result<InstanceCopy> {
    let record = names::replica_record(&names::resource_sync(name(&copy.instance)));
    let record = cx.hub_json(kinds::CONFIG_MAP).get(&record).await?;
    Ok(InstanceCopy {
        replicas: record.map(|record| text(&record["data"]["replicas"]).into()),
        ..copy.clone()
    })
}

/// Takes the copies and the claim from a cluster that leaves.
pub(crate) async fn withdraw(site: &ClusterClient) -> Result<(), Cause> {
    let place = Place::of(site);
    place.prune(&place.get(INDEX).await?, &[]).await?;
    place.delete(INDEX).await?;
    place.delete(CLAIM).await
}

enum Place {
    Site(Box<Objects<Value>>),
    /// With the prefix of the keys.
    Bucket(Arc<Store>, String),
}

impl Place {
    fn of(site: &ClusterClient) -> Self {
        Self::Site(Box::new(site.velero(kinds::CONFIG_MAP)))
    }

    /// Null if it is absent or damaged.
    async fn get(&self, name: &str) -> Result<Value, Cause> {
        let found = match self {
            Self::Site(maps) => maps.get(name).await?,
            Self::Bucket(store, prefix) => {
                let stored = store.bucket.get(&format!("{prefix}{name}.json")).await?;
                stored.and_then(|stored| serde_json::from_slice(&stored).ok())
            }
        };
        Ok(found.unwrap_or_default())
    }

    async fn put(&self, map: &Value) -> Result<(), Cause> {
        match self {
            Self::Site(maps) => Ok(maps.apply(map).await.map(drop)?),
            Self::Bucket(store, prefix) => {
                let key = format!("{prefix}{}.json", name(map));
                Ok(store.bucket.put(&key, map.to_string().into()).await?)
            }
        }
    }

    async fn delete(&self, name: &str) -> Result<(), Cause> {
        match self {
            Self::Site(maps) => Ok(maps.delete(name).await?),
            Self::Bucket(store, prefix) => {
                Ok(store.bucket.delete(&format!("{prefix}{name}.json")).await?)
            }
        }
    }

    /// Deletes the instances of a stored index that are not to be kept. The credential may not list ConfigMaps.
    async fn prune(&self, index: &Value, keep: &[String]) -> Result<(), Cause> {
        let before = hub_copy::read::<Index>(index).unwrap_or_default();
        for gone in before.instances.iter().filter(|name| !keep.contains(name)) {
            self.delete(&hub_copy::name_of(gone)).await?;
        }
        Ok(())
    }
}
