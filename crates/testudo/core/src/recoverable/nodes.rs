//! Whether the standby has nodes for the pods: the scheduler's filters, as if the nodes were empty.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::object::{find, items, label, matches, name, text};
use farshore_common::quantity::millis;
use farshore_common::{Problem, scheduling, words};
use farshore_testudo_api::instance::NODES_ON_DEMAND;
use k8s_openapi::api::core::v1::{NodeSelectorTerm, Taint, Toleration};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Launch, Observed, Report, Severity, Standby};

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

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
pub(super) fn pod_count(standby: &Standby, launch: &Launch, pod: &Value) -> i64 {
    if launch.kind() != "DaemonSet" {
        return launch.replicas();
    }
    let nodes = standby.nodes.iter().flatten();
    let fitting = nodes.filter(|node| misfit(launch, pod, node).is_none());
    fitting.count().try_into().unwrap_or(i64::MAX)
}

/// An error says why not all replicas find a node.
fn place(standby: &Standby, nodes: &[Value], launch: &Launch, pod: &Value) -> Result<(), String> {
    let mut usable = BTreeMap::new();
    for ordinal in launch.ordinals() {
        let volumes = topologies(standby, &launch.pod_at(ordinal));
        let (mut causes, mut fits) = (BTreeMap::<_, Vec<_>>::new(), false);
        for node in nodes {
            let unreachable = || {
                let (claim, _) = volumes
                    .iter()
                    .find(|(_, terms)| !matches_any(terms, node))?;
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
fn limits(pod: &Value, nodes: &[&Value]) -> Vec<(i128, String)> {
    let mut all = Vec::new();
    for term in items(&pod["spec"]["affinity"]["podAntiAffinity"][REQUIRED]) {
        let key = text(&term["topologyKey"]);
        let domains: BTreeSet<_> = nodes.iter().map(|node| label(node, key)).collect();
        let selector = parse::<Option<_>>(&term["labelSelector"]);
        // A node without the label is in no domain, and takes any number.
        if term["namespaces"].is_null()
            && term["namespaceSelector"].is_null()
            && selector.is_some_and(|selector| matches(&selector, pod))
            && !domains.contains("")
        {
            all.push((domains.len() as i128, format!("its anti-affinity by {key}")));
        }
    }
    let mut ports = items(&pod["spec"]["containers"]).flat_map(|c| items(&c["ports"]));
    if let Some(port) = ports.find_map(|port| port["hostPort"].as_i64().filter(|port| *port > 0)) {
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
fn misfit(launch: &Launch, pod: &Value, node: &Value) -> Option<String> {
    let spec = &pod["spec"];
    let pinned = text(&spec["nodeName"]);
    if !pinned.is_empty() && pinned != name(node) {
        return Some(format!("is not the pod's nodeName {pinned}"));
    }
    let labels = &node["metadata"]["labels"];
    let mut selector = spec["nodeSelector"].as_object().into_iter().flatten();
    if let Some((key, value)) = selector.find(|(key, value)| labels[key] != **value) {
        return Some(format!("lacks the label {key}={}", text(value)));
    }
    let terms: Vec<NodeSelectorTerm> =
        parse(&spec["affinity"]["nodeAffinity"][REQUIRED]["nodeSelectorTerms"]);
    if !terms.is_empty() && !matches_any(&terms, node) {
        return Some(format!(
            "does not match the node affinity {}",
            scheduling::describe(&terms)
        ));
    }
    let spread = items(&spec["topologySpreadConstraints"])
        .filter(|c| c["whenUnsatisfiable"] == "DoNotSchedule");
    if let Some(key) = spread
        .map(|c| text(&c["topologyKey"]))
        .find(|key| labels[key].is_null())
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
    if !items(&node["status"]["conditions"]).any(|c| c["type"] == "Ready" && c["status"] == "True")
    {
        return Some("is NotReady".into());
    }
    if node["spec"]["unschedulable"] == true && !is_daemon && pinned.is_empty() {
        return Some("is cordoned".into());
    }
    let tolerations: Vec<Toleration> = parse(&spec["tolerations"]);
    let taints: Vec<Taint> = parse(&node["spec"]["taints"]);
    let repels = |taint: &&Taint| {
        let applies =
            taint.effect == "NoExecute" || (taint.effect == "NoSchedule" && pinned.is_empty());
        let tolerated = tolerations.iter().any(|t| scheduling::tolerates(t, taint))
            || (is_daemon && taint.key.starts_with("node.kubernetes.io/"));
        applies && !tolerated
    };
    let taint = taints.iter().find(repels)?;
    Some(format!("has the taint {}", taint.key))
}

/// The PVCs of a pod whose volumes only some nodes reach, with the terms that select those.
fn topologies(standby: &Standby, pod: &Value) -> Vec<(String, Vec<NodeSelectorTerm>)> {
    let of_volume = |volume: &Value| {
        let claim = text(&volume["persistentVolumeClaim"]["claimName"]);
        let bound = find(
            &standby.objects.claims,
            text(&pod["metadata"]["namespace"]),
            claim,
        )?;
        let volume = find(&standby.volumes, "", text(&bound["spec"]["volumeName"]))?;
        let terms = volume.pointer("/spec/nodeAffinity/required/nodeSelectorTerms")?;
        Some((claim.into(), parse(terms)))
    };
    items(&pod["spec"]["volumes"])
        .filter_map(of_volume)
        .collect()
}

fn matches_any(terms: &[NodeSelectorTerm], node: &Value) -> bool {
    let (name, labels) = (name(node).to_owned(), parse(&node["metadata"]["labels"]));
    terms
        .iter()
        .any(|term| scheduling::matches(term, &name, &labels))
}

fn allocatable(node: &Value, resource: &str) -> i128 {
    millis(text(&node["status"]["allocatable"][resource])).unwrap_or(0)
}

fn containers(pod: &Value) -> impl Iterator<Item = &Value> {
    items(&pod["spec"]["containers"]).chain(items(&pod["spec"]["initContainers"]))
}

/// All that a pod requests, in thousandths.
fn requests(pod: &Value) -> BTreeMap<&str, i128> {
    let holders = containers(pod).chain([&pod["spec"]]);
    let lists =
        holders.flat_map(|holder| ["requests", "limits"].map(|field| &holder["resources"][field]));
    let names = lists
        .filter_map(Value::as_object)
        .flat_map(|list| list.keys());
    let all = names.map(|resource| (resource.as_str(), requested(pod, "requests", resource)));
    all.filter(|(_, request)| *request > 0).collect()
}

/// A pod's `requests` or `limits` of a resource, in thousandths. A limit stands for a request that is not stated.
pub(super) fn requested(pod: &Value, field: &str, resource: &str) -> i128 {
    let stated =
        |holder: &Value, field: &str| millis(holder["resources"][field][resource].as_str()?);
    let of = |container: &Value| {
        stated(container, field)
            .or(stated(container, "limits"))
            .unwrap_or(0)
    };
    // Sidecars keep running beside the later init containers and the main ones.
    let (mut sidecars, mut peak) = (0_i128, 0);
    for init in items(&pod["spec"]["initContainers"]) {
        let with_it = sidecars.saturating_add(of(init));
        peak = with_it.max(peak);
        if init["restartPolicy"] == "Always" {
            sidecars = with_it;
        }
    }
    let running = items(&pod["spec"]["containers"])
        .map(of)
        .fold(sidecars, i128::saturating_add);
    let total = stated(&pod["spec"], field).unwrap_or(running.max(peak));
    let overhead = millis(text(&pod["spec"]["overhead"][resource]))
        .filter(|_| field == "requests" || total > 0);
    total.saturating_add(overhead.unwrap_or(0))
}

/// A field that the API server has validated, or that is absent.
fn parse<T: DeserializeOwned + Default>(value: &Value) -> T {
    T::deserialize(value).unwrap_or_default()
}
