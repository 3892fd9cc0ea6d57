//! ValidatingAdmissionPolicies and their bindings: defaults and validation.
//!
//! Rules and texts: kubernetes/kubernetes, `pkg/apis/admissionregistration`.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::selectors::label_selector;
use super::webhooks::{fallback, match_conditions_with, one_of, present, rule};
use super::{list, text};
use crate::field_error::FieldError;
use crate::meta;
use crate::names::{self, NameRule};
use crate::schema::policy::Declarations;

const REASONS: [&str; 3] = ["Forbidden", "Invalid", "RequestEntityTooLarge"];
const ACTIONS: [&str; 3] = ["Audit", "Deny", "Warn"];

/// Fills in what a policy or a binding leaves out.
pub(crate) fn defaults(object: &mut Value) {
    let Some(spec) = object.get_mut("spec").and_then(Value::as_object_mut) else {
        return;
    };
    if spec.contains_key("policyName") {
        resources(spec, "matchResources");
    } else {
        fallback(spec, "failurePolicy", json!("Fail"));
        resources(spec, "matchConstraints");
    }
}

fn resources(spec: &mut Map<String, Value>, field: &str) {
    let Some(resources) = spec.get_mut(field).and_then(Value::as_object_mut) else {
        return;
    };
    fallback(resources, "matchPolicy", json!("Equivalent"));
    fallback(resources, "namespaceSelector", json!({}));
    fallback(resources, "objectSelector", json!({}));
    for field in ["resourceRules", "excludeResourceRules"] {
        let rules = resources.get_mut(field).and_then(Value::as_array_mut);
        for rule in rules.into_iter().flatten().filter_map(Value::as_object_mut) {
            fallback(rule, "scope", json!("*"));
        }
    }
}

/// Checks a policy.
pub(crate) fn policy(new: &Value) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let spec = new.get("spec").unwrap_or(&Value::Null);
    one_of(
        "spec",
        spec,
        "failurePolicy",
        &["Fail", "Ignore"],
        &mut errors,
    );
    if let Some(kind) = present(spec, "paramKind") {
        for field in ["apiVersion", "kind"] {
            if text(kind, field).is_empty() {
                errors.push(FieldError::required(format!("spec.paramKind.{field}"), ""));
            }
        }
    }
    match present(spec, "matchConstraints") {
        None => errors.push(FieldError::required("spec.matchConstraints", "")),
        Some(resources) => {
            let path = "spec.matchConstraints";
            if list(resources, "resourceRules").is_empty() {
                errors.push(FieldError::required(format!("{path}.resourceRules"), ""));
            }
            matched(path, resources, &mut errors);
        }
    }
    let mut known = Declarations::new(present(spec, "paramKind").is_some());
    let mut names = BTreeSet::new();
    for (i, variable) in list(spec, "variables").iter().enumerate() {
        let path = format!("spec.variables[{i}]");
        let (name, source) = (text(variable, "name"), text(variable, "expression"));
        let word = |c: char| c.is_ascii_alphanumeric() || c == '_';
        if name.is_empty() {
            errors.push(FieldError::required(
                format!("{path}.name"),
                "name is not specified",
            ));
        } else if !name.chars().all(word) || name.starts_with(|c: char| c.is_ascii_digit()) {
            let why = "must be a valid CEL identifier";
            errors.push(FieldError::invalid(
                format!("{path}.name"),
                json!(name),
                why,
            ));
        } else if !names.insert(name) {
            errors.push(FieldError::duplicate(format!("{path}.name"), json!(name)));
        }
        compiles(
            &path,
            "expression",
            source,
            known.define(name, source),
            &mut errors,
        );
    }
    let conditions = list(spec, "matchConditions");
    let problem = |source: &str| known.truth_problem(source);
    match_conditions_with("spec.matchConditions", conditions, &problem, &mut errors);
    let (rules, notes) = (list(spec, "validations"), list(spec, "auditAnnotations"));
    if rules.is_empty() && notes.is_empty() {
        for field in ["validations", "auditAnnotations"] {
            let why = "validations or auditAnnotations must contain at least one item";
            errors.push(FieldError::required(format!("spec.{field}"), why));
        }
    }
    for (i, rule) in rules.iter().enumerate() {
        let path = format!("spec.validations[{i}]");
        let source = text(rule, "expression");
        compiles(
            &path,
            "expression",
            source,
            known.truth_problem(source),
            &mut errors,
        );
        let source = text(rule, "messageExpression");
        if !source.is_empty() {
            let problem = known.text_problem(source);
            compiles(&path, "messageExpression", source, problem, &mut errors);
        }
        one_of(&path, rule, "reason", &REASONS, &mut errors);
    }
    errors
}

fn compiles(
    path: &str,
    field: &str,
    source: &str,
    problem: Option<String>,
    errors: &mut Vec<FieldError>,
) {
    let path = format!("{path}.{field}");
    if source.trim().is_empty() {
        errors.push(FieldError::required(path, "expression is not specified"));
    } else if let Some(problem) = problem {
        errors.push(FieldError::invalid(path, json!(source), problem));
    }
}

fn matched(path: &str, resources: &Value, errors: &mut Vec<FieldError>) {
    one_of(
        path,
        resources,
        "matchPolicy",
        &["Equivalent", "Exact"],
        errors,
    );
    for field in ["namespaceSelector", "objectSelector"] {
        if let Some(selector) = present(resources, field) {
            label_selector(&format!("{path}.{field}"), selector, errors);
        }
    }
    for field in ["resourceRules", "excludeResourceRules"] {
        for (i, given) in list(resources, field).iter().enumerate() {
            rule(&format!("{path}.{field}[{i}]"), given, errors);
        }
    }
}

/// Checks a binding.
pub(crate) fn binding(new: &Value) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let spec = new.get("spec").unwrap_or(&Value::Null);
    let name = text(spec, "policyName");
    if name.is_empty() {
        errors.push(FieldError::required("spec.policyName", ""));
    } else if let Some(why) = names::name_problem(NameRule::Subdomain, name) {
        errors.push(FieldError::invalid("spec.policyName", json!(name), why));
    }
    if let Some(reference) = present(spec, "paramRef") {
        let named = !text(reference, "name").is_empty();
        if named == present(reference, "selector").is_some() {
            let why = "one of name or selector must be specified";
            errors.push(FieldError::required("spec.paramRef", why));
        }
        let path = "spec.paramRef.parameterNotFoundAction";
        if present(reference, "parameterNotFoundAction").is_none() {
            errors.push(FieldError::required(path, ""));
        }
        let field = "parameterNotFoundAction";
        one_of(
            "spec.paramRef",
            reference,
            field,
            &["Allow", "Deny"],
            &mut errors,
        );
    }
    if let Some(resources) = present(spec, "matchResources") {
        matched("spec.matchResources", resources, &mut errors);
    }
    let actions = list(spec, "validationActions");
    let path = "spec.validationActions";
    if actions.is_empty() {
        let why = "at least one validation action is required";
        errors.push(FieldError::required(path, why));
    }
    for (i, action) in actions.iter().enumerate() {
        let here = format!("{path}[{i}]");
        if !action.as_str().is_some_and(|a| ACTIONS.contains(&a)) {
            let supported = ACTIONS.map(str::to_owned);
            errors.push(FieldError::not_supported(here, action.clone(), &supported));
        } else if actions[..i].contains(action) {
            errors.push(FieldError::duplicate(here, action.clone()));
        }
    }
    if ["Deny", "Warn"].iter().all(|a| actions.contains(&json!(a))) {
        let why = "must not contain both Deny and Warn (repeating the same validation failure information in the API response and headers serves no purpose)";
        errors.push(FieldError::invalid(
            path,
            meta::field(new, path).cloned().unwrap_or_default(),
            why,
        ));
    }
    errors
}
