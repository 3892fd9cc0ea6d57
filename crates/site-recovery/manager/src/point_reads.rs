//! Reads a recovery point on the site that holds it.

use farshore_common::kind::{CONFIG_MAP, PERSISTENT_VOLUME_CLAIM};
use farshore_common::snapshot::{SNAPSHOT, SNAPSHOT_CLASS};
use farshore_common::{Cause, CauseKind, Seen, object};
use farshore_runtime::frame::{ClusterClient, Objects};
use farshore_site_recovery_api::protection_group::PointFailure;
use farshore_site_recovery_api::restore::UNDO_POINT_FAILED;
use farshore_site_recovery_core::failover::Side;
use farshore_site_recovery_core::points::contents::{Contents, Match, undo_probes};
use farshore_site_recovery_core::points::record::{self, Record, State, VmRecord};
use futures::future::join_all;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::ObjectMeta;
use serde_json::Value;

/// The ConfigMaps of a site's points.
pub fn records(cluster: &ClusterClient) -> Objects<Value> {
    cluster.json(CONFIG_MAP, record::NAMESPACE)
}

fn state_in(config_map: &Value) -> Option<State> {
    record::read::<Record>(config_map).map(|it| it.state)
}

/// How far a point is.
pub async fn state(cluster: &ClusterClient, group: &str, point: &str) -> Seen<State> {
    let found = records(cluster).look(&record::id(group, point)).await;
    seen(found.known().map(|it| state_in(&it?)))
}

/// An undo point that is not taken yet: failed if the site would refuse its snapshots, else absent.
pub async fn dry_run(cluster: &ClusterClient, side: &Side) -> Seen<State> {
    seen(refusal(cluster, side).await).map_into(|message| {
        let reason = UNDO_POINT_FAILED.into();
        State::Failed(PointFailure { reason, message })
    })
}

async fn refusal(cluster: &ClusterClient, side: &Side) -> Result<Option<String>, Cause> {
    let Some(resources) = side.resources.present() else {
        return Ok(None);
    };
    let storage = cluster.objects::<StorageClass>("").look_all("").await;
    let storage = storage.known()?.unwrap_or_default();
    let classes = cluster.json(SNAPSHOT_CLASS, "").look_if_served("").await;
    let probes = match undo_probes(resources, &storage, &classes.known()?.unwrap_or_default()) {
        Ok(probes) => probes,
        Err(cause) => return Ok(Some(cause)),
    };
    for (namespace, probe) in probes {
        let snapshots = cluster.json(SNAPSHOT, &namespace);
        match snapshots.dry_run_create(&probe).await {
            Err(why) if why.kind == CauseKind::Forbidden => return Ok(Some(why.to_string())),
            other => other?,
        }
    }
    Ok(None)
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
    for cluster in [Some(own), peer] {
        let mut reads = Vec::new();
        for (vm, resource) in side.resources.present().into_iter().flatten() {
            for volume in resource.spec.all_volumes() {
                if matches!(
                    point.find(name, vm, volume),
                    Match::Replaced | Match::Unknown
                ) {
                    for wanted in point.identifying_claims(vm, volume) {
                        reads.push(claim(cluster, &vm.namespace, wanted));
                    }
                }
            }
        }
        for (path, found) in join_all(reads).await {
            // A site that is reachable is asked again.
            if let (Some(_), Some(cause)) = (cluster, found.unknown()) {
                return Seen::Unknown(cause.clone());
            }
            point.claims.entry(path).or_default().push(found);
        }
    }
    Seen::Present(point)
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
    let Some(config_map) = found.filter(|it| state_in(it) == Some(State::Ready)) else {
        return Ok(None);
    };
    let by_vm = |it: Value| record::read::<VmRecord>(&it).map(|it| (it.vm.clone(), it));
    let vms = records.look_some(&selector, by_vm).await.known()?;
    let by_path = |it: Value| Some((object::path(&it), it));
    let snapshots = cluster.json(SNAPSHOT, "");
    let snapshots = snapshots.look_some(&selector, by_path).await.known()?;
    Ok(Some(Contents {
        config_map,
        claims: Default::default(),
        vms: vms.into_iter().flatten().collect(),
        snapshots: snapshots.into_iter().flatten().collect(),
    }))
}
