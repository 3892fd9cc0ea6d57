//! What VMs refer to beside their disks: read, and copied to where they shall run.

use farshore_common::Seen;
use farshore_runtime::frame::ClusterClient;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_core::needs::Need;
use farshore_site_recovery_core::protection::Found;
use serde_json::{Value, json};

/// Reads an object without its content. A cluster that does not serve the kind has none.
pub async fn look_at(cluster: &ClusterClient, need: &Need) -> Seen<Found> {
    let found = cluster
        .json(need.kind, &need.namespace)
        .look_metadata(&need.name)
        .await;
    found.map_into(|metadata| Found {
        copied_from: metadata
            .annotations
            .and_then(|mut all| all.remove(annotations::COPIED_FROM)),
        version: format!(
            "{}/{}",
            metadata.uid.unwrap_or_default(),
            metadata.resource_version.unwrap_or_default()
        ),
    })
}

/// Copies an object, with this namespace, these labels and these annotations as its `metadata`. Its content goes
/// nowhere else. One that does not exist is left out.
pub async fn copy(
    from: &ClusterClient,
    need: &Need,
    to: &ClusterClient,
    mut metadata: Value,
) -> Result<(), ReconcileError> {
    let Some(mut copy) = from
        .json(need.kind, &need.namespace)
        .get_if_served(&need.name)
        .await?
    else {
        return Ok(());
    };
    metadata["name"] = json!(need.name);
    let there = to.json(
        need.kind,
        metadata["namespace"].as_str().unwrap_or_default(),
    );
    copy["metadata"] = metadata;
    there.ensure(&copy).await
}
