//! Reads a zone and its workload clusters, for `explain`.

use std::collections::BTreeMap;

use anyhow::{Context, bail};
use farshore_api::meta::{MANAGER_LEASE, labels};
use farshore_api::zone::ZoneCluster;
use farshore_api::{DRBDResource, ProtectionZone};
use farshore_common::{Seen, lease};
use farshore_runtime::Connector;
use farshore_runtime::remote::{Clusters, LOOK_LIMIT, look_list};
use farshore_site_recovery_core::explain::{ClusterObjects, ZoneObjects};
use futures::future::join_all;
use jiff::Timestamp;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Node;
use kube::api::ListParams;
use kube::{Api, Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;

/// The zone of a namespace of the hub, with everything that can be a cause. The workload clusters are read with the
/// zone's own kubeconfigs; one that does not answer is Unknown. `now` tells how old the manager's word is.
pub async fn zone(
    hub: &Client,
    connector: Connector,
    namespace: &str,
    now: Timestamp,
) -> anyhow::Result<ZoneObjects> {
    let zones: Vec<ProtectionZone> = all(hub, namespace).await?;
    let Some(zone) = zones.first().cloned() else {
        bail!(
            "there is no ProtectionZone in namespace {namespace}; name its namespace with -n. Look with: kubectl get protectionzones -A"
        );
    };
    let clusters = Clusters::of(hub.clone(), connector, "pgctl", namespace);
    clusters.know(&zone);
    let looks = zone.spec.clusters.iter().map(|c| site(&clusters, c, &zone));
    let (groups, requests, failovers, tests, replication, sites) = futures::join!(
        all(hub, namespace),
        all(hub, namespace),
        all(hub, namespace),
        all(hub, namespace),
        all(hub, namespace),
        join_all(looks),
    );
    let names = zone.spec.clusters.iter().map(|c| c.name.clone());
    let leases: Api<Lease> = Api::namespaced(hub.clone(), namespace);
    let lease = leases.get_opt(MANAGER_LEASE).await;
    let lease = lease.with_context(|| format!("reading Lease {namespace}/{MANAGER_LEASE}"))?;
    Ok(ZoneObjects {
        manager_down_since: lease.and_then(|lease| lease::expired(&lease, now)),
        zones,
        groups: groups?,
        requests: requests?,
        failovers: failovers?,
        tests: tests?,
        replication: replication?,
        sites: BTreeMap::from_iter(names.zip(sites)),
    })
}

async fn all<K>(hub: &Client, namespace: &str) -> anyhow::Result<Vec<K>>
where
    K: Resource<Scope = NamespaceResourceScope> + Clone + std::fmt::Debug + DeserializeOwned,
    K::DynamicType: Default,
{
    let api: Api<K> = Api::namespaced(hub.clone(), namespace);
    let list = api.list(&ListParams::default()).await;
    let kind = K::kind(&K::DynamicType::default()).into_owned();
    Ok(list
        .with_context(|| format!("listing {kind} objects of {namespace}"))?
        .items)
}

async fn site(clusters: &Clusters, cluster: &ZoneCluster, zone: &ProtectionZone) -> Seen<ClusterObjects> {
    // Nothing is written there, so that one that cannot say who it is may be asked: its answer tells more.
    let client = match clusters.client_to_ask(cluster).await {
        Ok(client) => client,
        Err(why) => return Seen::Unknown(why.to_string().into()),
    };
    let of_zone = ListParams::default().labels(&format!("{}={}", labels::ZONE, zone.name_any()));
    let resources: Api<DRBDResource> = Api::all(client.clone());
    let nodes: Api<Node> = Api::all(client);
    let any = ListParams::default();
    let (resources, nodes) = futures::join!(
        look_list(resources.list(&of_zone), LOOK_LIMIT),
        look_list(nodes.list(&any), LOOK_LIMIT),
    );
    match (resources, nodes) {
        (Seen::Unknown(why), _) | (_, Seen::Unknown(why)) => Seen::Unknown(why),
        (resources, nodes) => Seen::Present(ClusterObjects {
            resources: resources.present().cloned().unwrap_or_default(),
            nodes: nodes.present().cloned().unwrap_or_default(),
        }),
    }
}
