//! Carries placement's steps out.

use std::borrow::Cow;
use std::collections::BTreeMap;

use farshore_common::kind::{PERSISTENT_VOLUME_CLAIM, POD};
use farshore_common::{CauseKind, Note, quantity};
use farshore_runtime::frame::{Evidence, Requests};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::meta::{annotations, finalizers};
use farshore_site_recovery_core::placement::{
    BYPASS_ACKNOWLEDGED, FALLBACKS, Fallback, REQUESTED_BYTES, Step,
};
use kube::ResourceExt;
use kube::api::ObjectMeta;
use serde_json::{Value, json};

use super::{manifests, users};
use crate::context::Context;

/// Runs the steps in order; stops at the first that fails, and returns it. An object that exists already is read by the
/// next reconcile.
pub async fn act<'a>(
    cx: &Context,
    resource: &DRBDResource,
    steps: &'a [Step],
) -> Result<(), (&'a Step, ReconcileError)> {
    let mut metadata = resource.metadata.clone();
    let mut resource = Cow::Borrowed(resource);
    for step in steps {
        run(cx, &resource, &mut metadata, step)
            .await
            .map_err(|error| (step, error))?;
        // What is created next gets the label of this node.
        if let Step::Bind { node, .. } = step {
            resource.to_mut().spec.node_name = Some(node.clone());
        }
    }
    Ok(())
}

async fn run(
    cx: &Context,
    resource: &DRBDResource,
    metadata: &mut ObjectMeta,
    step: &Step,
) -> Result<(), ReconcileError> {
    let namespace = resource.namespace().unwrap_or_default();
    let resources = cx.beside(resource);
    let claims = cx.local::<Value>(PERSISTENT_VOLUME_CLAIM, &namespace);
    let pods = cx.local::<Value>(POD, &namespace);
    match step {
        Step::AddFinalizer | Step::RemoveFinalizer => {
            let wanted = matches!(step, Step::AddFinalizer);
            resources
                .set_finalizer(metadata, finalizers::PLACEMENT, wanted)
                .await
        }
        Step::Bind {
            node,
            address,
            hostname,
        } => {
            let mut patch = json!({"spec": {"nodeName": node, "local": {"nodeName": node, "address": address}}});
            if let Some(hostname) = hostname {
                patch["metadata"]["annotations"] = json!({annotations::NODE_HOSTNAME: hostname});
            }
            resources.patch(metadata, patch).await
        }
        Step::CreateClaim(new) => {
            create(cx, resource, &claims, manifests::claims(resource, new)).await
        }
        Step::GrowClaim { name, bytes } => {
            let mut size = requested(*bytes);
            size["spec"] = json!({"resources": {"requests": {"storage": quantity::text(*bytes)}}});
            claims.merge(name, &size).await
        }
        Step::RecordRequest { name, bytes } => claims.merge(name, &requested(*bytes)).await,
        Step::ReplaceClaim {
            name,
            uid,
            version,
            with,
        } => {
            let mut all = Fallback::all(metadata);
            if all.insert(name.clone(), *with) != Some(*with) {
                let patch =
                    json!({"metadata": {"annotations": {FALLBACKS: json!(all).to_string()}}});
                resources.patch(metadata, patch).await?;
            }
            claims
                .delete_exactly(name, Some(uid.clone()), version.clone())
                .await
        }
        Step::CreateAnchor(new) => {
            let others = Box::pin(users::sharing_mounts(cx, &namespace, new)).await?;
            let variants = manifests::anchors(resource, new, &cx.config);
            create(
                cx,
                resource,
                &pods,
                manifests::with_selinux(variants, &others),
            )
            .await
        }
        Step::AcknowledgeResync(value) => {
            let patch = json!({"metadata": {"annotations": {BYPASS_ACKNOWLEDGED: value}}});
            resources.patch(metadata, patch).await
        }
        Step::DeleteAnchor { name, uid } => pods.delete_uid(name, uid).await,
        Step::ForceDeleteAnchor { name, uid } => pods.delete_within(name, uid, Some(0)).await,
    }
}

/// Patches PVCs with their marks. This must be the last write of a reconcile, because it confirms none of its reads: each
/// patch names the UID of its claim, and a newer state of the resource corrects the role.
pub async fn mark(
    cx: &Context,
    resource: &DRBDResource,
    patches: &BTreeMap<String, Value>,
) -> Result<(), ReconcileError> {
    let namespace = resource.namespace().unwrap_or_default();
    for (name, patch) in patches {
        cx.rests_on(Evidence::NONE).await;
        let claims = cx.local::<Value>(PERSISTENT_VOLUME_CLAIM, &namespace);
        claims.merge(name, patch).await?;
    }
    Ok(())
}

fn requested(bytes: i64) -> Value {
    json!({"metadata": {"annotations": {REQUESTED_BYTES: bytes.to_string()}}})
}

/// Creates the first of these variants of an object that admission accepts. If it accepts none, the error is that of the
/// first, which is the one that was wanted.
pub(super) async fn create(
    cx: &Context,
    resource: &DRBDResource,
    objects: &Requests,
    variants: Vec<manifests::Variant>,
) -> Result<(), ReconcileError> {
    let mut refusal = None;
    for variant in variants {
        match objects.create(&variant.object).await {
            Err(error) if error.0.kind == CauseKind::Forbidden => _ = refusal.get_or_insert(error),
            Err(error) => return Err(error),
            Ok(created) => {
                if let Some(refusal) = refusal.filter(|_| created) {
                    let message = format!(
                        "Created {}, because the first attempt failed: {refusal}.",
                        variant.what
                    );
                    cx.publish(resource, &[Note::normal("RequestAdjusted", message)])
                        .await;
                }
                return Ok(());
            }
        }
    }
    refusal.map_or(Ok(()), Err)
}
