//! What a zone's spec asks of the workload chart and the agents of each cluster.

use std::net::SocketAddr;

use farshore_common::platform;
use farshore_site_recovery_api::zone::Distribution;
use serde_json::{Value, json};

use super::network::Cidr;
use super::nodes::Node;
use super::{Cluster, Observed, toolkit};

/// The PriorityClass that the workload chart creates for anchors.
pub const ANCHOR_PRIORITY_CLASS: &str = "site-recovery-anchor";

fn loader_image(distribution: Distribution) -> &'static str {
    match distribution {
        Distribution::RhelCoreOs9 => "quay.io/piraeusdatastore/drbd9-almalinux9:v9.3.4",
        Distribution::RhelCoreOs10 => "quay.io/piraeusdatastore/drbd9-almalinux10:v9.3.4",
    }
}

/// The replication network that is in force on a cluster.
pub fn network(observed: &Observed, cluster: &Cluster) -> Option<Cidr> {
    if cluster.details.inactive_network.is_some() {
        return None;
    }
    observed.cidr(cluster)?.parse().ok()
}

/// The address over which a node replicates.
pub fn address(node: &Node, network: Option<Cidr>) -> Option<&str> {
    let reported = node.report.iter().flat_map(|report| &report.addresses);
    let found = match network {
        Some(network) => reported
            .chain(&node.internal_ip)
            .find(|a| network.contains(a)),
        None => node.internal_ip.as_ref(),
    };
    found.map(String::as_str)
}

/// What the agents of a cluster probe: the first working node of the other cluster, at the port that is allocated last.
pub fn probe_target(observed: &Observed, cluster: &Cluster) -> Option<String> {
    let other = observed.clusters.iter().find(|c| c.name != cluster.name)?;
    let network = network(observed, other);
    let mut working = other
        .details
        .nodes
        .iter()
        .filter(|n| n.ready && n.report.is_some());
    let address = working.find_map(|node| address(node, network)?.parse().ok())?;
    let port = u16::try_from(observed.zone.spec.ports.end).ok()?;
    Some(SocketAddr::new(address, port).to_string())
}

/// Agents that are unready for want of a module. No rollout waits for them.
pub fn without_module(cluster: &Cluster) -> usize {
    let nodes = cluster.details.nodes.iter();
    nodes.filter(|node| node.lacks_module()).count()
}

/// The toolkits that the zone has chosen for a cluster. The last choice stays while OpenShift's image API is down, because
/// any change restarts the agents.
pub fn chosen_toolkit<'a>(observed: &'a Observed, cluster: &'a Cluster) -> Option<&'a str> {
    let loader = observed.zone.spec.module_loader.get(&cluster.name)?;
    if !toolkit::is_needed(loader, &cluster.details.os_images()) {
        return None;
    }
    cluster.details.driver_toolkit.as_deref().or_else(|| {
        let mut reported = observed.zone.status.as_ref()?.clusters.iter();
        let own = reported.find(|status| status.name == cluster.name)?;
        own.driver_toolkit_image.as_deref()
    })
}

/// Values of a cluster's workload chart. What the zone does not set is left to the controller's chart.
pub fn values(observed: &Observed, cluster: &Cluster) -> Value {
    let settings = &observed.zone.spec;
    let mut values = json!({});
    let loader = settings
        .module_loader
        .get(&cluster.name)
        .filter(|l| l.enabled);
    if let Some((loader, spec)) = loader.zip(observed.spec(cluster)) {
        let toolkit = loader.driver_toolkit_image.as_deref();
        let toolkit = toolkit.or_else(|| chosen_toolkit(observed, cluster));
        values["moduleLoader"] = json!({
            "enabled": true,
            "image": loader.image.as_deref().unwrap_or(loader_image(spec.distribution_name)),
            "driverToolkitImage": toolkit.unwrap_or_default(),
        });
    }
    if let Ok(facts) = &cluster.probe
        && platform::is_gke(&facts.server_version)
    {
        values["gke"] = json!(true);
    }
    if without_module(cluster) > 0 {
        values["agent"]["maxUnavailable"] = json!(1 + without_module(cluster));
    }
    if let Some(network) = network(observed, cluster) {
        values["replicationNetwork"]["cidr"] = json!(network.to_string());
    }
    if observed.uses_tls {
        values["tls"]["enabled"] = json!(true);
    }
    if let Some(size) = &settings.minimum_metadata_size {
        values["minimumMetadataSize"] = json!(size);
    }
    let anchor = settings.anchor.clone().unwrap_or_default();
    if let Some(resources) = anchor.resources {
        values["anchor"]["resources"] = json!(resources);
    }
    let class = anchor
        .priority_class_name
        .as_deref()
        .unwrap_or(ANCHOR_PRIORITY_CLASS);
    values["anchor"]["priorityClassName"] = json!(class);
    values["anchor"]["createPriorityClass"] = json!(class == ANCHOR_PRIORITY_CLASS);
    values
}
