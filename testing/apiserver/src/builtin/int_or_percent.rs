//! How many of some pods: a number, or a part of all.

use serde_json::Value;

use crate::field_error::FieldError;
use crate::meta;

const PERCENT: &str = "a valid percent string must be a numeric string followed by an ending '%' (e.g. '1%',  or '93%', regex used for validation is '[0-9]+%')";

/// The rules of the number or percentage at `path`, which may only be more than all where that means anything.
pub(super) fn validate(object: &Value, path: &str, beyond: bool, errors: &mut Vec<FieldError>) {
    let Some(value) = meta::field(object, path).filter(|v| !v.is_null()) else {
        return;
    };
    let why = match value {
        Value::String(text) => match percent(text) {
            None => PERCENT,
            Some(part) if part > 100 && !beyond => "must not be greater than 100%",
            Some(_) => return,
        },
        number if number.as_i64().is_some_and(|n| n < 0) => "must be greater than or equal to 0",
        _ => return,
    };
    errors.push(FieldError::invalid(path, value.clone(), why));
}

fn percent(text: &str) -> Option<u64> {
    let number = text.strip_suffix('%')?;
    let digits = !number.is_empty() && number.bytes().all(|b| b.is_ascii_digit());
    digits.then(|| number.parse().unwrap_or(u64::MAX))
}

/// Whether it is none at all.
pub(super) fn is_zero(value: Option<&Value>) -> bool {
    match value {
        None | Some(Value::Null) => true,
        Some(Value::String(text)) => text.trim_end_matches('%').parse().unwrap_or(0) == 0,
        Some(number) => *number == 0,
    }
}
