//! Iterators over the parts of a schema that may be absent.

use serde_json::Value;

/// The entries of a JSON object; none if it is absent or something else.
pub(crate) fn object(value: Option<&Value>) -> impl Iterator<Item = (&String, &Value)> {
    value.and_then(Value::as_object).into_iter().flatten()
}

/// The items of a JSON array; none if it is absent or something else.
pub(crate) fn list(value: Option<&Value>) -> impl Iterator<Item = &Value> {
    value.and_then(Value::as_array).into_iter().flatten()
}
