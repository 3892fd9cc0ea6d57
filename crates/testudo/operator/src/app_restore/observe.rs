//! Reads what the decision about an AppRestore needs.

use farshore_testudo_api::app_restore::{AppRestoreSpec, Part, reason};
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::{AppRestore, names, velero};
use farshore_testudo_core::app_restore::skeleton::{WORKLOADS, may_be_outdated};
use farshore_testudo_core::app_restore::{
    Observed, Plan, ROUTES, Target, is_active, is_overdue, wants_to_start,
};
use farshore_testudo_core::kinds;
use farshore_testudo_core::readiness::Fault;
use jiff::Timestamp;
use kube::ResourceExt;
use serde_json::Value;

use super::stored::{self, Stored};
use crate::{ClusterClient, Context, Result, Velero};

pub(super) async fn observe(cx: &Context, restore: AppRestore) -> Observed {
    let mut plan = Ok(None);
    let target = target(cx, &restore, &mut plan).await.map_err(Into::into);
    Observed {
        restore,
        settings: cx.settings(),
        plan,
        target,
    }
}

async fn target(
    cx: &Context,
    restore: &AppRestore,
    plan: &mut Result<Option<Plan>, Fault>,
) -> Result<Target> {
    let (spec, status) = (&restore.spec, restore.status.clone().unwrap_or_default());
    let cluster = cx.cluster(&spec.cluster).await;
    let objects = |kind| cluster.velero::<Value>(kind);
    let name = names::restore(&restore.name_any());
    let mut target = Target {
        restore: objects(kinds::RESTORE).get(&name).await?,
        ..Target::default()
    };
    if target.restore.is_none() && wants_to_start(restore) {
        let backup = objects(kinds::BACKUP).get(&spec.backup_source).await?;
        *plan = read_plan(cx, &cluster, spec, backup).await;
        if let Ok(Some(plan)) = plan {
            let of_backup = format!(
                "{}={}",
                velero::BACKUP_NAME,
                names::label(&spec.backup_source)
            );
            target.volume_backups = objects(kinds::POD_VOLUME_BACKUP).list(&of_backup).await?;
            read_namespaces(
                &cluster,
                &plan.namespaces,
                !plan.volumes.is_empty() || spec.standby == Some(Part::Data),
                &mut target,
            )
            .await?;
            read_leftovers(cx, &cluster, plan, &mut target).await?;
            read_differences(&cluster, spec, plan, &mut target).await?;
        }
        return Ok(target);
    }
    target.volume_restores = objects(kinds::POD_VOLUME_RESTORE)
        .list(&format!("{}={name}", velero::RESTORE_NAME))
        .await?;
    if let Some(current) = &target.restore {
        // An earlier attempt had the same name.
        target.volume_restores.retain(|copy| {
            copy["metadata"]["labels"][velero::RESTORE_UID] == current["metadata"]["uid"]
        });
    }
    read_namespaces(
        &cluster,
        &status.target_namespaces,
        !status.volumes.is_empty(),
        &mut target,
    )
    .await?;
    if let (Some(Part::Resources), Some(repository), Some(source)) =
        (spec.standby, &spec.storage_repository, &spec.source_cluster)
        && target.restore.as_ref().is_some_and(may_be_outdated)
    {
        target.results = Some(stored::results(cx, repository, source, &name).await);
    }
    if status.outcome.is_none() && is_overdue(&status, &cx.settings(), cx.now()) {
        let since = status.last_progress_time.map(|at| at.0);
        target.busy = is_busy(&cluster.unwatched(), &name, since).await?;
    }
    Ok(target)
}

async fn read_plan(
    cx: &Context,
    cluster: &ClusterClient,
    spec: &AppRestoreSpec,
    known: Option<Value>,
) -> Result<Option<Plan>, Fault> {
    let source = spec
        .source_cluster
        .as_ref()
        .filter(|name| !name.is_empty())
        .unwrap_or(&spec.cluster);
    let location = known
        .as_ref()
        .and_then(|backup| backup["spec"]["storageLocation"].as_str());
    let named = spec
        .storage_repository
        .as_deref()
        .filter(|name| !name.is_empty());
    let repository = named.or_else(|| location?.strip_suffix(&format!("-{source}"))).ok_or_else(|| {
        Fault::new(reason::BACKUP_UNAVAILABLE, "the location of the backup is unknown. Set spec.storageRepository and spec.sourceCluster")
    })?;
    // The location changes at each backup sync, and would wake every restore that waits.
    let usable = cx
        .unwatched()
        .ensure_location(&cluster.unwatched(), repository, source)
        .await;
    usable.map_err(|why| Fault::new(reason::STORAGE_UNAVAILABLE, why))?;
    let stored = Stored {
        cx,
        repository: repository.into(),
        source: source.clone(),
        backup: &spec.backup_source,
    };
    stored.check().await?;
    match known {
        Some(_) => Ok(Some(Plan::of(spec, stored.contents().await?))),
        None => Ok(None),
    }
}

async fn read_namespaces(
    cluster: &ClusterClient,
    namespaces: &[String],
    claims: bool,
    target: &mut Target,
) -> Result<()> {
    for namespace in namespaces {
        target
            .pods
            .extend(cluster.json(kinds::POD, namespace).list("").await?);
        if claims {
            target.claims.extend(
                cluster
                    .json(kinds::PERSISTENT_VOLUME_CLAIM, namespace)
                    .list("")
                    .await?,
            );
        }
        for kind in WORKLOADS {
            let workloads = cluster.json(kind, namespace).list("").await?;
            target
                .workloads
                .extend(workloads.into_iter().map(|workload| (kind, workload)));
        }
    }
    Ok(())
}

/// What earlier restores may have left: trafficless pods, and the source's PersistentVolumes.
async fn read_leftovers(
    cx: &Context,
    cluster: &ClusterClient,
    plan: &Plan,
    target: &mut Target,
) -> Result<()> {
    for pod in &target.pods {
        if let Some(run) = pod["metadata"]["labels"][labels::TRAFFICLESS_RUN].as_str()
            && cx
                .hub::<AppRestore>()
                .get(run)
                .await?
                .is_none_or(|owner| owner.phase().has_ended())
        {
            target.ended_runs.insert(run.into());
        }
    }
    for volume in plan.contents.of(kinds::PERSISTENT_VOLUME) {
        let name = volume["metadata"]["name"].as_str().unwrap_or_default();
        if target
            .claims
            .iter()
            .any(|claim| claim["spec"]["volumeName"] == name)
        {
            target
                .same_name_volumes
                .extend(cluster.json(kinds::PERSISTENT_VOLUME, "").get(name).await?);
        }
    }
    Ok(())
}

/// What the target is compared with the backup by.
async fn read_differences(
    cluster: &ClusterClient,
    spec: &AppRestoreSpec,
    plan: &Plan,
    target: &mut Target,
) -> Result<()> {
    match spec.standby {
        Some(Part::Data) => {
            target.storage_classes = cluster.json(kinds::STORAGE_CLASS, "").list("").await?
        }
        Some(Part::Resources) => {
            for namespace in &plan.namespaces {
                for kind in ROUTES {
                    let restored = cluster
                        .json(kind, namespace)
                        .list(velero::BACKUP_NAME)
                        .await?;
                    target
                        .routes
                        .extend(restored.into_iter().map(|route| (kind, route)));
                }
            }
        }
        None => {}
    }
    if !plan.extensions.is_empty() {
        let apis = cluster.at("/apis").await?.unwrap_or_default();
        for (plural, group) in &plan.extensions {
            if !serves(cluster, &apis, plural, group).await? {
                target.unserved.push(format!("{plural}.{group}"));
            }
        }
    }
    Ok(())
}

/// Whether any version of a group has this resource. `apis` is the cluster's list of groups.
async fn serves(cluster: &ClusterClient, apis: &Value, plural: &str, group: &str) -> Result<bool> {
    fn named<'a>(list: &'a Value, name: &str) -> Option<&'a Value> {
        list.as_array()?.iter().find(|item| item["name"] == name)
    }
    let versions = named(&apis["groups"], group).and_then(|group| group["versions"].as_array());
    for version in versions.into_iter().flatten() {
        let path = format!(
            "/apis/{}",
            version["groupVersion"].as_str().unwrap_or(group)
        );
        let served = cluster.at(&path).await?.unwrap_or_default();
        if named(&served["resources"], plural).is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether Velero works on another Restore than this, or its node agents on a backup or the data of a snapshot.
async fn is_busy(cluster: &ClusterClient, restore: &str, since: Option<Timestamp>) -> Result<bool> {
    let mut busy = false;
    let mut look = |object: Value| {
        // This look may fall between two restores.
        let ended = object["status"]["completionTimestamp"]
            .as_str()
            .and_then(|at| at.parse().ok());
        let moved = object["kind"] == kinds::RESTORE.kind && ended > since;
        busy |= (moved || is_active(&object)) && object["metadata"]["name"] != restore;
        Ok(())
    };
    for kind in [
        kinds::RESTORE,
        kinds::POD_VOLUME_BACKUP,
        kinds::DATA_UPLOAD,
        kinds::DATA_DOWNLOAD,
    ] {
        cluster.velero::<Value>(kind).each("", &mut look).await?;
    }
    Ok(busy)
}
