//! The Services and NetworkPolicies that a failover would give the VMs, for their test VMs. A test gets no route, so it
//! claims no host name.

use std::collections::BTreeSet;

use farshore_common::inventory::Inventory;
use farshore_common::kind::SERVICE;
use farshore_common::object::{name, namespace};
use farshore_site_recovery_api::test_failover::NetworkIsolation;
use serde_json::{Value, json};

use super::TestContext;
use super::objects::{POLICY, VM};

/// The fields of a Service that matter inside its cluster.
const INTERNAL: [&str; 4] = [
    "selector",
    "ports",
    "publishNotReadyAddresses",
    "sessionAffinity",
];

/// The objects to create before the test VM of this standby.
pub(super) fn objects(ctx: &TestContext, standby: &Value) -> Vec<Value> {
    // Policies add up, so each would open the isolation. Those of several namespaces would apply to each other's VMs.
    let namespaces = BTreeSet::from_iter(ctx.vms.iter().map(|vm| &vm.namespace));
    let has_policies =
        ctx.seen.test.spec.network_isolation == NetworkIsolation::None && namespaces.len() == 1;
    let mut all = Vec::new();
    for object in &ctx.seen.target.network {
        if namespace(object) != namespace(standby) || !Inventory::selects(object, VM.kind, standby)
        {
            continue;
        }
        let metadata =
            json!({"name": name(object), "namespace": ctx.namespace, "labels": ctx.labels()});
        if object["kind"] == SERVICE.kind {
            all.push(
                SERVICE.manifest(json!({"metadata": metadata, "spec": internal(&object["spec"])})),
            );
        } else if has_policies {
            all.push(
                POLICY.manifest(json!({"metadata": metadata, "spec": for_vms(&object["spec"])})),
            );
        }
    }
    all
}

/// The spec of a policy that restricts the test VMs alone, and lets the test's Jobs reach them.
fn for_vms(spec: &Value) -> Value {
    let (mut own, (key, value)) = (spec.clone(), ("kubevirt.io", "virt-launcher"));
    crate::vm::set(&mut own, &["podSelector", "matchLabels", key], json!(value));
    let types = spec["policyTypes"].as_array();
    if types.is_none_or(|all| all.is_empty() || all.contains(&json!("Ingress"))) {
        let jobs =
            json!({"matchExpressions": [{"key": key, "operator": "NotIn", "values": [value]}]});
        let mut rules = spec["ingress"].as_array().cloned().unwrap_or_default();
        rules.push(json!({"from": [{"podSelector": jobs}]}));
        own["ingress"] = rules.into();
    }
    own
}

/// The spec of a Service without an address or port outside the cluster.
fn internal(spec: &Value) -> Value {
    let mut own = spec.as_object().cloned().unwrap_or_default();
    own.retain(|key, value| {
        INTERNAL.contains(&key.as_str()) || key == "clusterIP" && *value == "None"
    });
    let ports = own.get_mut("ports").and_then(Value::as_array_mut);
    for port in ports.into_iter().flatten() {
        crate::vm::remove(port, &["nodePort"]);
    }
    own.into()
}
