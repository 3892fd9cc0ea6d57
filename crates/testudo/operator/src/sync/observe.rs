//! Reads what the decision about a sync needs.

use farshore_common::Problem;
use farshore_common::object::name;
use farshore_common::projection::{Claim, Pod};
use farshore_common::storage::Volume;
use farshore_testudo_api::app_restore::Part;
use farshore_testudo_api::app_restore::reason::{CLUSTER_UNREACHABLE, STORAGE_UNAVAILABLE};
use farshore_testudo_api::instance::StandbyLock;
use farshore_testudo_api::sync::{Cause, DataSync, reason};
use farshore_testudo_api::{
    AppRestore, Cluster, DisasterConfig, DisasterInstance, DisasterOperation, StorageRepository,
};
use farshore_testudo_core::app_restore::skeleton::WORKLOADS;
use farshore_testudo_core::modifiers::ClassKind;
use farshore_testudo_core::readiness::Fault;
use farshore_testudo_core::sites::missing::Storage;
use farshore_testudo_core::sites::{Mapping, Sites};
use farshore_testudo_core::sync::first_backup::{Destination, PASSWORD_SECRET, Password};
use farshore_testudo_core::sync::points::{Points, next_point};
use farshore_testudo_core::sync::unchanged::Failover;
use farshore_testudo_core::sync::{AnySync, Inventory, Observed};
use farshore_testudo_core::{kinds, queue};
use serde_json::Value;

use super::snapshots;
use crate::{Context, Result, Velero, sites};

pub(super) async fn observe(cx: &Context, sync: AnySync) -> Result<Observed> {
    let instance = cx.hub::<DisasterInstance>().get(&sync.instance).await?;
    let spec = instance.as_ref().map(|it| &it.spec);
    let copies_unmounted = spec.is_some_and(|it| it.copies_unmounted_volumes());
    let runs_restore_hooks = spec.is_some_and(|it| it.run_restore_hooks != Some(false));
    let chosen = spec.and_then(|it| it.sync_from_snapshots);
    let holder = lock_holder(cx, instance.as_ref()).await?;
    let points = instance
        .as_ref()
        .map(|it| Points::of(sync.part, it, holder.as_ref()));
    let mut observed = Observed {
        points: points.unwrap_or_default(),
        sync,
        progress: None,
        last_sync: holder.as_ref().and_then(queue::last_sync_trigger),
        failover: Failover {
            final_sync: holder.as_ref().and_then(queue::final_sync_trigger),
            is_unchanged: false,
        },
        settings: cx.settings(),
        instance,
        config: None,
        sites: Sites::default(),
        backup: None,
        restore: None,
        inventory: None,
        from_snapshots: false,
        source: None,
        second_restore: None,
        restores_again: false,
        copies_unmounted,
        runs_restore_hooks,
        live: None,
        now: cx.now(),
    };
    observed.backup = cx.hub().get(&observed.sync.app_backup()).await?;
    observed.progress = observed
        .backup
        .as_ref()
        .and_then(|it| it.status.as_ref()?.progress.clone());
    if observed.points.are_kept && observed.sync.part == Part::Resources {
        let name = kinds::sync_name(Part::Data, &observed.sync.instance);
        let data = cx.hub::<DataSync>().get(&name).await?;
        observed.points.data_run =
            data.and_then(|it| next_point(observed.instance.as_ref()?, it.status?));
    }
    let due = observed.due();
    if due.is_none() && observed.sync.status.run.is_none() {
        return Ok(observed);
    }
    if let Some(instance) = &observed.instance {
        let config = cx
            .hub::<DisasterConfig>()
            .get(&instance.spec.config)
            .await?;
        observed.config = config.map(|config| config.spec);
        observed.sites = sites::read(cx).await?;
    }
    let is_data = observed.sync.part == Part::Data;
    observed.from_snapshots = is_data && chosen.unwrap_or(observed.sync.status.from_snapshots);
    if let Some(run) = &observed.sync.status.run {
        let restores = cx.hub::<AppRestore>();
        if let Some(restore) = restores.get(&observed.sync.app_restore(run)).await? {
            observed.progress = restore.status.as_ref().and_then(|it| it.progress.clone());
            observed.restore = Some(restore);
        }
        let has_ended = (observed.restore.as_ref()).is_some_and(|it| it.phase().has_ended());
        if has_ended && observed.sync.part == Part::Resources {
            let name = observed.sync.second_restore(run);
            observed.second_restore = restores.get(&name).await?;
        }
    } else if due != Some(Cause::Repair)
        && let (Some(instance), Some(config), Some(direction)) =
            (&observed.instance, &observed.config, observed.direction())
    {
        observed.inventory = Some(match not_ready(cx, config.repository(), direction).await? {
            Some(fault) => Err(fault),
            None => {
                let mapping = observed.mapping();
                let mut inventory =
                    inventory(cx, &observed.sync, instance, direction, mapping).await;
                if let Ok(inventory) = &mut inventory
                    && observed.has_no_backup()
                {
                    let read = destination(cx, observed.sync.part, config.repository(), direction);
                    inventory.destination = Some(Box::pin(read).await?);
                }
                inventory.map_err(|why| {
                    let problem = Problem::new("Cannot read the clusters", why)
                        .run("kubectl get clusters.testudo.softcdata.com");
                    Fault::new(CLUSTER_UNREACHABLE, problem.to_string())
                })
            }
        });
    }
    if is_data
        && chosen.is_none()
        && matches!(observed.inventory, Some(Ok(_)))
        && observed.prefers_snapshots()
    {
        observed.from_snapshots = Box::pin(snapshots::suit_source(cx, &observed)).await;
    }
    Ok(observed)
}

/// The operation at work while a failover has locked the standby.
async fn lock_holder(
    cx: &Context,
    instance: Option<&DisasterInstance>,
) -> Result<Option<DisasterOperation>> {
    let locked = instance.filter(|instance| instance.standby_lock() == Some(StandbyLock::Failover));
    let Some(current) = locked.and_then(DisasterInstance::current_operation) else {
        return Ok(None);
    };
    let holder = cx.hub::<DisasterOperation>().get(&current.name).await?;
    Ok(holder.filter(|holder| holder.metadata.uid.as_ref() == Some(&current.uid)))
}

async fn not_ready(
    cx: &Context,
    repository: &str,
    (source, target): (&str, &str),
) -> Result<Option<Fault>> {
    let fault = |reason, what: String, why: Option<String>| {
        let why = why.unwrap_or_else(|| "It does not exist, or has not been probed yet.".into());
        Ok(Some(Fault::new(reason, format!("{what}. {why}"))))
    };
    let store = cx.hub::<StorageRepository>().get(repository).await?;
    if !store.as_ref().is_some_and(StorageRepository::is_available) {
        return fault(
            STORAGE_UNAVAILABLE,
            format!("StorageRepository {repository} is not Available"),
            store.and_then(|s| s.status?.message),
        );
    }
    for (name, reason) in [
        (source, reason::SOURCE_NOT_READY),
        (target, reason::TARGET_NOT_READY),
    ] {
        let cluster = cx.hub::<Cluster>().get(name).await?;
        if !cluster.as_ref().is_some_and(Cluster::is_ready) {
            return fault(
                reason,
                format!("Cluster {name} is not Ready"),
                cluster.and_then(|c| c.status?.message),
            );
        }
    }
    Ok(None)
}

async fn destination(
    cx: &Context,
    part: Part,
    repository: &str,
    (source, target): (&str, &str),
) -> Result<Destination> {
    let mut passwords = None;
    if part == Part::Data {
        passwords = Some([password(cx, source).await, password(cx, target).await]);
    }
    let clusters = cx.hub::<Cluster>();
    Ok(Destination {
        repository: cx.hub::<StorageRepository>().require(repository).await?,
        clusters: [
            clusters.require(source).await?,
            clusters.require(target).await?,
        ],
        passwords,
    })
}

async fn password(cx: &Context, cluster: &str) -> Password {
    let remote = cx.unwatched().cluster(cluster).await;
    let secrets = remote.velero::<Value>(kinds::SECRET);
    match secrets.get(PASSWORD_SECRET).await {
        Ok(secret) => Password::of(secret.as_ref()),
        Err(error) => Password::Unread(error.0, remote.namespace.clone()),
    }
}

async fn inventory(
    cx: &Context,
    sync: &AnySync,
    instance: &DisasterInstance,
    direction: (&str, &str),
    mapping: Option<Mapping<'_>>,
) -> Result<Inventory> {
    let (source, target) = direction;
    let part = sync.part;
    let policy = instance.spec.restore_policy.as_ref();
    let (classes, kind) = match part {
        Part::Data => (kinds::STORAGE_CLASS, ClassKind::Storage),
        Part::Resources => (kinds::INGRESS_CLASS, ClassKind::Ingress),
    };
    let mapped = policy.is_some_and(|policy| kind.of(policy).is_some());
    let registered = cx.hub::<Cluster>().get(source).await?;
    let mut inventory = Inventory {
        velero_version: registered.and_then(|cluster| cluster.status?.velero_version),
        ..Inventory::default()
    };
    let source = cx.cluster(source).await;
    for namespace in &instance.spec.namespaces {
        let found = source.json(kinds::NAMESPACE, "").get(namespace).await?;
        if found.is_none_or(|found| found["metadata"]["deletionTimestamp"].is_string()) {
            inventory.lost_namespaces.push(namespace.clone());
        }
        if part == Part::Data {
            let claims = source.view::<Claim>(kinds::PERSISTENT_VOLUME_CLAIM, namespace);
            inventory.claims.extend(claims.list("").await?);
        } else if mapped {
            let ingresses = source.json(kinds::INGRESS, namespace);
            inventory.ingresses.extend(ingresses.list("").await?);
        }
        if part == Part::Data && instance.spec.label_selector.is_some() {
            inventory
                .pods
                .extend(source.view::<Pod>(kinds::POD, namespace).list("").await?);
        }
    }
    if part == Part::Data
        && (instance.spec.label_selector.is_some()
            || inventory.gone(&sync.status.volumes).next().is_some())
    {
        for namespace in &instance.spec.namespaces {
            for kind in WORKLOADS {
                inventory
                    .workloads
                    .extend(source.json(kind, namespace).list("").await?);
            }
        }
    }
    if mapped || !inventory.claims.is_empty() {
        let classes = cx.cluster(target).await.json(classes, "").list("").await?;
        inventory.classes = classes.iter().map(|class| name(class).into()).collect();
    }
    if mapping.is_some_and(|mapping| !inventory.missing_classes(instance, mapping).is_empty()) {
        inventory.storage = Box::pin(storage(cx, instance, direction)).await?;
    }
    Ok(inventory)
}

async fn storage(
    cx: &Context,
    instance: &DisasterInstance,
    (source, target): (&str, &str),
) -> Result<Storage> {
    let (source, target) = (cx.cluster(source).await, cx.cluster(target).await);
    let classes = source.json(kinds::STORAGE_CLASS, "").list("").await?;
    let mut storage = Storage {
        source_classes: classes.iter().map(|class| name(class).into()).collect(),
        target_volumes: target
            .view::<Volume>(kinds::PERSISTENT_VOLUME, "")
            .list("")
            .await?,
        ..Storage::default()
    };
    for namespace in &instance.spec.namespaces {
        let pods = source.view::<Pod>(kinds::POD, namespace);
        storage.pods.extend(pods.list("").await?);
        let claims = target.view::<Claim>(kinds::PERSISTENT_VOLUME_CLAIM, namespace);
        storage.target_claims.extend(claims.list("").await?);
    }
    Ok(storage)
}
