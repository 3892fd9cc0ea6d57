//! Ingresses: what leads to them, and where they lead (pkg/apis/networking/validation).

use std::net::IpAddr;

use serde_json::{Value, json};

use super::{container, list, one_of, text};
use crate::field_error::FieldError;
use crate::meta;
use crate::names;
use crate::names::NameRule;

type Errors = Vec<FieldError>;

/// How the class of an Ingress was said before there was a field for it.
const CLASS: &str = "kubernetes.io/ingress.class";

fn old_class(object: &Value) -> Option<&str> {
    meta::get(object, "annotations")?.get(CLASS)?.as_str()
}

/// The class in the field.
fn class(object: &Value) -> Option<&str> {
    meta::field(object, "spec.ingressClassName")?.as_str()
}

/// The rules of an Ingress; `old` is what it replaces.
pub(super) fn validate(object: &Value, old: Option<&Value>, errors: &mut Errors) {
    if let (Some(before), Some(class), None) = (old_class(object), class(object), old)
        && before != class
    {
        let why = "must match `ingressClassName` when both are specified";
        let path = format!("annotations.{CLASS}");
        errors.push(FieldError::invalid(path, json!(before), why));
    }
    if let Some(class) = class(object) {
        subdomain(class, "spec.ingressClassName".into(), errors);
    }
    let default = meta::field(object, "spec.defaultBackend").filter(|b| b.is_object());
    let rules = list(object, "spec.rules");
    if rules.is_empty() && default.is_none() {
        let why = "either `defaultBackend` or `rules` must be specified";
        errors.push(FieldError::invalid("spec", Value::Null, why));
    }
    if let Some(backend) = default {
        self::backend(backend, "spec.defaultBackend", errors);
    }
    for (i, rule) in rules.iter().enumerate() {
        let at = format!("spec.rules[{i}]");
        let name = text(rule, "host");
        if name.parse::<IpAddr>().is_ok() {
            let why = "must be a DNS name, not an IP address";
            errors.push(FieldError::invalid(format!("{at}.host"), json!(name), why));
        } else if !name.is_empty() {
            host(name, format!("{at}.host"), errors);
        }
        let http = rule.get("http").filter(|h| h.is_object());
        let paths = http.map_or(&[][..], |h| list(h, "paths"));
        if http.is_some() && paths.is_empty() {
            errors.push(FieldError::required(format!("{at}.http.paths"), ""));
        }
        for (n, path) in paths.iter().enumerate() {
            self::path(path, &format!("{at}.http.paths[{n}]"), errors);
        }
    }
    for (i, tls) in list(object, "spec.tls").iter().enumerate() {
        let at = format!("spec.tls[{i}]");
        for (n, name) in list(tls, "hosts").iter().enumerate() {
            let name = name.as_str().unwrap_or_default();
            host(name, format!("{at}.hosts[{n}]"), errors);
        }
        let secret = text(tls, "secretName");
        if !secret.is_empty() {
            subdomain(secret, format!("{at}.secretName"), errors);
        }
    }
}

/// What the writer of a new Ingress with a class of the old form is told.
pub(super) fn warning(object: &Value) -> Option<String> {
    old_class(object).filter(|_| class(object).is_none())?;
    Some(format!(
        "annotation {CLASS:?} is deprecated, please use 'spec.ingressClassName' instead"
    ))
}

fn subdomain(name: &str, at: String, errors: &mut Errors) {
    if let Some(why) = names::name_problem(NameRule::Subdomain, name) {
        errors.push(FieldError::invalid(at, json!(name), why));
    }
}

/// A domain, in which a star may stand for the first label.
fn host(name: &str, at: String, errors: &mut Errors) {
    const WILDCARD: &str = r"a wildcard DNS-1123 subdomain must start with '*.', followed by a valid DNS subdomain, which must consist of lower case alphanumeric characters, '-' or '.' and end with an alphanumeric character (e.g. '*.example.com', regex used for validation is '\*\.[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')";
    if !name.contains('*') {
        subdomain(name, at, errors);
    } else if !name.strip_prefix("*.").is_some_and(names::is_subdomain) {
        errors.push(FieldError::invalid(at, json!(name), WILDCARD));
    }
}

fn path(path: &Value, at: &str, errors: &mut Errors) {
    let kind = text(path, "pathType");
    let at_kind = format!("{at}.pathType");
    match kind {
        "" => errors.push(FieldError::required(at_kind, "pathType must be specified")),
        kind => {
            let kinds = ["Exact", "ImplementationSpecific", "Prefix"];
            one_of(&at_kind, kind, &kinds, errors);
        }
    }
    let location = text(path, "path");
    let mut wrong = |why: &str| {
        let at = format!("{at}.path");
        errors.push(FieldError::invalid(at, json!(location), why));
    };
    let optional = kind == "ImplementationSpecific" && location.is_empty();
    if !location.starts_with('/') && !optional {
        wrong("must be an absolute path");
    }
    if matches!(kind, "Exact" | "Prefix") {
        for part in ["//", "/./", "/../", "%2f", "%2F"] {
            if location.contains(part) {
                wrong(&format!("must not contain '{part}'"));
            }
        }
        for end in ["/..", "/."] {
            if location.ends_with(end) {
                wrong(&format!("cannot end with '{end}'"));
            }
        }
    }
    let nothing = Value::Null;
    let backend = path.get("backend").unwrap_or(&nothing);
    self::backend(backend, &format!("{at}.backend"), errors);
}

fn backend(backend: &Value, at: &str, errors: &mut Errors) {
    let given = |field: &str| backend.get(field).is_some_and(|v| !v.is_null());
    match (given("resource"), given("service")) {
        (true, true) => {
            let why = "cannot set both resource and service backends";
            errors.push(FieldError::invalid(at, json!(""), why));
        }
        (true, false) => {
            for field in ["kind", "name"] {
                if text(&backend["resource"], field).is_empty() {
                    let path = format!("{at}.resource.{field}");
                    errors.push(FieldError::required(path, ""));
                }
            }
        }
        (false, false) => {
            let why = "resource or service backend is required";
            errors.push(FieldError::invalid(at, json!(""), why));
        }
        (false, true) => {
            let nothing = Value::Null;
            let service = backend.get("service").unwrap_or(&nothing);
            let name = text(service, "name");
            let path = format!("{at}.service.name");
            if name.is_empty() {
                errors.push(FieldError::required(path, ""));
            } else if let Some(why) = names::name_problem(NameRule::Label1035, name) {
                errors.push(FieldError::invalid(path, json!(name), why));
            }
            let port = service.get("port").unwrap_or(&nothing);
            let number = port.get("number").and_then(Value::as_i64).unwrap_or(0);
            match (text(port, "name"), number) {
                ("", 0) => {
                    let why = "port name or number is required";
                    errors.push(FieldError::required(at, why));
                }
                ("", number) => {
                    let path = format!("{at}.service.port.number");
                    container::port(Some(&json!(number)), &path, errors);
                }
                (name, 0) => {
                    let path = format!("{at}.service.port.name");
                    container::port(Some(&json!(name)), &path, errors);
                }
                _ => {
                    let why = "cannot set both port name & port number";
                    errors.push(FieldError::invalid(at, json!(""), why));
                }
            }
        }
    }
}
