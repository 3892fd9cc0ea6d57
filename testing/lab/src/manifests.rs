//! Reads manifests, and applies them to any API server.

use std::fmt::Debug;

use anyhow::{Context, Result};
use futures::future::BoxFuture;
use kube::api::{ApiResource, DynamicObject, Patch, PatchParams};
use kube::core::DynamicResourceScope;
use kube::{Api, Client, Resource};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::objects::MetadataOnly;

/// Field manager and user of the simulators.
pub const MANAGER: &str = "lab";

/// The documents of a YAML file.
pub fn documents(yaml: &str) -> Result<Vec<Value>> {
    Ok(serde_saphyr::from_multiple(yaml)?)
}

/// Server-side applies any manifest.
pub fn apply<'a>(client: &'a Client, manifest: &'a Value) -> BoxFuture<'a, Result<DynamicObject>> {
    Box::pin(apply_any(client, manifest))
}

/// The same without parsing the result. It is boxed here, so that this optimized crate compiles it.
pub(crate) fn apply_unread<'a>(
    client: &'a Client,
    manifest: &'a Value,
) -> BoxFuture<'a, Result<MetadataOnly>> {
    Box::pin(apply_any(client, manifest))
}

async fn apply_any<K>(client: &Client, manifest: &Value) -> Result<K>
where
    K: Resource<DynamicType = ApiResource, Scope = DynamicResourceScope>
        + Clone
        + Debug
        + DeserializeOwned,
{
    let object = MetadataOnly::deserialize(manifest)?;
    let types = object
        .types
        .clone()
        .context("the manifest has no apiVersion and kind")?;
    let name = object
        .metadata
        .name
        .clone()
        .context("the manifest has no name")?;
    let gvk = kube::core::GroupVersionKind::try_from(&types)?;
    let (resource, capabilities): (ApiResource, _) =
        kube::discovery::pinned_kind(client, &gvk).await?;
    let api: Api<K> = match (&object.metadata.namespace, capabilities.scope) {
        (Some(namespace), kube::discovery::Scope::Namespaced) => {
            Api::namespaced_with(client.clone(), namespace, &resource)
        }
        (None, kube::discovery::Scope::Namespaced) => {
            Api::default_namespaced_with(client.clone(), &resource)
        }
        (_, kube::discovery::Scope::Cluster) => Api::all_with(client.clone(), &resource),
    };
    let params = PatchParams::apply(MANAGER).force();
    api.patch(&name, &params, &Patch::Apply(manifest))
        .await
        .with_context(|| format!("applying {} {name}", types.kind))
}
