//! The scheduler's filters for a pod or a VM: node selector and affinity, taints, and the topology of volumes. Written
//! apart from the product's, so that they share no mistake.

use serde_json::{Value, json};

use super::{SELECTED_NODE, Sim, SimError};
use crate::objects::{Objects, items, name_of, selects, text};

/// What restricts the choice of a node.
pub struct Constraints<'a> {
    /// Namespace of the claims.
    pub namespace: &'a str,
    /// Its `nodeSelector`, its `tolerations`, and the required node affinity in its `affinity` count.
    pub spec: &'a Value,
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
    objection: &(dyn Fn(&Value) -> Option<String> + Sync),
) -> Result<Choice, SimError> {
    let claims = Objects::new(&sim.client, "PersistentVolumeClaim", constraints.namespace);
    let (mut topologies, mut late) = (Vec::new(), Vec::new());
    for name in constraints.claims {
        if let Some(volume) = bound_volume(sim, constraints.namespace, name).await? {
            topologies
                .push(volume["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"].clone());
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
    let mut why = String::from("the cluster has no node");
    for node in sim.objects("Node", "").list("").await? {
        let name = name_of(&node);
        if let Some(reason) =
            refusal(sim, &node, constraints.spec, &topologies).or_else(|| objection(&node))
        {
            why = format!("node {name} {reason}");
            continue;
        }
        for claim in late {
            let selected = json!({ "metadata": { "annotations": { SELECTED_NODE: name } } });
            claims.patch(claim, selected).await?;
        }
        return Ok(Choice::Node(name.into()));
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

fn refusal(sim: &Sim, node: &Value, spec: &Value, topologies: &[Value]) -> Option<String> {
    let (name, labels) = (name_of(node), &node["metadata"]["labels"]);
    let tolerated = |taint: &Value| items(&spec["tolerations"]).any(|t| tolerates(t, taint));
    if !sim.is_up(name) {
        return Some("is down".into());
    }
    let cordon = json!({ "key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule" });
    if node["spec"]["unschedulable"] == true && !tolerated(&cordon) {
        return Some("is cordoned".into());
    }
    let mut selector = spec["nodeSelector"].as_object().into_iter().flatten();
    if let Some((key, value)) = selector.find(|(key, value)| labels[*key] != **value) {
        return Some(format!("does not have the label {key}={}", text(value)));
    }
    let mut taints = items(&node["spec"]["taints"]);
    if let Some(taint) = taints.find(|t| t["effect"] != "PreferNoSchedule" && !tolerated(t)) {
        return Some(format!(
            "has the taint {}:{}",
            text(&taint["key"]),
            text(&taint["effect"])
        ));
    }
    let required =
        &spec["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    if !admits(&required["nodeSelectorTerms"], labels, name) {
        return Some("does not match the pod's node affinity".into());
    }
    // Kubernetes matches a volume against a node that has labels and no name.
    let reachable = topologies.iter().all(|terms| admits(terms, labels, ""));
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
    let Some(name) = claim["spec"]["volumeName"]
        .as_str()
        .filter(|_| claim["status"]["phase"] == "Bound")
    else {
        return Ok(None);
    };
    let volume = sim.objects("PersistentVolume", "").get(name).await?;
    Ok(Some(volume).filter(Value::is_object))
}
