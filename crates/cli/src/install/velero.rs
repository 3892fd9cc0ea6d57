//! Finds a site's Velero, for the checks and for the installation.

use farshore_common::object::{is_owned_by, namespace};
use kube::Client;
use serde_json::Value;

use crate::rest;

/// The path of the Deployments that are Velero's server.
pub const DEPLOYMENTS: &str = "/apis/apps/v1/deployments?fieldSelector=metadata.name%3Dvelero";
/// Where the engines expect it by default.
pub const DEFAULT_NAMESPACE: &str = "velero";
/// Where OpenShift's operator OADP runs it.
pub const OADP_NAMESPACE: &str = "openshift-adp";
/// Advanced Cluster Management and the Migration Toolkit for Containers run one for their own use.
const PRIVATE_NAMESPACES: [&str; 2] = ["open-cluster-management-backup", "openshift-migration"];

/// The one for applications.
pub fn choose(deployments: &[Value]) -> Option<&Value> {
    let usual = [DEFAULT_NAMESPACE, OADP_NAMESPACE]
        .into_iter()
        .find_map(|home| deployments.iter().find(|server| namespace(*server) == home));
    usual.or_else(|| {
        deployments
            .iter()
            .find(|server| !PRIVATE_NAMESPACES.contains(&namespace(*server)))
    })
}

pub fn is_of_oadp(deployment: &Value) -> bool {
    is_owned_by(deployment, "DataProtectionApplication")
}

/// None if the cluster has no Velero.
pub async fn find_namespace(client: &Client) -> kube::Result<Option<String>> {
    let deployments = rest::list(client, DEPLOYMENTS).await?;
    Ok(choose(&deployments).map(|server| namespace(server).to_owned()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_velero_in_a_usual_namespace_is_preferred() {
        let chosen = |homes: &[&str]| {
            let all = homes
                .iter()
                .map(|home| json!({"metadata": {"namespace": home}}));
            choose(&Vec::from_iter(all)).map(|server| namespace(server).to_owned())
        };
        let other = "backups";
        assert_eq!(chosen(&["open-cluster-management-backup"]), None);
        assert_eq!(chosen(&[other]).unwrap(), other);
        assert_eq!(chosen(&[other, "openshift-adp"]).unwrap(), "openshift-adp");
        assert_eq!(chosen(&["openshift-adp", "velero"]).unwrap(), "velero");
    }
}
