//! What a container of a pod must be (pkg/apis/core/validation).

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{environment, list, mounts, one_of, resources, security, text};
use crate::field_error::FieldError;
use crate::names;
use crate::names::NameRule;

type Errors = Vec<FieldError>;

pub(super) const PORT: &str = "must be between 1 and 65535, inclusive";

/// The rules of one container of a pod with this spec and these volumes.
pub(super) fn validate(
    container: &Value,
    at: &str,
    (spec, volumes): (&Value, &BTreeSet<&str>),
    errors: &mut Errors,
) {
    for required in ["name", "image"] {
        if text(container, required).is_empty() {
            errors.push(FieldError::required(format!("{at}.{required}"), ""));
        }
    }
    let name = text(container, "name");
    if !name.is_empty()
        && let Some(why) = names::name_problem(NameRule::Label, name)
    {
        errors.push(FieldError::invalid(format!("{at}.name"), json!(name), why));
    }
    for (field, known) in [
        ("imagePullPolicy", &["Always", "IfNotPresent", "Never"][..]),
        (
            "terminationMessagePolicy",
            &["File", "FallbackToLogsOnError"],
        ),
    ] {
        let at = format!("{at}.{field}");
        one_of(&at, text(container, field), known, errors);
    }
    ports(container, at, spec, errors);
    environment::validate(container, at, errors);
    resources::validate(container, &format!("{at}.resources"), errors);
    mounts::validate(container, at, volumes, errors);
    security::of_container(container, at, errors);
}

fn ports(container: &Value, at: &str, spec: &Value, errors: &mut Errors) {
    let ports = list(container, "ports");
    let shares = spec.get("hostNetwork") == Some(&Value::Bool(true));
    for (n, port) in ports.iter().enumerate() {
        let at = format!("{at}.ports[{n}]");
        let name = text(port, "name");
        if !name.is_empty() {
            let at = format!("{at}.name");
            let problems = names::port_name_problems(name);
            for why in &problems {
                errors.push(FieldError::invalid(at.clone(), json!(name), *why));
            }
            if problems.is_empty() && ports[..n].iter().any(|p| text(p, "name") == name) {
                errors.push(FieldError::duplicate(at, json!(name)));
            }
        }
        let number = |field: &str| port.get(field).and_then(Value::as_i64).unwrap_or(0);
        let (inside, outside) = (number("containerPort"), number("hostPort"));
        let path = format!("{at}.containerPort");
        if inside == 0 {
            errors.push(FieldError::required(path, ""));
        } else if !(1..=65535).contains(&inside) {
            errors.push(FieldError::invalid(path, json!(inside), PORT));
        }
        let path = format!("{at}.hostPort");
        if outside != 0 && !(1..=65535).contains(&outside) {
            errors.push(FieldError::invalid(path, json!(outside), PORT));
        } else if shares && outside != 0 && outside != inside {
            let why = "must match `containerPort` when `hostNetwork` is true";
            errors.push(FieldError::invalid(path, json!(outside), why));
        }
        let protocols = ["SCTP", "TCP", "UDP"];
        one_of(
            &format!("{at}.protocol"),
            text(port, "protocol"),
            &protocols,
            errors,
        );
    }
}

/// No two containers that run together have one port of their node.
pub(super) fn ports_of_node(containers: &[Value], path: &str, errors: &mut Errors) {
    let mut taken = BTreeSet::new();
    for (i, container) in containers.iter().enumerate() {
        for (n, port) in list(container, "ports").iter().enumerate() {
            let number = port.get("hostPort").and_then(Value::as_i64).unwrap_or(0);
            let (protocol, ip) = (text(port, "protocol"), text(port, "hostIP"));
            let whole = format!("{protocol}/{ip}/{number}");
            if number != 0 && !taken.insert(whole.clone()) {
                let at = format!("{path}[{i}].ports[{n}].hostPort");
                errors.push(FieldError::duplicate(at, json!(whole)));
            }
        }
    }
}

/// A port by its number or its name.
pub(super) fn port(port: Option<&Value>, path: &str, errors: &mut Errors) {
    if let Some(Value::String(name)) = port {
        for why in names::port_name_problems(name) {
            errors.push(FieldError::invalid(path, json!(name), why));
        }
        return;
    }
    let number = port.and_then(Value::as_i64).unwrap_or(0);
    if !(1..=65535).contains(&number) {
        errors.push(FieldError::invalid(path, json!(number), PORT));
    }
}
