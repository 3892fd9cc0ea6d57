//! Services: their defaults, and what a change of their type takes along (pkg/apis/core, pkg/registry/core/service).

use serde_json::{Map, Value, json};

use super::{fallback, list, text};
use crate::field_error::FieldError;
use crate::meta;

/// Seconds for which a client that sticks to a pod does so.
const AFFINITY: i64 = 10_800;

/// What a Service's address is where it has none and wants none.
pub(crate) const HEADLESS: &str = "None";

/// Fields that are as good as absent when they are empty.
const TEXTS: [&str; 6] = [
    "clusterIP",
    "externalName",
    "externalTrafficPolicy",
    "internalTrafficPolicy",
    "sessionAffinity",
    "type",
];

/// How traffic comes in through a load balancer's address, where nobody says it.
pub(super) fn ways_in(service: &mut Value) {
    let ways = service.pointer_mut("/status/loadBalancer/ingress");
    let ways = ways.and_then(Value::as_array_mut).into_iter().flatten();
    for way in ways.filter_map(Value::as_object_mut) {
        if way.get("ip").is_some_and(|ip| *ip != "") {
            fallback(way, "ipMode", || json!("VIP"));
        }
    }
}

/// What is wrong with a status that is written.
pub(crate) fn status_problem(service: &Value) -> Option<FieldError> {
    let balanced = service["spec"]["type"] == "LoadBalancer";
    let ways_in = list(service, "status.loadBalancer.ingress");
    (!balanced && !ways_in.is_empty()).then(|| {
        let why = "may only be used when `spec.type` is 'LoadBalancer'";
        FieldError::forbidden("status.loadBalancer.ingress", why)
    })
}

pub(super) fn defaults(spec: &mut Map<String, Value>) {
    // Decoding does not tell a text that is empty from an absent one.
    spec.retain(|field, value| value != "" || !TEXTS.contains(&field.as_str()));
    let text = |spec: &Map<String, Value>, field: &str| {
        let value = spec.get(field).and_then(Value::as_str);
        value.unwrap_or_default().to_owned()
    };
    fallback(spec, "type", || json!("ClusterIP"));
    fallback(spec, "sessionAffinity", || json!("None"));
    match text(spec, "sessionAffinity").as_str() {
        "None" => drop(spec.remove("sessionAffinityConfig")),
        "ClientIP" => {
            let config = spec.get("sessionAffinityConfig");
            let seconds = config.and_then(|c| c.get("clientIP")?.get("timeoutSeconds"));
            if seconds.is_none_or(Value::is_null) {
                let config = json!({"clientIP": {"timeoutSeconds": AFFINITY}});
                spec.insert("sessionAffinityConfig".into(), config);
            }
        }
        _ => {}
    }
    if let Some(ports) = spec.get_mut("ports").and_then(Value::as_array_mut) {
        for port in ports.iter_mut().filter_map(Value::as_object_mut) {
            fallback(port, "protocol", || json!("TCP"));
            let number = port.get("port").cloned().unwrap_or_default();
            let target = port.entry("targetPort").or_insert(Value::Null);
            if target.is_null() || *target == 0 || *target == "" {
                *target = number;
            }
        }
    }
    let kind = text(spec, "type");
    let outside = spec.get("externalIPs").and_then(Value::as_array);
    if is_reached_from_outside(&kind, outside.is_some_and(|ips| !ips.is_empty())) {
        fallback(spec, "externalTrafficPolicy", || json!("Cluster"));
    }
    if matches!(kind.as_str(), "ClusterIP" | "NodePort" | "LoadBalancer") {
        fallback(spec, "internalTrafficPolicy", || json!("Cluster"));
    }
    if kind == "LoadBalancer" {
        fallback(spec, "allocateLoadBalancerNodePorts", || json!(true));
    }
    if let Some(ports) = spec.get_mut("ports").and_then(Value::as_array_mut) {
        for port in ports.iter_mut().filter_map(Value::as_object_mut) {
            if port.get("nodePort").is_some_and(|n| *n == 0) {
                port.remove("nodePort");
            }
        }
    }
}

pub(super) fn is_reached_from_outside(kind: &str, external_ips: bool) -> bool {
    match kind {
        "LoadBalancer" | "NodePort" => true,
        "ClusterIP" => external_ips,
        _ => false,
    }
}

fn has_address(spec: &Value) -> bool {
    matches!(
        text(spec, "type"),
        "ClusterIP" | "NodePort" | "LoadBalancer"
    )
}

/// Whether every port of the Service is one of each node too, be it asked for or not.
pub(crate) fn has_node_ports(spec: &Value) -> bool {
    match text(spec, "type") {
        "NodePort" => true,
        "LoadBalancer" => spec.get("allocateLoadBalancerNodePorts") != Some(&Value::Bool(false)),
        _ => false,
    }
}

/// Whether a port of each node tells the load balancer that the node has a pod of the Service.
pub(crate) fn has_health_port(spec: &Value) -> bool {
    text(spec, "type") == "LoadBalancer" && text(spec, "externalTrafficPolicy") == "Local"
}

/// The ports on nodes that a Service has, without that for health. What another type says of them is nobody's port.
pub(crate) fn node_ports(spec: &Value) -> Vec<i64> {
    match text(spec, "type") {
        "NodePort" | "LoadBalancer" => named_node_ports(spec),
        _ => Vec::new(),
    }
}

fn named_node_ports(spec: &Value) -> Vec<i64> {
    let ports = list(spec, "ports").iter();
    let ports = ports.filter_map(|p| p.get("nodePort")?.as_i64());
    ports.filter(|n| *n != 0).collect()
}

/// All ports on nodes that are its own, that for health too.
pub(crate) fn held_ports(spec: &Value) -> Vec<i64> {
    let mut ports = node_ports(spec);
    let health = Some(health_port(spec)).filter(|port| has_health_port(spec) && *port != 0);
    ports.extend(health);
    ports
}

/// Its addresses.
pub(crate) fn addresses(spec: &Value) -> Vec<&str> {
    let addresses = list(spec, "clusterIPs").iter();
    addresses.filter_map(Value::as_str).collect()
}

pub(crate) fn is_headless(spec: &Value) -> bool {
    addresses(spec) == [HEADLESS]
}

/// Brings `clusterIP` and `clusterIPs`, which say the same, in line: a client may know only the first.
pub(crate) fn one_address(new: &mut Value, old: Option<&Value>) {
    let nothing = Value::Null;
    let old = old.and_then(|o| o.get("spec"));
    let was = old.unwrap_or(&nothing);
    let Some(spec) = new.get_mut("spec").filter(|s| s.is_object()) else {
        return;
    };
    let address = text(spec, "clusterIP").to_owned();
    let same_lists = addresses(spec) == addresses(was);
    let single = || json!([address]);
    let lists = match old {
        None if !address.is_empty() && addresses(spec).is_empty() => Some(single()),
        None => None,
        Some(_) if text(was, "clusterIP") == address => {
            let lost = addresses(spec).is_empty() && !addresses(was).is_empty();
            lost.then(|| was["clusterIPs"].clone())
        }
        Some(_) if same_lists && address.is_empty() => Some(Value::Null),
        Some(_) if same_lists => Some(single()),
        Some(_) => None,
    };
    match lists {
        Some(Value::Null) => drop(spec.as_object_mut().map(|s| s.remove("clusterIPs"))),
        Some(lists) => spec["clusterIPs"] = lists,
        None => {}
    }
}

/// Keeps what the server gave a Service where a change does not speak of it.
pub(crate) fn keep_allotted(new: &mut Value, old: &Value) {
    let Some(was) = old.get("spec") else {
        return;
    };
    let Some(spec) = new.get_mut("spec").filter(|s| s.is_object()) else {
        return;
    };
    if has_address(spec) && has_address(was) {
        if text(spec, "clusterIP").is_empty() && !text(was, "clusterIP").is_empty() {
            spec["clusterIP"] = was["clusterIP"].clone();
        }
        let same = text(spec, "clusterIP") == text(was, "clusterIP");
        if same && addresses(spec).is_empty() && !addresses(was).is_empty() {
            spec["clusterIPs"] = was["clusterIPs"].clone();
        }
    }
    if has_node_ports(spec) && has_node_ports(was) {
        let before = node_ports(was);
        let mut used: Vec<i64> = node_ports(spec);
        used.retain(|n| before.contains(n));
        let ports = spec.get_mut("ports").and_then(Value::as_array_mut);
        for port in ports.into_iter().flatten() {
            let mut same = list(was, "ports").iter();
            let same = same.rfind(|p| text(p, "name") == text(port, "name"));
            let number = same.and_then(|p| p.get("nodePort")?.as_i64());
            let asked = port.get("nodePort").and_then(Value::as_i64).unwrap_or(0);
            if let Some(number) = number.filter(|n| asked == 0 && !used.contains(n)) {
                port["nodePort"] = json!(number);
                used.push(number);
            }
        }
    }
    if has_health_port(spec) && has_health_port(was) && health_port(spec) == 0 {
        spec["healthCheckNodePort"] = was["healthCheckNodePort"].clone();
    }
    one_address(new, Some(old));
}

/// The port on nodes that tells of health; 0 for none.
pub(crate) fn health_port(spec: &Value) -> i64 {
    let port = spec.get("healthCheckNodePort").and_then(Value::as_i64);
    port.unwrap_or(0)
}

/// Drops what only the type had that the Service was of, unless the change speaks of it.
pub(crate) fn drop_of_other_type(new: &mut Value, old: &Value) {
    let Some(was) = old.get("spec") else {
        return;
    };
    let Some(is) = new.get("spec").filter(|s| s.is_object()) else {
        return;
    };
    let mut dropped: Vec<&str> = Vec::new();
    if has_address(was) && !has_address(is) {
        if addresses(is) == addresses(was) {
            dropped.extend(["clusterIP", "clusterIPs"]);
        }
        dropped.extend(["ipFamilies", "ipFamilyPolicy"]);
    }
    let before = node_ports(was);
    let on_nodes = |spec: &Value| matches!(text(spec, "type"), "NodePort" | "LoadBalancer");
    let no_node_ports =
        on_nodes(was) && !on_nodes(is) && named_node_ports(is).iter().all(|n| before.contains(n));
    let balanced = |spec: &Value| text(spec, "type") == "LoadBalancer";
    if has_health_port(was) && !has_health_port(is) {
        dropped.push("healthCheckNodePort");
    }
    if !balanced(is) {
        dropped.push("allocateLoadBalancerNodePorts");
        if balanced(was) {
            dropped.push("loadBalancerClass");
        }
    }
    let outside = |spec: &Value| {
        is_reached_from_outside(text(spec, "type"), !list(spec, "externalIPs").is_empty())
    };
    if outside(was) && !outside(is) {
        dropped.push("externalTrafficPolicy");
    }
    if has_address(was) && !has_address(is) {
        dropped.push("internalTrafficPolicy");
    }
    let no_balancer = !balanced(is);
    if no_balancer && new.pointer("/status/loadBalancer/ingress").is_some() {
        new["status"]["loadBalancer"] = json!({});
    }
    let Some(spec) = new.get_mut("spec").and_then(Value::as_object_mut) else {
        return;
    };
    for field in dropped {
        let same = matches!(field, "clusterIP" | "clusterIPs") || spec.get(field) == was.get(field);
        if same {
            spec.remove(field);
        }
    }
    if no_node_ports {
        let ports = spec.get_mut("ports").and_then(Value::as_array_mut);
        for port in ports.into_iter().flatten().filter_map(Value::as_object_mut) {
            port.remove("nodePort");
        }
    }
}

/// The Service that stands for the server in its own cluster, and its namespace.
pub(crate) const OWN: (&str, &str) = ("default", "kubernetes");

/// The Service of the server.
pub(crate) fn own() -> Value {
    json!({
        "apiVersion": "v1", "kind": "Service",
        "metadata": {"name": OWN.1, "namespace": OWN.0, "labels": {"component": "apiserver", "provider": "kubernetes"}},
        "spec": {"clusterIP": "10.96.0.1", "ports": [{"name": "https", "port": 443, "targetPort": 6443}]},
    })
}

/// Whether an object tells of the server itself, which listens where it was told to: on the loopback device, too.
pub(crate) fn is_own(object: &Value) -> bool {
    (meta::namespace(object), meta::name(object)) == OWN
}
