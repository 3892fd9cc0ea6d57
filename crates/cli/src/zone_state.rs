//! Reads a zone and its workload clusters, for `pgctl`.

use std::time::Duration;

use anyhow::{Context, bail};
use base64::prelude::{BASE64_STANDARD, Engine};
use farshore_common::{Cause, CauseKind, ObjectRef, Seen, lease};
use farshore_runtime::Connector;
use farshore_runtime::failure::{cause_of, timed_out};
use farshore_site_recovery_api::meta::{MANAGER_LEASE, labels};
use farshore_site_recovery_api::zone::ZoneCluster;
use farshore_site_recovery_api::{DRBDResource, ProtectionZone};
use farshore_site_recovery_core::explain::{ClusterObjects, ZoneObjects};
use farshore_workloads::board::objects::namespace_of;
use farshore_workloads::board::probe_of;
use futures::future::join_all;
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Secret;
use kube::{Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::rest;

/// Timeout of a request to a workload cluster.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The zone in a namespace of the hub, with every object that can be a cause. The workload clusters are read with the
/// zone's own kubeconfigs; one that cannot be read is Unknown. `now` decides whether the manager's Lease has expired.
pub async fn read(
    hub: &Client,
    connector: Connector,
    namespace: &str,
    now: Timestamp,
) -> anyhow::Result<ZoneObjects> {
    let zones: Vec<ProtectionZone> = all(hub, namespace).await?;
    let Some(zone) = zones.first() else {
        bail!(
            "no ProtectionZone found in namespace {namespace}. Select its namespace with -n. Run: kubectl get protectionzones -A"
        );
    };
    let sites = zone.spec.clusters.iter().map(|cluster| async {
        let site = site(hub, &connector, zone, cluster).await;
        (
            cluster.name.clone(),
            site.map_or_else(Seen::Unknown, Seen::Present),
        )
    });
    let (groups, requests, failovers, tests, replication, sites) = futures::join!(
        all(hub, namespace),
        all(hub, namespace),
        all(hub, namespace),
        all(hub, namespace),
        all(hub, namespace),
        join_all(sites),
    );
    let lease = rest::find::<Lease>(hub, &rest::path::<Lease>(namespace, MANAGER_LEASE)).await;
    let lease = lease.with_context(|| format!("reading Lease {namespace}/{MANAGER_LEASE}"))?;

    Ok(ZoneObjects {
        manager_down_since: lease.and_then(|lease| lease::expired(&lease, now)),
        zones,
        groups: groups?,
        requests: requests?,
        failovers: failovers?,
        tests: tests?,
        replication: replication?,
        sites: sites.into_iter().collect(),
    })
}

async fn all<K: Resource<DynamicType = ()> + DeserializeOwned>(
    hub: &Client,
    namespace: &str,
) -> anyhow::Result<Vec<K>> {
    let listed = rest::list_as(hub, &rest::collection::<K>(namespace)).await;
    listed.with_context(|| format!("listing {} in {namespace}", K::plural(&())))
}

/// The value of a key of a Secret.
pub(crate) fn secret_value(secret: &Value, key: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(secret["data"][key].as_str()?).ok()
}

/// A client of a workload cluster, from the zone's own kubeconfig. It is for reads only.
pub async fn connect(
    hub: &Client,
    connector: &Connector,
    zone: &ProtectionZone,
    cluster: &ZoneCluster,
) -> Result<Client, Cause> {
    let (namespace, reference) = (namespace_of(zone), &cluster.kubeconfig_secret_ref);
    let unusable = |why: String| {
        let secret = ObjectRef::new("Secret", namespace, &reference.name);
        Cause::new(CauseKind::Kubeconfig, why)
            .during(&secret)
            .about(secret)
    };
    let path = rest::path::<Secret>(namespace, &reference.name);
    let secret = rest::get(hub, &path)
        .await
        .map_err(|error| unusable(cause_of(&error).into()))?;
    let kubeconfig = secret_value(&secret, &reference.key)
        .ok_or_else(|| unusable(format!("key {} is missing", reference.key)))?;
    let client = connector
        .connect(&kubeconfig, "pgctl")
        .await
        .map_err(|why| unusable(why.to_string()))?;

    // A cluster that does not return its identity is read anyway: nothing is written, and its errors show the cause.
    if let Some(known) = probe_of(zone, &cluster.name).and_then(|probe| probe.cluster_uid.as_ref())
        && bounded(rest::identity(&client))
            .await
            .is_ok_and(|uid| uid != *known)
    {
        return Err(unusable(format!(
            "the kubeconfig leads to another cluster than {}",
            cluster.name
        )));
    }
    Ok(client)
}

async fn site(
    hub: &Client,
    connector: &Connector,
    zone: &ProtectionZone,
    cluster: &ZoneCluster,
) -> Result<ClusterObjects, Cause> {
    let client = connect(hub, connector, zone, cluster).await?;
    let of_zone = format!(
        "{}?labelSelector={}%3D{}",
        DRBDResource::url_path(&(), None),
        labels::ZONE,
        zone.name_any()
    );
    let (resources, nodes) = futures::try_join!(
        bounded(rest::list_as(&client, &of_zone)),
        bounded(rest::list_as(&client, "/api/v1/nodes")),
    )?;
    Ok(ClusterObjects { resources, nodes })
}

/// A request to a workload cluster, with its timeout.
pub async fn bounded<T>(request: impl Future<Output = kube::Result<T>>) -> Result<T, Cause> {
    let response = tokio::time::timeout(TIMEOUT, request).await;
    response
        .map_err(|_| timed_out(TIMEOUT))?
        .map_err(|error| cause_of(&error))
}
