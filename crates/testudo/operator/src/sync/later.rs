//! Deletes the objects from after a restored point. See [`farshore_testudo_core::sync::follow::later`].

use farshore_common::object::find;
use farshore_common::projection::Claim;
use farshore_common::{Cause, CauseKind, Seen};
use farshore_testudo_api::app_restore::reason::BACKUP_UNAVAILABLE;
use farshore_testudo_api::app_restore::{Part, RestorePhase, Volume, VolumeState};
use farshore_testudo_api::sync::Run;
use farshore_testudo_api::sync::condition::STALE_OBJECTS;
use farshore_testudo_core::app_restore::{Contents, Plan};
use farshore_testudo_core::kinds::PERSISTENT_VOLUME_CLAIM as CLAIM;
use farshore_testudo_core::readiness::Fault;
use farshore_testudo_core::sync::follow::Id;
use farshore_testudo_core::sync::follow::later::{Later, left};
use farshore_testudo_core::sync::{AnySync, Observed};
use serde_json::Value;

use crate::app_restore::stored::Stored;
use crate::restored_objects::read_record;
use crate::{ClusterClient, Context, Result};

/// Runs before the first restore to the former primary, whose quota may have no room for both its later objects and the point's.
/// Whatever fails here is tried again and reported by [`after_restore`].
pub(super) async fn before_restore(cx: &Context, seen: &Observed) {
    let (Some(run), Some(mut later)) = (&seen.sync.status.run, Later::of(&seen.sync.status)) else {
        return;
    };
    let is_to_standby = seen
        .direction()
        .is_some_and(|(_, standby)| standby == later.0.cluster);
    if !is_to_standby
        || run.target_cluster != later.0.cluster
        || run.is_of_point()
        || seen.is_locked()
        || !seen.is_about_to_restore(run)
    {
        return;
    }
    cx.confirm().await;
    let cx = &cx.unwatched();
    let (Ok(spec), Ok(next)) = (seen.restore_spec(run), contents(cx, run).await) else {
        return;
    };
    match seen.sync.part {
        Part::Resources => later.spare(&next, &[]),
        Part::Data => later.spare(&Contents::default(), &Plan::of(&spec, next).volumes),
    }
    delete_all(
        &cx.cluster(&run.target_cluster).await,
        &seen.sync.instance,
        &later,
    )
    .await;
}

/// Runs when a run's restore has succeeded. Updates the sync's status, and returns the message about what is left.
pub(super) async fn after_restore(cx: &Context, seen: &mut Observed) -> Result<Option<String>> {
    let (Some(run), Some((primary, standby))) = (seen.sync.status.run.clone(), seen.direction())
    else {
        return Ok(None);
    };
    let is_restored = run.backup_name.is_none()
        || (seen.restore.as_ref()).is_some_and(|it| it.phase() == RestorePhase::Succeeded);
    let is_point = seen.points.wants(&run);
    let mut later = match Later::of(&seen.sync.status) {
        _ if !is_restored || run.target_cluster != standby => return Ok(None),
        _ if is_point => Later::new(&seen.sync.status, primary, &run, &seen.sync.status.volumes),
        _ if run.is_of_point() => return Ok(None),
        // The restore was rolled back or undone.
        Some(later) if later.0.cluster == primary => {
            return record(cx, &mut seen.sync, None).await.map(|()| None);
        }
        Some(later) if !seen.is_locked() => later,
        _ => return Ok(None),
    };
    cx.confirm().await;
    let cx = &cx.unwatched();
    if let Err(why) = compare(cx, seen, &run, &mut later).await {
        return Ok(Some(format!(
            "Cannot find the objects from after the restored point: {why}."
        )));
    }
    // Before any deletion: what has left the standby also leaves the sync's other records.
    let has_objects = !later.objects().is_empty();
    record(cx, &mut seen.sync, has_objects.then_some(&later)).await?;
    let cluster = cx.cluster(&run.target_cluster).await;
    let refused = delete_all(&cluster, &seen.sync.instance, &later).await;
    if !is_point && refused.is_empty() {
        record(cx, &mut seen.sync, None).await?;
    }
    // The AppRestore has named them before they were deleted.
    if let Some(status) = seen.restore.as_mut().and_then(|it| it.status.as_mut()) {
        status.differences.remove(STALE_OBJECTS);
    }
    Ok(left(&run.target_cluster, &cluster.namespace, &refused))
}

/// Runs when the backup of an undo point is complete. It alone has what was created since the last sync, which the reprotect
/// must delete too. Updates the sync's status and points.
pub(super) async fn after_undo_backup(cx: &Context, seen: &mut Observed) -> Result<()> {
    let Some(run) = seen.undo_backup() else {
        return Ok(());
    };
    cx.confirm().await;
    let cx = &cx.unwatched();
    let point = seen.sync.status.last_success.as_ref().unwrap_or(run);
    let mut later = Later::new(&seen.sync.status, &run.source_cluster, point, &[]);
    let volumes = compare_undo(cx, seen, run, point, &mut later).await;
    if volumes.is_ok() && !later.objects().is_empty() {
        record(cx, &mut seen.sync, Some(&later)).await?;
    }
    seen.points.undo_volumes = Some(volumes);
    Ok(())
}

async fn compare_undo(
    cx: &Context,
    seen: &Observed,
    undo: &Run,
    point: &Run,
    later: &mut Later,
) -> Result<Vec<Volume>, Fault> {
    let (spec, present) = (seen.restore_spec(undo)?, contents(cx, undo).await?);
    if seen.sync.part == Part::Resources {
        later.add_undo_objects(&spec, &present);
        later.spare(&contents(cx, point).await?, &[]);
        return Ok(Vec::new());
    }
    let volumes = Plan::of(&spec, present).volumes;
    later.add_claims(volumes.iter().filter(|it| it.state == VolumeState::Pending));
    later.spare(&Contents::default(), &seen.sync.status.volumes);
    Ok(volumes)
}

async fn compare(cx: &Context, seen: &Observed, run: &Run, later: &mut Later) -> Result<(), Cause> {
    let Some(restore) = &seen.restore else {
        return Ok(());
    };
    if seen.sync.part == Part::Data {
        let status = restore.status.clone().unwrap_or_default();
        later.spare(&Contents::default(), &status.volumes);
        return Ok(());
    }
    if run.is_of_point() {
        let last = seen.sync.status.last_success.as_ref().unwrap_or(run);
        let latest = match contents(cx, last).await {
            Err(fault) if fault.reason != BACKUP_UNAVAILABLE => return Err(fault.cause),
            read => read.unwrap_or_default(),
        };
        later.add(
            read_record(cx, seen.sync.name()).await?,
            &restore.spec,
            &latest,
        );
    }
    let restored = contents(cx, run).await.map_err(|fault| fault.cause)?;
    later.spare(&restored, &[]);
    Ok(())
}

async fn contents(cx: &Context, run: &Run) -> Result<Contents, Fault> {
    Stored::of_run(cx, run).contents().await
}

/// Returns the objects that stay, each with the cause.
async fn delete_all(cluster: &ClusterClient, instance: &str, later: &Later) -> Vec<(Id, Cause)> {
    let mut refused = Vec::new();
    for (id, manifest) in later.objects() {
        if let Err(why) = delete(cluster, instance, later, &id, &manifest).await {
            let is_down = why.kind == CauseKind::Unreachable;
            refused.push((id, why));
            if is_down {
                break;
            }
        }
    }
    refused
}

async fn delete(
    cluster: &ClusterClient,
    instance: &str,
    later: &Later,
    id: &Id,
    manifest: &Value,
) -> Result<(), Cause> {
    let objects = cluster.of_resource(id.plural(), manifest);
    // The credential may only list PVCs.
    let live = if id.resource == CLAIM.plural {
        let all = cluster.view::<Claim>(CLAIM, &id.namespace).list("").await?;
        find(&all, &id.namespace, &id.name)
            .map_or(Seen::Absent, |it| Seen::Present(it.metadata.clone()))
    } else {
        objects.look_metadata(&id.name).await
    };
    if let Some(uid) = later.judge(instance, id, live)? {
        objects.delete_uid(&id.name, &uid).await?;
    }
    Ok(())
}

async fn record(cx: &Context, sync: &mut AnySync, later: Option<&Later>) -> Result<()> {
    super::store(cx, sync, |status| {
        status.later_objects = later.map(|it| it.0.clone())
    })
    .await
}
