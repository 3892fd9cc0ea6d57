//! The one place where the console calls a workload cluster, with an engine's kubeconfig, for a user who may read that Secret anyway.
//!
//! Whoever writes a kubeconfig chooses an address. So the console opens only the very version of the Secret that the zone
//! controller has found to lead to the zone's cluster, or the very address at which Testudo has found its cluster. It only lists
//! objects, and repeats no error of the other end.

use std::collections::BTreeSet;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_client::protect::Sites;
use farshore_client::rest;
use farshore_common::{Cause, conditions, meta};
use farshore_runtime::kubeconfig::Stored;
use farshore_site_recovery_api::conditions::zone::CLUSTERS_VALIDATED;
use farshore_site_recovery_api::{ProtectionZone, names};
use farshore_testudo_api::{self as testudo, Cluster};
use farshore_workloads::board::HubObjects;
use farshore_workloads::site_lists::{Listing, SiteLists};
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
    Claims,
    DrbdResources,
}

impl Listed {
    /// Its name in a message, its API and its plural.
    fn names(self) -> [&'static str; 3] {
        const KUBEVIRT: &str = "/apis/kubevirt.io/v1";
        match self {
            Self::VirtualMachines => ["VMs", KUBEVIRT, "virtualmachines"],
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
        Ok(Self {
            name: cluster.into(),
            client: connect(call, &kubeconfig).await,
        })
    }

    /// The objects of all namespaces.
    pub async fn list(&self, listed: Listed) -> Result<Vec<Value>> {
        let [what, api, plural] = listed.names();
        let path = format!("{api}/{plural}");
        let failed =
            || ApiError::unavailable(format!("Cannot list the {what} of cluster {}.", self.name));
        let client = self.client.as_ref().ok_or_else(failed)?;
        match tokio::time::timeout(TIMEOUT, rest::list(client, &path)).await {
            Ok(Ok(all)) => Ok(all),
            _ => Err(failed()),
        }
    }
}

async fn connect(call: &Call, kubeconfig: &[u8]) -> Option<Client> {
    let connecting = call.console.connector.connect(kubeconfig, NAME);
    tokio::time::timeout(TIMEOUT, connecting).await.ok()?.ok()
}

/// Lists of Testudo's clusters: with the kubeconfig of a zone that has a cluster of that name, or else with Testudo's.
pub async fn read_for_testudo(
    call: &Call,
    objects: &HubObjects,
    listings: Vec<Listing>,
) -> SiteLists {
    let names = BTreeSet::from_iter(listings.iter().map(|listing| listing.cluster.clone()));
    let mut of_zones = Vec::new();
    for zone in objects.all::<ProtectionZone>() {
        for cluster in zone.cluster_names() {
            if names.contains(cluster) {
                of_zones.push((meta::name(&zone.metadata), cluster));
            }
        }
    }
    let mut clusters = sites(call, &of_zones).await;
    for name in names {
        if !clusters.clients.get(&name).is_some_and(Result::is_ok)
            && objects.find::<Cluster>("", &name).is_some()
        {
            let client = match testudo_kubeconfig(call, &name).await {
                Ok(kubeconfig) => connect(call, &kubeconfig).await.ok_or_else(unusable),
                Err(error) => Err(cause(&error)),
            };
            clusters.clients.insert(name, client);
        }
    }
    let mut lists = SiteLists::default();
    clusters.list(&mut lists, listings).await;
    lists
}

fn unusable() -> Cause {
    Cause::from("its kubeconfig cannot be used")
}

fn cause(error: &ApiError) -> Cause {
    Cause::from(error.message.trim_end_matches('.'))
}

/// The clients of these clusters, each given with its zone.
pub async fn sites(call: &Call, clusters: &[(&str, &str)]) -> Sites {
    let mut sites = Sites {
        withholds_errors: true,
        ..Sites::default()
    };
    for &(zone, cluster) in clusters {
        if sites.clients.get(cluster).is_some_and(Result::is_ok) {
            continue;
        }
        let client = match Site::open(call, zone, cluster).await {
            Ok(site) => site.client.ok_or_else(unusable),
            Err(error) => Err(cause(&error)),
        };
        sites.clients.insert(cluster.into(), client);
    }
    sites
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

async fn testudo_kubeconfig(call: &Call, name: &str) -> Result<Vec<u8>> {
    let refused = || {
        ApiError::conflict(
            "the console uses only a Secret with the address of a Ready Cluster, and no proxy",
        )
    };
    // The board's Clusters have no spec.
    let all: Vec<Cluster> = call.hub().list(None, "").await?;
    let cluster = meta::named(&all, name).ok_or_else(refused)?;
    let reference = (cluster.spec.kube_config_secret_ref.as_ref()).ok_or_else(refused)?;
    let path = crate::hub::path::<Secret>(testudo::meta::NAMESPACE, &reference.name)?;
    let secret = call.hub().read(&path).await?;
    let data = secret["data"][reference.key.as_deref().unwrap_or("kubeconfig")].as_str();
    match data.and_then(|data| BASE64_STANDARD.decode(data).ok()) {
        Some(kubeconfig) if has_probed_address(cluster, &kubeconfig) => Ok(kubeconfig),
        _ => Err(refused()),
    }
}

/// A Cluster's status does not record a proxy, so one is never used.
fn has_probed_address(cluster: &Cluster, kubeconfig: &[u8]) -> bool {
    let (Ok(stored), Some(status)) = (Stored::parse(kubeconfig), &cluster.status) else {
        return false;
    };
    cluster.is_ready()
        && stored
            .server()
            .is_ok_and(|server| Some(server) == status.endpoint)
        && stored
            .config()
            .is_ok_and(|config| config.proxy_url.is_none())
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
