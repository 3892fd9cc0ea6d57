//! Nodes.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::{fallback, list, one_of, pod_rules, text};
use crate::field_error::{FieldError, FieldErrorKind};
use crate::meta;

pub(super) fn defaults(spec: &mut Map<String, Value>) {
    crate::zero_values::in_step(spec, "podCIDR", "podCIDRs", None);
}

/// What a node can give is by default all that it has.
pub(super) fn allocatable(object: &mut Value) {
    if let Some(capacity) = meta::field(object, "status.capacity").cloned()
        && let Some(status) = object.get_mut("status").and_then(Value::as_object_mut)
    {
        fallback(status, "allocatable", || capacity);
    }
}

/// The rules of a Node; `old` is what it replaces.
pub(super) fn validate(new: &Value, old: Option<&Value>, errors: &mut Vec<FieldError>) {
    taints(new, errors);
    let Some(old) = old else { return };
    let blocks = |node| list(node, "spec.podCIDRs");
    let provider = |node| meta::field_text(node, "spec.providerID");
    let moved = !blocks(old).is_empty() && blocks(old) != blocks(new);
    let sold = !provider(old).is_empty() && provider(old) != provider(new);
    for (changed, path, name) in [
        (moved, "spec.podCIDRs", "podCIDR"),
        (sold, "spec.providerID", "providerID"),
    ] {
        if changed {
            let why = format!("node updates may not change {name} except from \"\" to valid");
            errors.push(FieldError::forbidden(path, why));
        }
    }
}

/// What keeps pods from a node says what it does to them.
fn taints(node: &Value, errors: &mut Vec<FieldError>) {
    let mut seen = BTreeSet::new();
    for (i, taint) in list(node, "spec.taints").iter().enumerate() {
        let at = format!("metadata.taints[{i}]");
        for why in crate::names::qualified_problems(text(taint, "key")) {
            let key = json!(text(taint, "key"));
            errors.push(FieldError::invalid(format!("{at}.key"), key, why));
        }
        let value = text(taint, "value");
        if let Some(why) = crate::names::label_value_problem(value) {
            errors.push(FieldError::invalid(
                format!("{at}.value"),
                json!(value),
                why,
            ));
        }
        let effect = text(taint, "effect");
        one_of(&format!("{at}.effect"), effect, &pod_rules::EFFECTS, errors);
        let key = text(taint, "key");
        if !seen.insert((key, effect)) {
            // Kubernetes prints the taint with the names of its fields in Go.
            let why = format!(
                "{{\"Key\":{key:?},\"Value\":{value:?},\"Effect\":{effect:?},\"TimeAdded\":null}}: taints must be unique by key and effect pair"
            );
            errors.push(FieldError::new(at, FieldErrorKind::Duplicate, None, why));
        }
    }
}
