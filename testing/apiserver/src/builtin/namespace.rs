//! Namespaces.

use serde_json::{Value, json};

use super::NO_FINALIZER;
use crate::field_error::FieldError;
use crate::meta;
use crate::names;

/// The rules of a Namespace; `old` is what it replaces.
pub(super) fn validate(new: &Value, old: Option<&Value>, errors: &mut Vec<FieldError>) {
    let own = meta::field(new, "spec.finalizers").and_then(Value::as_array);
    for (n, finalizer) in own.into_iter().flatten().enumerate() {
        if !finalizer.as_str().is_some_and(names::is_finalizer) {
            // A new one is looked at as a whole.
            let path = match old {
                Some(_) => format!("spec.finalizers[{n}]"),
                None => "spec.finalizers".into(),
            };
            let name = finalizer.as_str().unwrap_or_default();
            for why in names::qualified_problems(name) {
                errors.push(FieldError::invalid(path.clone(), finalizer.clone(), why));
            }
            errors.push(FieldError::invalid(path, finalizer.clone(), NO_FINALIZER));
        }
    }
    let phase = meta::field_text(new, "status.phase");
    let (wanted, empty) = match meta::is_deleting(new) {
        true => ("Terminating", "not empty"),
        false => ("Active", "empty"),
    };
    if !phase.is_empty() && phase != wanted && old.is_some() {
        let why = format!("may only be '{wanted}' if `deletionTimestamp` is {empty}");
        errors.push(FieldError::invalid("status.Phase", json!(phase), why));
    }
    guards(new, errors);
}

/// Labels that say how pods are guarded against: at a level that there is, as of a version that there can be.
fn guards(new: &Value, errors: &mut Vec<FieldError>) {
    const DOMAIN: &str = "pod-security.kubernetes.io";
    let label = |name: &str| meta::labels(new)?.get(name)?.as_str();
    let mut check = |name: String, fits: fn(&str) -> bool, why: &str| {
        if let Some(value) = label(&name).filter(|value| !fits(value)) {
            let path = format!("metadata.labels[{name}]");
            errors.push(FieldError::invalid(path, json!(value), why));
        }
    };
    for way in ["enforce", "audit", "warn"] {
        let why = "must be one of privileged, baseline, restricted";
        check(format!("{DOMAIN}/{way}"), is_level, why);
        let why = "must be \"latest\" or \"v1.x\"";
        check(format!("{DOMAIN}/{way}-version"), is_version, why);
    }
}

fn is_level(text: &str) -> bool {
    matches!(text, "privileged" | "baseline" | "restricted")
}

fn is_version(text: &str) -> bool {
    let digits =
        |n: &str| n.bytes().all(|b| b.is_ascii_digit()) && (n == "0" || !n.starts_with('0'));
    let minor = text.strip_prefix("v1.");
    text == "latest" || minor.is_some_and(|n| !n.is_empty() && digits(n))
}
