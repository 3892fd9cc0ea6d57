//! The one place where the console calls a workload cluster, with the zone's kubeconfig, for a user who may read that Secret anyway.
//!
//! Whoever writes a kubeconfig chooses an address. So the console opens only the very version of the Secret that the zone
//! controller has found to lead to the zone's cluster, lists only the kinds below, and repeats no error of the other end.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_client::rest;
use farshore_common::conditions;
use farshore_common::text::is_name;
use farshore_site_recovery_api::conditions::zone::CLUSTERS_VALIDATED;
use farshore_site_recovery_api::{ProtectionZone, names};
use farshore_workloads::fleet::check_selector;
use k8s_openapi::api::core::v1::Secret;
use kube::Client;
use serde_json::Value;

use super::Call;
use crate::NAME;
use crate::error::{ApiError, Result};

const TIMEOUT: Duration = Duration::from_secs(15);

/// What the console lists on a workload cluster.
#[derive(Clone, Copy)]
pub enum Listed {
    VirtualMachines,
    Instances,
    Claims,
    DrbdResources,
}

impl Listed {
    /// Its name in a message, its API and its plural.
    fn names(self) -> [&'static str; 3] {
        const KUBEVIRT: &str = "/apis/kubevirt.io/v1";
        match self {
            Self::VirtualMachines => ["VMs", KUBEVIRT, "virtualmachines"],
            Self::Instances => ["VM instances", KUBEVIRT, "virtualmachineinstances"],
            Self::Claims => ["PVCs", "/api/v1", "persistentvolumeclaims"],
            Self::DrbdResources => [
                "DRBDResources",
                "/apis/siterecovery.trilio.io/v1alpha1",
                "drbdresources",
            ],
        }
    }
}

/// A workload cluster.
pub struct Site {
    name: String,
    /// None if the kubeconfig cannot be used.
    client: Option<Client>,
}

impl Site {
    pub async fn open(call: &Call, zone: &str, cluster: &str) -> Result<Self> {
        let kubeconfig = kubeconfig(call, zone, cluster).await?;
        let connecting = call.console.connector.connect(&kubeconfig, NAME);
        let connected = tokio::time::timeout(TIMEOUT, connecting).await;
        Ok(Self {
            name: cluster.into(),
            client: connected.ok().and_then(Result::ok),
        })
    }

    /// The objects of all namespaces.
    pub async fn list(&self, listed: Listed) -> Result<Vec<Value>> {
        self.read(listed, "", None).await
    }

    /// The cluster evaluates the selector, so that means exactly what it does to kubectl.
    pub async fn list_in(
        &self,
        listed: Listed,
        namespace: &str,
        selector: Option<&str>,
    ) -> Result<Vec<Value>> {
        if !is_name(namespace) {
            return Err(ApiError::invalid("The name of a namespace is invalid."));
        }
        check_selector(selector.unwrap_or_default())
            .map_err(|why| ApiError::invalid(format!("selector: {why}.")))?;
        self.read(listed, &format!("/namespaces/{namespace}"), selector)
            .await
    }

    async fn read(
        &self,
        listed: Listed,
        scope: &str,
        selector: Option<&str>,
    ) -> Result<Vec<Value>> {
        let [what, api, plural] = listed.names();
        let mut path = format!("{api}{scope}/{plural}");
        if let Some(selector) = selector {
            path += "?labelSelector=";
            path.extend(form_urlencoded::byte_serialize(selector.as_bytes()));
        }
        let failed =
            || ApiError::unavailable(format!("Cannot list the {what} of cluster {}.", self.name));
        let client = self.client.as_ref().ok_or_else(failed)?;
        match tokio::time::timeout(TIMEOUT, rest::list(client, &path)).await {
            Ok(Ok(all)) => Ok(all),
            Ok(Err(kube::Error::Api(status))) if status.code == 400 && selector.is_some() => {
                Err(ApiError::invalid(
                    "selector: is not a label selector, such as tier=gold or app in (db, web).",
                ))
            }
            _ => Err(failed()),
        }
    }
}

/// The objects of all namespaces, as an array.
pub async fn list(call: &Call, zone: &str, cluster: &str, listed: Listed) -> Result<Value> {
    let site = Site::open(call, zone, cluster).await?;
    Ok(site.list(listed).await?.into())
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
