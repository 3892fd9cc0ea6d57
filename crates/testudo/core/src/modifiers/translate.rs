//! Translates a rule into patches that cannot fail in Velero.

use farshore_testudo_api::restore_policy::{JsonPatch, ResourceModifierRule};
use serde_json::{Value, json};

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
pub(crate) fn typed(path: &str, text: &str) -> Value {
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
