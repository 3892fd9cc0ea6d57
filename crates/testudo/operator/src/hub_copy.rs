//! Keeps the copies of the hub's objects on the sites and in the buckets. It is a task of its own, so that no sync and
//! no failover waits for a copy.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use farshore_common::hub::Hub;
use farshore_common::object::{name, text};
use farshore_common::{Cause, ObjectRef};
use farshore_runtime::failure::timed_out;
use farshore_runtime::frame::{Own, lock};
use farshore_testudo_api::hub_copy::{self, CLAIM, INDEX, Index, InstanceCopy, LABEL, SLOT};
use farshore_testudo_api::{
    Cluster, DataSync, DisasterConfig, DisasterGroup, DisasterInstance, DisasterPolicy,
    OperatorRuntimeConfig, ResourceSync, StorageRepository, names,
};
use farshore_testudo_core::hub_copy::{SiteCopy, copies};
use farshore_testudo_core::kinds;
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use crate::hub_access::{self, Place};
use crate::{ClusterClient, Context, Result};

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
    let (known, mut hub) = (Known::default(), None);
    loop {
        sleep(INTERVAL).await;
        lock(&known).retain(|_, (_, at)| at.elapsed() < TRUSTED_FOR);
        if let Err(error) = round(&cx, &known, &mut hub).await {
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

async fn round(cx: &Context, known: &Known, last: &mut Option<(Hub, Instant)>) -> Result<()> {
    let mut all = Vec::new();
    list::<Cluster>(cx, &mut all).await?;
    let granted = all.iter().map(hub_copy::epoch).max().unwrap_or(0);
    let is_current =
        |(hub, at): &(Hub, Instant)| hub.epoch >= granted && at.elapsed() < TRUSTED_FOR;
    let hub = match last.clone().filter(is_current) {
        Some((hub, _)) => hub,
        None => {
            lock(known).clear();
            last.insert((cx.hub_at_least(granted).await?, Instant::now()))
                .0
                .clone()
        }
    };
    list::<OperatorRuntimeConfig>(cx, &mut all).await?;
    list::<StorageRepository>(cx, &mut all).await?;
    list::<DisasterPolicy>(cx, &mut all).await?;
    list::<DisasterConfig>(cx, &mut all).await?;
    list::<DisasterGroup>(cx, &mut all).await?;
    list::<DisasterInstance>(cx, &mut all).await?;
    list::<DataSync>(cx, &mut all).await?;
    list::<ResourceSync>(cx, &mut all).await?;
    let (hub, copies) = (&hub, copies(&all));
    let saves = copies.iter().map(|copy| {
        Box::pin(async move {
            let repositories = copy.repositories.iter().map(|name| Some(name.as_str()));
            let places = [None].into_iter().chain(repositories);
            let saves = places.map(|repository| save_in_time(cx, known, hub, copy, repository));
            let (cluster, outcome) = (
                &copy.index.cluster,
                Result::from_iter(join_all(saves).await),
            );
            if cx.copies.record(cluster, outcome) {
                cx.wake("Cluster", "", cluster);
            }
        })
    });
    join_all(saves).await;
    Ok(())
}

async fn save_in_time(
    cx: &Context,
    known: &Known,
    hub: &Hub,
    copy: &SiteCopy,
    repository: Option<&str>,
) -> Result<(), Cause> {
    let saved = timeout(LIMIT, Box::pin(save(cx, known, hub, copy, repository))).await;
    let saved = saved.unwrap_or_else(|_| Err(timed_out(LIMIT)));
    saved.map_err(|why| match repository {
        None => why,
        Some(name) => {
            let repository = ObjectRef::new("StorageRepository", &cx.process().namespace, name);
            why.during(format!("writing to {repository}"))
                .about(repository)
        }
    })
}

/// Writes what differs to a bucket, or to the site itself.
async fn save(
    cx: &Context,
    known: &Known,
    hub: &Hub,
    copy: &SiteCopy,
    repository: Option<&str>,
) -> Result<(), Cause> {
    let (cluster, process) = (&copy.index.cluster, cx.process());
    let key = |name: &String| (cluster.clone(), repository.map(Into::into), name.clone());
    let mut values = process.image_values();
    let index = Index {
        namespace: process.namespace.clone(),
        image: values["image"].take(),
        image_pull_secrets: values["imagePullSecrets"].take(),
        ..copy.index.clone()
    };
    let instances = copy.instances.iter();
    let instances =
        instances.map(|it| (hub_copy::name_of(name(&it.instance)), json!(it), Some(it)));
    // The index is last: it names only what is there.
    let mut changed = Vec::from_iter(instances.chain([(INDEX.into(), json!(index), None)]));
    changed.retain(|(name, new, _)| {
        lock(known)
            .get(&key(name))
            .is_none_or(|(was, _)| was != new)
    });
    if changed.is_empty() {
        return Ok(());
    }
    // If the site belongs to another hub, so do its copies in the bucket.
    let site = cx.cluster(cluster).await;
    let place = match repository {
        None => Place::of(&site),
        Some(repository) => {
            let repository = cx.hub::<StorageRepository>().require(repository).await?;
            if !repository.is_available() {
                return Err("it is not Available".into());
            }
            let place = Place::Bucket(cx.store(&repository).await?, hub_copy::prefix(cluster));
            let refusal = match cx.copies.refusal(cx, &site).await? {
                None => hub_access::check(cx, &place, cluster, 0).await?,
                refusal => refusal,
            };
            if let Some(refusal) = refusal {
                let prefix = hub_copy::prefix(cluster);
                return Err(refusal.cause(cluster).during(format!("replacing {prefix}")));
            }
            place
        }
    };
    for (name, content, instance) in changed {
        let wanted = match instance {
            // The counts change only in a run, which also changes its sync. So they need no watch.
            Some(instance) => json!(with_replicas(cx, instance).await?),
            None => content.clone(),
        };
        if !place
            .replaceable(&name)
            .await?
            .is_some_and(|stored| stored.is(&wanted, hub))
        {
            if instance.is_none() {
                place.prune(&copy.index.instances).await?;
            }
            let mut map = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": name, "labels": { LABEL: "true" } } });
            SLOT.write(&mut map, &wanted, hub, cx.now());
            place.put(&map).await?;
        }
        lock(known).insert(key(&name), (content, Instant::now()));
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
    place.prune(&[]).await?;
    place.delete(INDEX).await?;
    place.delete(CLAIM).await
}
