//! The reconciler of AppRestores.

mod import;
mod observe;
pub(crate) mod stored;

use std::time::Duration;

use farshore_testudo_api::meta::finalizers;
use farshore_testudo_api::{AppRestore, names};
use farshore_testudo_core::app_restore::{Step, decide, is_at_rest, wants_to_start};
use farshore_testudo_core::kinds;
use kube::ResourceExt;
use serde_json::{Value, json};

use crate::{Context, Requeue, Result, Velero, claim_marks, copies, in_use};

/// How long a deletion waits for an unreachable cluster.
const DELETION_LIMIT: Duration = Duration::from_mins(10);
/// A restore that waits for nothing has begun within this time.
const PROMPT_START: Duration = Duration::from_secs(5);

pub(crate) async fn reconcile(cx: &Context, mut restore: AppRestore) -> Result<Requeue> {
    cx.add_finalizer(&mut restore, finalizers::COMMON).await?;
    if let Some(deleted) = &restore.metadata.deletion_timestamp {
        let forced = in_use::is_forced(&restore.metadata);
        let overdue = forced || cx.now() >= deleted.0 + DELETION_LIMIT;
        if overdue || is_at_rest(&restore) {
            // The operator may have died before it released the backup.
            let mut steps = vec![
                Step::DeleteModifiers,
                Step::DeleteRestore,
                Step::ReleaseBackup,
            ];
            if overdue {
                steps.push(Step::DeleteBinder);
            }
            let cleaned = act(&cx.unwatched(), &restore, &steps).await;
            if !overdue {
                cleaned?;
            }
            cx.remove_finalizer(&mut restore, finalizers::COMMON)
                .await?;
            return Ok(Requeue::Change);
        }
    } else if is_at_rest(&restore) {
        return Ok(Requeue::Change);
    }
    // A first pass on cached reads would fetch the backup, and be repeated at its write. One that has to wait mostly writes nothing.
    let created = restore.metadata.creation_timestamp.as_ref();
    if wants_to_start(&restore) && created.is_some_and(|at| cx.now() < at.0 + PROMPT_START) {
        cx.confirm().await;
    }
    let mut observed = Box::pin(observe::observe(cx, restore.clone())).await;
    let mut decision = decide(&observed, cx.now());
    if decision.asks_for_backlog
        && let Ok(target) = &mut observed.target
    {
        target.backlog = copies::backlog(&cx.cluster(&restore.spec.cluster).await).await;
        decision = decide(&observed, cx.now());
    }
    cx.write_status(&mut restore, &decision.status).await?;
    cx.publish(&restore, &decision.notes).await;
    if let Err(error) = act(cx, &observed.restore, &decision.steps).await {
        cx.warn(&restore, "ReconcileError", error.to_string()).await;
        return Err(error);
    }
    Ok(decision.requeue.into())
}

async fn act(cx: &Context, restore: &AppRestore, steps: &[Step]) -> Result<()> {
    let target = cx.cluster(&restore.spec.cluster).await;
    let velero = |kind| target.velero::<Value>(kind);
    let (name, backup) = (restore.name_any(), &restore.spec.backup_source);
    let (restores, copies) = (velero(kinds::RESTORE), velero(kinds::POD_VOLUME_RESTORE));
    for step in steps {
        match step {
            Step::CreateNamespace(manifest) => {
                target.json(kinds::NAMESPACE, "").create(manifest).await?;
            }
            Step::WriteModifiers(manifest) => velero(kinds::CONFIG_MAP).ensure(manifest).await?,
            Step::DeleteModifiers => {
                let modifiers = names::modifiers(&name, &restore.uid().unwrap_or_default());
                velero(kinds::CONFIG_MAP).delete(&modifiers).await?;
            }
            Step::CreateRestore(manifest) => _ = restores.create(manifest).await?,
            Step::DeleteRestore => restores.delete(&names::restore(&name)).await?,
            Step::DeleteBinder => {
                // Without its modifiers Velero refuses it, should it get there first.
                let binder = names::binder(&name);
                velero(kinds::CONFIG_MAP).delete(&binder).await?;
                restores.delete(&binder).await?;
            }
            Step::MarkClaim(claim) => claim_marks::patch(&target, claim).await?,
            Step::RetainVolume(volume) => {
                let volumes = target.json(kinds::PERSISTENT_VOLUME, "");
                let patch = json!({"spec": {"persistentVolumeReclaimPolicy": "Retain"}});
                if let Err(error) = volumes.merge(volume, &patch).await {
                    cx.warn(restore, "VolumeRetainFailed", error.to_string())
                        .await;
                }
            }
            Step::ForgetBackup => velero(kinds::BACKUP).delete(backup).await?,
            Step::Import(stored) => Box::pin(import::create(&target, stored)).await?,
            Step::ReleaseBackup => Box::pin(import::release(&target, backup)).await?,
            Step::FailVolume(copy, patch) => copies.merge(copy, patch).await?,
            Step::CancelVolume(copy) => {
                copies
                    .merge(copy, &json!({"spec": {"cancel": true}}))
                    .await?
            }
            Step::GrowClaim {
                namespace,
                name,
                size,
            } => {
                let claims = target.json(kinds::PERSISTENT_VOLUME_CLAIM, namespace);
                let patch = json!({"spec": {"resources": {"requests": {"storage": size}}}});
                if let Err(error) = claims.merge(name, &patch).await {
                    cx.warn(restore, "VolumeResizeFailed", error.to_string())
                        .await;
                }
            }
            Step::LabelClaim {
                namespace,
                name,
                patch,
            } => {
                let claims = target.json(kinds::PERSISTENT_VOLUME_CLAIM, namespace);
                if let Err(error) = claims.merge(name, patch).await {
                    cx.warn(restore, "VolumeLabelFailed", error.to_string())
                        .await;
                }
            }
            Step::DeleteOutdated {
                kind,
                namespace,
                name,
                uid,
                orphan,
            } => {
                let objects = target.json(*kind, namespace);
                let deleted = match orphan {
                    true => objects.delete_orphaning(name, uid).await,
                    false => objects.delete_uid(name, uid).await,
                };
                if let Err(error) = deleted {
                    cx.warn(restore, "RecreationFailed", error.to_string())
                        .await;
                }
            }
            Step::DeletePod(pod) => {
                let pods = target.json(kinds::POD, &pod.namespace);
                pods.delete_uid(&pod.name, &pod.uid).await?
            }
        }
    }
    Ok(())
}
