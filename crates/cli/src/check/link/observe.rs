//! Reads the zone, its nodes, and which of its ports are in use.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use farshore_common::object::{name, text};
use farshore_common::{meta, projection, spelling};
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, components, labels};
use farshore_site_recovery_api::{
    DRBDResource, FailoverRequest, ProtectionRequest, ProtectionZone, names,
};
use farshore_site_recovery_core::drbd::node_report::{EXPIRY, NodeReport};
use farshore_site_recovery_core::drbd::ports_of;
use farshore_site_recovery_core::zone::hand_over::Record;
use farshore_site_recovery_core::zone::nodes::Node;
use farshore_site_recovery_core::zone::settings;
use farshore_workloads::board::probe_of;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Namespace;
use kube::{Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::super::finding::{Finding, Place};
use super::super::read::look;
use crate::commands::failover_status::has_ended;
use crate::exit::Exit;
use crate::install::site::Site;
use crate::rest;

/// Between two reads of a site whose agents are starting.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The API server of the hub or of a site.
pub struct Api {
    pub(super) place: Place,
    pub(super) client: Client,
}

impl From<&Site> for Api {
    fn from(site: &Site) -> Self {
        Self {
            place: site.place.clone(),
            client: site.cluster.client.clone(),
        }
    }
}

impl Api {
    /// A cluster whose context has its name.
    pub fn new(name: &str, client: Client) -> Self {
        let place = Place::new(name, Some(name));
        Self { place, client }
    }

    /// A list; that of a kind which is not served is empty.
    async fn list<K: DeserializeOwned>(&self, what: &str, path: &str) -> Result<Vec<K>, Finding> {
        let all = look(rest::list_as(&self.client, path)).await.known();
        all.map(Option::unwrap_or_default)
            .map_err(|cause| self.place.check("link").unread(what, &cause))
    }

    /// A namespace; an empty one if it does not exist.
    async fn namespace(&self, name: &str) -> Result<Namespace, Finding> {
        let path = format!("{}?fieldSelector=metadata.name%3D{name}", rest::NAMESPACES);
        let mut found = self.list(&format!("namespace {name}"), &path).await?;
        Ok(found.pop().unwrap_or_default())
    }
}

/// A node that can take part.
pub struct End<'a> {
    pub site: &'a Api,
    pub node: String,
    /// Its replication address.
    pub address: IpAddr,
    /// Its agent's pod.
    pub pod: String,
}

/// The nodes of a site, or why each cannot take part.
type Ends<'a> = Vec<Result<End<'a>, Finding>>;

/// What is read of a site.
struct Cluster<'a> {
    site: &'a Api,
    uid: Option<String>,
    record: Record,
    /// The nodes that have an agent, each with the agent's pod.
    nodes: Vec<(Node, String)>,
}

impl<'a> Cluster<'a> {
    /// An agent that has just started reports its node only when it has loaded DRBD, so it gets time for that.
    async fn read(site: &'a Api) -> Result<Self, Finding> {
        let deadline = Instant::now() + EXPIRY;
        loop {
            let cluster = Self::read_once(site).await?;
            let is_starting = |(node, _): &(Node, String)| node.ready && node.report.is_none();
            if !cluster.nodes.iter().any(is_starting) || Instant::now() >= deadline {
                return Ok(cluster);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn read_once(site: &'a Api) -> Result<Self, Finding> {
        let uid = site.namespace("kube-system").await?.uid();
        let record = Record::of(site.namespace(WORKLOAD_NAMESPACE).await?.annotations());
        let pods = format!(
            "{}/{WORKLOAD_NAMESPACE}/pods?labelSelector={}%3D{}",
            rest::NAMESPACES,
            labels::COMPONENT,
            components::DRBD_NODE_AGENT
        );
        let pods: Vec<Value> = site.list("the agents' pods", &pods).await?;
        let leases = rest::collection::<Lease>(WORKLOAD_NAMESPACE);
        let leases: Vec<Lease> = site.list("the agents' Leases", &leases).await?;
        let nodes: Vec<projection::Node> = site.list("the nodes", "/api/v1/nodes").await?;
        let nodes = nodes.iter().map(Node::of).filter_map(|mut node| {
            let mut pods = pods.iter();
            let pod = pods.find(|pod| text(&pod["spec"]["nodeName"]) == node.name)?;
            let lease = meta::named(&leases, &names::agent_lease(&node.name));
            node.report = lease.and_then(NodeReport::of);
            Some((node, name(pod).into()))
        });
        Ok(Self {
            site,
            uid,
            record,
            nodes: nodes.collect(),
        })
    }

    /// By its identity too: a context that leads elsewhere must not make agents connect to other machines.
    fn is_of(&self, zone: &ProtectionZone) -> bool {
        let probe = probe_of(zone, &self.site.place.name);
        self.uid.is_some() && probe.is_some_and(|it| it.cluster_uid == self.uid)
    }

    /// Whether `NODE` or `CLUSTER/NODE` means this node.
    fn is_meant(&self, node: &Node, typed: &str) -> bool {
        typed == node.name || typed.split_once('/') == Some((&self.site.place.name, &node.name))
    }

    fn ends(&self, zone: &ProtectionZone, only: &[String]) -> Ends<'a> {
        let (site, place) = (self.site, &self.site.place);
        let check = place.check("link-agent");
        if self.nodes.is_empty() {
            let fix = place.run(&format!("-n {WORKLOAD_NAMESPACE} get daemonsets,pods"));
            return vec![Err(check.unknown("no node has an agent", fix))];
        }
        let spec = zone.cluster(&place.name);
        let network = spec.and_then(|spec| spec.replication_network.as_ref());
        let network = network.filter(|_| self.record.inactive_network.is_none());
        let network = network.and_then(|network| network.cidr.parse().ok());
        let is_named = |node: &Node| only.iter().any(|typed| self.is_meant(node, typed));
        let takes_all = !self.nodes.iter().any(|(node, _)| is_named(node));
        let chosen = self.nodes.iter().filter(|it| takes_all || is_named(&it.0));
        let end = |(node, pod): &(Node, String)| {
            let address = settings::address(node, network).and_then(|it| it.parse().ok());
            let (why, fix) = match address {
                _ if !node.ready => (
                    "it is not ready",
                    place.run(&format!("describe node {}", node.name)),
                ),
                _ if node.report.is_none() => (
                    "its agent has not started",
                    place.run(&format!("-n {WORKLOAD_NAMESPACE} describe pod {pod}")),
                ),
                None => (
                    "it has no replication address",
                    "Give it an address in the zone's replicationNetwork.cidr".into(),
                ),
                Some(address) => {
                    return Ok(End {
                        site,
                        node: node.name.clone(),
                        address,
                        pod: pod.clone(),
                    });
                }
            };
            let message = format!("node {} is not measured: {why}", node.name);
            Err(check.unknown(message, fix))
        };
        chosen.map(end).collect()
    }
}

/// The zone of two sites, and their nodes. The outer error is wrong usage, the inner one a request that failed.
pub async fn zone_and_nodes<'a>(
    hub: &Api,
    [one, other]: [&'a Api; 2],
    only: &[String],
) -> anyhow::Result<Result<(ProtectionZone, [Ends<'a>; 2]), Finding>> {
    let path = ProtectionZone::url_path(&(), None);
    let zones = hub.list::<ProtectionZone>("the zones", &path);
    let (zones, clusters) = match futures::join!(zones, Cluster::read(one), Cluster::read(other)) {
        (Ok(zones), Ok(one), Ok(other)) => (zones, [one, other]),
        (Err(unread), ..) | (_, Err(unread), _) | (.., Err(unread)) => return Ok(Err(unread)),
    };
    // Of two zones that name the same clusters, one holds them.
    let held = |zone: &&ProtectionZone| {
        let mut all = zone.status.iter().flat_map(|status| &status.clusters);
        all.any(|it| it.lease_held)
    };
    let fitting = zones.iter().filter(|z| clusters.iter().all(|c| c.is_of(z)));
    let Some(zone) = fitting.max_by_key(held) else {
        return Err(Exit::Usage.because(format!(
            "no zone of this hub has the clusters that --site {} and --site {} lead to. Use the zone's names, as NAME=CONTEXT. Run: {}",
            one.place.name,
            other.place.name,
            hub.place.command("zone list")
        )));
    };
    let all = clusters
        .iter()
        .flat_map(|cluster| cluster.nodes.iter().map(move |(node, _)| (cluster, node)));
    let all = Vec::from_iter(all);
    let is_known = |typed: &str| all.iter().any(|(c, node)| c.is_meant(node, typed));
    if let Some(typed) = only.iter().find(|typed| !is_known(typed)) {
        return Err(Exit::Usage.because(format!(
            "zone {} has no node {typed:?} with an agent {}",
            zone.name_any(),
            spelling::choices(
                typed,
                all.iter()
                    .map(|(c, node)| format!("{}/{}", c.site.place.name, node.name))
            )
        )));
    }
    Ok(Ok((zone.clone(), clusters.map(|it| it.ends(zone, only)))))
}

/// What the zone does with the link.
pub struct Usage {
    /// The ports of its range that no disk has or is about to get.
    pub free: BTreeSet<u16>,
    /// How many others there are.
    pub used: usize,
    /// The end of the range.
    pub last: u16,
    /// A FailoverRequest that has not ended.
    pub failover: Option<String>,
}

pub async fn usage(hub: &Api, sites: &[Api], zone: &ProtectionZone) -> Result<Usage, Finding> {
    let namespace = zone.namespace().unwrap_or_default();
    let path = rest::collection::<FailoverRequest>(&namespace);
    let failovers: Vec<FailoverRequest> = hub.list("the FailoverRequests", &path).await?;
    let running = failovers.iter().find(|it| !has_ended(*it));
    let mut taken = BTreeSet::new();
    for site in sites {
        let path = DRBDResource::url_path(&(), None);
        let all: Vec<Value> = site.list("the DRBDResources", &path).await?;
        taken.extend(all.iter().flat_map(|it| ports_of(&it["spec"])));
    }
    let path = rest::collection::<ProtectionRequest>(&namespace);
    let all: Vec<Value> = hub.list("the ProtectionRequests", &path).await?;
    taken.extend(all.iter().flat_map(|it| ports_of(&it["status"])));
    let range = &zone.spec.ports;
    let ports = (range.start..=range.end).filter_map(|port| u16::try_from(port).ok());
    let (used, free): (BTreeSet<u16>, _) = ports.partition(|port| taken.contains(&(*port).into()));
    Ok(Usage {
        free,
        used: used.len(),
        last: range.end.try_into().unwrap_or_default(),
        failover: running.map(ResourceExt::name_any),
    })
}
