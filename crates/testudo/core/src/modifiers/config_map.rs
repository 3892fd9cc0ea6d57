//! Rules in the form that Velero reads, written around its pitfalls.

use farshore_testudo_api::restore_policy::{JsonPatch, ResourceModifierRule};
use serde_json::{Value, json};

use super::trafficless::{self, BackedUpPod};
use super::{REJECTED, Refusal, refuse};

/// A ConfigMap holds 1 MiB.
const MAX_BYTES: usize = 1_000_000;

/// The one value of a resource modifier ConfigMap; `None` without rules, which Velero would refuse.
///
/// With a trafficless rule, `pods` must be every pod of the backup: init containers are removed by name.
/// Refused if the result does not fit into a ConfigMap.
pub fn for_velero(
    rules: &[ResourceModifierRule],
    pods: &[BackedUpPod],
) -> Result<Option<String>, Refusal> {
    let mut all = Vec::new();
    for rule in rules {
        match trafficless::Rule::of(rule) {
            Some(trafficless) => {
                // First, so that a user's rule can place the pod again.
                all.insert(0, trafficless::unplace());
                all.extend(trafficless.neutralise(pods));
            }
            None => all.extend(translate(rule)),
        }
    }
    if all.is_empty() {
        return Ok(None);
    }
    let text = json!({"version": "v1", "resourceModifierRules": all}).to_string();
    if text.len() > MAX_BYTES {
        return refuse(
            REJECTED,
            format!(
                "the resource modifiers for {} rules and {} pods take {} bytes, more than a ConfigMap holds; split the application into several DisasterInstances",
                rules.len(),
                pods.len(),
                text.len()
            ),
        );
    }
    Ok(Some(text))
}

pub(super) fn translate(rule: &ResourceModifierRule) -> Vec<Value> {
    let mut conditions = rule.conditions.clone();
    for field in &mut conditions.matches {
        field.value = quoted(&field.path, &field.value);
    }
    let conditions = json!(conditions);
    let as_json = |patches: &[JsonPatch]| {
        let patches: Vec<JsonPatch> = patches
            .iter()
            .map(|p| JsonPatch {
                value: p.value.as_ref().map(|v| quoted(&p.path, v)),
                ..p.clone()
            })
            .collect();
        json!({"conditions": conditions, "patches": patches})
    };
    // A test guards the other patches of its rule.
    if rule.patches.iter().any(|p| p.operation == "test") {
        return vec![as_json(&rule.patches)];
    }
    rule.patches
        .iter()
        .map(|patch| match as_merge(patch) {
            Some(merge) => merging(&conditions, &merge),
            None => as_json(std::slice::from_ref(patch)),
        })
        .collect()
}

pub(super) fn merging(conditions: &Value, patch: &Value) -> Value {
    json!({"conditions": conditions, "mergePatches": [{"patchData": patch.to_string()}]})
}

/// The merge patch that does the same, if there is one. It needs neither the field nor its parent to exist.
fn as_merge(patch: &JsonPatch) -> Option<Value> {
    let leaf = match patch.operation.as_str() {
        "remove" => Value::Null,
        // An object would be merged into the one that is there, not replace it.
        "add" => Some(typed(
            &patch.path,
            patch.value.as_deref().unwrap_or_default(),
        ))
        .filter(|v| !v.is_object())?,
        _ => return None,
    };
    patch
        .path
        .strip_prefix('/')?
        .rsplit('/')
        .enumerate()
        .try_fold(leaf, |inner, (depth, key)| {
            // Velero counts a negative index from the end.
            let is_index = (key == "-" || key.parse::<isize>().is_ok())
                && !(depth == 0 && is_in_string_map(&patch.path));
            (!is_index).then(|| json!({key.replace("~1", "/").replace("~0", "~"): inner}))
        })
}

/// Whether a path names an entry of a map whose values are strings.
fn is_in_string_map(path: &str) -> bool {
    match path.rsplit_once('/').unwrap_or_default() {
        ("/data", _) => true,
        // A Service's selector is such a map; a workload's holds one.
        ("/spec/selector", key) => !matches!(key, "matchLabels" | "matchExpressions"),
        (parent, _) => matches!(
            parent.rsplit('/').next(),
            Some("labels" | "annotations" | "matchLabels" | "nodeSelector")
        ),
    }
}

/// What a value means at a path: JSON, unless it is none or the field only takes strings.
fn typed(path: &str, text: &str) -> Value {
    let mut keys = path.rsplit('/');
    let (key, parent, above) = (keys.next().unwrap_or_default(), keys.next(), keys.next());
    let takes_strings = is_in_string_map(path)
        || matches!(parent, Some("args" | "command"))
        || (key, above) == ("value", Some("env"))
        || matches!(key, "name" | "image")
        || key.ends_with("Name");
    match serde_json::from_str::<Value>(text) {
        Ok(value) if value.is_string() || !takes_strings => value,
        _ => text.into(),
    }
}

/// Velero guesses the type of a bare value and pastes strings into its patch without escaping them. JSON survives both.
fn quoted(path: &str, text: &str) -> String {
    typed(path, text).to_string()
}
