//! The placement controller: binds this cluster's DRBDResources to nodes, and creates their claims and anchor pods.

mod act;
pub(crate) mod evicted;
mod eviction;
mod manifests;
mod nodes;
mod objects;
mod observe;
mod restore;
mod restore_checks;
mod users;

pub(crate) use eviction::evict;
use farshore_common::{CauseKind, Note};
use farshore_runtime::frame::{Controller, Evidence, lock};
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_core::drbd::restore::is_detached;
use farshore_site_recovery_core::placement::{Step, decide};
use serde_json::json;

use crate::context::Context;

/// Follows what no watch reports to a resource: its node, that node's agent, and other users of its PVCs. Never ends.
pub(crate) async fn monitor(cx: &Context) {
    futures::join!(nodes::follow(cx), users::follow(cx));
}

/// The controller of this cluster's DRBDResources.
pub fn controller(cx: &Context) -> Controller {
    Controller::new(cx, |cx, resource| Box::pin(reconcile(cx, resource))).concurrency(4)
}

async fn reconcile(cx: &Context, resource: DRBDResource) -> Result<Requeue, ReconcileError> {
    let mut _turn = None;
    if resource.spec.node_name.is_none() {
        // The storage classes have no cache, and would be read twice.
        cx.read_live(observe::VM_NODE).await;
        _turn = Some(cx.choosing.lock().await);
    }
    // Before the anchor is deleted, for the same reason as below.
    let retiring = Box::pin(restore::retire(cx, &resource)).await?;
    let seen = observe::observe(cx, resource).await?;
    let mut decision = decide(&seen, cx.now());
    if is_staging(&seen.resource, &decision.steps) {
        cx.rests_on(Evidence::NONE).await;
    }
    let steps = std::mem::take(&mut decision.steps);
    if is_detached(&seen.resource)
        && steps
            .iter()
            .any(|it| matches!(it, Step::DeleteAnchor { .. }))
    {
        // The undo point retains the volumes first, because the anchor may be all that keeps a deleted claim.
        Box::pin(restore::follow(cx, &seen)).await?;
    }
    let mut acted = Ok(());
    if let Err((step, error)) = act::act(cx, &seen.resource, &steps).await {
        let answered = matches!(error.0.kind, CauseKind::Forbidden | CauseKind::Other);
        // What admission refuses is tried again at the pace of waiting, so that a raised quota is soon noticed.
        if !(answered && decision.refused(&seen, step, &error.0, cx.now())) {
            // A conflict is retried at once, and harms nothing.
            if !error.is_conflict() {
                decision
                    .notes
                    .push(Note::warning("PlacementFailed", error.to_string()));
            }
            acted = Err(error);
        }
    }
    cx.publish(&seen.resource, &decision.notes).await;
    if let Some(status) = &decision.status {
        // The spec is most of a resource, and has no part in the comparison.
        let live = json!({"metadata": seen.resource.metadata, "status": seen.resource.status});
        cx.beside(&seen.resource)
            .ensure_status(&live, json!(status))
            .await?;
    }
    acted?;
    let again = restore::follow(cx, &seen).await?;
    let mut postponed = None;
    if !decision.marks.is_empty() {
        postponed = (lock(&cx.findings).demotions).delay(&seen, decision.marks.keys());
    }
    if postponed.is_none() {
        act::mark(cx, &seen.resource, &decision.marks).await?;
    }
    let all = [decision.requeue, again, retiring, postponed];
    Ok(all.into_iter().flatten().min().into())
}

/// Whether the steps only add to a resource that has no data yet. The server refuses to create what exists.
fn is_staging(resource: &DRBDResource, steps: &[Step]) -> bool {
    let adds = |step: &Step| {
        matches!(
            step,
            Step::AddFinalizer | Step::Bind { .. } | Step::CreateClaim(_) | Step::CreateAnchor(_)
        )
    };
    resource.spec.options.staged
        && resource.metadata.deletion_timestamp.is_none()
        && steps.iter().all(adds)
}
