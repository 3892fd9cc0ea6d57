//! Compares objects, so that no write is sent that would change nothing.

use farshore_common::object::{items, text};
use serde_json::Value;

/// What of `desired` is applied.
pub(super) fn wanted(desired: &Value) -> Value {
    let mut wanted = desired.clone();
    prune_nulls(&mut wanted);
    if let Some(object) = wanted.as_object_mut() {
        object.remove("status");
    }
    if let Some(metadata) = wanted.get_mut("metadata").and_then(Value::as_object_mut) {
        for field in [
            "managedFields",
            "resourceVersion",
            "creationTimestamp",
            "generation",
            "uid",
        ] {
            metadata.remove(field);
        }
    }
    wanted
}

pub(super) fn prune_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, v| !v.is_null());
            fields.values_mut().for_each(prune_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(prune_nulls),
        _ => {}
    }
}

/// Fields by which elements of a list are told apart, where a list is a map in disguise.
const KEYS: [&str; 8] = [
    "name",
    "type",
    "containerPort",
    "port",
    "mountPath",
    "devicePath",
    "key",
    "uid",
];

/// Whether everything in `wanted` is in `live`. Lists of objects with a key are compared by key and
/// may have further elements; other lists must be equal in length and order.
pub(crate) fn contains(live: &Value, wanted: &Value) -> bool {
    match (live, wanted) {
        (Value::Object(live), Value::Object(wanted)) => {
            wanted.iter().all(|(name, w)| match live.get(name) {
                Some(l) => contains(l, w),
                None => is_empty(w),
            })
        }
        (Value::Array(live), Value::Array(wanted)) => match key_of(wanted) {
            Some(key) => wanted
                .iter()
                .all(|w| live.iter().any(|l| l[key] == w[key] && contains(l, w))),
            None => {
                live.len() == wanted.len() && live.iter().zip(wanted).all(|(l, w)| contains(l, w))
            }
        },
        _ => live == wanted,
    }
}

/// As [`contains`], but moments may differ.
pub(super) fn contains_timeless(live: &Value, wanted: &Value) -> bool {
    let mut wanted = wanted.clone();
    forget_moments(&mut wanted);
    contains(live, &wanted)
}

fn forget_moments(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| name != "lastTransitionTime");
            fields.values_mut().for_each(forget_moments);
        }
        Value::Array(items) => items.iter_mut().for_each(forget_moments),
        _ => {}
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Object(fields) => fields.values().all(is_empty),
        Value::Array(items) => items.is_empty(),
        Value::Null => true,
        _ => false,
    }
}

/// The key field of a list of objects, if all elements have one and no two the same.
fn key_of(list: &[Value]) -> Option<&'static str> {
    KEYS.into_iter().find(|key| {
        let mut values: Vec<&Value> = list.iter().filter_map(|e| e.get(key)).collect();
        let all = !list.is_empty() && values.len() == list.len();
        values.sort_by_key(|v| v.to_string());
        values.dedup();
        all && values.len() == list.len()
    })
}

/// Whether `manager` applied fields before (to this subresource) that `wanted` does not name.
pub(super) fn owns_more(
    managed_fields: &Value,
    manager: &str,
    subresource: &str,
    wanted: &Value,
) -> bool {
    items(managed_fields).any(|entry| {
        is_applied_by(entry, manager, subresource) && !covers(wanted, &entry["fieldsV1"])
    })
}

fn is_applied_by(entry: &Value, manager: &str, subresource: &str) -> bool {
    entry["manager"] == manager
        && entry["operation"] == "Apply"
        && text(&entry["subresource"]) == subresource
}

/// Whether every field of a `fieldsV1` set is in `wanted`.
fn covers(wanted: &Value, fields: &Value) -> bool {
    let Some(fields) = fields.as_object() else {
        return true;
    };
    fields.iter().all(|(path, below)| {
        if path == "." {
            return true;
        }
        if let Some(name) = path.strip_prefix("f:") {
            return wanted.get(name).is_some_and(|w| covers(w, below));
        }
        let items = wanted.as_array().map_or(&[][..], Vec::as_slice);
        if let Some(key) = path.strip_prefix("k:") {
            let Ok(Value::Object(key)) = serde_json::from_str::<Value>(key) else {
                return true;
            };
            // A key that `wanted` leaves to its default (protocol: TCP) still is that key.
            let same = |item: &&Value| {
                key.iter()
                    .all(|(k, v)| item.get(k).is_none_or(|have| have == v))
            };
            return items
                .iter()
                .find(same)
                .is_some_and(|item| covers(item, below));
        }
        if let Some(value) = path.strip_prefix("v:") {
            return serde_json::from_str::<Value>(value)
                .map_or(true, |value| items.contains(&value));
        }
        true
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_others_added_does_not_matter() {
        let live = json!({"spec": {"containers": [{"name": "sidecar"}, {"name": "a", "image": "x", "pullPolicy": "Always"}], "node": "n"}});
        assert!(contains(
            &live,
            &json!({"spec": {"containers": [{"name": "a", "image": "x"}]}})
        ));
        assert!(!contains(
            &live,
            &json!({"spec": {"containers": [{"name": "a", "image": "y"}]}})
        ));
        assert!(!contains(
            &live,
            &json!({"spec": {"containers": [{"name": "b"}]}})
        ));
    }

    #[test]
    fn lists_without_keys_are_compared_whole() {
        let live = json!({"modes": ["a", "b"]});
        assert!(contains(&live, &json!({"modes": ["a", "b"]})));
        assert!(!contains(&live, &json!({"modes": ["a"]})));
        assert!(contains(&json!({}), &json!({"labels": {}, "items": []})));
    }

    #[test]
    fn a_field_applied_before_and_no_longer_wanted_is_noticed() {
        let fields = json!({"f:spec": {"f:a": {}, "f:list": {"k:{\"name\":\"x\"}": {".": {}, "f:name": {}}}}});
        assert!(covers(
            &json!({"spec": {"a": 1, "list": [{"name": "x"}]}}),
            &fields
        ));
        assert!(!covers(
            &json!({"spec": {"list": [{"name": "x"}]}}),
            &fields
        ));
        assert!(!covers(
            &json!({"spec": {"a": 1, "list": [{"name": "y"}]}}),
            &fields
        ));
    }
}
