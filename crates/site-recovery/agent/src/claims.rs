//! Reads a resource's PVCs. An agent watches those with the label of its node, and adds it to those of ours that lack it, as
//! the PVCs of release 0.1.0 do.

use farshore_common::meta;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::meta::{annotations, labels};
use farshore_site_recovery_core::binding;
use farshore_site_recovery_core::placement::{NODE_LABEL, node_label};
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use kube::ResourceExt;
use serde_json::json;

use crate::context::Agent;

/// A PVC, as old as this look may take it.
pub(crate) async fn get(
    agent: &Agent,
    resource: &DRBDResource,
    name: &str,
) -> Result<Option<PersistentVolumeClaim>, ReconcileError> {
    let claims = agent.own::<PersistentVolumeClaim>(meta::namespace(&resource.metadata));
    let found = agent.recent.of(claims).get(name).await?;
    if let Some(claim) = &found
        && meta::label(&claim.metadata, NODE_LABEL) != node_label(&agent.node)
        && is_ours(claim, resource)
    {
        agent.recent.note_unlabelled(name);
    }
    Ok(found)
}

/// Labels the PVCs that this look found without the label. Until that succeeds, they are polled.
pub(crate) async fn label(agent: &Agent, resource: &DRBDResource) {
    for name in agent.recent.unlabelled() {
        let claims = agent.own::<PersistentVolumeClaim>(meta::namespace(&resource.metadata));
        let patch = json!({"metadata": {"labels": {NODE_LABEL: node_label(&agent.node)}}});
        if let Err(error) = claims.merge(&name, &patch).await {
            tracing::warn!(%error, "cannot label a PVC with its node");
        }
    }
}

/// The name of a claim's volume, if that may hold something of value.
async fn foreign_volume(
    agent: &Agent,
    claim: &PersistentVolumeClaim,
) -> Result<Option<String>, ReconcileError> {
    let name = claim
        .spec
        .as_ref()
        .and_then(|it| it.volume_name.as_deref())
        .unwrap_or_default();
    if name.is_empty() || binding::is_named_after(name, meta::uid(&claim.metadata)) {
        return Ok(None);
    }
    Ok(match agent.own::<PersistentVolume>("").get(name).await? {
        Some(volume) if binding::may_overwrite(&volume.metadata, &claim.metadata) => None,
        _ => Some(name.into()),
    })
}

/// Why a claim that placement has created must not get its first write.
pub(crate) async fn refusal(
    agent: &Agent,
    resource: &DRBDResource,
    claim: &PersistentVolumeClaim,
) -> Result<Option<String>, ReconcileError> {
    // The cache has no annotations. And the replica of an earlier request may have become the VM's own disk.
    let request = claim.labels().get(labels::PROTECTION_REQUEST_UID);
    let is_replica =
        request.is_some() && request == resource.labels().get(labels::PROTECTION_REQUEST_UID);
    if !is_replica && !owned(claim, resource) {
        return Ok(None);
    }
    let foreign = foreign_volume(agent, claim).await?;
    Ok(foreign.map(|volume| binding::needs_consent(meta::name(&claim.metadata), &volume)))
}

fn is_ours(claim: &PersistentVolumeClaim, resource: &DRBDResource) -> bool {
    let created_for = claim.annotations().get(annotations::CREATED_FOR);
    claim.labels().contains_key(labels::ZONE)
        && (owned(claim, resource) || created_for == resource.metadata.name.as_ref())
}

pub(crate) fn owned(claim: &PersistentVolumeClaim, resource: &DRBDResource) -> bool {
    let mut owners = claim.owner_references().iter();
    owners.any(|o| Some(&o.uid) == resource.metadata.uid.as_ref())
}
