//! The node ports of a Service.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::object::{annotation, items};

/// All its node ports.
pub fn node_ports(service: &Value) -> impl Iterator<Item = i64> {
    let ports = items(&service["spec"]["ports"]).map(|port| &port["nodePort"]);
    ports
        .chain([&service["spec"]["healthCheckNodePort"]])
        .filter_map(Value::as_i64)
}

/// The node ports that its owner chose, not Kubernetes. Velero keeps these too.
pub fn chosen_ports(service: &Value) -> BTreeSet<i64> {
    let applied = annotation(service, "kubectl.kubernetes.io/last-applied-configuration");
    if let Ok(applied) = serde_json::from_str::<Value>(applied) {
        return node_ports(&applied).collect();
    }
    let is_managed = |path: &str| {
        items(&service["metadata"]["managedFields"])
            .any(|entry| entry["fieldsV1"]["f:spec"].pointer(path).is_some())
    };
    let ports = items(&service["spec"]["ports"]).filter(|port| {
        let key = format!(
            r#"k:{{"port":{},"protocol":{}}}"#,
            port["port"], port["protocol"]
        );
        is_managed(&format!("/f:ports/{key}/f:nodePort"))
    });
    let health =
        is_managed("/f:healthCheckNodePort").then_some(&service["spec"]["healthCheckNodePort"]);
    ports
        .map(|port| &port["nodePort"])
        .chain(health)
        .filter_map(Value::as_i64)
        .collect()
}
