//! Reconciles DisasterDrills.

use std::collections::BTreeMap;

use farshore_testudo_api::drill::DisasterDrill;
use farshore_testudo_api::group::DisasterGroup;
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::meta::finalizers;
use farshore_testudo_api::operation::DisasterOperation;
use farshore_testudo_core::drill::{Action, Observed, decide, target, validates};
use farshore_testudo_core::group::spec_error;
use farshore_testudo_core::instance::Syncs;
use kube::{Resource, ResourceExt};
use serde_json::json;

use crate::{Context, Requeue, Result, application, instance_syncs};

pub(crate) async fn reconcile(cx: &Context, mut drill: DisasterDrill) -> Result<Requeue> {
    cx.add_finalizer(&mut drill, finalizers::COMMON).await?;
    let seen = Box::pin(observe(cx, drill)).await?;
    let decision = decide(&seen, cx.now());
    let mut drill = seen.drill;
    cx.write_status(&mut drill, &decision.status).await?;
    cx.publish(&drill, &decision.notes).await;
    let operations = cx.hub::<DisasterOperation>();
    match decision.action {
        Some(Action::Create(mut operation)) => {
            operation
                .owner_references_mut()
                .extend(drill.owner_ref(&()));
            operations.create(&json!(operation)).await?;
        }
        Some(Action::Abort(name)) => operations.delete(&name).await?,
        Some(Action::Unconfirm) => {
            let patch = json!({"spec": {"confirmed": false, "cleanup": false}});
            cx.hub::<DisasterDrill>()
                .merge(&drill.name_any(), &patch)
                .await?;
        }
        Some(Action::Release) => cx.remove_finalizer(&mut drill, finalizers::COMMON).await?,
        None => {}
    }
    Ok(Requeue::Change)
}

async fn observe(cx: &Context, drill: DisasterDrill) -> Result<Observed> {
    let members = if validates(&drill) {
        members(cx, &drill).await?
    } else {
        Ok(Vec::new())
    };
    let mut namespaces = BTreeMap::new();
    for (instance, _) in members.as_deref().unwrap_or_default() {
        if let Some(cluster) = target(&drill, instance)
            && !namespaces.contains_key(cluster)
        {
            namespaces.insert(
                cluster.to_owned(),
                application::namespaces(cx, cluster).await,
            );
        }
    }
    let name = (drill.status.as_ref()).and_then(|status| status.operation_name.as_deref());
    let operation = cx.named::<DisasterOperation>(name).await?;
    Ok(Observed {
        drill,
        members,
        namespaces,
        operation,
    })
}

/// The inner error names the missing or invalid member.
async fn members(
    cx: &Context,
    drill: &DisasterDrill,
) -> Result<Result<Vec<(DisasterInstance, Syncs)>, String>> {
    let missing = |kind: &str, name: &str| {
        Ok(Err(format!(
            "{kind} {name} does not exist. Create it, or correct the name."
        )))
    };
    let mut names = Vec::from_iter(drill.spec.instance_name.clone());
    if let Some(name) = &drill.spec.group_name {
        let Some(group) = cx.hub::<DisasterGroup>().get(name).await? else {
            return missing("DisasterGroup", name);
        };
        if let Some(why) = spec_error(&group) {
            return Ok(Err(why));
        }
        names = group.spec.levels.concat();
    }
    let mut members = Vec::new();
    for name in names {
        let Some(instance) = cx.hub::<DisasterInstance>().get(&name).await? else {
            return missing("DisasterInstance", &name);
        };
        let mut syncs = instance_syncs::read(cx, &instance).await?;
        match drill
            .spec
            .point
            .as_ref()
            .map(|point| instance.testable(point))
        {
            Some(Ok(point)) => syncs.rewind(Some(point), ""),
            Some(Err(refusal)) => return Ok(Err(refusal.message)),
            None => {}
        }
        members.push((instance, syncs));
    }
    Ok(Ok(members))
}
