//! Reads what the decision about an AppRestore needs.

use std::time::Duration;

use farshore_common::object::{find, items, label, name as name_of, phase, text};
use farshore_common::projection::{Claim, Pod};
use farshore_common::storage::Volume;
use farshore_common::text::given;
use farshore_common::{CauseKind, Seen};
use farshore_runtime::needs::is_openshift;
use farshore_testudo_api::app_restore::{AppRestoreSpec, Part, reason};
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::{
    AppRestore, Cluster, DataSync, DisasterConfig, DisasterInstance, names, velero,
};
use farshore_testudo_core::app_restore::skeleton::{WORKLOADS, is_basic};
use farshore_testudo_core::app_restore::{
    Observed, Plan, ROUTES, Record, Target, awaits_own_pod, binder, binding, clones, controllers,
    has_errors, has_warnings, is_active, is_overdue, namespaces, placement, queue, recreate,
    vm_routes, wants_to_start,
};
use farshore_testudo_core::other_engines::vm_kind;
use farshore_testudo_core::readiness::Fault;
use farshore_testudo_core::sync::last;
use farshore_testudo_core::{kinds, location};
use jiff::Timestamp;
use kube::ResourceExt;
use serde_json::{Value, json};

use super::import;
use super::stored::{self, Stored};
use crate::{ClusterClient, Context, Result, Velero, application, restored_objects, served};

/// The first Velero that can cancel the copy of a volume.
const CANCELS_SINCE: [u32; 3] = [1, 17, 0];

pub(super) async fn observe(cx: &Context, mut restore: AppRestore) -> Observed {
    let cluster = cx.cluster(&restore.spec.cluster).await;
    let (mut plan, mut record) = (Ok(None), None);
    // Velero gets the name of the backup instead.
    let mut schedule = restore.spec.template.schedule_name.take();
    // The checks of a standby rely on its own backup and rules.
    if restore.spec.standby.is_some() {
        (schedule, restore.spec.template.resource_modifier) = (None, None);
    }
    let read = async {
        if let Some(schedule) = given(&schedule)
            && given(&restore.spec.template.backup_name).is_none()
        {
            match backup_of_schedule(cx, &cluster, &restore, schedule).await? {
                Some(backup) => restore.spec.backup_source = backup,
                None if wants_to_start(&restore) => {
                    let why = format!("Velero has no completed backup of Schedule {schedule}");
                    plan = Err(Fault::new(reason::BACKUP_SYNC_TIMEOUT, why));
                }
                None => {}
            }
        }
        Box::pin(target(cx, &cluster, &restore, &mut plan, &mut record)).await
    };
    let target = read.await.map_err(Into::into);
    // Only the backup shows how it was taken: a repair or a drill can restore any.
    if let Ok(Some(plan)) = &plan {
        last::adapt_restore(&mut restore.spec, plan);
        clones::adapt(&mut restore.spec, plan);
    }
    Observed {
        restore,
        settings: cx.settings(),
        plan,
        target,
        velero_namespace: cluster.namespace,
        record,
    }
}

/// The backup that Velero already restores, else the newest completed one of a Schedule.
async fn backup_of_schedule(
    cx: &Context,
    cluster: &ClusterClient,
    restore: &AppRestore,
    schedule: &str,
) -> Result<Option<String>> {
    let objects = |kind| cluster.velero::<Value>(kind);
    let name = names::restore(&restore.name_any());
    if let Some(begun) = objects(kinds::RESTORE).get(&name).await? {
        return Ok(Some(text(&begun["spec"]["backupName"]).into()));
    }
    if let Some((repository, source)) = place(&restore.spec, None) {
        // Velero needs it to find the backups of another cluster. If it is not usable, the plan or the timeout reports that.
        _ = (cx.unwatched())
            .ensure_location(&cluster.unwatched(), repository, source)
            .await;
    }
    let of_schedule = format!("velero.io/schedule-name={}", names::label(schedule));
    let backups = objects(kinds::BACKUP).list(&of_schedule).await?;
    let completed = backups.iter().filter(|b| phase(b) == velero::COMPLETED);
    let newest = completed.max_by_key(|b| text(&b["status"]["startTimestamp"]));
    Ok(newest.map(|backup| name_of(backup).into()))
}

async fn target(
    cx: &Context,
    cluster: &ClusterClient,
    restore: &AppRestore,
    plan: &mut Result<Option<Plan>, Fault>,
    record: &mut Option<Record>,
) -> Result<Target> {
    let (spec, status) = (&restore.spec, restore.status.clone().unwrap_or_default());
    let objects = |kind| cluster.velero::<Value>(kind);
    let name = names::restore(&restore.name_any());
    let mut target = Target {
        restore: objects(kinds::RESTORE).get(&name).await?,
        backup: objects(kinds::BACKUP).get(&spec.backup_source).await?,
        ..Target::default()
    };
    if spec.standby != Some(Part::Resources)
        && (target.restore.is_none() || status.outcome.is_some())
    {
        target.binder = objects(kinds::RESTORE)
            .get(&names::binder(&restore.name_any()))
            .await?;
    }
    if target.restore.is_none() && wants_to_start(restore) {
        if plan.is_ok() {
            *plan = read_plan(cx, cluster, spec, &mut target).await;
        }
        if let Ok(Some(plan)) = plan {
            target.volume_backups = import::volume_backups(cluster, &spec.backup_source).await?;
            read_namespaces(
                cluster,
                &plan.namespaces,
                !plan.volumes.is_empty()
                    || spec.standby.is_some()
                    || !recreate::objects(&status).is_empty(),
                &mut target,
            )
            .await?;
            if namespaces::needs_all(&spec.template, plan, &target) {
                target.all_namespaces = cluster.json(kinds::NAMESPACE, "").list("").await?;
            }
            if !plan.contents.serving_certificates.is_empty() {
                target.is_openshift = is_openshift(cluster).await?;
            }
            read_workloads(cluster, &plan.namespaces, &mut target).await?;
            if spec.standby.is_some() {
                application::add_further(cx, cluster, restore, &plan.namespaces, &mut target)
                    .await?;
            }
            if spec.standby.is_none() {
                let sites = crate::sites::read(cx).await?;
                target.helper_image = sites.helper_image(&spec.cluster).map(Into::into);
            }
            if spec.standby == Some(Part::Data) {
                *record = read_sync(&cx.unwatched(), restore).await?;
                target.labels_follow = record.is_some();
            }
            if spec.standby == Some(Part::Resources) {
                Box::pin(read_controllers(cx, cluster, spec, plan, &mut target)).await;
                Box::pin(read_vm_routes(cluster, spec, plan, &mut target)).await?;
                if let Some(sync) = restore.labels().get(labels::OWNER_NAME) {
                    let record = restored_objects::read_record(&cx.unwatched(), sync).await?;
                    target.linked = record.linked();
                }
            }
            for (kind, namespace, name) in recreate::objects(&status) {
                match cluster.json(kind, namespace).look_metadata(name).await {
                    Seen::Present(it) => target.outdated.push((kind, json!({"metadata": it}))),
                    Seen::Unknown(why) if why.kind != CauseKind::Forbidden => {
                        return Err(why.into());
                    }
                    // What the credential may not read stays, and is reported after the restore.
                    Seen::Unknown(_) | Seen::Absent => {}
                }
            }
            read_record(cx, restore, &mut target).await?;
            read_leftovers(cx, &mut target).await?;
            read_volumes(cluster, spec, plan, &mut target).await?;
            read_differences(cluster, spec, plan, &mut target).await?;
            Box::pin(read_binder(cx, cluster, restore, plan, &mut target)).await?;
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
        if target
            .backup
            .as_ref()
            .is_some_and(|it| it["spec"]["snapshotMoveData"] == true)
        {
            let own = format!(
                "{}={}",
                velero::RESTORE_UID,
                text(&current["metadata"]["uid"])
            );
            target.downloads =
                crate::copies::of_data_mover(cluster, kinds::DATA_DOWNLOAD, &own).await;
        }
    }
    read_namespaces(
        cluster,
        &status.target_namespaces,
        !status.volumes.is_empty() || (spec.standby.is_some() && status.outcome.is_some()),
        &mut target,
    )
    .await?;
    if !awaits_own_pod(restore, &target.pods) {
        let namespaces = &status.target_namespaces;
        read_workloads(cluster, namespaces, &mut target).await?;
        if !status.replicas.keys().all(|key| is_basic(key)) {
            application::add_further(cx, cluster, restore, namespaces, &mut target).await?;
        }
    }
    if status.outcome.is_none() {
        read_results(cx, spec, &name, &mut target).await;
        read_record(cx, restore, &mut target).await?;
    }
    if !target.volume_restores.is_empty() {
        let registered = cx.unwatched().hub::<Cluster>().get(&spec.cluster).await?;
        let version = registered.and_then(|c| location::version(&c.status?.velero_version?));
        target.lacks_cancel = version.is_some_and(|version| version < CANCELS_SINCE);
    }
    if let Some(own) = target.restore.as_ref().filter(|r| is_active(r))
        && queue::may_yield(restore, cx.now())
        && !has_priority(&cx.unwatched(), restore).await?
    {
        let all = cluster.unwatched().velero::<Value>(kinds::RESTORE);
        let waits = |other| queue::waits_behind(&other, own).then_some(());
        target.waiting = all.filter_map("", waits).await?.len();
    }
    if status.outcome.is_none() && is_overdue(&status, &cx.settings(), cx.now()) {
        let since = status.last_progress_time.map(|at| at.0);
        target.busy = is_busy(&cluster.unwatched(), &name, since).await?;
    }
    Ok(target)
}

/// What cannot be read fails no restore: automation is then held, and owners are linked by a later one.
async fn read_controllers(
    cx: &Context,
    cluster: &ClusterClient,
    spec: &AppRestoreSpec,
    plan: &Plan,
    target: &mut Target,
) {
    target.table = served::table(cx).await;
    if !controllers::needs_kinds(spec, &plan.contents, &target.table) {
        return;
    }
    let mut kinds = served::kinds(cx, cluster, Duration::ZERO).await;
    if kinds.is_err() {
        // Else a kind would be held that no failover may release.
        kinds = served::kinds(cx, cluster, served::USUAL_AGE).await;
    }
    let Ok(kinds) = kinds else {
        return;
    };
    for (resource, namespace) in
        controllers::owners_to_read(spec, &plan.contents, &target.table, &kinds)
    {
        let owners = cluster.of_kind(&resource, &namespace);
        let metadata = |it: Value| Some(json!({"metadata": it["metadata"]}));
        if let Ok(found) = owners.filter_map("", metadata).await {
            target
                .owners
                .entry(resource.name())
                .or_default()
                .extend(found);
        }
    }
    target.served = Some(kinds);
}

/// Without these, a restore would overwrite what Site Recovery has on the target.
async fn read_vm_routes(
    cluster: &ClusterClient,
    spec: &AppRestoreSpec,
    plan: &Plan,
    target: &mut Target,
) -> Result<()> {
    let kind = target.served.as_deref().and_then(vm_kind).cloned();
    if let Some(kind) = kind {
        for namespace in &plan.namespaces {
            let vms = cluster.of_kind(&kind, namespace);
            target.vms.extend(vms.list_if_served("").await?);
        }
    }
    for (kind, namespace) in vm_routes::to_read(spec, &plan.contents, target) {
        match cluster.of_kind(&kind, &namespace).look_if_served("").await {
            Seen::Present(found) => target
                .vm_routes
                .entry(kind.name())
                .or_default()
                .extend(found),
            Seen::Unknown(why) if why.kind != CauseKind::Forbidden => return Err(why.into()),
            // What cannot be checked is left out, so that the syncs go on.
            Seen::Unknown(_) => {
                target.vm_routes_forbidden.insert(kind.name());
            }
            Seen::Absent => {}
        }
    }
    Ok(())
}

async fn read_record(cx: &Context, restore: &AppRestore, target: &mut Target) -> Result<()> {
    if restore.spec.standby == Some(Part::Resources)
        && recreate::needs_record(target)
        && let Some(sync) = restore.labels().get(labels::OWNER_NAME)
    {
        let record = restored_objects::read_record(&cx.unwatched(), sync).await?;
        target.copied = record.copied();
    }
    Ok(())
}

/// The record of the restore's DataSync.
async fn read_sync(cx: &Context, restore: &AppRestore) -> Result<Option<Record>> {
    let mut owners = restore.owner_references().iter();
    let Some(owner) = owners.find(|it| it.kind == kinds::sync(Part::Data).kind) else {
        return Ok(None);
    };
    let Some(sync) = cx.hub::<DataSync>().get(&owner.name).await? else {
        return Ok(None);
    };
    let instances = cx.hub::<DisasterInstance>();
    let Some(instance) = instances.get(&sync.spec.instance).await? else {
        return Ok(None);
    };
    let config = cx
        .hub::<DisasterConfig>()
        .get(&instance.spec.config)
        .await?;
    let record = Record::new(&sync, &instance, config.as_ref(), &restore.spec.cluster);
    Ok(Some(record))
}

/// Whether this is the restore of a DataSync whose instance has priority.
async fn has_priority(cx: &Context, restore: &AppRestore) -> Result<bool> {
    let Some(owner) = restore.labels().get(labels::OWNER_NAME) else {
        return Ok(false);
    };
    let Some(sync) = cx.hub::<DataSync>().get(owner).await? else {
        return Ok(false);
    };
    let instance = cx.hub().get(&sync.spec.instance).await?;
    Ok(instance.as_ref().is_some_and(queue::has_priority))
}

/// The StorageRepository that holds the backup, and the cluster on which it was taken. `known` is its Backup on the target.
fn place<'a>(spec: &'a AppRestoreSpec, known: Option<&'a Value>) -> Option<(&'a str, &'a str)> {
    let source = given(&spec.source_cluster).unwrap_or(&spec.cluster);
    let of_location =
        || text(&known?["spec"]["storageLocation"]).strip_suffix(&format!("-{source}"));
    Some((
        given(&spec.storage_repository).or_else(of_location)?,
        source,
    ))
}

/// What Velero has stored about a Restore with errors, or with warnings about a standby's objects.
async fn read_results(cx: &Context, spec: &AppRestoreSpec, name: &str, target: &mut Target) {
    let place = place(spec, target.backup.as_ref());
    let (Some(restore), Some((repository, source))) = (&target.restore, place) else {
        return;
    };
    let warned = spec.standby == Some(Part::Resources) && has_warnings(restore);
    if warned && restore["spec"]["existingResourcePolicy"] == "update" {
        target.results = Some(stored::results(cx, repository, source, name).await);
    }
    if warned || has_errors(restore) {
        target.messages = Some(messages(cx, repository, source, name).await);
    }
}

async fn messages(cx: &Context, repository: &str, source: &str, restore: &str) -> Seen<Value> {
    let key = format!("{source}/restores/{restore}/restore-{restore}-results.gz");
    stored::json(cx, repository, &key).await
}

/// Why the binder makes no progress, if it makes none.
async fn read_binder(
    cx: &Context,
    cluster: &ClusterClient,
    restore: &AppRestore,
    plan: &Plan,
    target: &mut Target,
) -> Result<()> {
    let (Some(own), Some(status)) = (&target.binder, &restore.status) else {
        return Ok(());
    };
    if has_errors(own)
        && binder::has_left_unbound(&restore.spec, plan, target)
        && let Some((repository, source)) = place(&restore.spec, target.backup.as_ref())
    {
        target.messages = Some(messages(cx, repository, source, name_of(own)).await);
    }
    if is_overdue(status, &cx.settings(), cx.now()) {
        let since = status.last_progress_time.as_ref().map(|at| at.0);
        target.busy = is_busy(&cluster.unwatched(), name_of(own), since).await?;
    }
    Ok(())
}

async fn read_plan(
    cx: &Context,
    cluster: &ClusterClient,
    spec: &AppRestoreSpec,
    target: &mut Target,
) -> Result<Option<Plan>, Fault> {
    let (repository, source) = place(spec, target.backup.as_ref()).ok_or_else(|| {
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
        source: source.into(),
        backup: &spec.backup_source,
    };
    let import = target.stored.insert(stored.import().await?);
    match target.backup {
        Some(_) => clones::plan(spec, stored.contents_of(import).await?).map(Some),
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
        let found = cluster.json(kinds::NAMESPACE, "").get(namespace).await?;
        target.namespaces.extend(found);
        target
            .pods
            .extend(cluster.view::<Pod>(kinds::POD, namespace).list("").await?);
        if claims {
            target.claims.extend(
                cluster
                    .view::<Claim>(kinds::PERSISTENT_VOLUME_CLAIM, namespace)
                    .list("")
                    .await?,
            );
        }
    }
    Ok(())
}

async fn read_workloads(
    cluster: &ClusterClient,
    namespaces: &[String],
    target: &mut Target,
) -> Result<()> {
    for namespace in namespaces {
        for kind in WORKLOADS {
            let workloads = cluster.json(kind, namespace).list("").await?;
            target
                .workloads
                .extend(workloads.into_iter().map(|workload| (kind, workload)));
        }
    }
    Ok(())
}

/// Which trafficless pods earlier restores have left.
async fn read_leftovers(cx: &Context, target: &mut Target) -> Result<()> {
    for pod in &target.pods {
        let run = label(pod, labels::TRAFFICLESS_RUN);
        if !run.is_empty()
            && cx
                .hub::<AppRestore>()
                .get(run)
                .await?
                .is_none_or(|owner| owner.phase().has_ended())
        {
            target.ended_runs.insert(run.into());
        }
    }
    Ok(())
}

/// What decides which volume each PVC gets, and where.
async fn read_volumes(
    cluster: &ClusterClient,
    spec: &AppRestoreSpec,
    plan: &Plan,
    target: &mut Target,
) -> Result<()> {
    let volumes = cluster.view::<Volume>(kinds::PERSISTENT_VOLUME, "");
    let is_data = spec.standby == Some(Part::Data);
    let lists_all = binding::needs_all_volumes(spec, plan, target);
    if is_data || lists_all {
        target.storage_classes = cluster.json(kinds::STORAGE_CLASS, "").list("").await?;
    }
    if lists_all {
        target.volumes = volumes.list("").await?;
    }
    let mut wanted = binding::volumes_to_read(spec, plan, target);
    let placed = placement::volumes_to_read(spec, plan, target);
    if is_data && !placed.is_empty() {
        target.nodes = cluster.view(kinds::NODE, "").list("").await?;
        wanted.extend(placed);
    }
    for name in wanted {
        if find(&target.volumes, "", &name).is_none() {
            target.volumes.extend(volumes.get(&name).await?);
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
    if spec.standby == Some(Part::Resources) {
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
    let found = items(&apis["groups"]).find(|it| it["name"] == group);
    for version in items(&found.unwrap_or(&Value::Null)["versions"]) {
        let version = version["groupVersion"].as_str().unwrap_or(group);
        if farshore_runtime::needs::has_resource(cluster, version, plural).await? {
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
