//! Network isolation: test VMs must not reach production, nor be taken for it.
//!
//! Isolation relies on NetworkPolicies, which OVN-Kubernetes enforces; another network may accept them and do
//! nothing. What shows OVN-Kubernetes is the annotation that it puts on every node it serves. Networks beside the pod
//! network know no policies at all: copies get only those that are meant for tests (see [`super::test_networks`]).

use farshore_common::conditions::Truth;
use farshore_common::isolation::policy;
use farshore_site_recovery_api::conditions::test as condition;
use farshore_site_recovery_api::test_failover::{Isolation, NetworkIsolation};
use kube::ResourceExt;
use serde_json::{Value, json};

use super::{Decision, TestContext, set, test_networks};
use crate::new_condition::NewCondition;

/// Put on each node by OVN-Kubernetes.
const OVN_NODE: &str = "k8s.ovn.org/node-subnets";

/// Whether every node's network is known to enforce NetworkPolicies.
pub(super) fn is_enforced(ctx: &TestContext) -> bool {
    let served = |n: &k8s_openapi::api::core::v1::Node| n.annotations().contains_key(OVN_NODE);
    let nodes = ctx.seen.target.nodes.present();
    nodes.is_some_and(|all| !all.is_empty() && all.iter().all(served))
}

/// Says whether the copies are cut off.
pub(super) fn report(ctx: &TestContext, decision: &mut Decision) {
    let asked = ctx.seen.test.spec.network_isolation == NetworkIsolation::Isolated;
    let mut found = match (asked, is_enforced(ctx)) {
        (false, _) => NewCondition::unmet(
            condition::NOT_ASKED,
            "spec.networkIsolation is None: the test VMs can reach everything that pods on this cluster can.",
        ),
        (true, true) => NewCondition::met(
            "OVNKubernetes",
            format!(
                "Every node on {} uses OVN-Kubernetes, which enforces NetworkPolicies.",
                ctx.target
            ),
        ),
        (true, false) => NewCondition::unmet(
            condition::CNI_NOT_SUPPORTED,
            format!(
                "Not every node on {} uses OVN-Kubernetes, so NetworkPolicies may not be enforced.",
                ctx.target
            ),
        ),
    };
    if let Some(sentence) = test_networks::attached(ctx) {
        found.message = format!("{} {sentence}", found.message);
    }
    decision.status.isolation = Some(if found.truth == Truth::True {
        Isolation::Enforced
    } else {
        Isolation::NotEnforced
    });
    set(ctx, decision, condition::ISOLATION_ENFORCED, found);
}

/// The copies reach each other and the name service, and nobody else; nobody else reaches them.
pub(super) fn policies(ctx: &TestContext) -> Vec<Value> {
    if ctx.seen.test.spec.network_isolation == NetworkIsolation::None {
        return vec![];
    }
    let peers = json!({ "podSelector": {} });
    vec![policy(&ctx.namespace, &json!(ctx.labels()), &peers)]
}
