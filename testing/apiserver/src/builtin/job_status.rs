//! What becomes of a Job, and what of that stays (pkg/apis/batch/validation).

use serde_json::{Value, json};

use super::go::{self, Field};
use super::{immutable, list, text};
use crate::field_error::{FieldError, FieldErrorKind};
use crate::meta;

type Errors = Vec<FieldError>;

/// What a Job cannot be at once.
const CONTRARY: [(&str, &str); 4] = [
    ("Complete", "Failed"),
    ("Complete", "FailureTarget"),
    ("SuccessCriteriaMet", "Failed"),
    ("SuccessCriteriaMet", "FailureTarget"),
];

/// What a Job is only after something else was decided.
const DECIDED: [(&str, &str); 2] = [
    ("Complete", "SuccessCriteriaMet"),
    ("Failed", "FailureTarget"),
];

fn is(job: &Value, condition: &str) -> bool {
    let conditions = list(job, "status.conditions").iter();
    let mut conditions = conditions.filter(|c| text(c, "type") == condition);
    conditions.any(|c| text(c, "status") == "True")
}

fn given<'v>(job: &'v Value, field: &str) -> Option<&'v Value> {
    meta::field(job, &format!("status.{field}")).filter(|v| !v.is_null())
}

fn count(job: &Value, field: &str) -> i64 {
    given(job, field).and_then(Value::as_i64).unwrap_or(0)
}

/// The rules of the status of a Job that was `old` before.
pub(super) fn validate(new: &Value, old: &Value, errors: &mut Errors) {
    if new.get("status") == old.get("status") {
        return;
    }
    conditions(new, old, errors);
    times(new, old, errors);
    counts(new, old, errors);
    uncounted(new, errors);
    let indexed = meta::field_text(new, "spec.completionMode") == "Indexed";
    let single = meta::field(new, "spec.backoffLimitPerIndex").is_some_and(|l| !l.is_null());
    for (allowed, field, why) in [
        (
            indexed,
            "completedIndexes",
            "cannot set non-empty completedIndexes when non-indexed completion mode",
        ),
        (
            single,
            "failedIndexes",
            "cannot set non-null failedIndexes when backoffLimitPerIndex is null",
        ),
    ] {
        if let Some(indexes) = given(new, field).filter(|i| !allowed && **i != "") {
            let path = format!("status.{field}");
            errors.push(FieldError::invalid(path, indexes.clone(), why));
        }
    }
}

fn conditions(new: &Value, old: &Value, errors: &mut Errors) {
    let mut wrong = |why: String| {
        let kind = FieldErrorKind::Invalid;
        errors.push(FieldError::new("status.conditions", kind, None, why));
    };
    for (one, other) in CONTRARY {
        if is(new, one) && is(new, other) {
            wrong(format!("cannot set {one}=True and {other}=true conditions"));
        }
    }
    for (last, first) in DECIDED {
        // One that has failed is told below that its decision stays.
        let failed = last == "Failed" && is(old, last);
        if is(new, last) && !is(new, first) && !failed {
            wrong(format!(
                "cannot set {last}=True condition without the {first}=true condition"
            ));
        }
    }
    for (condition, what) in [
        ("Complete", "terminal "),
        ("Failed", "terminal "),
        ("FailureTarget", "terminal "),
        ("SuccessCriteriaMet", ""),
    ] {
        if is(old, condition) && !is(new, condition) {
            wrong(format!(
                "cannot disable the {what}{condition}=True condition"
            ));
        }
    }
}

/// When it began and was completed.
fn times(new: &Value, old: &Value, errors: &mut Errors) {
    let (start, end) = (given(new, "startTime"), given(new, "completionTime"));
    let read = |time: Option<&Value>| time?.as_str()?.parse::<jiff::Timestamp>().ok();
    let complete = is(new, "Complete");
    let path = "status.completionTime";
    match end {
        None if complete => {
            let why = "completionTime is required for Complete jobs";
            errors.push(FieldError::required(path, why));
        }
        Some(end) if !complete => {
            let why = "cannot set completionTime when there is no Complete=True condition";
            errors.push(FieldError::invalid(path, end.clone(), why));
        }
        _ => {}
    }
    if let (Some(from), Some(to)) = (read(start), read(end))
        && to < from
    {
        let why = "must be equal to or after `startTime`";
        errors.push(FieldError::invalid(path, json!(end), why));
    }
    if end.is_some() && given(old, "completionTime").is_some_and(|before| Some(before) != end) {
        errors.push(immutable(path, end));
    }
    let path = "status.startTime";
    let suspended = meta::field(new, "spec.suspend") == Some(&json!(true));
    if !suspended && given(old, "startTime").is_some_and(|before| Some(before) != start) {
        let why = "startTime cannot be removed for unsuspended job";
        errors.push(FieldError::required(path, why));
    }
    // One that wants nothing done is complete though it never began.
    let nothing = suspended && meta::field(new, "spec.completions") == Some(&json!(0));
    if start.is_none() && (complete || is(new, "Failed")) && !nothing {
        let why = "startTime is required for finished job";
        errors.push(FieldError::required(path, why));
    }
}

/// How many of its pods run, and how many have ended.
fn counts(new: &Value, old: &Value, errors: &mut Errors) {
    let ended = is(new, "Complete") || is(new, "Failed");
    let mut wrong = |field: &str, why: &str| {
        let path = format!("status.{field}");
        errors.push(FieldError::invalid(path, json!(count(new, field)), why));
    };
    if count(new, "ready") > count(new, "active").max(0) {
        wrong("ready", "cannot set more ready pods than active");
    }
    for field in ["active", "terminating"] {
        if ended && count(new, field) > 0 {
            wrong(field, &format!("{field}>0 is invalid for finished job"));
        }
    }
    // An indexed Job can become smaller, and what was done beyond its end counts no more.
    let number = |field: &str| meta::field(new, &format!("spec.{field}"));
    let elastic = meta::field_text(new, "spec.completionMode") == "Indexed"
        && number("completions") == number("parallelism");
    for field in ["failed", "succeeded"] {
        let shrinks = field == "succeeded" && elastic;
        if count(new, field) < count(old, field) && !shrinks {
            wrong(field, &format!("cannot decrease the {field} counter"));
        }
    }
}

/// Pods that have ended and are not counted yet.
fn uncounted(new: &Value, errors: &mut Errors) {
    const SHAPE: [Field; 2] = [Field("Succeeded", &[]), Field("Failed", &[])];
    let path = "status.uncountedTerminatedPods";
    let Some(pods) = given(new, "uncountedTerminatedPods") else {
        return;
    };
    let mut seen: Vec<&Value> = Vec::new();
    for how in ["succeeded", "failed"] {
        for (i, pod) in list(pods, how).iter().enumerate() {
            let at = format!("{path}.{how}[{i}]");
            if *pod == "" {
                errors.push(FieldError::invalid(at, pod.clone(), "must not be empty"));
            } else if seen.contains(&pod) {
                errors.push(FieldError::duplicate(at, pod.clone()));
            }
            seen.push(pod);
        }
    }
    if !seen.is_empty() && (is(new, "Complete") || is(new, "Failed")) {
        let why = "must be empty for finished job";
        errors.push(go::invalid(path, pods, &SHAPE, why));
    }
}
