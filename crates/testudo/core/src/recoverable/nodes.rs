//! Whether the standby has nodes for the pods: the scheduler's filters, as if the nodes were empty.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::object::{find, label, labels, matches, name, namespace};
use farshore_common::projection::{Container, Node, Pod, Resources, millis};
use farshore_common::{Problem, scheduling, words};
use farshore_testudo_api::instance::NODES_ON_DEMAND;
use k8s_openapi::api::core::v1::{NodeSelectorTerm, Taint};
use serde::Deserialize;

use super::{Launch, Observed, Report, Severity, Standby};

pub(super) fn judge(seen: &Observed, standby: &Standby, report: &mut Report) {
    let Some(nodes) = &standby.nodes else { return };
    let source = seen.needs.source.as_ref();
    for (launch, pod) in standby.pods_to_start() {
        if source.is_some_and(|source| source.idle.contains(&launch.reference().to_string())) {
            continue;
        }
        if let Err(cause) = place(standby, nodes, launch, &pod) {
            let problem = Problem::new(launch.cannot_start(seen.target), cause)
                .advise(format!("If an autoscaler adds such nodes, annotate the instance with {NODES_ON_DEMAND}=true"))
                .run(seen.on_standby("get nodes --show-labels"));
            report.add(Severity::Missing, problem);
        }
    }
}

/// The number of pods that a launch creates at once.
pub(super) fn pod_count(standby: &Standby, launch: &Launch, pod: &Pod) -> i64 {
    if launch.kind() != "DaemonSet" {
        return launch.replicas();
    }
    let nodes = standby.nodes.iter().flatten();
    let fitting = nodes.filter(|node| misfit(launch, pod, node).is_none());
    fitting.count().try_into().unwrap_or(i64::MAX)
}

/// An error says why not all replicas find a node.
fn place(standby: &Standby, nodes: &[Node], launch: &Launch, pod: &Pod) -> Result<(), String> {
    let mut usable = BTreeMap::new();
    for ordinal in launch.ordinals() {
        let replica = Pod::deserialize(&launch.pod_at(ordinal)).unwrap_or_default();
        let volumes = topologies(standby, &replica);
        let (mut causes, mut fits) = (BTreeMap::<_, Vec<_>>::new(), false);
        for node in nodes {
            let unreachable = || {
                let (claim, _) = volumes.iter().find(|(_, terms)| !node.matches(terms))?;
                Some(format!("cannot reach the volume of PVC {claim}"))
            };
            match misfit(launch, pod, node).or_else(unreachable) {
                Some(why) => causes.entry(why).or_default().push(name(node)),
                None => {
                    usable.insert(name(node), node);
                    fits = true;
                }
            }
        }
        if !fits {
            let clauses = causes
                .iter()
                .map(|(why, nodes)| format!("{}: {why}", words::list(nodes)));
            return Err(match Vec::from_iter(clauses).join("; ").as_str() {
                "" => "the cluster has no nodes".into(),
                clauses => format!("no node fits ({clauses})"),
            });
        }
    }
    // The pods of a Job can run one after the other.
    if launch.is_batch() {
        return Ok(());
    }
    let (replicas, usable) = (launch.replicas(), Vec::from_iter(usable.into_values()));
    match limits(pod, &usable)
        .into_iter()
        .find(|(most, _)| *most < replicas.into())
    {
        Some((most, limit)) => Err(format!(
            "the nodes have room for {most} of its {replicas} pods, because of {limit}"
        )),
        None => Ok(()),
    }
}

/// How many such pods these nodes can hold at most, by each thing that limits it.
fn limits(pod: &Pod, nodes: &[&Node]) -> Vec<(i128, String)> {
    let mut all = Vec::new();
    let anti_affinity = pod.spec.affinity.pod_anti_affinity.iter();
    let required =
        anti_affinity.flat_map(|it| &it.required_during_scheduling_ignored_during_execution);
    for term in required.flatten() {
        let key = &term.topology_key;
        let domains: BTreeSet<_> = nodes.iter().map(|node| label(node, key)).collect();
        // A node without the label is in no domain, and takes any number.
        if term.namespaces.is_none()
            && term.namespace_selector.is_none()
            && (term.label_selector.as_ref()).is_some_and(|selector| matches(selector, pod))
            && !domains.contains("")
        {
            all.push((domains.len() as i128, format!("its anti-affinity by {key}")));
        }
    }
    let ports = pod.spec.containers.iter().flat_map(|c| &c.ports);
    if let Some(port) = ports.map(|port| port.host_port).find(|port| *port > 0) {
        all.push((nodes.len() as i128, format!("its host port {port}")));
    }
    for (resource, request) in requests(pod) {
        let each = nodes
            .iter()
            .map(|node| allocatable(node, resource) / request);
        all.push((each.sum(), format!("its request for {resource}")));
    }
    all
}

/// Why a pod cannot run on a node. A cause that lasts is named before one that passes.
fn misfit(launch: &Launch, pod: &Pod, node: &Node) -> Option<String> {
    let (spec, pinned) = (&pod.spec, &pod.spec.node_name);
    if !pinned.is_empty() && pinned != name(node) {
        return Some(format!("is not the pod's nodeName {pinned}"));
    }
    if let Some((key, value)) = spec.missing_label(node) {
        return Some(format!("lacks the label {key}={value}"));
    }
    if let Some(terms) = spec.unmatched_affinity(node) {
        let terms = scheduling::describe(terms);
        return Some(format!("does not match the node affinity {terms}"));
    }
    let spread = (spec.topology_spread_constraints.iter())
        .filter(|c| c.when_unsatisfiable == "DoNotSchedule");
    if let Some(key) = spread
        .map(|c| &c.topology_key)
        .find(|key| !labels(node).contains_key(*key))
    {
        return Some(format!(
            "lacks the label {key} of a topology spread constraint"
        ));
    }
    let mut requests = requests(pod).into_iter();
    if let Some((resource, _)) =
        requests.find(|(resource, request)| *request > allocatable(node, resource))
    {
        return Some(format!("has less {resource} than the pod requests"));
    }
    // A DaemonSet's controller adds tolerations for a node's states, and a pod with a nodeName is not scheduled.
    let is_daemon = launch.kind() == "DaemonSet";
    if !node.is_ready() {
        return Some("is NotReady".into());
    }
    if node.spec.unschedulable && !is_daemon && pinned.is_empty() {
        return Some("is cordoned".into());
    }

    let repels = |taint: &&Taint| {
        let applies =
            taint.effect == "NoExecute" || (taint.effect == "NoSchedule" && pinned.is_empty());
        let tolerated = scheduling::tolerates(&spec.tolerations, taint)
            || (is_daemon && taint.key.starts_with("node.kubernetes.io/"));
        applies && !tolerated
    };
    let taint = node.spec.taints.iter().find(repels)?;
    Some(format!("has the taint {}", taint.key))
}

/// The PVCs of a pod whose volumes only some nodes reach, with the terms that select those.
fn topologies(standby: &Standby, pod: &Pod) -> Vec<(String, Vec<NodeSelectorTerm>)> {
    let restricted = pod.claims().filter_map(|(_, claim)| {
        let bound = find(&standby.objects.claims, namespace(pod), &claim.claim_name)?;
        let volume = find(&standby.volumes, "", &bound.spec.volume_name)?;
        Some((name(bound).into(), scheduling::volume_affinity(volume)?))
    });
    restricted.collect()
}

fn allocatable(node: &Node, resource: &str) -> i128 {
    millis(&node.status.allocatable, resource).unwrap_or(0)
}

/// All that a pod requests, in thousandths.
fn requests(pod: &Pod) -> BTreeMap<&str, i128> {
    let stated = (pod.spec.all_containers().map(|c| &c.resources)).chain([&pod.spec.resources]);
    let names = stated.flat_map(|it| it.requests.keys().chain(it.limits.keys()));
    let all = names.map(|resource| (resource.as_str(), requested(pod, Bound::Request, resource)));
    all.filter(|(_, request)| *request > 0).collect()
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Bound {
    Request,
    Limit,
}

/// A pod's request or limit of a resource, in thousandths. A limit stands for a request that is not stated.
pub(super) fn requested(pod: &Pod, bound: Bound, resource: &str) -> i128 {
    let stated = |resources: &Resources, bound: Bound| match bound {
        Bound::Request => millis(&resources.requests, resource),
        Bound::Limit => millis(&resources.limits, resource),
    };
    let of = |container: &Container| {
        stated(&container.resources, bound)
            .or(stated(&container.resources, Bound::Limit))
            .unwrap_or(0)
    };
    // Sidecars keep running beside the later init containers and the main ones.
    let (mut sidecars, mut peak) = (0_i128, 0);
    for init in &pod.spec.init_containers {
        let with_it = sidecars.saturating_add(of(init));
        peak = with_it.max(peak);
        if init.restart_policy == "Always" {
            sidecars = with_it;
        }
    }
    let running = (pod.spec.containers.iter().map(of)).fold(sidecars, i128::saturating_add);
    let total = stated(&pod.spec.resources, bound).unwrap_or(running.max(peak));
    let overhead =
        millis(&pod.spec.overhead, resource).filter(|_| bound == Bound::Request || total > 0);
    total.saturating_add(overhead.unwrap_or(0))
}
