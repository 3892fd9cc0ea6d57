//! Levels of priority, which requests would have.

use serde_json::{Map, Value, json};

use super::fallback;

/// What a level leaves out.
pub(super) fn level(spec: &mut Map<String, Value>) {
    let (kind, shares) = match spec.get("type").and_then(Value::as_str) {
        Some("Exempt") => ("exempt", 0),
        _ => ("limited", 30),
    };
    if kind == "exempt" {
        fallback(spec, kind, || json!({}));
    }
    let Some(level) = spec.get_mut(kind).and_then(Value::as_object_mut) else {
        return;
    };
    fallback(level, "nominalConcurrencyShares", || json!(shares));
    fallback(level, "lendablePercent", || json!(0));
    let queues = level
        .get_mut("limitResponse")
        .and_then(|r| r.get_mut("queuing"));
    if let Some(queues) = queues.and_then(Value::as_object_mut) {
        for (field, number) in [("queues", 64), ("handSize", 8), ("queueLengthLimit", 50)] {
            fallback(queues, field, || json!(number));
        }
    }
}
