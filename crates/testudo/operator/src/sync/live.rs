//! Reads the source before a backup of live files, and mounts its idle PVCs. See [`farshore_testudo_core::sync::live`].

use farshore_common::Cause;
use farshore_common::object::{namespace, path};
use farshore_testudo_api::Cluster;
use farshore_testudo_core::kinds;
use farshore_testudo_core::sync::live::Source;
use farshore_testudo_core::sync::{Decision, Observed, decide};
use serde_json::Value;

use super::snapshots;
use crate::{Context, Result, Velero, application};

/// Decides with the source, and prepares that for the backup. Updates the sync's metadata.
pub(super) async fn prepare(cx: &Context, seen: &mut Observed) -> Result<Decision> {
    let Some(cluster) = (seen.sync.status.run.as_ref()).map(|it| it.source_cluster.clone()) else {
        return Ok(decide(seen));
    };
    seen.live = Some(read(&cx.unwatched(), &cluster, seen).await);
    let mut decision = decide(seen);
    let remote = cx.unwatched().cluster(&cluster).await;
    for pod in &decision.delete {
        let pods = remote.json(kinds::POD, &pod.namespace);
        pods.delete_uid(&pod.name, &pod.uid).await?;
    }
    snapshots::record(cx, &mut seen.sync, &cluster, &mut decision).await?;
    let mut notes = Vec::new();
    for (kind, pod) in &decision.create {
        if let Err(error) = remote.json(*kind, namespace(pod)).create(pod).await
            && let Some(Ok(source)) = &mut seen.live
        {
            source.refused.insert(path(pod));
            let message = format!("Cannot mount a PVC that no pod mounts: {error}");
            notes.push(farshore_common::Note::warning("SourcePodRefused", message));
        }
    }
    if !notes.is_empty() {
        decision = decide(seen);
        decision.notes.extend(notes);
    }
    if let Some(policy) = &decision.volume_policy {
        let maps = remote.velero::<Value>(kinds::CONFIG_MAP);
        maps.ensure(policy).await?;
    }
    Ok(decision)
}

async fn read(cx: &Context, cluster: &str, seen: &Observed) -> Result<Source, Cause> {
    let namespaces = seen
        .instance
        .as_ref()
        .map_or(&[][..], |it| &it.spec.namespaces);
    let contents = application::contents(cx, cluster, namespaces).await?;
    let registered = cx.hub::<Cluster>().get(cluster).await?;
    let user_ranges = application::user_ranges(cx, cluster, namespaces).await?;
    let mut source = Source {
        user_ranges,
        velero_version: registered.and_then(|it| it.status?.velero_version),
        workloads: contents.workloads,
        pods: contents.pods,
        claims: contents.claims,
        ..Source::default()
    };
    let volumes = cx.cluster(cluster).await.json(kinds::PERSISTENT_VOLUME, "");
    for name in seen.volumes_to_read(&source) {
        source.volumes.extend(volumes.get(&name).await?);
    }
    Ok(source)
}
