//! The scheduler's filters for a pod or a VM: node selector and affinity, taints, requests, and the topology and room
//! of volumes. Written apart from the product's, so that they share no mistake.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use farshore_common::quantity;
use serde_json::{Value, json};

use super::pools::Pool;
use super::requests::{Consumer, Requests};
use super::{SELECTED_NODE, Sim, SimError, access_modes};
use crate::objects::{Objects, is_deleting, items, name_of, selects, text, uid_of};

const EXCLUSIVE: &str =
    "node has pod using PersistentVolumeClaim with the same name and ReadWriteOncePod access mode";
const NO_MATCH: &str = "node(s) didn't match Pod's node affinity/selector";

/// What restricts the choice of a node.
pub struct Constraints<'a> {
    /// Namespace of the claims.
    pub namespace: &'a str,
    /// Its `nodeSelector`, its `tolerations`, and the node affinity in its `affinity` count.
    pub spec: &'a Value,
    /// Claims whose volumes must be reachable from it.
    pub claims: &'a [String],
    /// For whom room is reserved on the chosen node.
    pub consumer: Consumer,
    /// How much.
    pub requests: Requests,
}

/// The answer of the scheduler.
pub enum Choice {
    /// This node.
    Node(String),
    /// None for now, and why.
    Wait(String),
}

/// Why a node does not fit.
struct Refusal {
    /// Completes "node <name> …".
    detail: String,
    /// In the words of the real scheduler, which counts nodes and names none.
    summary: String,
}

impl Refusal {
    fn new(detail: impl Into<String>, summary: impl Into<String>) -> Self {
        Self {
            detail: detail.into(),
            summary: summary.into(),
        }
    }
}

/// Why no node fits.
enum NoNode {
    Claim(Refusal),
    Nodes(Vec<(String, Refusal)>),
}

/// Chooses the most preferred node that fits, or the first by name, and tells it to the claims that wait for their first consumer.
/// The reason to wait reads as the real scheduler's.
pub async fn choose(sim: &Sim, constraints: &Constraints<'_>) -> Result<Choice, SimError> {
    let (nodes, why) = match find(sim, constraints, &|_| None).await? {
        Ok(node) => return Ok(Choice::Node(node)),
        Err(NoNode::Claim(refusal)) => (
            sim.objects("Node", "").list("").await?.len(),
            refusal.summary,
        ),
        Err(NoNode::Nodes(refusals)) => {
            let mut counts = BTreeMap::<&str, usize>::new();
            for (_, refusal) in &refusals {
                *counts.entry(&refusal.summary).or_default() += 1;
            }
            let counted =
                Vec::from_iter(counts.iter().map(|(why, count)| format!("{count} {why}")));
            (refusals.len(), counted.join(", "))
        }
    };
    Ok(Choice::Wait(format!(
        "0/{nodes} nodes are available: {why}."
    )))
}

/// The same, where there can be a further `objection` to a node. The reason to wait names the last node.
pub async fn choose_unless(
    sim: &Sim,
    constraints: &Constraints<'_>,
    objection: &(dyn Fn(&Value) -> Option<String> + Sync),
) -> Result<Choice, SimError> {
    Ok(match find(sim, constraints, objection).await? {
        Ok(node) => Choice::Node(node),
        Err(NoNode::Claim(refusal)) => Choice::Wait(refusal.detail),
        Err(NoNode::Nodes(refusals)) => Choice::Wait(match refusals.last() {
            Some((node, refusal)) => format!("node {node} {}", refusal.detail),
            None => "the cluster has no node".into(),
        }),
    })
}

async fn find(
    sim: &Sim,
    constraints: &Constraints<'_>,
    objection: &(dyn Fn(&Value) -> Option<String> + Sync),
) -> Result<Result<String, NoNode>, SimError> {
    let claims = Objects::new(&sim.client, "PersistentVolumeClaim", constraints.namespace);
    let (mut topologies, mut late) = (Vec::new(), Vec::new());
    for name in constraints.claims {
        let wait = |detail: &str, summary: String| {
            let detail = format!(
                "PersistentVolumeClaim {}/{name} {detail}",
                constraints.namespace
            );
            Ok(Err(NoNode::Claim(Refusal::new(detail, summary))))
        };
        let claim = claims.get(name).await?;
        if is_deleting(&claim) {
            return wait(
                "is being deleted",
                format!("persistentvolumeclaim {name:?} is being deleted"),
            );
        }
        if let Some(volume) = volume_of(sim, &claim).await? {
            if sim.runs_vms() && access_modes::is_taken(sim, &volume, "") {
                return wait("is in use", EXCLUSIVE.into());
            }
            topologies
                .push(volume["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"].clone());
        } else if let Some(class) = waiting_class(sim, &claim).await? {
            topologies.push(allowed_terms(&class));
            late.push((claim, class));
        } else if claim.is_null() {
            return wait(
                "is not bound",
                format!("persistentvolumeclaim {name:?} not found"),
            );
        } else {
            return wait(
                "is not bound",
                "pod has unbound immediate PersistentVolumeClaims".into(),
            );
        }
    }
    let mut refusals = Vec::new();
    let mut nodes = sim.objects("Node", "").list("").await?;
    nodes.sort_by_key(|node| Reverse(preference(constraints.spec, node)));
    for node in nodes {
        let name = name_of(&node);
        let other = || objection(&node).map(|why| Refusal::new(why.clone(), why));
        if let Some(refusal) = refusal(sim, &node, constraints.spec, &topologies)
            .or_else(other)
            .or_else(|| lacks_storage(sim, name, &late))
            .or_else(|| reserve(sim, &node, constraints).err())
        {
            refusals.push((name.into(), refusal));
            continue;
        }
        for (claim, _) in &late {
            let selected = json!({ "metadata": { "annotations": { SELECTED_NODE: name } } });
            let patched = claims.patch(name_of(claim), selected).await;
            patched.inspect_err(|_| sim.reservations.release(&constraints.consumer))?;
        }
        return Ok(Ok(name.into()));
    }
    Ok(Err(NoNode::Nodes(refusals)))
}

/// The weights of the preferred node affinities that a node matches.
fn preference(spec: &Value, node: &Value) -> u64 {
    let all = &spec["affinity"]["nodeAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"];
    let labels = &node["metadata"]["labels"];
    items(all)
        .filter(|it| admits(&json!([it["preference"]]), labels, name_of(node)))
        .filter_map(|it| it["weight"].as_u64())
        .sum()
}

fn reserve(sim: &Sim, node: &Value, constraints: &Constraints<'_>) -> Result<(), Refusal> {
    let reserved = sim
        .reservations
        .reserve(&constraints.consumer, node, &constraints.requests);
    reserved.map_err(|resource| match resource.as_str() {
        "pods" => Refusal::new("has too many pods", "Too many pods"),
        _ => Refusal::new(
            format!("has insufficient {resource}"),
            format!("Insufficient {resource}"),
        ),
    })
}

/// As with storage capacity tracking, each of these claims with its class must fit by itself.
fn lacks_storage(sim: &Sim, node: &str, claims: &[(Value, Value)]) -> Option<Refusal> {
    let fits = |(claim, class): &(Value, Value)| {
        let size = quantity::bytes(text(&claim["spec"]["resources"]["requests"]["storage"]));
        let (pool, volume) = (
            Pool::new(sim.profile, class, Some(node)),
            format!("pvc-{}", uid_of(claim)),
        );
        sim.pools
            .has_room(&pool, &volume, size.map_or(0, i64::unsigned_abs))
    };
    (!claims.iter().all(fits)).then(|| {
        Refusal::new(
            "has too little free storage",
            "node(s) did not have enough free storage",
        )
    })
}

/// The class of a claim that waits for its first consumer.
async fn waiting_class(sim: &Sim, claim: &Value) -> Result<Option<Value>, SimError> {
    let class = text(&claim["spec"]["storageClassName"]);
    if class.is_empty() || !text(&claim["spec"]["volumeName"]).is_empty() {
        return Ok(None);
    }
    let classes = Objects::new(&sim.client, "StorageClass", "");
    let class = classes.get(class).await?;
    Ok((class["volumeBindingMode"] == "WaitForFirstConsumer").then_some(class))
}

/// The `allowedTopologies` of a class as node selector terms; null if it has none.
fn allowed_terms(class: &Value) -> Value {
    let expression =
        |e: &Value| json!({ "key": e["key"], "operator": "In", "values": e["values"] });
    let term = |allowed: &Value| {
        let expressions = items(&allowed["matchLabelExpressions"]).map(expression);
        json!({ "matchExpressions": expressions.collect::<Value>() })
    };
    match class["allowedTopologies"].is_array() {
        true => items(&class["allowedTopologies"]).map(term).collect(),
        false => Value::Null,
    }
}

fn refusal(sim: &Sim, node: &Value, spec: &Value, topologies: &[Value]) -> Option<Refusal> {
    let (name, labels) = (name_of(node), &node["metadata"]["labels"]);
    let tolerated = |taint: &Value| items(&spec["tolerations"]).any(|t| tolerates(t, taint));
    if !sim.is_up(name) {
        return Some(Refusal::new(
            "is down",
            "node(s) had untolerated taint {node.kubernetes.io/unreachable: }",
        ));
    }
    let cordon = json!({ "key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule" });
    if node["spec"]["unschedulable"] == true && !tolerated(&cordon) {
        return Some(Refusal::new("is cordoned", "node(s) were unschedulable"));
    }
    let mut selector = spec["nodeSelector"].as_object().into_iter().flatten();
    if let Some((key, value)) = selector.find(|(key, value)| labels[*key] != **value) {
        return Some(Refusal::new(
            format!("does not have the label {key}={}", text(value)),
            NO_MATCH,
        ));
    }
    let mut taints = items(&node["spec"]["taints"]);
    if let Some(taint) = taints.find(|t| t["effect"] != "PreferNoSchedule" && !tolerated(t)) {
        let [key, value, effect] = ["key", "value", "effect"].map(|field| text(&taint[field]));
        return Some(Refusal::new(
            format!("has the taint {key}:{effect}"),
            format!("node(s) had untolerated taint {{{key}: {value}}}"),
        ));
    }
    let required =
        &spec["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    if !admits(&required["nodeSelectorTerms"], labels, name) {
        return Some(Refusal::new(
            "does not match the pod's node affinity",
            NO_MATCH,
        ));
    }
    // Kubernetes matches a volume against a node that has labels and no name.
    let reachable = topologies.iter().all(|terms| admits(terms, labels, ""));
    (!reachable).then(|| {
        Refusal::new(
            "cannot reach a volume of the pod",
            "node(s) didn't match PersistentVolume's node affinity",
        )
    })
}

/// Whether a node matches one of these terms, or there are none.
fn admits(terms: &Value, labels: &Value, name: &str) -> bool {
    let fields = json!({ "metadata.name": name });
    terms.is_null()
        || items(terms).any(|term| {
            selects(term, labels)
                && selects(&json!({ "matchExpressions": term["matchFields"] }), &fields)
        })
}

fn tolerates(toleration: &Value, taint: &Value) -> bool {
    let covers = |field: &str| ["", text(&taint[field])].contains(&text(&toleration[field]));
    let value =
        toleration["operator"] == "Exists" || text(&toleration["value"]) == text(&taint["value"]);
    covers("effect") && covers("key") && value
}

/// The volume that a claim is bound to, or `None` while it is not.
pub async fn bound_volume(
    sim: &Sim,
    namespace: &str,
    claim: &str,
) -> Result<Option<Value>, SimError> {
    let claim = sim
        .objects("PersistentVolumeClaim", namespace)
        .get(claim)
        .await?;
    volume_of(sim, &claim).await
}

/// The same, of a claim that was read.
pub async fn volume_of(sim: &Sim, claim: &Value) -> Result<Option<Value>, SimError> {
    let Some(name) = claim["spec"]["volumeName"]
        .as_str()
        .filter(|_| claim["status"]["phase"] == "Bound")
    else {
        return Ok(None);
    };
    let volume = sim.objects("PersistentVolume", "").get(name).await?;
    Ok(Some(volume).filter(Value::is_object))
}
