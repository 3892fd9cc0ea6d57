//! What the source pods of a lossless failover, a restore or a reprotect need to be read, recorded and cleaned up.

use std::time::Duration;

use farshore_common::object::{find, label, name, namespace, path, uid};
use farshore_common::{Cause, CauseKind, Seen, meta};
use farshore_testudo_api::meta::finalizers;
use farshore_testudo_api::operation::{DisasterOperation, OperationType};
use farshore_testudo_core::kinds;
use farshore_testudo_core::operation::lossless::{self, Refusal, Stage};
use farshore_testudo_core::operation::source_pods::{OPERATION, Planner, Source, early};
use farshore_testudo_core::operation::{Observed, takes_undo_point, undo_point, wants_undo_point};
use farshore_testudo_core::queue;
use kube::{Resource, ResourceExt};
use serde_json::{Value, json};

use crate::{ClusterClient, Context, Result, application};

/// How long an operation's end or deletion waits for an unreachable source. The instance removes what is left.
const CLEANUP_LIMIT: Duration = Duration::from_secs(30);

pub(super) async fn observe(cx: &Context, seen: &Observed) -> Result<lossless::Observed> {
    let operation = &seen.operation;
    let mut out = seen.lossless.clone();
    let (Some(status), Some(instance)) = (&operation.status, &seen.instance) else {
        return Ok(out);
    };
    let is_reprotect = operation.spec.operation_type == OperationType::Reprotect;
    let (stage, cluster, application) = if is_reprotect {
        let cluster = undo_point::cluster_to_read(operation);
        (Some(Stage::Stopped), cluster, &seen.target)
    } else {
        let cluster = status.source_cluster.as_deref();
        (Stage::of(status), cluster, &seen.source)
    };
    let (Some(stage), Some(cluster)) = (stage, cluster) else {
        return Ok(out);
    };
    let is_lossless = out.wanted && operation.spec.operation_type == OperationType::Failover;
    let backs_up = is_reprotect || (wants_undo_point(operation) && stage != Stage::Check);
    if !is_lossless && !backs_up {
        return Ok(out);
    }
    let pods: Option<Vec<Value>> = cx.record(&record_name(operation), "pods").await?;
    out.recorded = pods.unwrap_or_default();
    if stage != Stage::Stopped {
        out.contention = crate::instance::contention(cx, instance).await?;
    }
    // A restore checks its pods again after the backup.
    if stage == Stage::Stopped
        && !is_reprotect
        && (is_lossless || seen.syncs.data.status.run.is_some())
        && seen.syncs.data.trigger.manual == queue::last_sync_trigger(operation)
    {
        return Ok(out);
    }
    // One timeout is enough.
    if let Seen::Unknown(why) = application {
        out.source = Some(Seen::Unknown(why.clone()));
        return Ok(out);
    }
    let planner = Planner {
        instance,
        config: seen.config.as_ref(),
        sites: &seen.sites,
        syncs: &seen.syncs,
        cluster,
        operation: operation.metadata.uid.as_deref().unwrap_or_default(),
        is_restored: out.wanted,
        mounts_unused: is_reprotect,
    };
    let read = read_source(cx, cluster, planner, stage, &mut out).await;
    out.source = Some(read.map_or_else(Seen::Unknown, Seen::Present));
    Ok(out)
}

async fn read_source(
    cx: &Context,
    cluster: &str,
    planner: Planner<'_>,
    stage: Stage,
    out: &mut lossless::Observed,
) -> Result<Source, Cause> {
    let contents = application::contents(cx, cluster, &planner.instance.spec.namespaces).await?;
    let remote = cx.cluster(cluster).await;
    out.velero_namespace.clone_from(&remote.namespace);
    let mut volumes = Vec::new();
    for claim in &contents.claims {
        let bound = &claim.spec.volume_name;
        let is_needed = (stage == Stage::BeforeStop && out.wanted)
            || !planner.was_copied(namespace(claim), name(claim));
        if !bound.is_empty() && is_needed {
            volumes.extend(remote.json(kinds::PERSISTENT_VOLUME, "").get(bound).await?);
        }
    }
    let user_ranges =
        application::user_ranges(cx, cluster, &planner.instance.spec.namespaces).await?;
    let source = Source {
        contents,
        user_ranges,
        volumes,
    };
    // A restore continues whatever a dry run answers.
    if stage == Stage::Stopped || !out.wanted {
        return Ok(source);
    }
    let plan = planner.plan(&source, true, &out.recorded);
    let probes = match stage {
        Stage::Check => lossless::probes(planner, &plan),
        _ => Vec::new(),
    };
    let exists = |pod: &Value| {
        find(&source.contents.pods, namespace(pod), name(pod))
            .is_some_and(|found| label(found, OPERATION) == planner.operation)
    };
    // Early pods start only when these have passed, and count against the quota.
    if !plan.pods.iter().any(exists) {
        for pod in plan.pods.iter().chain(&probes) {
            let refusal = dry_run(&remote, pod).await?;
            out.refusals
                .extend(refusal.map(|refusal| (path(pod), refusal)));
        }
    }
    let to_start = |pod: &&Value| stage == Stage::BeforeStop && !exists(pod);
    for pod in plan.pods.iter().filter(to_start) {
        out.refuses_early_pods |= dry_run(&remote, &early(pod)).await?.is_some();
    }
    Ok(source)
}

async fn dry_run(cluster: &ClusterClient, pod: &Value) -> Result<Option<Refusal>, Cause> {
    let Err(cause) = cluster
        .json(kinds::POD, namespace(pod))
        .dry_run_create(pod)
        .await
    else {
        return Ok(None);
    };
    let quotas = match cause.kind {
        // The API server gives this refusal no reason of its own. Quota is its last check, so all others have passed.
        CauseKind::Forbidden if cause.to_string().contains("exceeded quota") => Some(
            cluster
                .view(kinds::RESOURCE_QUOTA, namespace(pod))
                .list("")
                .await?,
        ),
        CauseKind::Forbidden | CauseKind::Other => None,
        _ => return Err(cause),
    };
    Ok(Some(Refusal { cause, quotas }))
}

fn record_name(operation: &DisasterOperation) -> String {
    format!("last-sync-{}", operation.uid().unwrap_or_default())
}

/// Keeps the source pods' manifests in a ConfigMap that goes with the operation.
pub(super) async fn record(
    cx: &Context,
    operation: &DisasterOperation,
    pods: &[Value],
) -> Result<()> {
    let metadata = json!({"name": record_name(operation), "ownerReferences": [operation.controller_owner_ref(&())]});
    let data = json!({"pods": json!(pods).to_string()});
    let record =
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data});
    cx.hub_json(kinds::CONFIG_MAP).ensure(&record).await
}

/// Holds an operation that may create source pods until [`clean_up`] has deleted them.
pub(super) async fn hold(cx: &Context, operation: &mut DisasterOperation) -> Result<()> {
    if operation.spec.instance_name.is_none() || operation.metadata.deletion_timestamp.is_some() {
        return Ok(());
    }
    let is_failover = operation.spec.operation_type == OperationType::Failover;
    if undo_point::has_begun(operation)
        || takes_undo_point(operation)
        || (is_failover && lossless::is_wanted(operation))
    {
        cx.add_finalizer(operation, finalizers::COMMON).await?;
    }
    Ok(())
}

/// Deletes the source pods of an operation that has ended or is being deleted. Returns whether it had to.
pub(super) async fn clean_up(cx: &Context, operation: &mut DisasterOperation) -> Result<bool> {
    let status = operation.status.clone().unwrap_or_default();
    let is_held = meta::has_finalizer(&operation.metadata, finalizers::COMMON);
    let over = status
        .completion_time
        .or(operation.metadata.deletion_timestamp.clone());
    let Some(over) = over.filter(|_| is_held) else {
        return Ok(false);
    };
    let mut cluster = &status.source_cluster;
    if undo_point::has_begun(operation) {
        super::undo_point::delete_app_backups(cx, operation).await?;
        cluster = &status.target_cluster;
    }
    if let Some(cluster) = cluster
        && let Err(error) = delete_pods(cx, cluster, &operation.uid().unwrap_or_default()).await
    {
        if cx.now() < over.0 + CLEANUP_LIMIT {
            return Err(error);
        }
        let message = format!(
            "Pods of the last sync may be left on cluster {cluster}: {error}. They are deleted when it is reachable again."
        );
        cx.warn(operation, "SourcePodLeft", message).await;
    }
    cx.remove_finalizer(operation, finalizers::COMMON).await?;
    Ok(true)
}

async fn delete_pods(cx: &Context, cluster: &str, operation: &str) -> Result<()> {
    let cluster = cx.cluster(cluster).await;
    for pod in cluster
        .json(kinds::POD, "")
        .list(&format!("{OPERATION}={operation}"))
        .await?
    {
        let pods = cluster.json(kinds::POD, namespace(&pod));
        pods.delete_uid(name(&pod), uid(&pod)).await?;
    }
    Ok(())
}
