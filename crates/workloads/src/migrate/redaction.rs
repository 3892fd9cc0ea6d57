//! Earlier releases quoted users' commands and webhooks' texts in their messages, and a finished operation keeps its status.

use farshore_common::redact;
use serde_json::Value;

/// Up to release 0.3.0, the commands of a pod's post hooks followed these words.
const BEFORE_HOOKS: &str = "may have failed or not run. Run: ";

/// An object whose status quotes none of those.
pub fn redacted(mut object: Value) -> Value {
    if let Some(status) = object.get_mut("status") {
        redact_texts(status);
    }
    object
}

fn redact_texts(value: &mut Value) {
    match value {
        Value::String(text) => {
            if let Some(at) = text.find(BEFORE_HOOKS) {
                text.truncate(at + BEFORE_HOOKS.trim_end_matches(" Run: ").len());
            }
            *text = redact::message(text);
        }
        Value::Array(items) => items.iter_mut().for_each(redact_texts),
        Value::Object(fields) => fields.values_mut().for_each(redact_texts),
        _ => {}
    }
}
