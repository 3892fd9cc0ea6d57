//! JSON merge patches (RFC 7386).

use serde_json::{Map, Value};

/// The merge patch that turns `old` into `new`. None if they are equal.
pub fn difference(old: &Value, new: &Value) -> Option<Value> {
    let (Value::Object(old), Value::Object(new)) = (old, new) else {
        return (old != new).then(|| new.clone());
    };
    let gone = old.keys().filter(|key| !new.contains_key(*key));
    let mut patch = Map::from_iter(gone.map(|key| (key.clone(), Value::Null)));
    for (key, value) in new {
        let change = match old.get(key) {
            Some(before) => difference(before, value),
            None => Some(value.clone()),
        };
        patch.extend(change.map(|change| (key.clone(), change)));
    }
    (!patch.is_empty()).then_some(Value::Object(patch))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_patch_holds_only_what_differs_and_nulls_what_is_gone() {
        let old = json!({"phase": "A", "message": "m", "same": {"x": 1}, "list": [1]});
        let new = json!({"phase": "B", "same": {"x": 1}, "list": [1, 2], "added": {}});
        assert_eq!(
            difference(&old, &new),
            Some(json!({"phase": "B", "message": null, "list": [1, 2], "added": {}}))
        );
        assert_eq!(difference(&old, &old), None);
    }
}
