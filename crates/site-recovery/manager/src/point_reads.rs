//! Reads a recovery point on the site that holds it.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::converge::{Decided, Outcome, Reads};
use farshore_common::kind::{CONFIG_MAP, Kind, NODE, PERSISTENT_VOLUME_CLAIM, SECRET};
use farshore_common::snapshot::{SNAPSHOT, SNAPSHOT_CONTENT};
use farshore_common::storage::Content;
use farshore_common::{Cause, Seen, meta, object};
use farshore_runtime::converge;
use farshore_runtime::frame::{ClusterClient, Objects};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_core::failover::Side;
use farshore_site_recovery_core::points::contents::{Contents, Match};
use farshore_site_recovery_core::points::record::{self, Record, State, VmRecord};
use farshore_site_recovery_core::points::restorable::{self, Site};
use farshore_site_recovery_core::points::{clone, dependencies, vm_record};
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::ObjectMeta;
use serde_json::Value;

/// VMs whose disks are looked up at a time.
const AT_ONCE: usize = 16;

/// The ConfigMaps of a site's points.
pub fn records(cluster: &ClusterClient) -> Objects<Value> {
    cluster.json(CONFIG_MAP, record::NAMESPACE)
}

/// A point, which is absent unless it is ready.
pub async fn contents(cluster: &ClusterClient, group: &str, point: &str) -> Seen<Contents> {
    seen(read(cluster, group, point).await)
}

/// A point to restore on `side`, with the claims that identify its present disks. `peer` is asked only for those that the
/// claims of `own` do not.
pub async fn to_restore(
    own: &ClusterClient,
    peer: Option<&ClusterClient>,
    side: &Side,
    group: &str,
    name: &str,
) -> Seen<Contents> {
    let mut point = match contents(own, group, name).await {
        Seen::Present(point) => point,
        other => return other,
    };
    let resources = Vec::from_iter(
        side.resources
            .present()
            .into_iter()
            .flatten()
            .map(|(_, it)| &**it),
    );
    let read = identify_disks(own, peer, &resources, name, &mut point).await;
    seen(read.map(|()| Some(point)))
}

/// Reads those claims into a point.
pub async fn identify_disks(
    own: &ClusterClient,
    peer: Option<&ClusterClient>,
    resources: &[&DRBDResource],
    name: &str,
    point: &mut Contents,
) -> Result<(), Cause> {
    for cluster in [Some(own), peer] {
        let mut reads = Vec::new();
        for resource in resources {
            let vm = &resource.vm();
            for volume in resource.spec.all_volumes() {
                if matches!(
                    point.find(name, vm, volume),
                    Match::Replaced | Match::Unknown
                ) {
                    for wanted in point.identifying_claims(vm, volume) {
                        reads.push(claim(cluster, meta::namespace(&resource.metadata), wanted));
                    }
                }
            }
        }
        for (path, found) in join_all(reads).await {
            // A site that is reachable is asked again.
            if let (Some(_), Some(cause)) = (cluster, found.unknown()) {
                return Err(cause.clone());
            }
            point.claims.entry(path).or_default().push(found);
        }
    }
    Ok(())
}

async fn claim(
    cluster: Option<&ClusterClient>,
    namespace: &str,
    name: String,
) -> (String, Seen<ObjectMeta>) {
    let found = match cluster {
        Some(cluster) => {
            cluster
                .json(PERSISTENT_VOLUME_CLAIM, namespace)
                .look_metadata(&name)
                .await
        }
        None => Seen::Unknown("its cluster is unreachable".into()),
    };
    (format!("{namespace}/{name}"), found)
}

fn seen<T>(read: Result<Option<T>, Cause>) -> Seen<T> {
    read.map_or_else(Seen::Unknown, |it| it.map_or(Seen::Absent, Seen::Present))
}

async fn read(
    cluster: &ClusterClient,
    group: &str,
    point: &str,
) -> Result<Option<Contents>, Cause> {
    let (records, selector) = (records(cluster), record::selector(group, point));
    let found = records.look(&record::id(group, point)).await.known()?;
    found.iter().try_for_each(record::check_format)?;
    let Some(config_map) = found.filter(|it| ready(it).is_some()) else {
        return Ok(None);
    };
    let with_time = |it: Value| Some((record::read::<VmRecord>(&it)?, object::creation_time(&it)));
    let stored = records
        .look_some(&selector, with_time)
        .await
        .known()?
        .unwrap_or_default();
    // Two lists serve most disks. The snapshots matter only until the site has adopted the point.
    let by_name = |it: Content| it.is_ready().then(|| (object::name(&it).to_owned(), it));
    let kept = cluster
        .view(SNAPSHOT_CONTENT, "")
        .filter_map_if_served(&selector, by_name)
        .await?;
    let (kept, mut snapshots) = (BTreeMap::from_iter(kept), BTreeMap::new());
    if stored
        .iter()
        .any(|(vm, _)| vm.disks.iter().any(|it| it.data.is_none()))
    {
        let by_path = |it: Value| Some((object::path(&it), it));
        snapshots.extend(
            cluster
                .json(SNAPSHOT, "")
                .filter_map_if_served(&selector, by_path)
                .await?,
        );
    }
    let (kept, snapshots) = (&kept, &snapshots);
    let lookups = Vec::from_iter(stored.iter().map(|(of, recorded_at)| {
        look_up(cluster, move |reads| {
            let (mut vm, mut is_intact) = (of.clone(), true);
            let snapshot = |name: &str| {
                Ok(snapshots
                    .get(&format!("{}/{name}", of.vm.namespace))
                    .cloned())
            };
            vm_record::identify(reads, &mut vm, *recorded_at, snapshot)?;
            for disk in &mut vm.disks {
                let is_kept = disk
                    .identity()
                    .is_some_and(|id| kept.get(&id.content).is_some_and(|it| id.is_in(it)));
                match &mut disk.data {
                    Some(data) => {
                        is_intact &= is_kept || restorable::exists(reads, data)?;
                        data.bytes = clone::bytes(reads, data)?;
                    }
                    None => is_intact = false,
                }
            }
            Ok((vm, is_intact))
        })
    }));
    let found: Vec<(VmRecord, bool)> = futures::stream::iter(lookups)
        .buffered(AT_ONCE)
        .try_collect()
        .await?;
    let site = site(cluster).await?;
    let damaged = found.iter().filter(|(_, is_intact)| !is_intact);
    Ok(Some(Contents {
        config_map,
        damaged: BTreeSet::from_iter(damaged.map(|(it, _)| it.vm.clone())),
        vms: found
            .into_iter()
            .map(|(it, _)| (it.vm.clone(), it))
            .collect(),
        site,
        claims: BTreeMap::new(),
    }))
}

/// The result of a sequence that only reads.
async fn look_up<T>(
    cluster: &ClusterClient,
    decide: impl Fn(&Reads) -> Decided<T>,
) -> Result<T, Cause> {
    match converge::run(
        &|kind, namespace| cluster.live().json(kind, namespace),
        decide,
    )
    .await?
    {
        Outcome::Done(found) => Ok(found),
        Outcome::Waiting(why) | Outcome::Failed(why) => Err(why.into()),
    }
}

fn ready(config_map: &Value) -> Option<Record> {
    record::read::<Record>(config_map).filter(|it| it.state == State::Ready && !it.waived)
}

/// What a site has for clones.
pub async fn site(cluster: &ClusterClient) -> Result<Site, Cause> {
    let nodes = cluster.view(NODE, "").unwatched().shared().list("").await?;
    let classes = cluster
        .objects::<StorageClass>("")
        .filter_map("", |it| it.metadata.name)
        .await?;
    Ok(Site {
        nodes,
        classes: classes.into_iter().collect(),
    })
}

/// The ready points of a site, oldest first, each with the name of its group.
pub async fn all(cluster: &ClusterClient) -> Seen<Vec<(String, Record)>> {
    let with_group = |it: Value| {
        let mut found = ready(&it)?;
        found.point.verified_at = object::annotation(&it, record::VERIFIED)
            .parse()
            .ok()
            .map(meta::time);
        Some((
            object::label(&it, labels::PROTECTION_GROUP).to_owned(),
            found,
        ))
    };
    let found = records(cluster)
        .look_some(labels::PROTECTION_GROUP, with_group)
        .await;
    found.map_into(|mut all| {
        all.sort_by_key(|(_, it)| it.point.time.0);
        all
    })
}

/// The manifests of a VM's dependencies. Some are Secrets. Absent if the point has lost them.
pub async fn dependencies(cluster: &ClusterClient, of: &VmRecord) -> Seen<Vec<(Kind, Value)>> {
    let Some(name) = of.dependencies.as_ref().and_then(|it| it.secret.as_ref()) else {
        return Seen::Present(Vec::new());
    };
    let found = cluster
        .live()
        .json(SECRET, record::NAMESPACE)
        .look(name)
        .await;
    seen(found.known().map(|it| dependencies::read(of, &it?)))
}

/// For each node, how many points could no longer be restored in place if this replica moved there.
pub async fn stranded(
    cluster: &ClusterClient,
    replica: &DRBDResource,
) -> Result<BTreeMap<String, usize>, Cause> {
    let points = all(cluster).await.known()?.unwrap_or_default();
    let site = site(cluster).await?;
    let points = points.iter().filter_map(|(_, it)| it.inventory.as_ref());
    Ok(restorable::stranded_by_move(
        &site,
        points,
        &replica.vm(),
        replica.spec.node_name.as_deref(),
    ))
}
