//! What controllers and kubelets may say in the status of an object, apart from what it [counts](super::status_counts).

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde_json::{Value, json};

use super::{list, network, one_of, quota, resources, text};
use crate::field_error::{FieldError, FieldErrorKind};
use crate::meta;
use crate::names;
use crate::quantity;

type Errors = Vec<FieldError>;

/// The rules of the status of `new`; `old` is what it replaces.
pub(super) fn validate(kind: (&str, &str), new: &Value, old: Option<&Value>, errors: &mut Errors) {
    match kind {
        ("", "Pod") => pod(new, old, errors),
        ("", "Node") => node(new, errors),
        ("", "PersistentVolumeClaim") => claim(new, errors),
        ("", "ResourceQuota") => {
            quota::amounts(new, "status.hard", errors);
            quota::amounts(new, "status.used", errors);
        }
        ("", "Service") | ("networking.k8s.io", "Ingress") => ways_in(new, errors),
        ("policy", "PodDisruptionBudget") => conditions(new, errors),
        ("flowcontrol.apiserver.k8s.io", _) => {
            types_of_conditions(new, errors);
            for (i, condition) in list(new, "status.conditions").iter().enumerate() {
                if text(condition, "type").is_empty() {
                    let path = format!("status.conditions[{i}].type");
                    errors.push(FieldError::required(path, ""));
                }
            }
        }
        ("admissionregistration.k8s.io", "ValidatingAdmissionPolicy") => {
            conditions(new, errors);
            let path = "status.typeChecking.expressionWarnings";
            for (i, warning) in list(new, path).iter().enumerate() {
                for field in ["fieldRef", "warning"] {
                    if text(warning, field).is_empty() {
                        errors.push(FieldError::required(format!("{path}[{i}].{field}"), ""));
                    }
                }
            }
        }
        ("storage.k8s.io", "VolumeAttachment") => {
            for error in ["attachError", "detachError"] {
                let path = format!("status.{error}.message");
                if meta::field_text(new, &path).len() > 1024 {
                    // That is not the limit, but what the answer tells, once for the object and once for the change.
                    let error = FieldError::too_long(path, 256 << 10);
                    errors.extend([error.clone(), error]);
                }
            }
        }
        _ => {}
    }
}

fn pod(new: &Value, old: Option<&Value>, errors: &mut Errors) {
    let path = "status.podIPs";
    let ips: Vec<&str> = list(new, path).iter().map(|ip| text(ip, "ip")).collect();
    for (i, ip) in ips.iter().enumerate() {
        network::address(&json!(ip), format!("{path}[{i}]"), errors);
    }
    let parsed = ips.iter().filter_map(|ip| ip.parse::<IpAddr>().ok());
    let families: BTreeSet<bool> = parsed.map(|ip| ip.is_ipv6()).collect();
    if ips.len() > 1 && families.len() < ips.len() {
        let shown = ips.iter().map(|ip| json!({"IP": ip})).collect();
        let why = "may specify no more than one IP for each IP family";
        errors.push(FieldError::invalid(path, shown, why));
    }
    let path = "status.nominatedNodeName";
    let node = meta::field_text(new, path);
    if let Some(why) = names::subdomain_problems(&node).filter(|_| !node.is_empty()) {
        errors.push(FieldError::invalid(path, json!(node), why));
    }
    let mut generation = |of: &Value, path: String| {
        let number = of.get("observedGeneration").and_then(Value::as_i64);
        if let Some(number) = number.filter(|n| *n < 0) {
            let why = "must be a non-negative integer";
            errors.push(FieldError::invalid(path, json!(number), why));
        }
    };
    generation(&new["status"], "status.observedGeneration".into());
    for (i, condition) in list(new, "status.conditions").iter().enumerate() {
        let at = format!("status.conditions[{i}]");
        generation(condition, format!("{at}.observedGeneration"));
    }
    for (i, condition) in list(new, "status.conditions").iter().enumerate() {
        let kind = text(condition, "type");
        let path = format!("status.conditions[{i}].Type");
        for why in names::qualified_problems(kind) {
            errors.push(FieldError::invalid(path.clone(), json!(kind), why));
        }
    }
    let path = "status.qosClass";
    let class = meta::field_text(new, path);
    if old.is_some_and(|old| meta::field_text(old, path) != class) {
        let why = "field is immutable";
        errors.push(FieldError::invalid(path, json!(class), why));
    }
}

fn node(new: &Value, errors: &mut Errors) {
    for field in ["capacity", "allocatable"] {
        let path = format!("status.{field}");
        let amounts = meta::field(new, &path).and_then(Value::as_object);
        for (name, amount) in amounts.into_iter().flatten() {
            resources::amount(name, amount, &format!("{path}.{name}"), errors);
        }
    }
    let path = "status.addresses";
    let addresses = list(new, path);
    for (i, address) in addresses.iter().enumerate() {
        if addresses[..i].contains(address) {
            // Kubernetes prints the address with the names of its fields in Go.
            let (kind, address) = (text(address, "type"), text(address, "address"));
            let shown = format!("{{\"Type\":{kind:?},\"Address\":{address:?}}}");
            let at = format!("{path}[{i}]");
            errors.push(FieldError::new(at, FieldErrorKind::Duplicate, None, shown));
        }
    }
}

fn claim(new: &Value, errors: &mut Errors) {
    for field in ["capacity", "allocatedResources"] {
        let path = format!("status.{field}");
        let amounts = meta::field(new, &path).and_then(Value::as_object);
        for (name, amount) in amounts.into_iter().flatten() {
            if field == "allocatedResources" && name != "storage" {
                let known = ["storage".to_owned()];
                errors.push(FieldError::not_supported(&path, json!(name), &known));
            }
            let bytes = amount.as_str().and_then(quantity::nanos).unwrap_or(0) / 1_000_000_000;
            if let Some(bytes) = i64::try_from(bytes).ok().filter(|bytes| *bytes < 0) {
                let (path, why) = (
                    format!("{path}[{name}]"),
                    "must be a valid resource quantity",
                );
                errors.push(FieldError::invalid(path, json!(bytes), why));
            }
        }
    }
}

/// Where a load balancer lets clients in.
fn ways_in(new: &Value, errors: &mut Errors) {
    let path = "status.loadBalancer.ingress";
    for (i, way) in list(new, path).iter().enumerate() {
        let at = |field: &str| format!("{path}[{i}].{field}");
        let (ip, name, mode) = (text(way, "ip"), text(way, "hostname"), text(way, "ipMode"));
        if !ip.is_empty() {
            network::address(&json!(ip), at("ip"), errors);
        }
        if !mode.is_empty() && ip.is_empty() {
            let why = "may not be specified when `ip` is not set";
            errors.push(FieldError::forbidden(at("ipMode"), why));
        } else if !mode.is_empty() {
            one_of(&at("ipMode"), mode, &["Proxy", "VIP"], errors);
        }
        if name.parse::<IpAddr>().is_ok() {
            let why = "must be a DNS name, not an IP address";
            errors.push(FieldError::invalid(at("hostname"), json!(name), why));
        } else if let Some(why) = names::subdomain_problems(name).filter(|_| !name.is_empty()) {
            errors.push(FieldError::invalid(at("hostname"), json!(name), why));
        }
    }
}

/// Each type of condition is there once.
fn types_of_conditions(new: &Value, errors: &mut Errors) {
    let mut seen = BTreeSet::new();
    for (i, condition) in list(new, "status.conditions").iter().enumerate() {
        let kind = text(condition, "type");
        if !seen.insert(kind) {
            let path = format!("status.conditions[{i}].type");
            errors.push(FieldError::duplicate(path, json!(kind)));
        }
    }
}

/// The rules of conditions as all newer kinds have them.
fn conditions(new: &Value, errors: &mut Errors) {
    types_of_conditions(new, errors);
    for (i, condition) in list(new, "status.conditions").iter().enumerate() {
        let at = |field: &str| format!("status.conditions[{i}].{field}");
        let kind = text(condition, "type");
        for why in names::qualified_problems(kind) {
            errors.push(FieldError::invalid(at("type"), json!(kind), why));
        }
        let (status, states) = (text(condition, "status"), ["False", "True", "Unknown"]);
        if !states.contains(&status) {
            let states = states.map(str::to_owned);
            let error = FieldError::not_supported(at("status"), json!(status), &states);
            errors.push(error);
        }
        if condition["lastTransitionTime"].is_null() {
            errors.push(FieldError::required(at("lastTransitionTime"), ""));
        }
        let reason = text(condition, "reason");
        if reason.is_empty() {
            errors.push(FieldError::required(at("reason"), ""));
        } else if !is_reason(reason) {
            let why = "a condition reason must start with alphabetic character, optionally followed by a string of alphanumeric characters or '_,:', and must end with an alphanumeric character or '_' (e.g. 'my_name',  or 'MY_NAME',  or 'MyName',  or 'ReasonA,ReasonB',  or 'ReasonA:ReasonB', regex used for validation is '[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?')";
            errors.push(FieldError::invalid(at("reason"), json!(reason), why));
        }
    }
}

fn is_reason(text: &str) -> bool {
    let end = |c: char| c.is_ascii_alphanumeric() || c == '_';
    text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text.ends_with(end)
        && text.chars().all(|c| end(c) || matches!(c, ',' | ':'))
}
