//! Deletes the objects of manifests.

use farshore_common::object::{is_deleted, label, name};
use farshore_runtime::frame::ClusterClient;
use farshore_site_recovery_api::meta::labels;
use serde_json::Value;

use crate::Result;

/// Deletes the objects of the manifests, last first, as far as they are this zone's.
pub async fn uninstall(client: &ClusterClient, manifests: &[Value], zone: &str) -> Result<()> {
    for manifest in manifests.iter().rev() {
        let objects = client.of_manifest(manifest);
        let live = objects.get_if_served(name(manifest)).await?;
        if live.is_some_and(|live| label(&live, labels::ZONE) == zone && !is_deleted(&live)) {
            objects.delete(name(manifest)).await?;
        }
    }
    Ok(())
}
