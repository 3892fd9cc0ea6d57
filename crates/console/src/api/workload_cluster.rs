//! The one place where the console calls a workload cluster, with the zone's kubeconfig, for a user who may read that Secret anyway.
//!
//! Whoever writes a kubeconfig chooses an address. So the console opens only the very version of the Secret that the zone
//! controller has found to lead to the zone's cluster, asks for fixed paths, and repeats no error of the other end.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_api::conditions::zone::CLUSTERS_VALIDATED;
use farshore_api::{ProtectionZone, names};
use farshore_client::rest;
use farshore_common::conditions;
use k8s_openapi::api::core::v1::Secret;
use serde_json::Value;

use super::Call;
use crate::NAME;
use crate::error::{ApiError, Result};

const TIMEOUT: Duration = Duration::from_secs(15);

/// What the console lists on a workload cluster.
#[derive(Clone, Copy)]
pub enum Listed {
    VirtualMachines,
    DrbdResources,
}

/// The objects of all namespaces, as an array.
pub async fn list(call: &Call, zone: &str, cluster: &str, listed: Listed) -> Result<Value> {
    let (what, path) = match listed {
        Listed::VirtualMachines => ("VMs", "/apis/kubevirt.io/v1/virtualmachines"),
        Listed::DrbdResources => (
            "DRBDResources",
            "/apis/siterecovery.trilio.io/v1alpha1/drbdresources",
        ),
    };
    let kubeconfig = kubeconfig(call, zone, cluster).await?;
    let read = async {
        let client = call.console.connector.connect(&kubeconfig, NAME).await;
        rest::get(&client.ok()?, path).await.ok()
    };
    match tokio::time::timeout(TIMEOUT, read).await {
        Ok(Some(list)) => Ok(list.get("items").cloned().unwrap_or_default()),
        _ => Err(ApiError::unavailable(format!(
            "Cannot list the {what} of cluster {cluster}."
        ))),
    }
}

async fn kubeconfig(call: &Call, zone: &str, cluster: &str) -> Result<Vec<u8>> {
    let (hub, namespace) = (call.hub(), names::zone_namespace(zone));
    let zone: ProtectionZone = hub.get(&namespace, zone).await?;
    let listed = zone.cluster(cluster);
    let key = &listed
        .ok_or_else(|| ApiError::not_found(format!("The zone has no cluster {cluster}.")))?
        .kubeconfig_secret_ref;
    let secret = hub
        .read(&crate::hub::path::<Secret>(&namespace, &key.name)?)
        .await?;
    let kubeconfig = secret["data"][&key.key]
        .as_str()
        .and_then(|data| BASE64_STANDARD.decode(data).ok());
    kubeconfig.filter(|_| is_validated(&zone, cluster, &secret)).ok_or_else(|| {
        ApiError::conflict(format!(
            "The current kubeconfig of {cluster} is not validated yet. The console uses it only after the zone controller has validated it."
        ))
    })
}

fn is_validated(zone: &ProtectionZone, cluster: &str, secret: &Value) -> bool {
    zone.status.as_ref().is_some_and(|status| {
        let version = secret["metadata"]["resourceVersion"].as_str();
        status.observed_generation == zone.metadata.generation
            && conditions::is_true(&status.conditions, CLUSTERS_VALIDATED)
            && status.credentials.iter().any(|used| {
                used.cluster == cluster && used.secret_resource_version.as_deref() == version
            })
    })
}
