//! The clusters of an uninstallation, and its reads. An error names its cluster, and only a 404 means that nothing is there.

use serde_json::{Value, json};

use crate::install::component::Component;
use crate::install::site::Site;
use crate::rest;

/// An `apiVersion` and a kind with a regular plural.
pub type Kind<'a> = (&'a str, &'a str);

pub const SECRET: Kind<'static> = ("v1", "Secret");
pub const CONFIG_MAP: Kind<'static> = ("v1", "ConfigMap");
pub const NAMESPACE: Kind<'static> = ("v1", "Namespace");
pub const DEPLOYMENT: Kind<'static> = ("apps/v1", "Deployment");
pub const RBAC: &str = "rbac.authorization.k8s.io/v1";

/// What the command line asks for.
pub struct Scope<'a> {
    pub hub: &'a Site,
    pub hub_uid: String,
    /// Each with its identity.
    pub sites: Vec<(&'a Site, String)>,
    pub components: Vec<Component>,
    pub keeps_points: bool,
}

/// The objects of a kind, each with its `apiVersion` and `kind`. An empty `namespace` stands for all.
pub async fn list(
    site: &Site,
    (api_version, kind): Kind<'_>,
    namespace: &str,
    query: &str,
) -> anyhow::Result<Vec<Value>> {
    let stub =
        json!({ "apiVersion": api_version, "kind": kind, "metadata": { "namespace": namespace } });
    let mut all = list_at(site, &format!("{}?{query}", rest::collection_of(&stub))).await?;
    for object in &mut all {
        (object["apiVersion"], object["kind"]) = (api_version.into(), kind.into());
    }
    Ok(all)
}

/// The objects of a kind that have this name.
pub async fn named(
    site: &Site,
    kind: Kind<'_>,
    namespace: &str,
    name: &str,
) -> anyhow::Result<Vec<Value>> {
    let name = String::from_iter(form_urlencoded::byte_serialize(name.as_bytes()));
    list(
        site,
        kind,
        namespace,
        &format!("fieldSelector=metadata.name%3D{name}"),
    )
    .await
}

pub async fn list_at(site: &Site, path: &str) -> anyhow::Result<Vec<Value>> {
    let found = rest::found(rest::list(&site.cluster.client, path).await);
    let found = found.map_err(|error| site.cluster.failed(error))?;
    Ok(found.unwrap_or_default())
}

pub async fn get(site: &Site, path: &str) -> anyhow::Result<Option<Value>> {
    let found = rest::found(rest::get(&site.cluster.client, path).await);
    found.map_err(|error| site.cluster.failed(error))
}

/// The tool that deploys an object, and would create it again.
pub fn deployer(object: &Value) -> Option<String> {
    let metadata = serde_json::from_value(object["metadata"].clone()).ok()?;
    farshore_workloads::git::manager(&metadata)
}
