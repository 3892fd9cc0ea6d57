//! Reads a resource's PVCs. An agent watches those with the label of its node, and adds it to those of ours that lack it, as
//! after their move to this node.

use farshore_common::kind::{PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM};
use farshore_common::meta;
use farshore_common::projection::Claim;
use farshore_common::snapshot::is_named_after;
use farshore_common::storage::{Volume, mark};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::meta::{annotations, labels};
use farshore_site_recovery_core::binding;
use farshore_site_recovery_core::drbd::restore::Restore;
use farshore_site_recovery_core::placement::{NODE_LABEL, node_label};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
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

/// Why a side that has no DRBD metadata must not get a full resync onto a claim.
pub(crate) async fn refusal(
    agent: &Agent,
    resource: &DRBDResource,
    claim: &PersistentVolumeClaim,
) -> Result<Option<String>, ReconcileError> {
    // A primary gets none.
    if resource.spec.role == Role::Primary {
        return Ok(None);
    }
    // Only the mark still shows whether the data is a former primary's. A restore has put that in its undo point.
    let is_unproven = !owned(claim, resource) && Restore::of(resource).is_none();
    first_write_refusal(agent, resource, claim, is_unproven).await
}

/// Why a claim must not get its first write. `is_unproven`: it would become a replica, and only its mark can allow that.
pub(crate) async fn first_write_refusal(
    agent: &Agent,
    resource: &DRBDResource,
    claim: &PersistentVolumeClaim,
    is_unproven: bool,
) -> Result<Option<String>, ReconcileError> {
    let (namespace, name) = meta::namespace_and_name(&claim.metadata);
    let bound = claim.spec.as_ref().and_then(|it| it.volume_name.as_deref());
    let bound = bound.unwrap_or_default();
    // The replica of an earlier request may have become the VM's own disk.
    let request = claim.labels().get(labels::PROTECTION_REQUEST_UID);
    let is_replica =
        request.is_some() && request == resource.labels().get(labels::PROTECTION_REQUEST_UID);
    let has_older_volume = (is_replica || owned(claim, resource))
        && !is_named_after(bound, meta::uid(&claim.metadata));
    if bound.is_empty() || !(is_unproven || has_older_volume) {
        return Ok(None);
    }
    // The cache has no annotations.
    let claims = agent
        .live()
        .local::<Claim>(PERSISTENT_VOLUME_CLAIM, namespace);
    let live = claims.get(name).await?;
    let Some(live) = live.filter(|it| it.metadata.uid == claim.metadata.uid) else {
        return Ok(Some(format!("PVC {name} was deleted")));
    };
    let own_name = meta::name(&resource.metadata);
    let verdict = if has_older_volume {
        let volumes = agent.local::<Volume>(PERSISTENT_VOLUME, "");
        binding::may_write(own_name, &live, volumes.get(bound).await?.as_ref())
    } else {
        mark::may_use(binding::owner(own_name), &live)
    };
    Ok(verdict.err().map(|why| binding::describe(&why, &live)))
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
