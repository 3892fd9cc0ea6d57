//! Parts of objects as Kubernetes prints them in messages: with the names that their fields have in Go.

use serde_json::Value;

use crate::field_error::{FieldError, FieldErrorKind};

/// A field of a type, and those of its own type where it is printed as one.
pub(super) struct Field(pub &'static str, pub &'static [Field]);

/// A part that breaks a rule as a whole.
pub(super) fn invalid(path: &str, value: &Value, shape: &[Field], why: &str) -> FieldError {
    let why = format!("{}: {why}", printed(value, shape));
    FieldError::new(path, FieldErrorKind::Invalid, None, why)
}

/// All fields of a type are told, in their order.
fn printed(value: &Value, shape: &[Field]) -> String {
    let joined = |parts: Vec<String>| parts.join(",");
    match value {
        Value::Array(items) => {
            let items = items.iter().map(|item| printed(item, shape));
            format!("[{}]", joined(items.collect()))
        }
        Value::Object(map) if !shape.is_empty() => {
            let fields = shape.iter().map(|Field(name, inner)| {
                let given = map.iter().find(|(key, _)| key.eq_ignore_ascii_case(name));
                let value = given.map_or("null".into(), |(_, value)| printed(value, inner));
                format!("{name:?}:{value}")
            });
            format!("{{{}}}", joined(fields.collect()))
        }
        other => crate::go_json::written(other),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn all_fields_are_printed_in_the_order_of_their_type() {
        let shape = [
            Field("Rules", &[Field("B", &[]), Field("A", &[])]),
            Field("Other", &[]),
        ];
        let value = json!({"rules": [{"a": 1}]});
        assert_eq!(
            printed(&value, &shape),
            r#"{"Rules":[{"B":null,"A":1}],"Other":null}"#
        );
    }
}
