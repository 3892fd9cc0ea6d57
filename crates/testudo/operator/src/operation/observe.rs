//! Reads what an operation goes by.

use farshore_common::Seen;
use farshore_testudo_api::drill::DisasterDrill;
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::operation::{DisasterOperation, OperationType};
use farshore_testudo_core::instance::Syncs;
use farshore_testudo_core::operation::{Observed, drill_steps, levels, looks_at, step_at_work};
use kube::ResourceExt;

use crate::application::{self, Depth};
use crate::{Context, Result, group, instance, sync};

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
    Ok(levels::Observed {
        operation: operation.clone(),
        group,
        instances,
        operations: cx.hub().list("").await?,
    })
}

pub(super) async fn instance_of(
    cx: &Context,
    operation: &DisasterOperation,
) -> Result<Option<DisasterInstance>> {
    match &operation.spec.instance_name {
        Some(name) => cx.hub().get(name).await,
        None => Ok(None),
    }
}

pub(super) async fn instance(cx: &Context, operation: &DisasterOperation) -> Result<Observed> {
    let instance = instance_of(cx, operation).await?;
    let mut seen = Observed {
        operation: operation.clone(),
        operations: Vec::new(),
        config: None,
        syncs: Syncs::of("", None, None),
        record: None,
        source: Seen::Unknown("not looked at".into()),
        target: Seen::Unknown("not looked at".into()),
        drill: drill(cx, operation, instance.as_ref()).await?,
        settings: cx.settings(),
        instance,
    };
    let Some(instance) = &seen.instance else {
        return Ok(seen);
    };
    seen.operations = instance::operations(cx, instance).await?;
    seen.config = cx.hub().get(&instance.spec.config).await?;
    seen.syncs = instance::syncs(cx, instance).await?;

    let Some(status) = &operation.status else {
        return Ok(seen);
    };
    let (source, target) = step_at_work(status)
        .map(|step| looks_at(step.name))
        .unwrap_or_default();
    let namespaces = match &operation.spec.drill_config {
        Some(drill) if operation.spec.operation_type == OperationType::Drill => {
            drill_steps::mapping(instance, drill)
                .into_values()
                .collect()
        }
        _ => instance.spec.namespaces.clone(),
    };
    if source && let Some(cluster) = &status.source_cluster {
        seen.source = application::look(cx, cluster, instance, &namespaces, Depth::Pods).await;
    }
    if target && let Some(cluster) = &status.target_cluster {
        seen.target = application::look(cx, cluster, instance, &namespaces, Depth::Pods).await;
        seen.record = sync::replica_record(cx, &seen.syncs.resources.name).await?;
    }
    Ok(seen)
}

async fn drill(
    cx: &Context,
    operation: &DisasterOperation,
    instance: Option<&DisasterInstance>,
) -> Result<drill_steps::Observed> {
    let mut seen = drill_steps::Observed::default();
    let clusters = match operation.spec.operation_type {
        OperationType::Drill => Vec::from_iter(
            operation
                .status
                .as_ref()
                .and_then(|status| status.target_cluster.clone()),
        ),
        OperationType::DrillCleanup => clusters_to_clean(cx, operation, instance).await?,
        _ => return Ok(seen),
    };
    seen.restores = cx
        .hub()
        .list(&format!(
            "{}={}",
            labels::DRILL,
            drill_steps::mark(operation)
        ))
        .await?;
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
