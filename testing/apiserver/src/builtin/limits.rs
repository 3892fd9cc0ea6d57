//! LimitRanges: their defaults and rules (pkg/apis/core/validation).

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::{fallback, list, resources, text};
use crate::field_error::FieldError;
use crate::names;
use crate::quantity;

type Errors = Vec<FieldError>;

/// A container's limit is by default its greatest, and its request by default that, else its least.
pub(super) fn defaults(spec: &mut Map<String, Value>) {
    let items = spec.get_mut("limits").and_then(Value::as_array_mut);
    for item in items.into_iter().flatten().filter_map(Value::as_object_mut) {
        if item.get("type").is_none_or(|t| t != "Container") {
            continue;
        }
        for (field, source) in [
            ("default", "max"),
            ("defaultRequest", "default"),
            ("defaultRequest", "min"),
        ] {
            let from = item.get(source).cloned().unwrap_or_default();
            fallback(item, field, || json!({}));
            let known = item.get_mut(field).and_then(Value::as_object_mut);
            if let (Some(known), Value::Object(from)) = (known, from) {
                for (resource, amount) in from {
                    known.entry(resource).or_insert(amount);
                }
            }
        }
        item.retain(|field, value| {
            !field.starts_with("default") || value.as_object().is_none_or(|v| !v.is_empty())
        });
    }
}

const AMOUNTS: [&str; 5] = [
    "max",
    "min",
    "default",
    "defaultRequest",
    "maxLimitRequestRatio",
];

pub(super) fn validate(new: &Value, errors: &mut Errors) {
    let mut seen = BTreeSet::new();
    for (i, item) in list(new, "spec.limits").iter().enumerate() {
        let at = format!("spec.limits[{i}]");
        let kind = text(item, "type");
        self::kind(kind, &format!("{at}.type"), errors);
        if !seen.insert(kind) {
            errors.push(FieldError::duplicate(format!("{at}.type"), json!(kind)));
        }
        limit(item, kind, &at, errors);
    }
}

/// What is limited.
fn kind(kind: &str, at: &str, errors: &mut Errors) {
    let problems = names::qualified_problems(kind);
    let known = matches!(kind, "Container" | "PersistentVolumeClaim" | "Pod");
    if problems.is_empty() && !known && !kind.contains('/') {
        let why = "must be a standard limit type or fully qualified";
        errors.push(FieldError::invalid(at, json!(kind), why));
    }
    for why in problems {
        errors.push(FieldError::invalid(at, json!(kind), why));
    }
}

fn limit(item: &Value, kind: &str, at: &str, errors: &mut Errors) {
    let mut named = BTreeSet::new();
    for field in AMOUNTS {
        let amounts = item.get(field).and_then(Value::as_object);
        let amounts = amounts.filter(|amounts| !amounts.is_empty());
        if kind == "Pod" && field.starts_with("default") {
            if amounts.is_some() {
                let why = "may not be specified when `type` is 'Pod'";
                errors.push(FieldError::forbidden(format!("{at}.{field}"), why));
            }
            continue;
        }
        for name in amounts.into_iter().flat_map(Map::keys) {
            named.insert(name);
            let path = format!("{at}.{field}[{name}]");
            match kind {
                "Container" | "Pod" => resources::name_in_container(name, &path, errors),
                _ => resources::name(name, &path, errors),
            }
        }
    }
    let stored = |field: &str| item.get(field).is_some_and(|a| a.get("storage").is_some());
    if kind == "PersistentVolumeClaim" && !stored("min") && !stored("max") {
        let why = "either minimum or maximum storage value is required, but neither was provided";
        errors.push(FieldError::required(format!("{at}.limits"), why));
    }
    for name in named {
        order(item, kind, name, at, errors);
    }
}

/// The least of a resource is not above its most, and what is usual lies between them.
fn order(item: &Value, kind: &str, name: &str, at: &str, errors: &mut Errors) {
    /// The lesser and the greater, and the words for them; the field that is wrong, and the one that is shown.
    const ORDER: [(&str, &str, &str, &str, &str, &str); 6] = [
        ("min", "max", "min", "max", "min", "min"),
        (
            "min",
            "defaultRequest",
            "min",
            "default request",
            "defaultRequest",
            "defaultRequest",
        ),
        (
            "defaultRequest",
            "max",
            "default request",
            "max",
            "defaultRequest",
            "defaultRequest",
        ),
        (
            "defaultRequest",
            "default",
            "default request",
            "default limit",
            "defaultRequest",
            "defaultRequest",
        ),
        ("min", "default", "min", "default", "default", "min"),
        ("default", "max", "default", "max", "default", "max"),
    ];
    let amount = |field: &str| {
        let amounts = item
            .get(field)
            .filter(|_| kind != "Pod" || !field.starts_with("default"));
        let text = amounts?.get(name)?.as_str()?;
        Some((text, quantity::nanos(text)?))
    };
    let mut wrong = |field: &str, shown: &str, why: String| {
        let path = format!("{at}.{field}[{name}]");
        errors.push(FieldError::invalid(path, json!(shown), why));
    };
    for (lesser, greater, one, other, field, shown) in ORDER {
        if let (Some(less), Some(more)) = (amount(lesser), amount(greater))
            && less.1 > more.1
        {
            let why = format!(
                "{one} value {} is greater than {other} value {}",
                less.0, more.0
            );
            wrong(field, amount(shown).map_or("", |a| a.0), why);
        }
    }
    let field = "maxLimitRequestRatio";
    let Some((ratio, number)) = amount(field) else {
        return;
    };
    if number < 1_000_000_000 {
        wrong(field, ratio, format!("ratio {ratio} is less than 1"));
    }
    if let (Some((_, least)), Some((_, most))) = (amount("min"), amount("max")) {
        let greatest = most as f64 / least as f64;
        if number as f64 / 1e9 > greatest {
            let why = format!("ratio {ratio} is greater than max/min = {greatest:.6}");
            wrong(field, ratio, why);
        }
    }
}
