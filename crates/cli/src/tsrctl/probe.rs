//! Questions to a cluster that change nothing: who it is, who we are, and what we may do.

use farshore_site_recovery_core::zone::permissions::{self, Permission};
use futures::{StreamExt, TryStreamExt, stream};
use k8s_openapi::api::authentication::v1::SelfSubjectReview;
use k8s_openapi::api::authorization::v1::{ResourceAttributes, SelfSubjectAccessReview};
use k8s_openapi::api::core::v1::Namespace;
use kube::api::PostParams;
use kube::{Api, ResourceExt};
use serde::Serialize;

use crate::cluster::Cluster;

/// Questions to one API server at the same time.
const AT_ONCE: usize = 8;

/// A right that a zone needs.
#[derive(Serialize)]
pub struct Right {
    #[serde(flatten)]
    pub permission: Permission,
    pub present: bool,
}

/// The UID of namespace kube-system, by which the zone knows a cluster too.
pub async fn identity(cluster: &Cluster) -> kube::Result<String> {
    let namespaces: Api<Namespace> = Api::all(cluster.client.clone());
    Ok(namespaces
        .get("kube-system")
        .await?
        .uid()
        .unwrap_or_default())
}

/// Whom the cluster takes us for; those before Kubernetes 1.28 do not tell.
pub async fn user(cluster: &Cluster) -> Option<String> {
    let reviews = Api::all(cluster.client.clone());
    let answer = reviews
        .create(&PostParams::default(), &SelfSubjectReview::default())
        .await;
    answer.ok()?.status?.user_info?.username
}

/// Whether we have a right: everywhere and on every object, unless they are named.
pub async fn allowed(
    cluster: &Cluster,
    right: &Permission,
    namespace: Option<&str>,
    name: Option<&str>,
) -> kube::Result<bool> {
    let mut review = SelfSubjectAccessReview::default();
    review.spec.resource_attributes = Some(ResourceAttributes {
        group: Some(right.group.clone()),
        resource: Some(right.resource.clone()),
        subresource: Some(right.subresource.clone()),
        verb: Some(right.verb.clone()),
        namespace: namespace.map(Into::into),
        name: name.map(Into::into),
        ..ResourceAttributes::default()
    });
    let answer = Api::all(cluster.client.clone())
        .create(&PostParams::default(), &review)
        .await?;
    Ok(answer.status.is_some_and(|status| status.allowed))
}

/// Each right that the zone controller asks for.
pub async fn rights(cluster: &Cluster) -> anyhow::Result<Vec<Right>> {
    let needed = permissions::of_roles(&farshore_chart::zone_access()?);
    let mut needed: Vec<_> = needed.into_iter().map(|right| (right, None)).collect();
    let groups = cluster.client.list_api_groups().await?.groups;
    if let Some(openshift) = groups
        .iter()
        .find(|group| group.name == "security.openshift.io")
    {
        needed.extend(["get", "use"].map(|verb| {
            (
                Permission::new(&openshift.name, "securitycontextconstraints", verb),
                Some("privileged"),
            )
        }));
    }
    let asked = stream::iter(needed).map(async |(permission, name)| {
        let present = allowed(cluster, &permission, None, name).await?;
        Ok(Right {
            permission,
            present,
        })
    });
    asked.buffered(AT_ONCE).try_collect().await
}

/// The rights that are missing, in words.
pub fn missing(rights: &[Right]) -> Vec<String> {
    rights
        .iter()
        .filter(|r| !r.present)
        .map(|r| r.permission.to_string())
        .collect()
}

/// Whether the cluster has answered that it does not accept the credential.
pub fn is_rejected(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(kube::Error::Api(status)) if status.code == 401)
}
