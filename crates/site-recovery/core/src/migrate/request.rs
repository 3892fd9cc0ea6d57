//! Up to release 0.3.0, the API server wrote `copyDependencies: false` into every ProtectionRequest that left the field out.

use farshore_common::object::{annotation, items};
use farshore_site_recovery_api::ProtectionRequest;
use serde_json::Value;

const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Whether the request may have the old default. This release sets `status.migrated` together with the first phase.
pub fn may_have_old_default(request: &ProtectionRequest, is_migrated: bool) -> bool {
    let has_phase = request.status.as_ref().is_some_and(|it| it.phase.is_some());
    !is_migrated && has_phase && !request.spec.copy_dependencies
}

/// Whether an applied manifest has the field. `stored` is the request with its `managedFields`. A create or an update owns
/// defaulted fields too, so only a server-side apply shows what its author wrote.
pub fn is_chosen(stored: &Value) -> bool {
    let applied = serde_json::from_str::<Value>(annotation(stored, LAST_APPLIED));
    let applies_it = |entry: &Value| {
        entry["operation"] == "Apply"
            && entry["fieldsV1"]["f:spec"]["f:copyDependencies"].is_object()
    };
    applied.is_ok_and(|it| it["spec"]["copyDependencies"].is_boolean())
        || items(&stored["metadata"]["managedFields"]).any(applies_it)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_applied_manifest_shows_that_its_author_chose_not_to_copy() {
        let applied = |spec: Value| {
            let manifest = json!({"spec": spec}).to_string();
            is_chosen(&json!({"metadata": {"annotations": {LAST_APPLIED: manifest}}}))
        };
        assert!(applied(json!({"copyDependencies": false})));
        assert!(!applied(json!({"vmName": "db01"})));
        let managed = |operation: &str, field: &str| {
            let entry = json!({"operation": operation, "fieldsV1": {"f:spec": {field: {}}}});
            is_chosen(&json!({"metadata": {"managedFields": [entry]}}))
        };
        assert!(managed("Apply", "f:copyDependencies"));
        assert!(!managed("Apply", "f:vmName"));
        assert!(!managed("Update", "f:copyDependencies"));
    }
}
