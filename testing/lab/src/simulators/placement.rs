//! The scheduler's filters for a pod or a VM: node selector and affinity, taints, and the topology of volumes. Written
//! apart from the product's, so that they share no mistake.

use k8s_openapi::api::core::v1::{
    Node, PersistentVolume, PersistentVolumeClaim, Taint, Toleration,
};
use kube::Api;
use kube::api::ListParams;
use serde_json::{Value, json};

use super::{SELECTED_NODE, Sim, SimError, absent_is_fine};
use crate::objects::{Objects, items, selects, text};

/// What restricts the choice of a node.
pub struct Constraints<'a> {
    /// Namespace of the claims.
    pub namespace: &'a str,
    /// Labels that the node must have.
    pub selector: Vec<(String, String)>,
    /// `spec.affinity`, of which the required node affinity counts.
    pub affinity: Value,
    /// Taints that may stand on it.
    pub tolerations: &'a [Toleration],
    /// Claims whose volumes must be reachable from it.
    pub claims: &'a [String],
}

/// The answer of the scheduler.
pub enum Choice {
    /// This node.
    Node(String),
    /// None for now, and why.
    Wait(String),
}

/// Chooses the first node in name order that fits, and tells it to the claims that wait for their first consumer.
pub async fn choose(sim: &Sim, constraints: &Constraints<'_>) -> Result<Choice, SimError> {
    choose_unless(sim, constraints, &|_| None).await
}

/// The same, where there can be a further `objection` to a node.
pub async fn choose_unless(
    sim: &Sim,
    constraints: &Constraints<'_>,
    objection: &(dyn Fn(&Node) -> Option<String> + Sync),
) -> Result<Choice, SimError> {
    let claims = Objects::new(&sim.client, "PersistentVolumeClaim", constraints.namespace);
    let (mut topologies, mut late) = (Vec::new(), Vec::new());
    for name in constraints.claims {
        if let Some(volume) = bound_volume(sim, constraints.namespace, name).await? {
            let affinity = json!(volume.spec.and_then(|s| s.node_affinity));
            topologies.push(affinity["required"]["nodeSelectorTerms"].clone());
        } else if let Some(class) = waiting_class(sim, &claims.get(name).await?).await? {
            topologies.push(allowed_terms(&class));
            late.push(name);
        } else {
            return Ok(Choice::Wait(format!(
                "PersistentVolumeClaim {}/{name} is not bound",
                constraints.namespace
            )));
        }
    }
    let nodes: Api<Node> = Api::all(sim.client.clone());
    let mut why = String::from("the cluster has no node");
    for node in nodes.list(&ListParams::default()).await?.items {
        let name = node.metadata.name.clone().unwrap_or_default();
        if let Some(reason) =
            refusal(sim, &node, &name, constraints, &topologies).or_else(|| objection(&node))
        {
            why = format!("node {name} {reason}");
            continue;
        }
        for claim in late {
            let selected = json!({ "metadata": { "annotations": { SELECTED_NODE: name } } });
            claims.patch(claim, selected).await?;
        }
        return Ok(Choice::Node(name));
    }
    Ok(Choice::Wait(why))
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

fn refusal(
    sim: &Sim,
    node: &Node,
    name: &str,
    constraints: &Constraints<'_>,
    topologies: &[Value],
) -> Option<String> {
    let labels = json!(node.metadata.labels);
    let spec = node.spec.clone().unwrap_or_default();
    let tolerated = |taint: &Taint| constraints.tolerations.iter().any(|t| tolerates(t, taint));
    if !sim.is_up(name) {
        return Some("is down".into());
    }
    let cordon = Taint {
        key: "node.kubernetes.io/unschedulable".into(),
        effect: "NoSchedule".into(),
        ..Taint::default()
    };
    if spec.unschedulable == Some(true) && !tolerated(&cordon) {
        return Some("is cordoned".into());
    }
    if let Some((key, value)) = constraints.selector.iter().find(|(k, v)| labels[k] != *v) {
        return Some(format!("does not have the label {key}={value}"));
    }
    let mut taints = spec.taints.iter().flatten();
    if let Some(taint) = taints.find(|t| t.effect != "PreferNoSchedule" && !tolerated(t)) {
        return Some(format!("has the taint {}:{}", taint.key, taint.effect));
    }
    let required =
        &constraints.affinity["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    if !admits(&required["nodeSelectorTerms"], &labels, name) {
        return Some("does not match the pod's node affinity".into());
    }
    // Kubernetes matches a volume against a node that has labels and no name.
    let reachable = topologies.iter().all(|terms| admits(terms, &labels, ""));
    (!reachable).then(|| "cannot reach a volume of the pod".into())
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

fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let text = |field: &Option<String>| field.clone().unwrap_or_default();
    ["", &taint.effect].contains(&text(&toleration.effect).as_str())
        && ["", &taint.key].contains(&text(&toleration.key).as_str())
        && (text(&toleration.operator) == "Exists" || text(&toleration.value) == text(&taint.value))
}

/// The volume that a claim is bound to, or `None` while it is not.
pub async fn bound_volume(
    sim: &Sim,
    namespace: &str,
    claim: &str,
) -> Result<Option<PersistentVolume>, SimError> {
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(sim.client.clone(), namespace);
    let Some(claim) = absent_is_fine(claims.get(claim).await)? else {
        return Ok(None);
    };
    let bound = claim.status.as_ref().and_then(|s| s.phase.as_deref()) == Some("Bound");
    let Some(name) = claim.spec.and_then(|s| s.volume_name).filter(|_| bound) else {
        return Ok(None);
    };
    let volumes: Api<PersistentVolume> = Api::all(sim.client.clone());
    absent_is_fine(volumes.get(&name).await)
}
