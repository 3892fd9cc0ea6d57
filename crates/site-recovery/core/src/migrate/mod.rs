//! What earlier releases stored, and how it becomes what this release would have stored.

pub mod policy;
pub mod request;

use farshore_common::object::{annotation, items};
use serde_json::Value;

const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Whether an applied manifest has the field at this path. `stored` is the object with its `managedFields`. A create or an
/// update owns defaulted fields too, so only an apply shows what its author wrote.
pub fn is_chosen(stored: &Value, path: &[&str]) -> bool {
    let has = |root: &Value, prefix: &str| {
        let found = (path.iter()).fold(root, |at, key| &at[format!("{prefix}{key}")]);
        !found.is_null()
    };
    let applied = serde_json::from_str::<Value>(annotation(stored, LAST_APPLIED));
    let applies_it = |entry: &Value| entry["operation"] == "Apply" && has(&entry["fieldsV1"], "f:");
    applied.is_ok_and(|it| has(&it, ""))
        || items(&stored["metadata"]["managedFields"]).any(applies_it)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_applied_manifest_shows_that_its_author_chose_a_field() {
        let path = ["spec", "copyDependencies"];
        let applied = |spec: Value| {
            let manifest = json!({"spec": spec}).to_string();
            is_chosen(
                &json!({"metadata": {"annotations": {LAST_APPLIED: manifest}}}),
                &path,
            )
        };
        assert!(applied(json!({"copyDependencies": false})));
        assert!(!applied(json!({"vmName": "db01"})));
        let managed = |operation: &str, field: &str| {
            let entry = json!({"operation": operation, "fieldsV1": {"f:spec": {field: {}}}});
            is_chosen(&json!({"metadata": {"managedFields": [entry]}}), &path)
        };
        assert!(managed("Apply", "f:copyDependencies"));
        assert!(!managed("Apply", "f:vmName"));
        assert!(!managed("Update", "f:copyDependencies"));
    }
}
