//! Whether a status says anything new.

use serde::Serialize;
use serde_json::{Map, Value};

/// Moments that say when something was looked at or changed, not what it is.
const MOMENTS: [&str; 4] = [
    "lastTransitionTime",
    "lastProbeTime",
    "lastPollTime",
    "lastChangeTime",
];

/// Whether two statuses differ in anything but moments. Absent, null and (at the top) `{}` are the
/// same.
pub fn status_differs(old: &impl Serialize, new: &impl Serialize) -> bool {
    status_change(old, new).is_some()
}

/// Both statuses as JSON, if [`status_differs`].
pub fn status_change(old: &impl Serialize, new: &impl Serialize) -> Option<[Value; 2]> {
    let texts = [serde_json::to_vec(old), serde_json::to_vec(new)];
    change(texts.map(Result::unwrap_or_default))
}

fn change(texts: [Vec<u8>; 2]) -> Option<[Value; 2]> {
    // Mostly they are equal, and then need not be parsed.
    if texts[0] == texts[1] {
        return None;
    }
    let both = texts.map(|text| serde_json::from_slice::<Value>(&text).unwrap_or_default());
    let empty = Map::new().into();
    let is_empty = |status: &Value| status.is_null() || same_but_for(&[], status, &empty);
    let is_same = same_but_for(&[], &both[0], &both[1]) || both.iter().all(is_empty);
    (!is_same).then_some(both)
}

/// Whether two statuses differ at most in moments and in the fields of these names, at any depth.
pub fn same_but_for(fields: &[&str], old: &Value, new: &Value) -> bool {
    let same = |old, new| same_but_for(fields, old, new);
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            let matters = |(name, value): &(&String, &Value)| {
                !(value.is_null()
                    || MOMENTS.contains(&name.as_str())
                    || fields.contains(&name.as_str()))
            };
            let [old, new] = [old, new].map(|all| all.iter().filter(matters));
            old.clone().count() == new.clone().count()
                && old.zip(new).all(|(a, b)| a.0 == b.0 && same(a.1, b.1))
        }
        (Value::Array(old), Value::Array(new)) => {
            old.len() == new.len() && old.iter().zip(new).all(|(a, b)| same(a, b))
        }
        _ => old == new,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::status_differs;

    #[test]
    fn moments_alone_are_no_difference() {
        let old =
            json!({"conditions": [{"type": "A", "status": "True", "lastTransitionTime": "1"}]});
        let new = json!({"conditions": [{"type": "A", "status": "True", "lastTransitionTime": "2"}], "message": null});
        assert!(!status_differs(&old, &new));
        assert!(status_differs(
            &old,
            &json!({"conditions": [{"type": "A", "status": "False", "lastTransitionTime": "1"}]})
        ));
    }

    #[test]
    fn no_status_equals_an_empty_one() {
        assert!(!status_differs(&None::<u8>, &json!({})));
    }
}
