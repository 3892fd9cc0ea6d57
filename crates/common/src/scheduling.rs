//! The scheduler's rules for node selectors, node affinity and taints, to apply them before there is a pod.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    NodeAffinity, NodeSelectorRequirement, NodeSelectorTerm, Taint, Toleration,
};
use serde::Deserialize;
use serde_json::Value;

type Labels = BTreeMap<String, String>;

/// The entries of a node selector that a node with these labels lacks.
pub fn missing_labels<'a>(
    selector: &'a Labels,
    labels: &Labels,
) -> impl Iterator<Item = (&'a String, &'a String)> {
    (selector.iter()).filter(move |(key, value)| labels.get(*key) != Some(value))
}

/// The required terms of an affinity, if the node with this name and these labels matches none.
pub fn unmatched_affinity<'a>(
    affinity: Option<&'a NodeAffinity>,
    name: &str,
    labels: &Labels,
) -> Option<&'a [NodeSelectorTerm]> {
    let required = &affinity?.required_during_scheduling_ignored_during_execution;
    let terms = required.as_ref()?.node_selector_terms.as_slice();
    (!matches(terms, name, labels)).then_some(terms)
}

/// Whether the node with this name and these labels matches one of the terms. An empty term matches no node.
pub fn matches(terms: &[NodeSelectorTerm], name: &str, labels: &Labels) -> bool {
    terms.iter().any(|term| {
        let mut expressions = term.match_expressions.iter().flatten();
        let mut fields = term.match_fields.iter().flatten();
        requirements(term).next().is_some()
            && expressions.all(|r| holds(r, labels.get(&r.key).map(String::as_str)))
            && fields.all(|r| holds(r, (r.key == "metadata.name").then_some(name)))
    })
}

/// The terms that select the nodes which reach a PersistentVolume. None if all do.
pub fn volume_affinity(volume: &Value) -> Option<Vec<NodeSelectorTerm>> {
    Vec::deserialize(volume.pointer("/spec/nodeAffinity/required/nodeSelectorTerms")?).ok()
}

fn requirements(term: &NodeSelectorTerm) -> impl Iterator<Item = &NodeSelectorRequirement> {
    let both = term.match_expressions.iter().chain(&term.match_fields);
    both.flatten()
}

fn holds(requirement: &NodeSelectorRequirement, value: Option<&str>) -> bool {
    let values = requirement.values.as_deref().unwrap_or_default();
    let number = |text: Option<&str>| text?.parse::<i64>().ok();
    let numbers = number(value).zip(number(values.first().map(String::as_str)));
    let is_listed = values.iter().any(|listed| Some(listed.as_str()) == value);
    match requirement.operator.as_str() {
        "In" => is_listed,
        "NotIn" => !is_listed,
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => numbers.is_some_and(|(has, bound)| has > bound),
        "Lt" => numbers.is_some_and(|(has, bound)| has < bound),
        _ => false,
    }
}

/// Whether one of these tolerations covers a taint.
pub fn tolerates(tolerations: &[Toleration], taint: &Taint) -> bool {
    let any_or =
        |field: &Option<String>, is: &str| field.as_deref().is_none_or(|f| f.is_empty() || f == is);
    let value = |value: &Option<String>| value.clone().unwrap_or_default();
    tolerations.iter().any(|t| {
        any_or(&t.effect, &taint.effect)
            && any_or(&t.key, &taint.key)
            && (t.operator.as_deref() == Some("Exists") || value(&t.value) == value(&taint.value))
    })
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
