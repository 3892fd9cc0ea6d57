//! The NetworkPolicy that keeps a test copy away from production.

use serde_json::{Value, json};

use crate::kind::{Kind, kind};

/// Its kind.
pub const POLICY: Kind = kind("networking.k8s.io/v1", "NetworkPolicy", "networkpolicies");
/// Its name.
pub const NAME: &str = "isolated";

/// Where the cluster's name service is, and the ports of its pods.
const DNS_NAMESPACES: [&str; 2] = ["kube-system", "openshift-dns"];
const DNS_PORTS: [i32; 2] = [53, 5353];

/// The pods of the namespace reach only `peers` and the name service, and only `peers` reach them.
pub fn policy(namespace: &str, labels: &Value, peers: &Value) -> Value {
    let both =
        |port: &i32| ["UDP", "TCP"].map(|protocol| json!({ "protocol": protocol, "port": port }));
    let ports: Vec<Value> = DNS_PORTS.iter().flat_map(both).collect();
    let dns = json!({ "namespaceSelector": { "matchExpressions": [
        { "key": "kubernetes.io/metadata.name", "operator": "In", "values": DNS_NAMESPACES },
    ] } });
    POLICY.manifest(json!({
        "metadata": { "name": NAME, "namespace": namespace, "labels": labels },
        "spec": {
            "podSelector": {}, "policyTypes": ["Ingress", "Egress"],
            "ingress": [{ "from": [peers] }],
            "egress": [{ "to": [peers] }, { "to": [dns], "ports": ports }],
        },
    }))
}
