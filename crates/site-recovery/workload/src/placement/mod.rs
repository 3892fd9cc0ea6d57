//! The placement controller: binds this cluster's DRBDResources to nodes, and creates their claims and anchor pods.

mod act;
mod observe;

use farshore_common::Note;
use farshore_runtime::frame::Controller;
use farshore_runtime::reconcile::{ReconcileError, Requeue};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_core::placement::{Constraints, decide};
use serde_json::json;

use crate::context::Context;

/// The controller of this cluster's DRBDResources.
pub fn controller(cx: &Context) -> Controller {
    Controller::new(cx, |cx, resource| Box::pin(reconcile(cx, resource))).concurrency(4)
}

async fn reconcile(cx: &Context, resource: DRBDResource) -> Result<Requeue, ReconcileError> {
    let mut _turn = None;
    if resource.spec.node_name.is_none() {
        // Most of what decides the node has no cache, and would be read twice.
        cx.confirm().await;
        if Constraints::of_resource(&resource).is_ok_and(|c| !c.anti_affinity.is_empty()) {
            _turn = Some(cx.choosing.lock().await);
        }
    }
    let seen = observe::observe(cx, resource).await?;
    let decision = decide(&seen, cx.now());
    let acted = act::act(cx, &seen.resource, &decision.steps).await;
    cx.publish(&seen.resource, &decision.notes).await;
    // A conflict is retried at once, and harms nothing.
    if let Some(error) = acted.as_ref().err().filter(|error| !error.is_conflict()) {
        cx.publish(
            &seen.resource,
            &[Note::warning("PlacementFailed", error.to_string())],
        )
        .await;
    }
    if let Some(status) = &decision.status {
        cx.beside(&seen.resource)
            .ensure_status(&json!(seen.resource), json!(status))
            .await?;
    }
    acted.map(|()| decision.requeue.into())
}
