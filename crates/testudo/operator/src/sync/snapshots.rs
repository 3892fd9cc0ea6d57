//! Reads, creates and deletes the snapshots, clones and pods of a sync from snapshots.

use std::collections::BTreeSet;
use std::time::Duration;

use farshore_common::object::{name, namespace, uid};
use farshore_common::snapshot::{SNAPSHOT, SNAPSHOT_CLASS};
use farshore_common::storage::Snapshot;
use farshore_common::{Cause, Note};
use farshore_testudo_api::snapshots::SNAPSHOT_OF;
use farshore_testudo_api::{Cluster, DisasterInstance};
use farshore_testudo_core::kinds;
use farshore_testudo_core::readiness::cluster_ref;
use farshore_testudo_core::sync::snapshots::{Source, clean_up, with_permissions};
use farshore_testudo_core::sync::{AnySync, Decision, Observed, decide};
use kube::ResourceExt;
use serde_json::{Value, json};

use crate::context::labelled;
use crate::{ClusterClient, Context, Result, application};

/// Time between looks at what is being deleted, and at what is stuck.
const SOON: Duration = Duration::from_secs(3);
const LATER: Duration = Duration::from_secs(30);

/// Decides with the source, and creates what is missing there. Updates the sync's metadata.
pub(super) async fn take(cx: &Context, seen: &mut Observed) -> Result<Decision> {
    let (Some(instance), Some(run)) = (&seen.instance, &seen.sync.status.run) else {
        return Ok(decide(seen));
    };
    let cluster = run.source_cluster.clone();
    let remote = cx.cluster(&cluster).await;
    let explained = |cause: Cause| with_permissions(cause, &cluster, &remote.namespace);
    let source = read(cx, &remote, instance).await;
    seen.source = Some(source.map_err(|error| explained(error.0)));
    let mut decision = decide(seen);
    record(cx, &mut seen.sync, &cluster, &mut decision).await?;
    for (kind, object) in &decision.create {
        if let Err(error) = remote.json(*kind, namespace(object)).create(object).await {
            seen.source = Some(Err(explained(error.0)));
            return Ok(decide(seen));
        }
    }
    Ok(decision)
}

/// Whether the source suits a sync from snapshots. If that cannot be read, the run copies live files, which is then a doubt.
pub(super) async fn suit_source(cx: &Context, seen: &Observed) -> bool {
    let (Some(instance), Some((cluster, _))) = (&seen.instance, seen.direction()) else {
        return false;
    };
    let cx = &cx.unwatched();
    let remote = cx.cluster(cluster).await;
    // A cluster without any class is spared the other lists.
    let classes = remote.json(SNAPSHOT_CLASS, "").list_if_served("").await;
    if !classes.is_ok_and(|all| !all.is_empty()) {
        return false;
    }
    let source = read(cx, &remote, instance).await;
    source.is_ok_and(|it| it.suits_snapshots(instance))
}

async fn read(cx: &Context, remote: &ClusterClient, instance: &DisasterInstance) -> Result<Source> {
    let contents = application::contents(cx, &remote.name, &instance.spec.namespaces).await?;
    let own = labelled(SNAPSHOT_OF, &instance.name_any());
    let mut source = Source {
        workloads: contents.workloads,
        pods: contents.pods,
        claims: contents.claims,
        user_ranges: application::user_ranges(cx, &remote.name, &instance.spec.namespaces).await?,
        volumes: Vec::new(),
        snapshots: remote
            .view::<Snapshot>(SNAPSHOT, "")
            .list_if_served(&own)
            .await?,
        storage_classes: remote.json(kinds::STORAGE_CLASS, "").list("").await?,
        snapshot_classes: remote.json(SNAPSHOT_CLASS, "").list_if_served("").await?,
    };
    let bound: BTreeSet<String> = (source.protected(instance).iter())
        .map(|it| it.spec.volume_name.clone())
        .collect();
    let needed =
        |it: Value| (bound.contains(name(&it)) || it["spec"]["claimRef"].is_null()).then_some(it);
    source.volumes = remote
        .json(kinds::PERSISTENT_VOLUME, "")
        .filter_map("", needed)
        .await?;
    Ok(source)
}

/// Notes a cluster before the decision creates anything there, so that the clean-up looks there after a crash too.
pub(super) async fn record(
    cx: &Context,
    sync: &mut AnySync,
    cluster: &str,
    decision: &mut Decision,
) -> Result<()> {
    let clusters = &mut decision.status.snapshot_clusters;
    if decision.create.is_empty() || clusters.iter().any(|it| it == cluster) {
        return Ok(());
    }
    clusters.push(cluster.into());
    super::store(cx, sync, |it| it.snapshot_clusters.clone_from(clusters)).await
}

/// Deletes what no run needs, and updates the sync's status. Returns the events, and when to look again if anything is left.
pub(super) async fn delete_unused(
    cx: &Context,
    sync: &mut AnySync,
) -> (Vec<Note>, Option<Duration>) {
    let before = sync.status.snapshot_clusters.clone();
    let (mut again, mut left, mut in_use) = (None, None, false);
    for cluster in &before {
        if sync.uses_snapshots_on(cluster) {
            in_use = true;
            continue;
        }
        match delete_on(cx, cluster, &sync.instance).await {
            Ok(true) => sync.status.snapshot_clusters.retain(|it| it != cluster),
            Ok(false) => again = Some(SOON),
            Err(why) => left = Some((cluster.as_str(), why)),
        }
    }
    let again = again.or(left.is_some().then_some(LATER));
    // The condition may be about the cluster that was not looked at.
    if in_use && left.is_none() {
        return (Vec::new(), again);
    }
    (sync.report_snapshots(left, cx.now()), again)
}

/// Returns whether all is gone.
async fn delete_on(cx: &Context, cluster: &str, instance: &str) -> Result<bool, Cause> {
    // A failover must not wait for a lost cluster.
    let registered = cx.hub::<Cluster>().get(cluster).await?;
    if !registered.is_some_and(|it| it.is_ready()) {
        return Err(Cause::of(cluster_ref(cluster), "is not Ready"));
    }
    let (remote, own) = (cx.cluster(cluster).await, labelled(SNAPSHOT_OF, instance));
    let mut left = Vec::new();
    // In all namespaces: those of the instance may have changed.
    for kind in clean_up::KINDS {
        let mut found = remote.json(kind, "").list_if_served(&own).await?;
        found.retain(|object| clean_up::is_own(kind, object, instance));
        left.extend(found.into_iter().map(|object| (kind, object)));
    }
    for (kind, object) in clean_up::deletions(&left) {
        let objects = remote.json(*kind, namespace(object));
        objects.delete_uid(name(object), uid(object)).await?;
    }
    let stuck = clean_up::stuck(&left, cluster, cx.now());
    // Last, because a PV can still be provisioned while its PVC is being deleted.
    if left.is_empty() || stuck.is_some() {
        let volumes = remote.json(kinds::PERSISTENT_VOLUME, "");
        let retained = |it: Value| clean_up::is_retained_clone(&it, instance).then_some(it);
        let found = volumes.filter_map("", retained).await?;
        for volume in found {
            let patch = json!({
                "metadata": {"resourceVersion": volume["metadata"]["resourceVersion"]},
                "spec": {"persistentVolumeReclaimPolicy": "Delete"},
            });
            volumes.merge(name(&volume), &patch).await?;
        }
    }
    stuck.map_or(Ok(left.is_empty()), Err)
}
