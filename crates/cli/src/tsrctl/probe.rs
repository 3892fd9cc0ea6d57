//! Read-only checks of a cluster: its identity, our user, and our permissions.

use farshore_common::object::{items, text};
use farshore_site_recovery_core::zone::permissions::{self, Permission};
use futures::{StreamExt, TryStreamExt, stream};
use serde::Serialize;
use serde_json::json;

use crate::cluster::Cluster;
use crate::rest;

/// Questions to one API server at the same time.
const CONCURRENCY: usize = 8;

/// A permission that a zone needs, and whether it has it.
#[derive(Serialize)]
pub struct PermissionCheck {
    #[serde(flatten)]
    pub permission: Permission,
    pub present: bool,
}

/// The UID of namespace kube-system, by which the zone knows a cluster too.
pub async fn identity(cluster: &Cluster) -> kube::Result<String> {
    let system = rest::get(&cluster.client, "/api/v1/namespaces/kube-system").await?;
    Ok(text(&system["metadata"]["uid"]).into())
}

/// Whom the cluster takes us for; those before Kubernetes 1.28 do not tell.
pub async fn user(cluster: &Cluster) -> Option<String> {
    let review = json!({ "apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview" });
    let path = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
    let review = rest::create(&cluster.client, path, &review).await.ok()?;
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
    let review = json!({
        "apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview",
        "spec": { "resourceAttributes": {
            "group": permission.group, "resource": permission.resource, "subresource": permission.subresource, "verb": permission.verb,
            "namespace": namespace.unwrap_or_default(), "name": name.unwrap_or_default(),
        }},
    });
    let path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
    Ok(rest::create(&cluster.client, path, &review).await?["status"]["allowed"] == true)
}

/// Checks each permission that the zone controller needs.
pub async fn check_all(cluster: &Cluster) -> anyhow::Result<Vec<PermissionCheck>> {
    let needed = permissions::of_roles(&farshore_chart::zone_access()?);
    let mut needed: Vec<_> = needed
        .into_iter()
        .map(|permission| (permission, None))
        .collect();
    let (apis, openshift) = (
        rest::get(&cluster.client, "/apis").await?,
        "security.openshift.io",
    );
    if items(&apis["groups"]).any(|group| group["name"] == openshift) {
        needed.extend(["get", "use"].map(|verb| {
            (
                Permission::new(openshift, "securitycontextconstraints", verb),
                Some("privileged"),
            )
        }));
    }
    let asked = stream::iter(needed).map(async |(permission, name)| {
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

/// Whether the cluster has answered that it does not accept the credential.
pub fn is_rejected(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(kube::Error::Api(status)) if status.code == 401)
}
