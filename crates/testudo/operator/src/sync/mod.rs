//! The reconciler of DataSyncs and ResourceSyncs.

mod follow;
mod later;
mod live;
mod observe;
mod retention;
mod snapshots;
mod unchanged;

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_runtime::frame::Own;
use farshore_testudo_api::app_restore::Part;
use farshore_testudo_api::hub_copy::RECOVERING;
use farshore_testudo_api::meta::{finalizers, labels};
use farshore_testudo_api::snapshots::SNAPSHOT_OF;
use farshore_testudo_api::sync::SyncStatus;
use farshore_testudo_api::{API_VERSION, AppBackup, AppRestore, names};
use farshore_testudo_core::kinds;
use farshore_testudo_core::sync::{AnySync, Step, decide, record};
use kube::ResourceExt;
use kube::core::object::HasStatus;
use serde_json::{Value, json};

use crate::{Context, Requeue, Result, claim_marks, orphans};

/// How long a deleted sync waits for its snapshots to go. A lost cluster must not hold it for ever.
const DELETION_LIMIT: Duration = Duration::from_mins(10);

pub(crate) async fn reconcile<K>(cx: &Context, mut object: K) -> Result<Requeue>
where
    K: Own + HasStatus<Status = SyncStatus> + Into<AnySync>,
{
    let sync: AnySync = object.clone().into();
    let finalizer = match sync.part {
        Part::Data => finalizers::DATA_SYNC,
        Part::Resources => finalizers::RESOURCE_SYNC,
    };
    if let Some(deleted) = &sync.metadata.deletion_timestamp {
        if stop(cx, &sync).await? {
            if let Some(again) = Box::pin(delete_snapshots(cx, &mut object)).await? {
                if cx.now() < deleted.0 + DELETION_LIMIT {
                    return Ok(Requeue::After(again));
                }
                let message = format!(
                    "Snapshots and clones may be left. Delete them on both clusters. Run: kubectl delete pod,pvc,volumesnapshot -A -l {SNAPSHOT_OF}={}",
                    names::label(&sync.instance)
                );
                cx.warn(&object, "CleanupIncomplete", message).await;
            }
            let is_overdue = cx.now() >= deleted.0 + DELETION_LIMIT;
            Box::pin(claim_marks::remove(cx, &object, &sync, is_overdue)).await?;
            Box::pin(orphans::leave_before_sync(cx, &sync.instance)).await?;
            cx.remove_finalizer(&mut object, finalizer).await?;
        }
        return Ok(Requeue::Change);
    }
    // Its status is not back yet.
    if object.annotations().contains_key(RECOVERING) {
        return Ok(Requeue::Change);
    }
    cx.add_finalizer(&mut object, finalizer).await?;
    let mut observed = Box::pin(observe::observe(cx, sync)).await?;
    observed.sync.metadata.clone_from(object.meta());
    Box::pin(later::before_restore(cx, &observed)).await;
    observed.points.left = Box::pin(later::after_restore(cx, &mut observed)).await?;
    Box::pin(later::after_undo_backup(cx, &mut observed)).await?;
    observed.failover.is_unchanged = Box::pin(unchanged::is_unchanged(cx, &observed)).await;
    let notes = Box::pin(follow::after_restore(cx, &mut observed)).await;
    cx.publish(&object, &notes).await;
    let mut decision = if observed.needs_live_source() {
        Box::pin(live::prepare(cx, &mut observed)).await?
    } else {
        decide(&observed)
    };
    if decision.asks_for_source {
        decision = Box::pin(snapshots::take(cx, &mut observed)).await?;
    }
    object.meta_mut().clone_from(&observed.sync.metadata);
    if let Some((source, claims)) = observed.source_marks(&decision) {
        Box::pin(claim_marks::mark_primary(cx, &object, source, &claims)).await;
    }
    if let Some(step) = &decision.step
        && let Err(error) = Box::pin(act(cx, &observed.sync, step)).await
    {
        cx.warn(&object, "ReconcileError", error.to_string()).await;
        return Err(error);
    }
    cx.write_status(&mut object, &decision.status).await?;
    cx.publish(&object, &decision.notes).await;
    let has_ended = observed.sync.status.run.is_some() && decision.status.run.is_none();
    // Without the instance's list, the backups of its points would count as surplus.
    let knows_points = (observed.instance.as_ref()).is_some_and(|it| it.status.is_some());
    // During a failover the source may be dead, and nothing must wait for it.
    if has_ended && knows_points && !observed.is_locked() {
        // What stays goes after the next run.
        if let Err(error) = Box::pin(retention::prune(
            &cx.unwatched(),
            &object.clone().into(),
            &observed.points,
        ))
        .await
        {
            cx.warn(&object, "RetentionFailed", error.to_string()).await;
        }
    }
    let again = Box::pin(delete_snapshots(cx, &mut object)).await?;
    Ok(decision.requeue.into_iter().chain(again).min().into())
}

/// Returns when to look again, if any are left.
async fn delete_snapshots<K>(cx: &Context, object: &mut K) -> Result<Option<Duration>>
where
    K: Own + HasStatus<Status = SyncStatus> + Into<AnySync>,
{
    let mut sync: AnySync = object.clone().into();
    let before = sync.status.clone();
    let (notes, again) = snapshots::delete_unused(cx, &mut sync).await;
    if sync.status != before {
        cx.write_status(object, &sync.status).await?;
    }
    cx.publish(&*object, &notes).await;
    Ok(again)
}

/// Stores a change of the status at once, for what must be on record before the next write to a cluster.
async fn store(
    cx: &Context,
    sync: &mut AnySync,
    change: impl FnOnce(&mut SyncStatus),
) -> Result<()> {
    let before = sync.status.clone();
    change(&mut sync.status);
    let syncs = cx.hub_json(kinds::sync(sync.part));
    syncs
        .patch_status(&mut sync.metadata, &before, &sync.status)
        .await
}

async fn restores(cx: &Context, sync: &AnySync) -> Result<Vec<AppRestore>> {
    let own = sync.labels();
    let selector =
        [labels::OWNER_KIND, labels::OWNER_NAME].map(|key| format!("{key}={}", own[key]));
    cx.hub().list(&selector.join(",")).await
}

/// Ends the restore of a deleted sync, before the garbage collector takes its AppRestores. Returns whether none runs.
async fn stop(cx: &Context, sync: &AnySync) -> Result<bool> {
    let mut running = restores(cx, sync).await?;
    running.retain(|restore| !restore.phase().has_ended());
    for restore in &running {
        if restore.metadata.deletion_timestamp.is_none() {
            cx.hub::<AppRestore>().delete(&restore.name_any()).await?;
        }
    }
    Ok(running.is_empty())
}

/// The replicas that a ResourceSync has recorded, unless its ConfigMap is gone or damaged.
pub(crate) async fn replica_record(
    cx: &Context,
    sync: &str,
) -> Result<Option<BTreeMap<String, i32>>> {
    cx.record(&names::replica_record(sync), "replicas").await
}

/// The metadata of an object that belongs to a sync.
fn metadata(sync: &AnySync, name: &str) -> Value {
    let owner = json!({"apiVersion": API_VERSION, "kind": sync.kind(), "name": sync.name(), "uid": sync.metadata.uid, "controller": true});
    json!({"name": name, "labels": sync.labels(), "ownerReferences": [owner]})
}

async fn write_record(cx: &Context, sync: &AnySync, name: &str, data: Value) -> Result<()> {
    let record = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata(sync, name), "data": data});
    cx.hub_json(kinds::CONFIG_MAP).ensure(&record).await
}

async fn act(cx: &Context, sync: &AnySync, step: &Step) -> Result<()> {
    match step {
        Step::RequestBackup(spec) => {
            let backup = json!({"apiVersion": API_VERSION, "kind": "AppBackup", "metadata": metadata(sync, &sync.app_backup()), "spec": spec});
            cx.hub::<AppBackup>().ensure(&backup).await
        }
        Step::CreateRestore(name, spec) => {
            if sync.part == Part::Data {
                Box::pin(claim_marks::remove_stale(cx, &sync.instance, &spec.cluster)).await?;
            }
            let mut restore = json!({"apiVersion": API_VERSION, "kind": "AppRestore", "metadata": metadata(sync, name), "spec": spec});
            restore["metadata"]["finalizers"] = json!([finalizers::COMMON]);
            cx.hub::<AppRestore>().create(&restore).await.map(drop)
        }
        Step::Withdraw(name) => {
            let action = json!({"type": "Withdraw", "requestAt": cx.process().clock.time()});
            cx.hub::<AppRestore>()
                .merge(name, &json!({"spec": {"action": action}}))
                .await
        }
        Step::Record(replicas) => {
            let before = replica_record(cx, sync.name()).await?.unwrap_or_default();
            let replicas = record::updated(before, replicas.clone());
            let name = names::replica_record(sync.name());
            let data = json!({"replicas": json!(replicas).to_string()});
            write_record(cx, sync, &name, data).await
        }
    }
}
