//! The objects of manifests on a cluster: where they are, what they are called, how they are deleted.

use farshore_runtime::apply;
use farshore_site_recovery_api::meta::labels;
use kube::api::{ApiResource, DynamicObject};
use kube::core::GroupVersionKind;
use kube::{Api, Client, ResourceExt};
use serde_json::Value;

/// Deletes the objects of the manifests, last first, as far as they are this zone's.
pub async fn uninstall(client: &Client, manifests: &[Value], zone: &str) -> kube::Result<()> {
    for manifest in manifests.iter().rev() {
        let api = api(client, manifest);
        let Some(live) = api.get_opt(name(manifest)).await? else {
            continue;
        };
        if live.labels().get(labels::ZONE).map(String::as_str) == Some(zone)
            && live.metadata.deletion_timestamp.is_none()
        {
            apply::delete_if_present(&api, name(manifest)).await?;
        }
    }
    Ok(())
}

/// The name of a manifest's object.
pub(crate) fn name(manifest: &Value) -> &str {
    manifest["metadata"]["name"].as_str().unwrap_or_default()
}

/// Kind, namespace and name of a manifest's object, for a person.
pub(crate) fn title(manifest: &Value) -> String {
    let kind = manifest["kind"].as_str().unwrap_or_default();
    match manifest["metadata"]["namespace"].as_str() {
        Some(namespace) => format!("{kind} {namespace}/{}", name(manifest)),
        None => format!("{kind} {}", name(manifest)),
    }
}

/// The API of a manifest's kind, in its namespace.
pub(crate) fn api(client: &Client, manifest: &Value) -> Api<DynamicObject> {
    let (group, version) = match manifest["apiVersion"].as_str().unwrap_or_default() {
        core if !core.contains('/') => ("", core),
        other => other.split_once('/').unwrap_or_default(),
    };
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(
        group,
        version,
        manifest["kind"].as_str().unwrap_or_default(),
    ));
    match manifest["metadata"]["namespace"].as_str() {
        Some(namespace) => Api::namespaced_with(client.clone(), namespace, &resource),
        None => Api::all_with(client.clone(), &resource),
    }
}
