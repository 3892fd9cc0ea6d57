//! HorizontalPodAutoscalers (pkg/apis/autoscaling/validation).

use serde_json::{Value, json};

use super::{list, one_of, text};
use crate::field_error::FieldError;
use crate::meta;
use crate::names::{self, NameRule};
use crate::quantity;

type Errors = Vec<FieldError>;

/// Where a metric comes from, in the order in which it is looked for, and the field that tells more of it.
const SOURCES: [(&str, &str); 5] = [
    ("Object", "object"),
    ("External", "external"),
    ("Pods", "pods"),
    ("Resource", "resource"),
    ("ContainerResource", "containerResource"),
];

pub(super) fn validate(new: &Value, old: Option<&Value>, errors: &mut Errors) {
    let nothing = Value::Null;
    let spec = new.get("spec").unwrap_or(&nothing);
    let number = |field: &str| spec.get(field).and_then(Value::as_i64);
    let (least, most) = (
        number("minReplicas").unwrap_or(1),
        number("maxReplicas").unwrap_or(0),
    );
    let mut wrong = |field: &str, value: i64, why: &str| {
        errors.push(FieldError::invalid(
            format!("spec.{field}"),
            json!(value),
            why,
        ));
    };
    if least < 1 {
        wrong("minReplicas", least, "must be greater than or equal to 1");
    }
    if most < 1 {
        wrong("maxReplicas", most, "must be greater than 0");
    }
    if most < least {
        let why = "must be greater than or equal to `minReplicas`";
        wrong("maxReplicas", most, why);
    }
    target_object(new, old, errors);
    let metrics = list(spec, "metrics");
    for (i, metric) in metrics.iter().enumerate() {
        self::metric(metric, &format!("spec.metrics[{i}]"), errors);
    }
    // Of pods that are not there nothing can be measured.
    let outside = |metric: &Value| matches!(text(metric, "type"), "Object" | "External");
    if least == 0 && !metrics.iter().any(outside) {
        let why = "must specify at least one Object or External metric to support scaling to zero replicas";
        errors.push(FieldError::forbidden("spec.metrics", why));
    }
    for way in ["scaleUp", "scaleDown"] {
        let path = format!("spec.behavior.{way}");
        if let Some(rules) = meta::field(new, &path).filter(|r| r.is_object()) {
            behavior(rules, &path, errors);
        }
    }
}

/// What is scaled.
fn target_object(new: &Value, old: Option<&Value>, errors: &mut Errors) {
    let path = "spec.scaleTargetRef";
    let of = |o, field: &str| meta::field_text(o, &format!("{path}.{field}"));
    let target = |o| (of(o, "apiVersion"), of(o, "kind"));
    let (version, kind) = target(new);
    let grouped = version.contains('/') || kind == "ReplicationController";
    // What was written before this was asked for may stay as it is.
    if !grouped && old.is_none_or(|old| target(old) != target(new)) {
        let path = "spec.scaleTargetRef.apiVersion";
        let why = "apiVersion must specify API group";
        errors.push(FieldError::invalid(path, json!(version), why));
    }
    reference(meta::field(new, path), path, errors);
}

fn reference(object: Option<&Value>, at: &str, errors: &mut Errors) {
    for field in ["kind", "name"] {
        let (value, at) = (
            object.map_or("", |o| text(o, field)),
            format!("{at}.{field}"),
        );
        segment(value, at, "", errors);
    }
}

/// A name that is part of a path.
fn segment(value: &str, at: String, missing: &str, errors: &mut Errors) {
    if value.is_empty() {
        errors.push(FieldError::required(at, missing));
    } else if let Some(why) = names::name_problem(NameRule::PathSegment, value) {
        errors.push(FieldError::invalid(at, json!(value), why));
    }
}

fn metric(metric: &Value, at: &str, errors: &mut Errors) {
    let kind = text(metric, "type");
    let at_kind = format!("{at}.type");
    if kind.is_empty() {
        let why = "must specify a metric source type";
        errors.push(FieldError::required(at_kind.clone(), why));
    }
    let wanted = SOURCES.iter().find(|(name, _)| *name == kind);
    let given = SOURCES
        .iter()
        .map(|(_, field)| *field)
        .filter(|field| metric.get(field).is_some_and(|v| !v.is_null()));
    let given: Vec<&str> = given.collect();
    if let Some(first) = given.first() {
        source(first, &metric[first], &format!("{at}.{first}"), errors);
    }
    match wanted {
        Some((_, field)) if !given.contains(field) => {
            let why = "must populate information for the given metric source";
            errors.push(FieldError::required(format!("{at}.{field}"), why));
        }
        Some(_) => {}
        None => {
            let mut known = SOURCES.map(|(name, _)| name.to_owned());
            known.sort();
            let error = FieldError::not_supported(at_kind, json!(kind), &known);
            // It is looked at twice.
            errors.extend([error.clone(), error]);
        }
    }
    if given.len() > 1 {
        let others = given
            .iter()
            .filter(|field| wanted.is_none_or(|(_, wanted)| wanted != *field));
        for other in others {
            let why = "must populate the given metric source only";
            errors.push(FieldError::forbidden(format!("{at}.{other}"), why));
        }
    }
}

/// The rules of one source: what is measured, and what it should be.
fn source(kind: &str, source: &Value, at: &str, errors: &mut Errors) {
    let nothing = Value::Null;
    let target = source.get("target").unwrap_or(&nothing);
    match kind {
        "object" => reference(
            source.get("describedObject"),
            &format!("{at}.describedObject"),
            errors,
        ),
        "containerResource" if text(source, "container").is_empty() => {
            let why = "must specify a container";
            errors.push(FieldError::required(format!("{at}.container"), why));
        }
        _ => {}
    }
    if kind.ends_with("esource") {
        if text(source, "name").is_empty() {
            let why = "must specify a resource name";
            errors.push(FieldError::required(format!("{at}.name"), why));
        }
    } else {
        let name = source.get("metric").map_or("", |m| text(m, "name"));
        let missing = "must specify a metric name";
        segment(name, format!("{at}.metric.name"), missing, errors);
    }
    let at = format!("{at}.target");
    self::target(target, &at, errors);
    let has = |field: &str| target.get(field).is_some_and(|v| !v.is_null());
    let (raw, value, share) = (has("averageValue"), has("value"), has("averageUtilization"));
    let mut required = |field: &str, why: &str| {
        errors.push(FieldError::required(format!("{at}.{field}"), why));
    };
    match kind {
        "object" if !value && !raw => {
            let why = "must set either a target value or averageValue";
            required("averageValue", why);
        }
        "external" if !value && !raw => {
            let why = "must set either a target value for metric or a per-pod target";
            required("averageValue", why);
        }
        "external" if value && raw => {
            let why = "may not set both a target value for metric and a per-pod target";
            errors.push(FieldError::forbidden(format!("{at}.value"), why));
        }
        "pods" if !raw => {
            required(
                "averageValue",
                "must specify a positive target averageValue",
            );
        }
        "resource" | "containerResource" if !share && !raw => {
            let why = "must set either a target raw value or a target utilization";
            required("averageUtilization", why);
        }
        "resource" | "containerResource" if share && raw => {
            let why = "may not set both a target raw value and a target utilization";
            errors.push(FieldError::forbidden(format!("{at}.averageValue"), why));
        }
        _ => {}
    }
}

fn target(target: &Value, at: &str, errors: &mut Errors) {
    let kind = text(target, "type");
    let mut wrong = |field: &str, value: Value, why: &str| {
        errors.push(FieldError::invalid(format!("{at}.{field}"), value, why));
    };
    if !matches!(kind, "Utilization" | "Value" | "AverageValue") {
        let why = "must be either Utilization, Value, or AverageValue";
        wrong("type", json!(kind), why);
    }
    for field in ["value", "averageValue"] {
        let amount = target.get(field).filter(|v| !v.is_null());
        let count = amount.and_then(Value::as_str).and_then(quantity::nanos);
        if count.is_some_and(|n| n <= 0) {
            let amount = amount.cloned().unwrap_or_default();
            wrong(field, amount, "must be positive");
        }
    }
    let share = target.get("averageUtilization").and_then(Value::as_i64);
    if let Some(share) = share.filter(|share| *share < 1) {
        wrong("averageUtilization", json!(share), "must be greater than 0");
    }
    if kind.is_empty() {
        let why = "must specify a metric target type";
        errors.push(FieldError::required(format!("{at}.type"), why));
    }
}

/// How fast it is scaled one way.
fn behavior(rules: &Value, at: &str, errors: &mut Errors) {
    between(rules, "stabilizationWindowSeconds", (0, 3600), at, errors);
    let path = format!("{at}.selectPolicy");
    let choices = ["Disabled", "Max", "Min"];
    one_of(&path, text(rules, "selectPolicy"), &choices, errors);
    for (i, policy) in list(rules, "policies").iter().enumerate() {
        let at = format!("{at}.policies[{i}]");
        let kind = text(policy, "type");
        one_of(&format!("{at}.type"), kind, &["Percent", "Pods"], errors);
        between(policy, "value", (1, i64::MAX), &at, errors);
        between(policy, "periodSeconds", (1, 1800), &at, errors);
    }
}

fn between(of: &Value, field: &str, (least, most): (i64, i64), at: &str, errors: &mut Errors) {
    let number = of.get(field).and_then(Value::as_i64).unwrap_or(0);
    let why = match number {
        n if n < least && least > 0 => "must be greater than zero".to_owned(),
        n if n < least => "must be greater than or equal to zero".to_owned(),
        n if n > most => format!("must be less than or equal to {most}"),
        _ => return,
    };
    let path = format!("{at}.{field}");
    errors.push(FieldError::invalid(path, json!(number), why));
}
