//! What a pod, or the template of pods, must be (pkg/apis/core/validation).

use serde_json::{Value, json};

use super::{affinity, container, list, network, one_of, pod_volumes, probes, security, text};
use crate::field_error::FieldError;
use crate::meta;
use crate::names;
use crate::names::NameRule;

type Errors = Vec<FieldError>;

/// The rules of the template of pods at `path`.
pub(super) fn template(template: Option<&Value>, path: &str, errors: &mut Errors) {
    let nothing = Value::Null;
    let template = template.unwrap_or(&nothing);
    let labels = template.pointer("/metadata/labels");
    names::labels(labels, &format!("{path}.labels"), errors);
    let annotations = template.pointer("/metadata/annotations");
    for key in annotations.and_then(Value::as_object).into_iter().flatten() {
        for why in names::qualified_problems(&key.0.to_lowercase()) {
            let at = format!("{path}.annotations");
            errors.push(FieldError::invalid(at, json!(key.0), why));
        }
    }
    let spec = template.get("spec").unwrap_or(&nothing);
    self::spec(spec, &format!("{path}.spec"), errors);
}

/// The rules of the spec of pods at `path`.
pub(super) fn spec(spec: &Value, path: &str, errors: &mut Errors) {
    let volumes = pod_volumes::validate(spec, path, errors);
    if list(spec, "containers").is_empty() {
        errors.push(FieldError::required(format!("{path}.containers"), ""));
    }
    let grace = spec.get("terminationGracePeriodSeconds");
    let grace = grace.and_then(Value::as_i64).unwrap_or(30);
    let mut names: Vec<&str> = Vec::new();
    for kind in ["containers", "initContainers"] {
        for (i, container) in list(spec, kind).iter().enumerate() {
            let at = format!("{path}.{kind}[{i}]");
            container::validate(container, &at, (spec, &volumes), errors);
            if kind == "initContainers" && text(container, "restartPolicy") != "Always" {
                probes::none(container, &at, errors);
            } else {
                probes::validate(container, &at, grace, errors);
            }
            let name = text(container, "name");
            if !name.is_empty() && names.contains(&name) {
                errors.push(FieldError::duplicate(format!("{at}.name"), json!(name)));
            }
            names.push(name);
        }
    }
    let containers = list(spec, "containers");
    container::ports_of_node(containers, &format!("{path}.containers"), errors);
    let deadline = spec.get("activeDeadlineSeconds").and_then(Value::as_i64);
    if let Some(deadline) = deadline.filter(|d| !(1..=i64::from(i32::MAX)).contains(d)) {
        let at = format!("{path}.activeDeadlineSeconds");
        let why = "must be between 1 and 2147483647, inclusive";
        errors.push(FieldError::invalid(at, json!(deadline), why));
    }
    let policies = ["Always", "OnFailure", "Never"];
    let at = format!("{path}.restartPolicy");
    // Its absence from the template of a Job is told by the rules of Jobs.
    if !text(spec, "restartPolicy").is_empty() {
        one_of(&at, text(spec, "restartPolicy"), &policies, errors);
    }
    let policies = ["ClusterFirstWithHostNet", "ClusterFirst", "Default", "None"];
    if !text(spec, "dnsPolicy").is_empty() {
        one_of(
            &format!("{path}.dnsPolicy"),
            text(spec, "dnsPolicy"),
            &policies,
            errors,
        );
    }
    for field in ["hostname", "subdomain"] {
        let name = text(spec, field);
        if !name.is_empty()
            && let Some(why) = names::name_problem(NameRule::Label, name)
        {
            errors.push(FieldError::invalid(
                format!("{path}.{field}"),
                json!(name),
                why,
            ));
        }
    }
    for (i, toleration) in list(spec, "tolerations").iter().enumerate() {
        self::toleration(toleration, &format!("{path}.tolerations[{i}]"), errors);
    }
    node_selector(spec, path, errors);
    affinity::validate(spec, path, errors);
    security::of_pod(spec, path, errors);
    dns(spec, path, errors);
    gates(spec, path, errors);
    for field in ["nodeName", "serviceAccountName", "runtimeClassName"] {
        let name = text(spec, field);
        let problem = names::name_problem(NameRule::Subdomain, name);
        if let Some(why) = problem.filter(|_| !name.is_empty()) {
            let at = format!("{path}.{field}");
            errors.push(FieldError::invalid(at, json!(name), why));
        }
    }
    if let Some(system) = spec.get("os").filter(|os| !os.is_null()) {
        let at = format!("{path}.os");
        one_of(&at, text(system, "name"), &["linux", "windows"], errors);
    }
}

/// What a pod waits for before it is scheduled, each once, and before it is ready.
fn gates(spec: &Value, path: &str, errors: &mut Errors) {
    for (i, gate) in list(spec, "readinessGates").iter().enumerate() {
        let name = text(gate, "conditionType");
        for why in names::qualified_problems(name) {
            let at = format!("{path}.readinessGates[{i}].conditionType");
            errors.push(FieldError::invalid(at, json!(name), why));
        }
    }
    let gates = list(spec, "schedulingGates");
    for (i, gate) in gates.iter().enumerate() {
        let (name, at) = (text(gate, "name"), format!("{path}.schedulingGates[{i}]"));
        for why in names::qualified_problems(name) {
            errors.push(FieldError::invalid(at.clone(), json!(name), why));
        }
        if gates[..i].iter().any(|g| text(g, "name") == name) {
            errors.push(FieldError::duplicate(at, json!(name)));
        }
    }
}

/// Whom a pod asks for the addresses of names, and those that it knows itself.
fn dns(spec: &Value, path: &str, errors: &mut Errors) {
    let nothing = Value::Null;
    let config = spec.get("dnsConfig").unwrap_or(&nothing);
    let at = format!("{path}.dnsConfig");
    let servers = list(config, "nameservers");
    let at_servers = format!("{at}.nameservers");
    if text(spec, "dnsPolicy") == "None" {
        if config.is_null() {
            let why = "must provide `dnsConfig` when `dnsPolicy` is None";
            errors.push(FieldError::required(at.clone(), why));
        } else if servers.is_empty() {
            let why = "must provide at least one DNS nameserver when `dnsPolicy` is None";
            errors.push(FieldError::required(at_servers.clone(), why));
        }
    }
    if servers.len() > 3 {
        let why = "must not have more than 3 nameservers";
        errors.push(FieldError::invalid(at_servers.clone(), json!(servers), why));
    }
    for (i, server) in servers.iter().enumerate() {
        network::address(server, format!("{at_servers}[{i}]"), errors);
    }
    for (i, search) in list(config, "searches").iter().enumerate() {
        let name = search.as_str().unwrap_or_default();
        if name != "." && !is_search(name.strip_suffix('.').unwrap_or(name)) {
            let why = r"a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '_', '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '_?[a-z0-9]([-_a-z0-9]*[a-z0-9])?(\._?[a-z0-9]([-_a-z0-9]*[a-z0-9])?)*')";
            let at = format!("{at}.searches[{i}]");
            errors.push(FieldError::invalid(at, search.clone(), why));
        }
    }
    for (i, option) in list(config, "options").iter().enumerate() {
        if text(option, "name").is_empty() {
            let at = format!("{at}.options[{i}]");
            errors.push(FieldError::required(at, "must not be empty"));
        }
    }
    for (i, alias) in list(spec, "hostAliases").iter().enumerate() {
        let at = format!("{path}.hostAliases[{i}]");
        let ip = alias.get("ip").unwrap_or(&nothing);
        network::address(ip, format!("{at}.ip"), errors);
        for (n, host) in list(alias, "hostnames").iter().enumerate() {
            let name = host.as_str().unwrap_or_default();
            if let Some(why) = names::name_problem(NameRule::Subdomain, name) {
                let at = format!("{at}.hostnames[{n}]");
                errors.push(FieldError::invalid(at, host.clone(), why));
            }
        }
    }
}

/// A domain in which names are looked for, of which parts may begin with a line.
fn is_search(name: &str) -> bool {
    let outer = |c: char| matches!(c, 'a'..='z' | '0'..='9');
    let inner = |c: char| outer(c) || matches!(c, '-' | '_');
    name.split('.').all(|part| {
        let part = part.strip_prefix('_').unwrap_or(part);
        part.starts_with(outer) && part.ends_with(outer) && part.chars().all(inner)
    })
}

fn toleration(toleration: &Value, at: &str, errors: &mut Errors) {
    let (key, operator) = (text(toleration, "key"), text(toleration, "operator"));
    if !key.is_empty() {
        for why in names::qualified_problems(key) {
            errors.push(FieldError::invalid(format!("{at}.key"), json!(key), why));
        }
    }
    let mut wrong = |field: &str, value: Value, why: &str| {
        errors.push(FieldError::invalid(format!("{at}.{field}"), value, why));
    };
    if key.is_empty() && operator != "Exists" {
        let why = "operator must be Exists when `key` is empty, which means \"match all values and all keys\"";
        wrong("operator", json!(operator), why);
    }
    let effect = text(toleration, "effect");
    let timed = toleration
        .get("tolerationSeconds")
        .is_some_and(|s| !s.is_null());
    if timed && effect != "NoExecute" {
        let why = "effect must be 'NoExecute' when `tolerationSeconds` is set";
        wrong("effect", json!(effect), why);
    }
    if operator == "Exists" && !text(toleration, "value").is_empty() {
        let why = "value must be empty when `operator` is 'Exists'";
        wrong("operator", json!(text(toleration, "value")), why);
    }
    if !operator.is_empty() {
        one_of(
            &format!("{at}.operator"),
            operator,
            &["Equal", "Exists"],
            errors,
        );
    }
    if !effect.is_empty() {
        one_of(&format!("{at}.effect"), effect, &EFFECTS, errors);
    }
}

/// What a taint does to pods that do not bear it.
pub(super) const EFFECTS: [&str; 3] = ["NoSchedule", "PreferNoSchedule", "NoExecute"];

fn node_selector(spec: &Value, path: &str, errors: &mut Errors) {
    let selector = spec.get("nodeSelector").and_then(Value::as_object);
    let at = format!("{path}.nodeSelector");
    for (key, value) in selector.into_iter().flatten() {
        for why in names::qualified_problems(key) {
            errors.push(FieldError::invalid(at.clone(), json!(key), why));
        }
        let value = value.as_str().unwrap_or_default();
        if let Some(why) = names::label_value_problem(value) {
            errors.push(FieldError::invalid(at.clone(), json!(value), why));
        }
    }
}

/// What only a pod itself is held to, and no template.
pub(super) fn pod(pod: &Value, errors: &mut Errors) {
    let nothing = Value::Null;
    let spec = pod.get("spec").unwrap_or(&nothing);
    self::spec(spec, "spec", errors);
    for kind in ["initContainers", "containers"] {
        for (i, container) in list(spec, kind).iter().enumerate() {
            let image = text(container, "image");
            if image != image.trim() {
                let why = "must not have leading or trailing whitespace";
                let at = format!("spec.{kind}[{i}].image");
                errors.push(FieldError::invalid(at, json!(image), why));
            }
        }
    }
}

/// A new pod that waits for a gate is on no node yet, and nobody looks into it.
pub(super) fn new(pod: &Value, errors: &mut Vec<FieldError>) {
    let gates = list(pod, "spec.schedulingGates");
    if !gates.is_empty() && !meta::field_text(pod, "spec.nodeName").is_empty() {
        let why = "cannot be set until all schedulingGates have been cleared";
        errors.push(FieldError::forbidden("spec.nodeName", why));
    }
    if !list(pod, "spec.ephemeralContainers").is_empty() {
        let why = "cannot be set on create";
        errors.push(FieldError::forbidden("spec.ephemeralContainers", why));
    }
}
