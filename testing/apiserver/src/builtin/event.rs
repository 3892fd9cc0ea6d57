//! Events, on either of their faces.

use serde_json::{Value, json};

use super::{compared, immutable, text};
use crate::field_error::FieldError;
use crate::meta;
use crate::names;

/// What does not change of an event, and the name that messages have for it.
/// The reason is looked at twice.
const FIXED: [(&str, &str); 14] = [
    ("regarding", "involvedObject"),
    ("reason", "reason"),
    ("reason", "reason"),
    ("note", "message"),
    ("deprecatedSource", "source"),
    ("deprecatedFirstTimestamp", "firstTimestamp"),
    ("deprecatedLastTimestamp", "lastTimestamp"),
    ("deprecatedCount", "count"),
    ("type", "type"),
    ("eventTime", "eventTime"),
    ("action", "action"),
    ("related", "related"),
    ("reportingController", "reportingController"),
    ("reportingInstance", "reportingInstance"),
];

/// An event is about something in its namespace; one with a time of its own says who did what, there or elsewhere.
pub(super) fn event(object: &Value, errors: &mut Vec<FieldError>) {
    let either = |a: &str, b: &str| {
        let value = object.get(a).or_else(|| object.get(b));
        value.filter(|v| !v.is_null()).cloned().unwrap_or_default()
    };
    let about = either("involvedObject", "regarding");
    let (inside, namespace) = (text(&about, "namespace"), meta::namespace(object));
    let timed = object.get("eventTime").is_some_and(|time| !time.is_null());
    let fits = match inside {
        "" => namespace == "default" || timed && namespace == "kube-system",
        inside => timed || inside == namespace,
    };
    if !fits {
        errors.push(FieldError::invalid(
            "involvedObject.namespace",
            json!(inside),
            "does not match event.namespace",
        ));
    }
    if !timed {
        return;
    }
    let controller = match object.get("apiVersion") == Some(&json!("v1")) {
        true => "reportingComponent",
        false => "reportingController",
    };
    let by = either("reportingController", "reportingComponent");
    let by = by.as_str().unwrap_or_default();
    if by.is_empty() {
        errors.push(FieldError::required(controller, ""));
    }
    if let Some(why) = names::qualified_problem(by) {
        errors.push(FieldError::invalid(controller, json!(by), why));
    }
    if by.is_empty() {
        let why = names::qualified_problem("-").unwrap_or_default();
        errors.push(FieldError::invalid(controller, json!(by), why));
    }
    for field in ["reportingInstance", "action", "reason"] {
        if text(object, field).is_empty() {
            errors.push(FieldError::required(field, ""));
        }
    }
}

/// What `events.k8s.io/v1` asks for beyond that: a new event has a time and leaves the older fields alone, and later only
/// its series changes.
pub(super) fn new_face(new: &Value, old: Option<&Value>, errors: &mut Vec<FieldError>) {
    let series = new.get("series").filter(|s| !s.is_null());
    if let Some(series) = series.filter(|s| old.and_then(|old| old.get("series")) != Some(s)) {
        if series["count"].as_i64().unwrap_or(0) < 2 {
            let why = "should be at least 2";
            errors.push(FieldError::invalid("series.count", json!(""), why));
        }
        if series["lastObservedTime"].is_null() {
            errors.push(FieldError::required("series.lastObservedTime", ""));
        }
    }
    let Some(old) = old else {
        if new.get("eventTime").is_none_or(Value::is_null) {
            errors.push(FieldError::required("eventTime", ""));
        }
        return new_event(new, errors);
    };
    for (field, path) in FIXED {
        let (value, before) = (new.get(field), old.get(field));
        if compared(value) != compared(before) {
            errors.push(immutable(path, value));
        }
    }
}

/// How long the texts of a new event may be, and what it leaves to the older face.
fn new_event(object: &Value, errors: &mut Vec<FieldError>) {
    let kind = text(object, "type");
    if !matches!(kind, "Normal" | "Warning") {
        let why = format!("has invalid value: {kind}");
        errors.push(FieldError::invalid("type", json!(""), why));
    }
    for (field, path, most) in [("reason", "reason", 128), ("note", "message", 1024)] {
        if text(object, field).len() > most {
            let why = format!("can have at most {most} characters");
            errors.push(FieldError::invalid(path, json!(""), why));
        }
    }
    for (field, path) in [
        ("deprecatedCount", "count"),
        ("deprecatedFirstTimestamp", "firstTimestamp"),
        ("deprecatedLastTimestamp", "lastTimestamp"),
    ] {
        let given = object.get(field).filter(|v| !v.is_null() && **v != 0);
        if given.is_some() {
            errors.push(FieldError::invalid(path, json!(""), "needs to be unset"));
        }
    }
}
