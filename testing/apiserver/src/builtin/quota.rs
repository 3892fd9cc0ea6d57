//! ResourceQuotas (pkg/apis/core/validation).

use serde_json::{Map, Value, json};

use super::{list, resources, text};
use crate::field_error::FieldError;
use crate::meta;

type Errors = Vec<FieldError>;

const COMPUTED: [&str; 6] = [
    "cpu",
    "memory",
    "limits.cpu",
    "limits.memory",
    "requests.cpu",
    "requests.memory",
];

const STORED: [&str; 4] = [
    "ephemeral-storage",
    "limits.ephemeral-storage",
    "requests.ephemeral-storage",
    "requests.storage",
];

fn is_standard(name: &str) -> bool {
    let huge = name.strip_prefix("requests.").unwrap_or(name);
    let known = [&resources::COUNTED[..], &COMPUTED, &STORED].concat();
    known.contains(&name) || resources::is_huge_page(huge)
}

/// The scopes that choose pods by what they are, and what they are the contrary of.
const OF_PODS: [(&str, &str); 5] = [
    ("BestEffort", "NotBestEffort"),
    ("NotBestEffort", "BestEffort"),
    ("Terminating", "NotTerminating"),
    ("NotTerminating", "Terminating"),
    ("CrossNamespacePodAffinity", ""),
];

fn is_scope(scope: &str) -> bool {
    matches!(scope, "PriorityClass" | "VolumeAttributesClass")
        || OF_PODS.iter().any(|(known, _)| *known == scope)
}

/// Whether an amount can be limited for what is in a scope.
fn fits(scope: &str, name: &str) -> bool {
    match scope {
        "BestEffort" => name == "pods",
        "VolumeAttributesClass" => matches!(name, "persistentvolumeclaims" | "requests.storage"),
        scope if is_scope(scope) => name == "pods" || COMPUTED.contains(&name),
        _ => true,
    }
}

/// The rules of the amounts at `path`.
pub(super) fn amounts(new: &Value, path: &str, errors: &mut Errors) {
    let amounts = meta::field(new, path).and_then(Value::as_object);
    for (name, amount) in amounts.into_iter().flatten() {
        let path = format!("{path}[{name}]");
        resources::name(name, &path, errors);
        if !name.contains('/') && !is_standard(name) {
            let why = "must be a standard resource for quota";
            errors.push(FieldError::invalid(path.clone(), json!(name), why));
        }
        resources::amount(name, amount, &path, errors);
    }
}

pub(super) fn validate(new: &Value, errors: &mut Errors) {
    amounts(new, "spec.hard", errors);
    let hard = meta::field(new, "spec.hard").and_then(Value::as_object);
    let names: Vec<&str> = hard
        .into_iter()
        .flat_map(Map::keys)
        .map(String::as_str)
        .collect();
    let path = "spec.scopes";
    let scopes = list(new, path);
    let named: Vec<&str> = scopes.iter().filter_map(Value::as_str).collect();
    for why in problems(&named, &names) {
        errors.push(FieldError::invalid(path, json!(scopes), why));
    }
    selector(new, &names, errors);
}

/// What is wrong with these scopes for amounts of these names.
fn problems(scopes: &[&str], names: &[&str]) -> Vec<&'static str> {
    let mut problems = Vec::new();
    for scope in scopes {
        if !is_scope(scope) {
            problems.push("unsupported scope");
        }
        let unfit = names.iter().filter(|n| is_standard(n) && !fits(scope, n));
        problems.extend(unfit.map(|_| "unsupported scope applied to resource"));
    }
    let pairs = OF_PODS.iter().filter(|(one, other)| one < other);
    for (one, other) in pairs {
        if scopes.contains(one) && scopes.contains(other) {
            problems.push("conflicting scopes");
        }
    }
    problems
}

/// Scopes that are told with an operator.
fn selector(new: &Value, names: &[&str], errors: &mut Errors) {
    let path = "spec.scopeSelector.matchExpressions";
    let expressions = list(new, path);
    for expression in expressions {
        let (scope, operator) = (text(expression, "scopeName"), text(expression, "operator"));
        let values = list(expression, "values");
        let mut wrong = |field: &str, value: Value, why: &str| {
            errors.push(FieldError::invalid(format!("{path}.{field}"), value, why));
        };
        if !is_scope(scope) {
            wrong("scopeName", json!(scope), "unsupported scope");
        }
        if OF_PODS.iter().any(|(known, _)| *known == scope) && operator != "Exists" {
            let why = "must be 'Exists' when scope is any of ResourceQuotaScopeTerminating, ResourceQuotaScopeNotTerminating, ResourceQuotaScopeBestEffort, ResourceQuotaScopeNotBestEffort or ResourceQuotaScopeCrossNamespacePodAffinity";
            wrong("operator", json!(operator), why);
        }
        match operator {
            "In" | "NotIn" if values.is_empty() => {
                let why = "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector";
                errors.push(FieldError::required(format!("{path}.values"), why));
            }
            "Exists" | "DoesNotExist" if !values.is_empty() => {
                let why = "must be no value when `operator` is 'Exists' or 'DoesNotExist' for scope selector";
                wrong("values", json!(values), why);
            }
            "In" | "NotIn" | "Exists" | "DoesNotExist" => {}
            other => wrong("operator", json!(other), "not a valid selector operator"),
        }
    }
    let scopes: Vec<&str> = expressions.iter().map(|e| text(e, "scopeName")).collect();
    let found = problems(&scopes, names);
    for why in found.into_iter().filter(|why| *why != "unsupported scope") {
        let selector = meta::field(new, "spec.scopeSelector").cloned();
        errors.push(FieldError::invalid(path, selector.unwrap_or_default(), why));
    }
}
