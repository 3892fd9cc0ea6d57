//! The reconciler of AppBackups.

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_common::object::name as name_of;
use farshore_common::projection::Pod;
use farshore_common::{Problem, Seen, text, words};
use farshore_testudo_api::app_backup::AppBackupPhase;
use farshore_testudo_api::meta::annotations::FORCE_DELETE;
use farshore_testudo_api::meta::finalizers;
use farshore_testudo_api::{AppBackup, BackupRestoreStatistics, Cluster, names, velero};
use farshore_testudo_core::app_backup::{
    self, Backup, Observed, Step, deletion, manifests, volumes,
};
use farshore_testudo_core::kinds;
use farshore_testudo_core::readiness::cluster_ref;
use jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use serde_json::Value;

use crate::app_restore::stored;
use crate::{ClusterClient, Context, ReconcileError, Requeue, Result, Velero, copies, in_use};

/// How long a deleted AppBackup waits to clean up. A lost cluster must not hold it for ever.
const DELETION_LIMIT: SignedDuration = SignedDuration::from_mins(10);
/// Time between looks meanwhile.
const DELETION_POLL: Duration = Duration::from_secs(5);

pub(crate) async fn reconcile(cx: &Context, mut app: AppBackup) -> Result<Requeue> {
    if let Some(deleted) = app.metadata.deletion_timestamp.clone() {
        return finalize(&cx.unwatched(), app, deleted.0 + DELETION_LIMIT).await;
    }
    cx.add_finalizer(&mut app, finalizers::COMMON).await?;
    if app.status.is_none() {
        cx.hub::<BackupRestoreStatistics>()
            .create(&manifests::statistics(&app))
            .await?;
    }
    let remote = cx.cluster(&app.spec.cluster).await;
    let mut seen = Box::pin(observe(cx, &remote, app)).await?;
    let mut decision = app_backup::decide(&seen, cx.now());
    if decision.asks_for_backlog && seen.backups.present().is_some() {
        seen.backlog = copies::backlog(&remote).await;
        decision = app_backup::decide(&seen, cx.now());
    }
    if decision.asks_for_queue {
        let all = remote.unwatched().velero::<Backup>(kinds::BACKUP);
        let queued = |backup: Backup| backup.waits_behind(&seen.app).then_some(());
        let others = all.look_some("", queued).await;
        seen.others_wait = others.present().is_some_and(|all| !all.is_empty());
        decision = app_backup::decide(&seen, cx.now());
    }
    if decision.asks_for_pods && seen.backups.present().is_some() {
        seen.pods = pods(&remote, &seen.app).await.ok();
        decision = app_backup::decide(&seen, cx.now());
    }
    cx.write_status(&mut seen.app, &decision.status).await?;
    cx.publish(&seen.app, &decision.notes).await;
    // An old backup that cannot be removed does not hold up a new one.
    let mut outcome = Ok(decision.requeue.into());
    for step in &decision.steps {
        if let Err(error) = act(&remote.unwatched(), step).await {
            cx.warn(&seen.app, "ReconcileError", error.to_string())
                .await;
            outcome = Err(error);
        }
    }
    outcome
}

fn may_have_schedule(app: &AppBackup) -> bool {
    app_backup::is_scheduled(app)
        || app
            .status
            .as_ref()
            .is_some_and(|s| s.schedule_status.is_some())
}

async fn observe(cx: &Context, remote: &ClusterClient, mut app: AppBackup) -> Result<Observed> {
    if app.spec.template.default_volumes_to_restic.take() == Some(true) {
        app.spec.template.default_volumes_to_fs_backup = Some(true);
    }
    let backups = remote
        .velero(kinds::BACKUP)
        .look_all(&manifests::selector(&app, &remote.name))
        .await;
    let policy = cx.named(app_backup::policy_of(&app)).await?;
    let schedule = if may_have_schedule(&app) {
        remote
            .velero(kinds::SCHEDULE)
            .look(&names::schedule(&app.name_any()))
            .await
    } else {
        Seen::Absent
    };
    let cluster = cx.hub::<Cluster>().get(&remote.name).await?;
    let obstacle = if !cluster.is_some_and(|cluster| cluster.is_ready()) {
        let problem = Problem::new(
            "Cannot back up",
            format!("Cluster {} is not Ready", remote.name),
        );
        let command = cluster_ref(&remote.name).describe_command();
        Some(problem.run(command).to_string().into())
    } else if backups.present().is_some() && app_backup::needs_location(&app) {
        cx.ensure_location(remote, app_backup::repository_of(&app), &remote.name)
            .await
            .err()
    } else {
        None
    };
    let mut seen = Observed {
        app,
        backlog: None,
        policy,
        backups,
        schedule,
        obstacle,
        settings: cx.settings(),
        velero_namespace: remote.namespace.clone(),
        volumes: Vec::new(),
        uploads: Vec::new(),
        results: BTreeMap::new(),
        others_wait: false,
        pods: None,
    };
    read_details(cx, remote, &mut seen).await?;
    Ok(seen)
}

/// Reads the volumes of the Backups that run or have just failed, and the errors of the latter.
async fn read_details(cx: &Context, remote: &ClusterClient, seen: &mut Observed) -> Result<()> {
    let (mut volumes, mut results) = (Vec::new(), BTreeMap::new());
    for backup in seen.backups.present().into_iter().flatten() {
        let (name, phase) = (backup.name(), backup.status.phase());
        let just_failed =
            velero::has_ended(phase) && phase != velero::COMPLETED && seen.was_running(name);
        if phase == "InProgress" || just_failed {
            volumes.extend(volumes_of(remote, name).await?);
        }
        if backup.spec.snapshot_move_data == Some(true) && !velero::has_ended(phase) {
            let own = format!("{}={}", velero::BACKUP_NAME, names::label(name));
            seen.uploads
                .extend(crate::copies::of_data_mover(remote, kinds::DATA_UPLOAD, &own).await);
        }
        if just_failed && backup.status.errors > Some(0) {
            let key = format!("{}/backups/{name}/{name}-results.gz", remote.name);
            let repository = app_backup::repository_of(&seen.app);
            results.insert(name.into(), stored::json(cx, repository, &key).await);
        }
    }
    (seen.volumes, seen.results) = (volumes, results);
    Ok(())
}

pub(crate) async fn volumes_of(remote: &ClusterClient, backup: &str) -> Result<Vec<Value>> {
    let of_backup = format!("{}={}", velero::BACKUP_NAME, names::label(backup));
    let all = remote.velero(kinds::POD_VOLUME_BACKUP);
    all.wake_on(&["/status/phase"]).list(&of_backup).await
}

/// At least the pods in the namespaces of an AppBackup.
async fn pods(remote: &ClusterClient, app: &AppBackup) -> Result<Vec<Pod>> {
    let namespaces = &app.spec.template.included_namespaces;
    if !namespaces.iter().all(|name| text::is_name(name)) {
        return remote.view::<Pod>(kinds::POD, "").list("").await;
    }
    let mut all = Vec::new();
    for namespace in namespaces {
        all.extend(remote.view::<Pod>(kinds::POD, namespace).list("").await?);
    }
    Ok(all)
}

pub(crate) async fn act(remote: &ClusterClient, step: &Step) -> Result<()> {
    let objects = |kind| remote.velero::<Value>(kind);
    match step {
        Step::Create(backup) => objects(kinds::BACKUP).create(backup).await.map(drop),
        Step::Withdraw(name, version) => {
            objects(kinds::BACKUP)
                .delete_exactly(name, None, version.clone())
                .await
        }
        Step::PatchVolume(name, patch) => {
            objects(kinds::POD_VOLUME_BACKUP).merge(name, patch).await
        }
        Step::Schedule(schedule) => objects(kinds::SCHEDULE).ensure(schedule).await,
        Step::Unschedule(name) => objects(kinds::SCHEDULE).delete(name).await,
        Step::CancelVolumes(backup) => {
            for copy in volumes_of(remote, backup).await? {
                if let Some(patch) = volumes::stop(&copy) {
                    objects(kinds::POD_VOLUME_BACKUP)
                        .merge(name_of(&copy), &patch)
                        .await?;
                }
            }
            Ok(())
        }
        Step::Delete(request) => {
            let requests = objects(kinds::DELETE_BACKUP_REQUEST);
            let Some(live) = requests.get(name_of(request)).await? else {
                return requests.create(request).await.map(drop);
            };
            let Some(why) = live["status"]["errors"][0].as_str() else {
                return Ok(());
            };
            requests.delete(name_of(request)).await?;
            Err(ReconcileError::new(format!(
                "Velero did not delete Backup {}: {why}. Retrying",
                name_of(request)
            )))
        }
    }
}

async fn finalize(cx: &Context, mut app: AppBackup, deadline: Timestamp) -> Result<Requeue> {
    let mut status = app.status.clone().unwrap_or_default();
    let mut left = Vec::new();
    let is_overdue = cx.now() >= deadline - DELETION_LIMIT / 2;
    if !in_use::is_forced(&app.metadata) {
        for name in &status.clusters {
            let cleared = clear(&cx.cluster(name).await, &app, is_overdue).await;
            if !cleared
                .inspect_err(|error| tracing::warn!(%error, "backups are not deleted yet"))
                .unwrap_or(false)
            {
                left.push(name.clone());
            }
        }
    }
    let clusters = words::list(&left);
    if !left.is_empty() && cx.now() < deadline {
        status.status = Some(AppBackupPhase::Deleting);
        status.message = Some(format!(
            "Cleaning up on {clusters} (timeout {} min). To skip that, annotate this AppBackup with {FORCE_DELETE}=true.",
            DELETION_LIMIT.as_mins()
        ));
        cx.write_status(&mut app, &status).await?;
        return Ok(Requeue::After(DELETION_POLL));
    }
    if !left.is_empty() {
        let message = format!(
            "Cannot clean up on cluster {clusters}. Delete any Schedule of this AppBackup there, and the backups that you do not need. List them on that cluster. Run: {}",
            manifests::list_command(&[app.name_any()])
        );
        cx.warn(&app, "CleanupIncomplete", message).await;
    }
    cx.remove_finalizer(&mut app, finalizers::COMMON).await?;
    Ok(Requeue::Change)
}

/// Removes what goes with an AppBackup on a cluster. Returns whether that is gone.
async fn clear(remote: &ClusterClient, app: &AppBackup, is_overdue: bool) -> Result<bool> {
    let mut backups = remote
        .velero::<Backup>(kinds::BACKUP)
        .list(&deletion::selector(app, &remote.name))
        .await?;
    backups.retain(|backup| deletion::is_removed(app, backup));
    // A Schedule that owns its Backups would take the objects with it and leave their data.
    let owns = app.spec.use_owner_references_in_backup == Some(true) && !backups.is_empty();
    if may_have_schedule(app) && !owns {
        act(remote, &Step::Unschedule(names::schedule(&app.name_any()))).await?;
    }
    for backup in &backups {
        act(remote, &backup.removal()).await?;
        if is_overdue && backup.status.phase() == "InProgress" {
            for copy in volumes_of(remote, backup.name()).await? {
                if let Some(step) = app_backup::abandon(&copy) {
                    act(remote, &step).await?;
                }
            }
        }
    }
    Ok(backups.is_empty())
}
