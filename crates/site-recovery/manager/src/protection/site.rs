//! Reads what decides whether a cluster has a node for a VM.

use std::collections::BTreeMap;

use farshore_common::Seen;
use farshore_runtime::list;
use farshore_runtime::remote::{LOOK_LIMIT, look, look_list};
use farshore_site_recovery_api::meta::{components, labels};
use farshore_site_recovery_api::{DRBDResource, VmRef};
use farshore_site_recovery_core::placement::{Node, Placed, Topology};
use farshore_site_recovery_core::protection::{Side, Site};
use k8s_openapi::api::core::v1::{self as core, PersistentVolume, Pod};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};

/// The nodes of a cluster, the VMs other than `vm` that are bound to them, and
/// the topologies of its classes and of the claims that `side` shows.
pub async fn observe(client: &Client, zone: &str, vm: &VmRef, side: &Side) -> Seen<Site> {
    let site = read(client, zone, vm, side).await;
    site.map_or_else(Seen::Unknown, Seen::Present)
}

async fn read(client: &Client, zone: &str, vm: &VmRef, side: &Side) -> Result<Site, farshore_common::Cause> {
    let everything = ListParams::default();
    let of_agents = ListParams::default().labels(&format!(
        "{}={},{}={zone}",
        labels::COMPONENT,
        components::DRBD_NODE_AGENT,
        labels::ZONE
    ));
    let nodes: Api<core::Node> = Api::all(client.clone());
    let pods: Api<Pod> = Api::all(client.clone());
    let classes: Api<StorageClass> = Api::all(client.clone());
    let volumes: Api<PersistentVolume> = Api::all(client.clone());
    let resources: Api<DRBDResource> = Api::all(client.clone());
    let other = |resource: DRBDResource| {
        Placed::of(&resource).filter(|p| p.namespace != vm.namespace || p.name != vm.name)
    };
    let (placed, nodes, agents, classes) = futures::join!(
        list::look(&resources, &everything, LOOK_LIMIT, other),
        look_list(nodes.list(&everything), LOOK_LIMIT),
        look_list(pods.list(&of_agents), LOOK_LIMIT),
        look_list(classes.list(&everything), LOOK_LIMIT),
    );
    let nodes = known(nodes)?.unwrap_or_default();
    let agents = known(agents)?.unwrap_or_default();
    let classes = known(classes)?.unwrap_or_default();
    let mut claims = BTreeMap::new();
    for claim in side.pvcs.values().filter_map(Seen::present) {
        let name = claim.spec.as_ref().and_then(|s| s.volume_name.as_deref());
        let volume = match name.filter(|name| !name.is_empty()) {
            Some(name) => known(look(volumes.get_opt(name), LOOK_LIMIT).await)?,
            None => None,
        };
        let topology = Topology::of_claim(claim, volume.as_ref());
        claims.extend(topology.map(|t| (claim.name_any(), t)));
    }
    let limited = |class: &StorageClass| Some((class.name_any(), Topology::of_class(class)?));
    Ok(Site {
        nodes: Node::all(&nodes, &agents),
        placed: known(placed)?.unwrap_or_default(),
        claims,
        classes: classes.iter().filter_map(limited).collect(),
    })
}

fn known<T>(seen: Seen<T>) -> Result<Option<T>, farshore_common::Cause> {
    match seen {
        Seen::Present(found) => Ok(Some(found)),
        Seen::Absent => Ok(None),
        Seen::Unknown(why) => Err(why),
    }
}
