//! Reads the world for one failover: fresh, and on each cluster in an order that makes what is
//! seen later still hold for what was seen before.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use farshore_common::Seen;
use farshore_common::pod::is_ready;
use farshore_runtime::controller::{During, ReconcileError};
use farshore_runtime::list;
use farshore_runtime::remote::{self, LOOK_LIMIT, look_list};
use farshore_site_recovery_api::failover_request::FailoverState;
use farshore_site_recovery_api::meta::{components, labels};
use farshore_site_recovery_api::zone::{SafetyCheckScope, ZoneCluster};
use farshore_site_recovery_api::{
    DRBDResource, FailoverRequest, ProtectionGroup, ProtectionRequest, ProtectionZone, VmRef, names,
};
use farshore_site_recovery_core::failover::{
    Needs, Neighbour, Observed, Side, first_ahead, first_queued, hooks, last_move, lock, needs,
    resolve_members, scheduling, terms, unplanned,
};
use farshore_site_recovery_core::placement::{self, Constraints, Placed};
use futures::StreamExt;
use futures::future::join_all;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::ListParams;
use kube::core::DynamicObject;
use kube::{Api, Client, Resource, ResourceExt};
use tokio::time::timeout;

use super::FailoverController;
use crate::{kubevirt, nodes};

/// Everything that the decision needs. An error means that the hub did not answer; a workload
/// cluster that does not answer, or shows itself for longer than `patience`, is Unknown.
pub(super) async fn look(
    controller: &FailoverController,
    request: FailoverRequest,
    trouble: Option<String>,
    patience: Duration,
) -> Result<Observed, ReconcileError> {
    let (hub, namespace) = (&controller.hub, controller.namespace.as_str());
    let (request, changed) = terms::hold(request);
    let needs = needs(
        request.status.as_ref().and_then(|s| s.state),
        request.spec.queue,
    );
    let group_name = request.spec.protection_group_ref.name.clone();

    let zones: Api<ProtectionZone> = Api::namespaced(hub.clone(), namespace);
    let zone = zones.get(&controller.zone).await.during(format!(
        "reading ProtectionZone {namespace}/{}",
        controller.zone
    ))?;
    let leases: Api<Lease> = Api::namespaced(hub.clone(), namespace);
    let lease_name = names::failover_lock(&group_name);
    let lease = leases
        .get_opt(&lease_name)
        .await
        .during(format!("reading Lease {namespace}/{lease_name}"))?;

    let target_name = request.spec.target_cluster.clone();
    let mut seen = Observed {
        group: None,
        members: vec![],
        former: vec![],
        unresolved: vec![],
        others: BTreeMap::new(),
        ahead: None,
        queued_ahead: None,
        last_move: None,
        source: Side::unknown("", "it was not looked at"),
        target: Side::unknown(&target_name, "it was not looked at"),
        nodes: BTreeMap::new(),
        agents: Seen::Unknown("they were not looked at".into()),
        neighbours: Seen::Unknown("they were not looked at".into()),
        standby: Seen::Unknown("it was not looked at".into()),
        running: Seen::Absent,
        jobs: BTreeMap::new(),
        request,
        changed,
        zone,
        lease,
        trouble,
    };
    if !needs.clusters {
        return Ok(seen);
    }
    let groups: Api<ProtectionGroup> = Api::namespaced(hub.clone(), namespace);
    seen.group = groups
        .get_opt(&group_name)
        .await
        .during(format!("reading ProtectionGroup {namespace}/{group_name}"))?;
    let holder = lock::standing(seen.lease.as_ref(), seen.uid(), controller.clock.now());
    let stored = seen.request.status.as_ref().and_then(|s| s.state);
    let of_another = matches!(
        holder,
        lock::Standing::Held { .. } | lock::Standing::Expired { .. }
    );
    let queues = stored == Some(FailoverState::Blocked);
    let mut arriving = BTreeSet::new();
    if needs.begins || of_another {
        let all = others(hub, namespace).await?;
        arriving = farshore_site_recovery_core::failover::arriving(&seen.request, &all);
        seen.queued_ahead = first_queued(&seen.request, &all).filter(|_| queues);
        seen.ahead = first_ahead(&seen.request, &all);
        seen.last_move = last_move(&seen.request, &all);
        seen.others = all
            .into_iter()
            .filter_map(|r| Some((r.uid()?, r.name_any())))
            .collect();
    }
    if let Some(group) = &seen.group {
        let requests: Api<ProtectionRequest> = Api::namespaced(hub.clone(), namespace);
        let all = list::filter_map(&requests, &ListParams::default(), |r| Some(slim(r)))
            .await
            .during(format!("listing ProtectionRequests in {namespace}"))?;
        (seen.members, seen.unresolved) = resolve_members(group, &all);
        seen.former = former_members(&seen, all);
    }
    let clusters = seen.zone.spec.clusters.clone();
    let target = clusters.iter().find(|c| c.name == target_name);
    let source = clusters.iter().find(|c| c.name != target_name);
    if let (Some(source), Some(target)) = (source, target) {
        seen.source.cluster = source.name.clone();
        // A request that waits for somebody else's lock has no business on the clusters yet.
        if !matches!(holder, lock::Standing::Held { .. }) {
            let of_source = side(controller, source, &group_name);
            let of_target = look_at_target(controller, &seen, needs, target, &arriving);
            let (of_source, of_target) =
                futures::join!(timeout(patience, of_source), timeout(patience, of_target));
            let late = |cluster: &ZoneCluster| {
                let why = format!("no answer within {} s", patience.as_secs());
                Side::unknown(&cluster.name, why)
            };
            let of_target = of_target.unwrap_or_else(|_| Target::of(late(target)));
            seen.source = of_source.unwrap_or_else(|_| late(source));
            of_target.put_into(&mut seen);
            if unplanned::is(&seen) {
                let of_source = nodes_of(controller, &seen.members, &seen.source, source);
                let of_target = nodes_of(controller, &seen.members, &seen.target, target);
                (seen.source.nodes, seen.target.nodes) = futures::join!(of_source, of_target);
            }
        }
    }
    Ok(seen)
}

/// Whether the nodes of a side that hold members report.
async fn nodes_of(
    controller: &FailoverController,
    members: &[ProtectionRequest],
    side: &Side,
    cluster: &ZoneCluster,
) -> BTreeMap<String, bool> {
    let node_of = |vm: VmRef| side.resource(&vm).present()?.spec.node_name.clone();
    let pinned: BTreeSet<String> = members.iter().filter_map(|m| node_of(m.vm())).collect();
    // Asking a silent cluster once more only costs time.
    if pinned.is_empty() {
        return BTreeMap::new();
    }
    let Ok(client) = controller.clusters.client(cluster).await else {
        return BTreeMap::new();
    };
    let looks = pinned.iter().map(|node| nodes::reports(&client, node));
    let told = join_all(looks).await;
    let told = pinned.into_iter().zip(told);
    told.filter_map(|(node, told)| Some((node, told?)))
        .collect()
}

/// Requests of VMs that the failover began with and the group no longer names.
fn former_members(seen: &Observed, all: Vec<ProtectionRequest>) -> Vec<ProtectionRequest> {
    let stored = seen.request.status.as_ref();
    let began_with: BTreeSet<VmRef> = stored
        .into_iter()
        .flat_map(|s| &s.vm_statuses)
        .map(|vm| VmRef {
            namespace: vm.vm_namespace.clone(),
            name: vm.vm_name.clone(),
        })
        .collect();
    let named: BTreeSet<VmRef> = seen.members.iter().map(|m| m.vm()).collect();
    all.into_iter()
        .filter(|r| began_with.contains(&r.vm()) && !named.contains(&r.vm()))
        .collect()
}

/// All FailoverRequests of the namespace.
async fn others(hub: &Client, namespace: &str) -> Result<Vec<FailoverRequest>, ReconcileError> {
    let api: Api<FailoverRequest> = Api::namespaced(hub.clone(), namespace);
    let all = list::filter_map(&api, &ListParams::default(), |r| Some(terms::hold(r).0)).await;
    all.during(format!("listing FailoverRequests in {namespace}"))
}

/// The mirror, then the resources: resources that are seen equal after a mirror was seen stopped
/// hold every write.
async fn side(controller: &FailoverController, cluster: &ZoneCluster, group: &str) -> Side {
    let client = match controller.clusters.client(cluster).await {
        Ok(client) => client,
        Err(why) => return Side::unknown(&cluster.name, why.to_string()),
    };
    let mirrors: Api<ProtectionGroup> = Api::namespaced(client.clone(), &controller.namespace);
    let mirror = look_one(&mirrors, group).await;
    if let Some(why) = mirror.unknown() {
        // Asking a silent cluster twice only costs time.
        return Side::unknown(&cluster.name, why);
    }
    let resources: Api<DRBDResource> = Api::all(client);
    let of_zone = ListParams::default().labels(&format!("{}={}", labels::ZONE, controller.zone));
    let by_vm = |r| Some((vm_of(&r), slim(r)));
    let all = list::look(&resources, &of_zone, LOOK_LIMIT, by_vm).await;
    Side {
        cluster: cluster.name.clone(),
        mirror,
        resources: all.map_into(BTreeMap::from_iter),
        nodes: BTreeMap::new(),
    }
}

/// A round holds three objects for each VM of the zone. No decision of a failover reads these fields of theirs.
fn slim<K: Resource + Clone>(mut object: K) -> K {
    let meta = object.meta_mut();
    (meta.labels, meta.owner_references) = (None, None);
    // A parsed list has room for at least four items, and its clone has none to spare.
    object.clone()
}

/// What is looked at on the target beside the group itself.
struct Target {
    side: Side,
    nodes: BTreeMap<String, Seen<Node>>,
    agents: Option<Seen<BTreeSet<String>>>,
    neighbours: Option<Seen<Vec<Neighbour>>>,
    standby: Option<Seen<BTreeMap<VmRef, Constraints>>>,
    running: Seen<Vec<(Placed, placement::Node)>>,
    jobs: BTreeMap<String, Seen<Job>>,
}

impl Target {
    fn of(side: Side) -> Self {
        Self {
            side,
            nodes: BTreeMap::new(),
            agents: None,
            neighbours: None,
            standby: None,
            running: Seen::Absent,
            jobs: BTreeMap::new(),
        }
    }

    fn put_into(self, seen: &mut Observed) {
        seen.target = self.side;
        seen.nodes = self.nodes;
        seen.running = self.running;
        seen.jobs = self.jobs;
        if let Some(agents) = self.agents {
            seen.agents = agents;
        }
        if let Some(neighbours) = self.neighbours {
            seen.neighbours = neighbours;
        }
        if let Some(standby) = self.standby {
            seen.standby = standby;
        }
    }
}

async fn look_at_target(
    controller: &FailoverController,
    seen: &Observed,
    needs: Needs,
    cluster: &ZoneCluster,
    arriving: &BTreeSet<String>,
) -> Target {
    let mut target = Target::of(side(controller, cluster, seen.group_name()).await);
    if target.side.mirror.unknown().is_some() {
        return target;
    }
    let Ok(client) = controller.clusters.client(cluster).await else {
        return target;
    };
    if needs.way_clear {
        let pinned: BTreeSet<String> = seen
            .members
            .iter()
            .filter_map(|m| {
                target
                    .side
                    .resource(&m.vm())
                    .present()?
                    .spec
                    .node_name
                    .clone()
            })
            .collect();
        let api: Api<Node> = Api::all(client.clone());
        let looks = pinned.iter().map(|name| look_one(&api, name));
        target.nodes = pinned.iter().cloned().zip(join_all(looks).await).collect();
        target.neighbours = Some(neighbours(controller, seen, client.clone(), arriving).await);
    }
    if needs.begins {
        let standby = standby(seen, client.clone()).await;
        if let Some(standby) = standby.present().filter(|_| !unplanned::is(seen)) {
            let related = scheduling::related_vms(seen, &target.side, standby);
            target.running = running(related, &client).await;
        }
        target.standby = Some(standby);
        target.agents = Some(agents(&controller.zone, client.clone()).await);
    }
    if let Some(when) = needs.hooks {
        for (index, hook) in hooks::of(seen, when).iter().enumerate() {
            let name = names::hook_job(seen.name(), seen.uid(), when.as_str(), index);
            let api: Api<Job> = Api::namespaced(client.clone(), &hook.namespace);
            let job = look_one(&api, &name).await;
            target.jobs.insert(name, job);
        }
    }
    target
}

/// Other groups on the target, in the scope of the safety check, by their mirrors.
async fn neighbours(
    controller: &FailoverController,
    seen: &Observed,
    client: Client,
    arriving: &BTreeSet<String>,
) -> Seen<Vec<Neighbour>> {
    let scope = seen.zone.spec.failover.safety_check_scope;
    let api: Api<ProtectionGroup> = match scope {
        SafetyCheckScope::Namespace => Api::namespaced(client.clone(), &controller.namespace),
        SafetyCheckScope::Cluster | SafetyCheckScope::Node => Api::all(client.clone()),
    };
    let mirrors = ListParams::default().labels(&format!("{}=true", labels::MIRROR));
    let groups = match list::look(&api, &mirrors, LOOK_LIMIT, Some).await {
        Seen::Present(groups) => groups,
        Seen::Absent => vec![],
        Seen::Unknown(why) => return Seen::Unknown(why),
    };
    let mut pinned = BTreeMap::new();
    if scope == SafetyCheckScope::Node {
        let api: Api<DRBDResource> = Api::all(client);
        let node = |r: DRBDResource| Some((vm_of(&r), r.spec.node_name));
        match list::look(&api, &ListParams::default(), LOOK_LIMIT, node).await {
            Seen::Present(all) => pinned.extend(all),
            Seen::Absent => {}
            Seen::Unknown(why) => return Seen::Unknown(why),
        }
    }
    let others = groups.into_iter().filter(|g| {
        g.name_any() != seen.group_name() || g.namespace().as_deref() != Some(seen.namespace())
    });
    let neighbour = |group: ProtectionGroup| {
        let node_of = |vm: Option<&VmRef>| pinned.get(vm?).cloned().flatten();
        Neighbour {
            namespace: group.namespace().unwrap_or_default(),
            name: group.name_any(),
            current: group.status.as_ref().and_then(|s| s.current_state),
            arrives: group.namespace().as_deref() == Some(seen.namespace())
                && arriving.contains(&group.name_any()),
            nodes: group
                .spec
                .members
                .iter()
                .map(|m| node_of(m.vm_ref.as_ref()))
                .collect(),
        }
    };
    Seen::Present(others.map(neighbour).collect())
}

/// Which of the members' VirtualMachines exist on the target, and what they require of a node.
async fn standby(seen: &Observed, client: Client) -> Seen<BTreeMap<VmRef, Constraints>> {
    let wanted: BTreeSet<VmRef> = seen.members.iter().map(|m| m.vm()).collect();
    let namespaces: BTreeSet<&str> = wanted.iter().map(|vm| vm.namespace.as_str()).collect();
    let mut there = BTreeMap::new();
    let mut looks = Vec::new();
    for namespace in namespaces {
        let api = kubevirt::vms(&client, namespace);
        let named = move |vm: DynamicObject| {
            let named = VmRef {
                namespace: namespace.into(),
                name: vm.name_any(),
            };
            Some((named, Constraints::of_vm(&vm.data)))
        };
        looks
            .push(async move { list::look(&api, &ListParams::default(), LOOK_LIMIT, named).await });
    }
    let mut looks = futures::stream::iter(looks).buffered(list::NAMESPACES);
    while let Some(look) = looks.next().await {
        match look {
            Seen::Present(all) => there.extend(all),
            Seen::Absent => {}
            Seen::Unknown(why) => return Seen::Unknown(why),
        }
    }
    Seen::Present(there)
}

/// Those of these VMs that have an instance, with their nodes.
async fn running(vms: Vec<Placed>, client: &Client) -> Seen<Vec<(Placed, placement::Node)>> {
    let looks: Vec<_> = vms
        .into_iter()
        .map(|vm| {
            let instances = kubevirt::instances(client, &vm.namespace);
            let nodes: Api<Node> = Api::all(client.clone());
            async move {
                let both =
                    futures::join!(look_one(&instances, &vm.name), look_one(&nodes, &vm.node));
                (vm, both)
            }
        })
        .collect();
    let mut looks = futures::stream::iter(looks).buffered(list::NAMESPACES);
    let mut all = Vec::new();
    while let Some((vm, both)) = looks.next().await {
        match both {
            (Seen::Unknown(why), _) | (_, Seen::Unknown(why)) => return Seen::Unknown(why),
            (Seen::Present(instance), Seen::Present(node)) => {
                let phase = instance.data["status"]["phase"].as_str();
                if !matches!(phase, Some("Succeeded" | "Failed")) {
                    all.push((vm, placement::Node::of(&node)));
                }
            }
            _ => {}
        }
    }
    Seen::Present(all)
}

/// The nodes whose agent is Ready.
async fn agents(zone: &str, client: Client) -> Seen<BTreeSet<String>> {
    let api: Api<Pod> = Api::all(client);
    let of_zone = ListParams::default().labels(&format!(
        "{}={},{}={zone}",
        labels::COMPONENT,
        components::DRBD_NODE_AGENT,
        labels::ZONE
    ));
    let node = |p: &Pod| p.spec.as_ref()?.node_name.clone();
    let all = look_list(api.list(&of_zone), LOOK_LIMIT).await;
    all.map(|all| {
        all.iter()
            .filter(|p| is_ready(p))
            .filter_map(node)
            .collect()
    })
}

async fn look_one<K>(api: &Api<K>, name: &str) -> Seen<K>
where
    K: Clone + serde::de::DeserializeOwned + std::fmt::Debug,
{
    remote::look(api.get_opt(name), LOOK_LIMIT).await
}

/// The VM of a resource.
pub(crate) fn vm_of(resource: &DRBDResource) -> VmRef {
    VmRef {
        namespace: resource.namespace().unwrap_or_default(),
        name: resource.spec.vm_ref.name.clone(),
    }
}
