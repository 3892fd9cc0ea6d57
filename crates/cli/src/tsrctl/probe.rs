//! Read-only checks of a cluster: the zone that has claimed it, and our permissions.

use farshore_common::object::annotation;
use farshore_common::platform::{OPENSHIFT_SECURITY, is_openshift};
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, annotations};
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

/// The zone that has claimed the cluster; empty if none has.
pub async fn claim(cluster: &Cluster) -> kube::Result<String> {
    let path = format!("{}/{WORKLOAD_NAMESPACE}", rest::NAMESPACES);
    let ours = rest::get_opt(&cluster.client, &path).await?;
    Ok(annotation(&ours.unwrap_or_default(), annotations::OWNER_ZONE).into())
}

/// Checks each permission that the zone controller needs.
pub async fn check_all(cluster: &Cluster) -> anyhow::Result<Vec<PermissionCheck>> {
    let needed = permissions::of_roles(&farshore_chart::zone_access()?);
    let mut needed = Vec::from_iter(needed);
    let apis = rest::get(&cluster.client, "/apis").await?;
    if is_openshift(&apis) {
        let scc = |verb| Permission::new(OPENSHIFT_SECURITY, "securitycontextconstraints", verb);
        needed.extend(["get", "use"].map(scc));
    }
    let asked = stream::iter(needed).map(async |permission: Permission| {
        let is_scc = permission.group == OPENSHIFT_SECURITY;
        let object = ("", if is_scc { "privileged" } else { "" });
        // A permission has the field names of a review's attributes.
        let present = rest::allowed(&cluster.client, None, json!(permission), object).await?;
        Ok(PermissionCheck {
            permission,
            present,
        })
    });
    asked.buffered(CONCURRENCY).try_collect().await
}

/// The missing permissions that a failover needs, in words.
pub fn missing(rights: &[PermissionCheck]) -> Vec<String> {
    rights
        .iter()
        .filter(|r| !r.present && r.permission.is_essential())
        .map(|r| r.permission.to_string())
        .collect()
}
