//! Roles and bindings.

use serde_json::{Value, json};

use super::{fallback, list, selectors, text};
use crate::field_error::FieldError;
use crate::names;
use crate::selector::Labels;

/// The API group of the roles and of the subjects that are no ServiceAccounts.
const RBAC: &str = "rbac.authorization.k8s.io";

pub(super) fn binding_defaults(object: &mut Value) {
    if let Some(role) = object.get_mut("roleRef").and_then(Value::as_object_mut) {
        fallback(role, "apiGroup", || json!(RBAC));
    }
    let subjects = object.get_mut("subjects").and_then(Value::as_array_mut);
    for subject in subjects
        .into_iter()
        .flatten()
        .filter_map(Value::as_object_mut)
    {
        if matches!(
            subject.get("kind").and_then(Value::as_str),
            Some("User" | "Group")
        ) {
            fallback(subject, "apiGroup", || json!(RBAC));
        }
    }
}

/// A role that is made of others chooses them by their labels.
pub(super) fn aggregation(object: &Value, errors: &mut Vec<FieldError>) {
    let path = "aggregationRule.clusterRoleSelectors";
    for (i, selector) in list(object, path).iter().enumerate() {
        let path = format!("{path}[{i}]");
        selectors::label_selector(&path, selector, errors);
        if Labels::from_label_selector(selector).is_err() {
            let why = "invalid label selector.";
            errors.push(FieldError::invalid(path, Value::Null, why));
        }
    }
}

pub(super) fn role(object: &Value, namespaced: bool, errors: &mut Vec<FieldError>) {
    let rules = object.get("rules").and_then(Value::as_array);
    for (i, rule) in rules.into_iter().flatten().enumerate() {
        let path = format!("rules[{i}]");
        let empty = |field: &str| {
            let list = rule.get(field).and_then(Value::as_array);
            list.is_none_or(Vec::is_empty)
        };
        let mut missing = |field: &str, why: &str| {
            errors.push(FieldError::required(format!("{path}.{field}"), why));
        };
        if empty("verbs") {
            missing("verbs", "verbs must contain at least one value");
        }
        if !empty("nonResourceURLs") {
            if namespaced {
                errors.push(FieldError::invalid(
                    format!("{path}.nonResourceURLs"),
                    rule["nonResourceURLs"].clone(),
                    "namespaced rules cannot apply to non-resource URLs",
                ));
            }
            let regular = ["apiGroups", "resources", "resourceNames"];
            if !regular.into_iter().all(empty) {
                errors.push(FieldError::invalid(
                    format!("{path}.nonResourceURLs"),
                    rule["nonResourceURLs"].clone(),
                    "rules cannot apply to both regular resources and non-resource URLs",
                ));
            }
            continue;
        }
        if empty("apiGroups") {
            missing(
                "apiGroups",
                "resource rules must supply at least one api group",
            );
        }
        if empty("resources") {
            missing(
                "resources",
                "resource rules must supply at least one resource",
            );
        }
    }
    let gathers = object.get("aggregationRule").filter(|rule| !rule.is_null());
    if gathers.is_some_and(|rule| list(rule, "clusterRoleSelectors").is_empty()) {
        errors.push(FieldError::required(
            "aggregationRule.clusterRoleSelectors",
            "at least one clusterRoleSelector required if aggregationRule is non-nil",
        ));
    }
}

/// A binding names a role and subjects that there can be.
pub(super) fn binding(object: &Value, namespaced: bool, errors: &mut Vec<FieldError>) {
    let none = Value::Null;
    let role = object.get("roleRef").unwrap_or(&none);
    let mut one_of = |path: String, value: &str, supported: &[&str]| {
        if !supported.contains(&value) {
            let supported: Vec<String> = supported.iter().map(|s| (*s).to_owned()).collect();
            errors.push(FieldError::not_supported(path, json!(value), &supported));
        }
    };
    one_of("roleRef.apiGroup".into(), text(role, "apiGroup"), &[RBAC]);
    let kinds: &[&str] = match namespaced {
        true => &["Role", "ClusterRole"],
        false => &["ClusterRole"],
    };
    one_of("roleRef.kind".into(), text(role, "kind"), kinds);
    if text(role, "name").is_empty() {
        errors.push(FieldError::required("roleRef.name", ""));
    } else if let Some(why) = names::name_problem(names::NameRule::PathSegment, text(role, "name"))
    {
        let name = json!(text(role, "name"));
        errors.push(FieldError::invalid("roleRef.name", name, why));
    }
    for (i, subject) in list(object, "subjects").iter().enumerate() {
        self::subject(subject, namespaced, &format!("subjects[{i}]"), errors);
    }
}

fn subject(subject: &Value, namespaced: bool, path: &str, errors: &mut Vec<FieldError>) {
    let name = text(subject, "name");
    let group = text(subject, "apiGroup");
    if name.is_empty() {
        errors.push(FieldError::required(format!("{path}.name"), ""));
    }
    let wanted = match text(subject, "kind") {
        "ServiceAccount" => {
            let rule = names::NameRule::Subdomain;
            if let Some(why) = names::name_problem(rule, name).filter(|_| !name.is_empty()) {
                errors.push(FieldError::invalid(
                    format!("{path}.name"),
                    json!(name),
                    why,
                ));
            }
            if !namespaced && text(subject, "namespace").is_empty() {
                errors.push(FieldError::required(format!("{path}.namespace"), ""));
            }
            ""
        }
        "User" | "Group" => RBAC,
        kind => {
            let supported = ["ServiceAccount", "User", "Group"].map(str::to_owned);
            let path = format!("{path}.kind");
            errors.push(FieldError::not_supported(path, json!(kind), &supported));
            return;
        }
    };
    if group != wanted {
        let path = format!("{path}.apiGroup");
        errors.push(FieldError::not_supported(
            path,
            json!(group),
            &[wanted.to_owned()],
        ));
    }
}
