//! Required pod anti-affinity between protected VMs. A standby has no pod, so the scheduler cannot keep standbys apart.

use k8s_openapi::api::core::v1::{NodeSelectorRequirement, PodAffinityTerm};
use serde::{Deserialize, Serialize};

use super::constraints::Constraints;
use super::fit::{Node, holds};

/// A VM that is bound to a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Placed {
    /// Its namespace.
    pub namespace: String,
    /// Name of its node.
    pub node: String,
    /// What it requires, and its labels.
    pub constraints: Constraints,
}

/// A VM on a node: namespace, constraints, node.
pub(crate) type OnNode<'a> = (&'a str, &'a Constraints, &'a Node);

/// Whether the anti-affinity of one VM forbids it to run while the other does.
pub(crate) fn repels((namespace, vm, node): OnNode, other: OnNode) -> bool {
    vm.anti_affinity.iter().any(|term| {
        let domain = node.labels.get(&term.topology_key);
        domain.is_some()
            && domain == other.2.labels.get(&term.topology_key)
            && selects(term, namespace, other)
    })
}

fn selects(term: &PodAffinityTerm, own: &str, (namespace, vm, _): OnNode) -> bool {
    let in_scope = match term.namespaces.as_deref().unwrap_or_default() {
        [] => term.namespace_selector.is_none() && namespace == own,
        listed => listed.iter().any(|n| n == namespace),
    };
    let Some(selector) = term.label_selector.as_ref().filter(|_| in_scope) else {
        return false;
    };
    let mut exact = selector.match_labels.iter().flatten();
    let mut expressions = selector.match_expressions.iter().flatten();
    exact.all(|(key, value)| vm.labels.get(key) == Some(value))
        && expressions.all(|e| {
            let requirement = NodeSelectorRequirement {
                key: e.key.clone(),
                operator: e.operator.clone(),
                values: e.values.clone(),
            };
            holds(&requirement, vm.labels.get(&e.key))
        })
}
