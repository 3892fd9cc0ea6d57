//! The scheduler's rules for node affinity and taints, to apply them before there is a pod.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{NodeSelectorRequirement, NodeSelectorTerm, Taint, Toleration};
use serde::Deserialize;
use serde_json::Value;

/// Whether the node with this name and these labels matches a term. An empty term matches no node.
pub fn matches(term: &NodeSelectorTerm, name: &String, labels: &BTreeMap<String, String>) -> bool {
    let mut expressions = term.match_expressions.iter().flatten();
    let mut fields = term.match_fields.iter().flatten();
    requirements(term).next().is_some()
        && expressions.all(|r| holds(r, labels.get(&r.key)))
        && fields.all(|r| holds(r, (r.key == "metadata.name").then_some(name)))
}

/// The terms that select the nodes which reach a PersistentVolume. None if all do.
pub fn volume_affinity(volume: &Value) -> Option<Vec<NodeSelectorTerm>> {
    Vec::deserialize(volume.pointer("/spec/nodeAffinity/required/nodeSelectorTerms")?).ok()
}

fn requirements(term: &NodeSelectorTerm) -> impl Iterator<Item = &NodeSelectorRequirement> {
    let both = term.match_expressions.iter().chain(&term.match_fields);
    both.flatten()
}

fn holds(requirement: &NodeSelectorRequirement, value: Option<&String>) -> bool {
    let values = requirement.values.as_deref().unwrap_or_default();
    let number = |text: Option<&String>| text?.parse::<i64>().ok();
    let numbers = number(value).zip(number(values.first()));
    match requirement.operator.as_str() {
        "In" => value.is_some_and(|v| values.contains(v)),
        "NotIn" => value.is_none_or(|v| !values.contains(v)),
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => numbers.is_some_and(|(has, bound)| has > bound),
        "Lt" => numbers.is_some_and(|(has, bound)| has < bound),
        _ => false,
    }
}

/// Whether a toleration covers a taint.
pub fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let any_or =
        |field: &Option<String>, is: &str| field.as_deref().is_none_or(|f| f.is_empty() || f == is);
    let value = |value: &Option<String>| value.clone().unwrap_or_default();
    any_or(&toleration.effect, &taint.effect)
        && any_or(&toleration.key, &taint.key)
        && (toleration.operator.as_deref() == Some("Exists")
            || value(&toleration.value) == value(&taint.value))
}

/// `zone In [a, b] and gpu Exists or …`
pub fn describe(terms: &[NodeSelectorTerm]) -> String {
    let one = |r: &NodeSelectorRequirement| match r.values.as_deref().unwrap_or_default() {
        [] => format!("{} {}", r.key, r.operator),
        values => format!("{} {} [{}]", r.key, r.operator, values.join(", ")),
    };
    let term = |t| requirements(t).map(one).collect::<Vec<_>>().join(" and ");
    terms.iter().map(term).collect::<Vec<_>>().join(" or ")
}
