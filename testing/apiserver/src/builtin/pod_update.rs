//! What of a pod may change (pkg/apis/core/validation).

use serde_json::{Value, json};

use super::{compared, list, text};
use crate::field_error::FieldError;

type Errors = Vec<FieldError>;

/// The fields of which an update is told that they alone may change.
const MAY_CHANGE: &str = "`spec.containers[*].image`,`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)";

pub(super) fn pod_update(new: &Value, old: &Value, errors: &mut Errors) {
    let (Some(is), Some(was)) = (new.get("spec"), old.get("spec")) else {
        return;
    };
    for kind in ["containers", "initContainers"] {
        if list(is, kind).len() != list(was, kind).len() {
            let why = "pod updates may not add or remove containers";
            errors.push(FieldError::forbidden(format!("spec.{kind}"), why));
            return;
        }
        for (i, container) in list(is, kind).iter().enumerate() {
            if text(container, "image").trim().is_empty() {
                let path = format!("spec.{kind}[{i}].image");
                errors.push(FieldError::required(path, ""));
            }
        }
    }
    if !deadline(is, was, errors) {
        return;
    }
    tolerations(is, was, errors);
    gates(is, was, errors);
    let mut rest = is.clone();
    for kind in ["containers", "initContainers"] {
        let containers = rest.get_mut(kind).and_then(Value::as_array_mut);
        for (container, was) in containers.into_iter().flatten().zip(list(was, kind)) {
            container["image"] = was["image"].clone();
        }
    }
    let gated = !list(was, "schedulingGates").is_empty();
    let mut settled = vec!["activeDeadlineSeconds", "tolerations", "schedulingGates"];
    if gated {
        node_selector(is, was, errors);
        affinity(&mut rest, was, errors);
        settled.push("nodeSelector");
    }
    for field in settled {
        rest[field] = was.get(field).cloned().unwrap_or_default();
    }
    let grace = "terminationGracePeriodSeconds";
    if was[grace].as_i64().is_some_and(|was| was < 0) && rest[grace] == 1 {
        rest[grace] = was[grace].clone();
    }
    if compared(Some(&rest)) != compared(Some(was)) {
        let why = format!("pod updates may not change fields other than {MAY_CHANGE}");
        errors.push(FieldError::forbidden("spec", why));
    }
}

/// A deadline may be set and come nearer. False when nothing else needs to be looked at.
fn deadline(is: &Value, was: &Value, errors: &mut Errors) -> bool {
    let deadline = |spec: &Value| spec.get("activeDeadlineSeconds").and_then(Value::as_i64);
    let path = "spec.activeDeadlineSeconds";
    let why = match (deadline(is), deadline(was)) {
        (Some(is), _) if !(0..=i64::from(i32::MAX)).contains(&is) => {
            "must be between 0 and 2147483647, inclusive"
        }
        (Some(is), Some(was)) if was < is => "must be less than or equal to previous value",
        (None, Some(_)) => {
            let why = "must not update from a positive integer to nil value";
            errors.push(FieldError::invalid(path, Value::Null, why));
            return true;
        }
        _ => return true,
    };
    errors.push(FieldError::invalid(path, json!(deadline(is)), why));
    false
}

/// Tolerations may come, and be for another time.
fn tolerations(is: &Value, was: &Value, errors: &mut Errors) {
    let timeless = |toleration: &Value| {
        let mut toleration = toleration.clone();
        if let Some(map) = toleration.as_object_mut() {
            map.remove("tolerationSeconds");
        }
        compared(Some(&toleration))
    };
    let tolerations: Vec<Value> = list(is, "tolerations").iter().map(timeless).collect();
    let kept = |toleration: &Value| tolerations.contains(&timeless(toleration));
    if !list(was, "tolerations").iter().all(kept) {
        let why = "existing toleration can not be modified except its tolerationSeconds";
        errors.push(FieldError::forbidden("spec.tolerations", why));
    }
}

/// Gates may only go.
fn gates(is: &Value, was: &Value, errors: &mut Errors) {
    let before = list(was, "schedulingGates");
    let known = |gate: &Value| before.iter().any(|b| text(b, "name") == text(gate, "name"));
    for (i, gate) in list(is, "schedulingGates").iter().enumerate() {
        if !known(gate) {
            let name = text(gate, "name");
            let why = format!("only deletion is allowed, but found new scheduling gate '{name}'");
            let path = format!("spec.schedulingGates[{i}].name");
            errors.push(FieldError::forbidden(path, why));
        }
    }
}

/// The nodes that a gated pod may go to can become fewer.
fn node_selector(is: &Value, was: &Value, errors: &mut Errors) {
    let before = was.get("nodeSelector").and_then(Value::as_object);
    let kept = |(key, value): (&String, &Value)| is["nodeSelector"].get(key) == Some(value);
    if !before.into_iter().flatten().all(kept) {
        errors.push(FieldError::invalid(
            "spec.nodeSelector",
            is.get("nodeSelector").cloned().unwrap_or_default(),
            "only additions to spec.nodeSelector are allowed (no mutations or deletions)",
        ));
    }
}

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

/// As with [`node_selector`], for the affinity to nodes: requirements may be added to each term. Takes the affinity that
/// was into `rest`, so that it is compared without.
fn affinity(rest: &mut Value, was: &Value, errors: &mut Errors) {
    let before = was.pointer("/affinity/nodeAffinity").cloned();
    let after = rest.pointer("/affinity/nodeAffinity").cloned();
    if compared(before.as_ref()) == compared(after.as_ref()) {
        return;
    }
    let path = format!("spec.affinity.nodeAffinity.{REQUIRED}.nodeSelectorTerms");
    let terms = |affinity: &Option<Value>| {
        let required = affinity.as_ref().and_then(|a| a.get(REQUIRED)).cloned();
        let required = required.unwrap_or_default();
        list(&required, "nodeSelectorTerms").to_vec()
    };
    let (old, new) = (terms(&before), terms(&after));
    if !old.is_empty() && old.len() != new.len() {
        let why = "no additions/deletions to non-empty NodeSelectorTerms list are allowed";
        errors.push(FieldError::invalid(path, json!(new), why));
    } else {
        for (i, (old, new)) in old.iter().zip(&new).enumerate() {
            // A term without requirements selects nothing, and stays so.
            let empty = compared(Some(old)).is_null() && !compared(Some(new)).is_null();
            let begins = |field: &str| {
                let (old, new) = (list(old, field), list(new, field));
                new.len() >= old.len()
                    && old
                        .iter()
                        .zip(new)
                        .all(|(o, n)| compared(Some(o)) == compared(Some(n)))
            };
            if empty || !begins("matchExpressions") || !begins("matchFields") {
                let why = "only additions are allowed (no mutations or deletions)";
                errors.push(FieldError::invalid(
                    format!("{path}[{i}]"),
                    new.clone(),
                    why,
                ));
            }
        }
    }
    if !rest["affinity"].is_object() {
        rest["affinity"] = json!({});
    }
    rest["affinity"]["nodeAffinity"] = before.unwrap_or_default();
}
