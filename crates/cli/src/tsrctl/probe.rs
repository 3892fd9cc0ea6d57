//! Read-only checks of a cluster: its identity, our user, and our permissions.

use farshore_api::meta::{WORKLOAD_NAMESPACE, annotations};
use farshore_common::object::{annotation, items};
use farshore_site_recovery_core::zone::permissions::{self, Permission};
use futures::{StreamExt, TryStreamExt, stream};
use serde::Serialize;
use serde_json::json;

use crate::cluster::Cluster;
use crate::rest;

/// Questions to one API server at the same time.
const CONCURRENCY: usize = 8;
const OPENSHIFT: &str = "security.openshift.io";

/// A permission that a zone needs, and whether it has it.
#[derive(Serialize)]
pub struct PermissionCheck {
    #[serde(flatten)]
    pub permission: Permission,
    pub present: bool,
}

/// The UID of namespace kube-system, by which the zone knows a cluster too.
pub async fn identity(cluster: &Cluster) -> kube::Result<String> {
    rest::identity(&cluster.client).await
}

/// The zone that has claimed the cluster; empty if none has.
pub async fn claim(cluster: &Cluster) -> kube::Result<String> {
    let path = format!("{}/{WORKLOAD_NAMESPACE}", rest::NAMESPACES);
    let ours = rest::get_opt(&cluster.client, &path).await?;
    Ok(annotation(&ours.unwrap_or_default(), annotations::OWNER_ZONE).into())
}

/// Whom the cluster takes us for; those before Kubernetes 1.28 do not tell.
pub async fn user(cluster: &Cluster) -> Option<String> {
    let review = json!({ "apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview" });
    let review = rest::create_manifest(&cluster.client, &review).await.ok()?;
    review["status"]["userInfo"]["username"]
        .as_str()
        .map(Into::into)
}

/// Whether we have a permission: everywhere and on every object, unless they are named.
pub async fn allowed(
    cluster: &Cluster,
    permission: &Permission,
    namespace: Option<&str>,
    name: Option<&str>,
) -> kube::Result<bool> {
    // A permission has the field names of a review's attributes.
    let mut what = json!(permission);
    what["namespace"] = namespace.unwrap_or_default().into();
    what["name"] = name.unwrap_or_default().into();
    rest::allowed(&cluster.client, None, what).await
}

/// Checks each permission that the zone controller needs.
pub async fn check_all(cluster: &Cluster) -> anyhow::Result<Vec<PermissionCheck>> {
    let needed = permissions::of_roles(&farshore_chart::zone_access()?);
    let mut needed = Vec::from_iter(needed);
    let apis = rest::get(&cluster.client, "/apis").await?;
    if items(&apis["groups"]).any(|group| group["name"] == OPENSHIFT) {
        let scc = |verb| Permission::new(OPENSHIFT, "securitycontextconstraints", verb);
        needed.extend(["get", "use"].map(scc));
    }
    let asked = stream::iter(needed).map(async |permission: Permission| {
        let name = (permission.group == OPENSHIFT).then_some("privileged");
        let present = allowed(cluster, &permission, None, name).await?;
        Ok(PermissionCheck {
            permission,
            present,
        })
    });
    asked.buffered(CONCURRENCY).try_collect().await
}

/// The missing permissions that a zone cannot do without, in words.
pub fn missing(rights: &[PermissionCheck]) -> Vec<String> {
    rights
        .iter()
        .filter(|r| !r.present && r.permission.optional_for().is_none())
        .map(|r| r.permission.to_string())
        .collect()
}
