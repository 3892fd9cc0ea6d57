//! The field managers of objects that are applied server-side, as Helm 4 and Flux do. Whoever last changed a field owns it,
//! and the next apply of another value conflicts.
//!
//! Velero restores the source's managers, but keeps each field that its update has changed. A second restore of the same
//! backup changes no field, and so returns them all. What Testudo itself has changed, it gives up.

use farshore_common::object::{items, text};
use farshore_testudo_api::meta::MANAGER;
use serde_json::{Value, json};

fn entries(object: &Value) -> impl Iterator<Item = &Value> {
    items(&object["metadata"]["managedFields"])
}

/// Who has applied an object, and when that last changed it. Empty if it is not applied server-side.
pub(crate) fn appliers(object: &Value) -> Vec<Value> {
    let applied =
        entries(object).filter(|it| it["operation"] == "Apply" && it["subresource"].is_null());
    let short =
        |it: &Value| json!({"manager": it["manager"], "operation": "Apply", "time": it["time"]});
    applied.map(short).collect()
}

/// The merge patch that removes Testudo and Velero from the managers of an applied object, if they are among them. A field
/// without a manager keeps its value. An applier that has lost its only fields is no longer listed: `applier` then gets ours.
pub fn give_up(object: &Value, applier: Option<&str>) -> Option<Value> {
    let is_ours = |entry: &&Value| {
        let manager = text(&entry["manager"]);
        (manager == MANAGER || manager.starts_with("velero"))
            && entry["operation"] == "Update"
            && entry["subresource"].is_null()
    };
    let (ours, others): (Vec<_>, Vec<_>) = entries(object).partition(is_ours);
    let (mut first, mut others) = (
        ours.first().copied()?.clone(),
        Vec::from_iter(others.into_iter().cloned()),
    );
    if appliers(object).is_empty() {
        (first["manager"], first["operation"]) = (json!(applier?), json!("Apply"));
        others.push(first);
    }
    let version = &object["metadata"]["resourceVersion"];
    Some(json!({"metadata": {"resourceVersion": version, "managedFields": others}}))
}
