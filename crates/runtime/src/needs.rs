//! Asks a cluster for what an application needs. See [`farshore_common::needs`].

use farshore_common::Cause;
use farshore_common::needs::Api;
use farshore_common::object::items;
use farshore_common::platform;
use farshore_common::pod::Reference;
use futures::future::try_join_all;
use serde_json::Value;

use crate::frame::ClusterClient;

/// Whether an object is seen not to exist. Only its metadata is read.
pub async fn lacks(cluster: &ClusterClient, object: &Reference) -> Result<bool, Cause> {
    if !is_plain(&object.name) {
        return Ok(false);
    }
    let objects = cluster.json(object.kind, &object.namespace);
    Ok(objects.look_metadata(&object.name).await.known()?.is_none())
}

/// A name becomes part of a URL, and Kubernetes does not validate every reference.
fn is_plain(name: &str) -> bool {
    name.starts_with(char::is_alphanumeric)
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || ":._-".contains(c))
}

/// Whether a cluster is OpenShift. A namespace's user range does not show that: it may have been copied.
pub async fn is_openshift(cluster: &ClusterClient) -> Result<bool, Cause> {
    let groups = cluster.at("/apis").await?.unwrap_or_default();
    Ok(platform::is_openshift(&groups))
}

/// Those of these that the cluster does not serve.
pub async fn unserved(cluster: &ClusterClient, apis: &[Api]) -> Result<Vec<Api>, Cause> {
    if apis.is_empty() {
        return Ok(Vec::new());
    }
    let groups = cluster.at("/apis").await?.unwrap_or_default();
    let asked = Vec::from_iter(apis.iter().map(|api| serves(cluster, &groups, api)));
    let served = try_join_all(asked).await?;
    let lacking = apis.iter().zip(served).filter(|(_, is_served)| !is_served);
    Ok(lacking.map(|(api, _)| api.clone()).collect())
}

/// `groups` is the cluster's list of API groups.
async fn serves(cluster: &ClusterClient, groups: &Value, api: &Api) -> Result<bool, Cause> {
    // Asked first, since a version that is not served answers with a bare 404, as a proxy would.
    let is_listed = items(&groups["groups"]).any(|group| {
        group["name"] == api.group && items(&group["versions"]).any(|v| v["version"] == api.version)
    });
    let version = format!("{}/{}", api.group, api.version);
    Ok(is_listed && has_resource(cluster, &version, &api.plural).await?)
}

/// Whether a version that the cluster lists, such as `velero.io/v1`, has this resource.
pub async fn has_resource(on: &ClusterClient, version: &str, plural: &str) -> Result<bool, Cause> {
    let served = on.at(&format!("/apis/{version}")).await?;
    Ok(served.is_some_and(|it| items(&it["resources"]).any(|r| r["name"] == plural)))
}
