//! A hash of JSON that does not depend on the order of fields.

use std::collections::BTreeMap;

use serde_json::Value;
use sha2::{Digest, Sha256};

/// The first 16 hex digits of SHA-256.
pub fn of(value: &Value) -> String {
    let mut text = String::new();
    canonical(value, &mut text);
    let digest = Sha256::digest(text);
    digest.iter().take(8).map(|b| format!("{b:02x}")).collect()
}

fn canonical(value: &Value, text: &mut String) {
    match value {
        Value::Object(fields) => {
            text.push('{');
            for (key, value) in fields.iter().collect::<BTreeMap<_, _>>() {
                text.push_str(&Value::String(key.clone()).to_string());
                text.push(':');
                canonical(value, text);
                text.push(',');
            }
            text.push('}');
        }
        Value::Array(items) => {
            text.push('[');
            for item in items {
                canonical(item, text);
                text.push(',');
            }
            text.push(']');
        }
        scalar => text.push_str(&scalar.to_string()),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn values_change_the_hash_and_the_order_of_fields_does_not() {
        let of = |text| super::of(&serde_json::from_str(text).unwrap());
        let first = of(r#"{"a": 1, "b": {"c": 2, "d": 3}}"#);
        assert_eq!(first, of(r#"{"b": {"d": 3, "c": 2}, "a": 1}"#));
        assert_ne!(first, of(r#"{"a": 1, "b": {"c": 3, "d": 2}}"#));
    }
}
