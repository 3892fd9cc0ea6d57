//! Which distribution of Kubernetes a cluster is.

use serde_json::Value;

use crate::object::items;

/// The API group of OpenShift's SecurityContextConstraints.
pub const OPENSHIFT_SECURITY: &str = "security.openshift.io";

/// `apis` is the cluster's response to `GET /apis`.
pub fn is_openshift(apis: &Value) -> bool {
    items(&apis["groups"]).any(|group| group["name"] == OPENSHIFT_SECURITY)
}

/// `server_version` is the `gitVersion` of `GET /version`, such as `v1.34.1-gke.1829001`.
pub fn is_gke(server_version: &str) -> bool {
    server_version.contains("-gke.")
}
