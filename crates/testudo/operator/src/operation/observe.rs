//! Reads what an operation goes by.

use farshore_common::{Seen, isolation};
use farshore_testudo_api::AppRestore;
use farshore_testudo_api::drill::DisasterDrill;
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::operation::{DisasterOperation, OperationState, OperationType, StepName};
use farshore_testudo_core::instance::Syncs;
use farshore_testudo_core::operation::lossless::is_wanted;
use farshore_testudo_core::operation::{
    Observed, checks, drill_steps, levels, looks_at, needs_automation, step_at_work,
};
use futures::future::{join, ready};
use kube::ResourceExt;

use super::{lossless, restore_hooks, undo_point};
use crate::application::{self, Depth};
use crate::restored_objects::read_record;
use crate::{Context, Result, group, instance, instance_syncs, recoverable, served, sites, sync};

pub(super) async fn group(
    cx: &Context,
    operation: &DisasterOperation,
    name: &str,
) -> Result<levels::Observed> {
    let group = cx.hub().get(name).await?;
    let instances = match &group {
        Some(group) => group::members(&cx.unwatched(), group).await?,
        None => Vec::new(),
    };
    let mut members = Vec::new();
    for member in instances
        .iter()
        .filter(|member| checks::needs_member(operation, member))
    {
        members.push((member, instance_syncs::read(&cx.unwatched(), member).await?));
    }
    Ok(levels::Observed {
        standbys: recoverable::for_members(cx, &members).await?,
        operation: operation.clone(),
        group,
        instances,
        operations: cx.hub().list("").await?,
    })
}

pub(super) async fn instance(cx: &Context, operation: &DisasterOperation) -> Result<Observed> {
    let name = operation.spec.instance_name.as_deref();
    let instance = cx.named::<DisasterInstance>(name).await?;
    let mut seen = Observed {
        operation: operation.clone(),
        operations: Vec::new(),
        config: None,
        sites: Default::default(),
        syncs: Syncs::of("", None, None),
        record: None,
        source: Seen::Unknown("not looked at".into()),
        target: Seen::Unknown("not looked at".into()),
        standby: None,
        unheld_owners: Vec::new(),
        deleted: Default::default(),
        hooks: Default::default(),
        drill: drill(cx, operation, instance.as_ref()).await?,
        lossless: Default::default(),
        undo: Box::pin(undo_point::observe(cx, operation)).await?,
        settings: cx.settings(),
        instance,
    };
    seen.lossless.wanted = is_wanted(operation);
    let Some(instance) = &seen.instance else {
        return Ok(seen);
    };
    seen.operations = instance::operations(cx, instance).await?;
    seen.config = cx.hub().get(&instance.spec.config).await?;
    seen.sites = sites::read(cx).await?;
    seen.syncs = instance_syncs::read(cx, instance).await?;
    let starts_standby = [
        OperationType::Failover,
        OperationType::Restore,
        OperationType::Drill,
    ];
    if operation.state() == OperationState::Pending
        && starts_standby.contains(&operation.spec.operation_type)
    {
        seen.unheld_owners = recoverable::unheld_owners(&cx.unwatched(), instance).await?;
    }

    let Some(status) = &operation.status else {
        return Ok(seen);
    };
    let (source, target) = step_at_work(status)
        .map(|step| looks_at(operation, step.name))
        .unwrap_or_default();
    let namespaces = match &operation.spec.drill_config {
        Some(drill) if operation.spec.operation_type == OperationType::Drill => {
            drill_steps::mapping(instance, drill)
                .into_values()
                .collect()
        }
        _ => instance.spec.namespaces.clone(),
    };
    if let (Some(cluster), OperationType::Drill) =
        (&status.target_cluster, operation.spec.operation_type)
    {
        if let Some(point) = &operation.spec.point {
            seen.syncs.rewind(instance.testable(point).ok(), cluster);
        }
        let remote = cx.cluster(cluster).await;
        for namespace in &namespaces {
            let policy = remote
                .json(isolation::POLICY, namespace)
                .look(isolation::NAME)
                .await;
            seen.drill
                .isolated
                .extend(policy.present().map(|_| namespace.clone()));
        }
        seen.drill.velero_namespace.clone_from(&remote.namespace);
    }
    // Such a step costs dozens of requests that no cache serves. A first pass on cached reads would repeat them all.
    let starts = step_at_work(status)
        .is_some_and(|step| matches!(step.name, StepName::ScaleUpTarget | StepName::ScaleUpSource));
    if (source && target) || starts {
        cx.confirm().await;
    }
    let depth = if step_at_work(status).is_some_and(|step| needs_automation(step.name)) {
        Depth::Pods
    } else {
        Depth::Workloads
    };
    let [on_source, on_target] = [
        (source, &status.source_cluster),
        (target, &status.target_cluster),
    ]
    .map(|(wanted, cluster)| match cluster {
        Some(cluster) if wanted => application::look(cx, cluster, instance, &namespaces, depth),
        _ => Box::pin(ready(Seen::Unknown("not looked at".into()))),
    });
    (seen.source, seen.target) = join(on_source, on_target).await;
    if target {
        seen.record = sync::replica_record(cx, &seen.syncs.resources.name).await?;
    }
    match step_at_work(status).map(|step| step.name) {
        Some(StepName::ScaleUpTarget | StepName::ObserveRoles)
            if seen
                .target
                .present()
                .is_some_and(|it| !it.automation.is_empty()) =>
        {
            seen.deleted = read_record(cx, &seen.syncs.resources.name).await?.deleted();
        }
        Some(StepName::CheckReplicas | StepName::ScaleUp) => {
            let (name, target) = (instance.name_any(), seen.target.present());
            seen.hooks =
                restore_hooks::observe(cx, operation, &name, target, &status.restore_hooks).await?;
        }
        _ => {}
    }
    let (standby, lossless) = join(
        recoverable::for_operation(cx, &seen),
        Box::pin(lossless::observe(cx, &seen)),
    )
    .await;
    (seen.standby, seen.lossless) = (standby?, lossless?);
    Ok(seen)
}

async fn drill(
    cx: &Context,
    operation: &DisasterOperation,
    instance: Option<&DisasterInstance>,
) -> Result<drill_steps::Observed> {
    let mut seen = drill_steps::Observed::default();
    let clusters = match operation.spec.operation_type {
        OperationType::Drill => drill_steps::clusters(operation, instance),
        OperationType::DrillCleanup => clusters_to_clean(cx, operation, instance).await?,
        _ => return Ok(seen),
    };
    seen.table = served::table(cx).await;
    let own = format!("{}={}", labels::DRILL, drill_steps::mark(operation));
    seen.restores = cx.hub::<AppRestore>().list(&own).await?;
    for cluster in clusters {
        let namespaces = application::namespaces(cx, &cluster).await;
        seen.namespaces.insert(cluster, namespaces);
    }
    Ok(seen)
}

async fn clusters_to_clean(
    cx: &Context,
    operation: &DisasterOperation,
    instance: Option<&DisasterInstance>,
) -> Result<Vec<String>> {
    if let Some(cluster) = operation
        .spec
        .drill_config
        .as_ref()
        .and_then(|drill| drill.target_cluster.clone())
    {
        return Ok(vec![cluster]);
    }
    if let Some(owner) = operation
        .owner_references()
        .iter()
        .find(|owner| owner.kind == "DisasterDrill")
    {
        let drill = cx.hub::<DisasterDrill>().get(&owner.name).await?;
        return Ok(drill
            .and_then(|drill| drill.status)
            .unwrap_or_default()
            .clusters);
    }
    // The roles may have changed since the drill.
    let roles = instance.and_then(DisasterInstance::roles);
    Ok(roles
        .map(|(a, b)| vec![a.into(), b.into()])
        .unwrap_or_default())
}
