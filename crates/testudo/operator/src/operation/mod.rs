//! Reconciles DisasterOperations.

mod act;
mod lossless;
mod observe;
mod restore_hooks;
mod undo_point;

use std::time::Duration;

use farshore_testudo_api::meta::labels;
use farshore_testudo_api::operation::{DisasterOperation, OperationType};
use farshore_testudo_api::{DisasterInstance, names};
use farshore_testudo_core::operation::{
    Action, Decision, decide, drill_steps, expiry, levels, poll_interval, way_back,
};
use farshore_testudo_core::schedule;
use kube::ResourceExt;
use serde_json::json;

use crate::{Context, Requeue, Result, instance};

pub(crate) async fn reconcile(cx: &Context, mut operation: DisasterOperation) -> Result<Requeue> {
    if Box::pin(lossless::clean_up(cx, &mut operation)).await? {
        return Ok(Requeue::Change);
    }
    if operation.has_ended() {
        restore_hooks::forget(cx, &operation);
        if operation.awaits_failback() {
            return Box::pin(follow_way_back(cx, operation)).await;
        }
        return expire(cx, &operation).await;
    }
    // The instance finds its operations by this label. A mistyped name may be no valid label.
    let instance = operation.spec.instance_name.as_deref();
    let label = instance.map(names::label);
    if label.is_some()
        && operation.labels().get(labels::INSTANCE) != label.as_ref()
        && cx.named::<DisasterInstance>(instance).await?.is_some()
    {
        let patch = json!({"metadata": {"labels": {labels::INSTANCE: label}}});
        cx.hub::<DisasterOperation>()
            .merge(&operation.name_any(), &patch)
            .await?;
        return Ok(Requeue::Change);
    }

    lossless::hold(cx, &mut operation).await?;

    // All that a DisasterDrill has made has one label, whichever member it is of.
    let by_label = operation.spec.operation_type == OperationType::DrillCleanup
        && drill_steps::drill_of(&operation).is_some();
    let decision = match &operation.spec.group_name {
        Some(group) if !by_label => levels::decide(
            &Box::pin(observe::group(cx, &operation, group)).await?,
            cx.now(),
        ),
        _ => decide(
            &Box::pin(observe::instance(cx, &operation)).await?,
            cx.now(),
        ),
    };
    Box::pin(carry_out(cx, operation, decision)).await
}

async fn follow_way_back(cx: &Context, restore: DisasterOperation) -> Result<Requeue> {
    let name = restore.spec.instance_name.as_deref();
    let own = cx.named::<DisasterInstance>(name).await?;
    let operations = match &own {
        Some(own) => instance::operations(cx, own).await?,
        None => Vec::new(),
    };
    let decision = way_back::follow(&restore, own.as_ref(), &operations, cx.now());
    carry_out(cx, restore, decision).await
}

async fn carry_out(
    cx: &Context,
    mut operation: DisasterOperation,
    mut decision: Decision,
) -> Result<Requeue> {
    let is_hook = |action: &Action| matches!(action, Action::RunHook(_));
    let (hooks, actions) = decision.actions.into_iter().partition(is_hook);
    // A write that is refused is told and tried again; it must not keep the step from its deadline.
    if let Err(error) = act::all(cx, &operation, actions).await {
        let message = decision.status.message.unwrap_or_default();
        decision.status.message = Some(format!("The last attempt failed: {error}. {message}"));
    }
    cx.write_status(&mut operation, &decision.status).await?;
    act::all(cx, &operation, hooks).await?;
    cx.publish(&operation, &decision.notes).await;
    Ok(Requeue::After(poll_interval(
        &operation,
        &cx.settings(),
        cx.now(),
    )))
}

async fn expire(cx: &Context, operation: &DisasterOperation) -> Result<Requeue> {
    match expiry(operation, &cx.settings()) {
        // The setting may change meanwhile.
        Some(at) if cx.now() < at => {
            return Ok(Requeue::After(
                schedule::until(at, cx.now()).min(Duration::from_hours(24)),
            ));
        }
        Some(_) => {
            cx.hub::<DisasterOperation>()
                .delete_uid(&operation.name_any(), &operation.uid().unwrap_or_default())
                .await?
        }
        None => {}
    }
    Ok(Requeue::Change)
}
