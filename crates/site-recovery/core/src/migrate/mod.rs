//! What earlier releases stored, and how it becomes what this release would have stored.

pub mod group;
pub mod node;
pub mod points;
pub mod policy;
pub mod request;
pub mod resource;
pub mod restore;
pub mod test_failover;
pub mod zone;

use farshore_common::migrate::{Notice, Step};
use farshore_common::object::{annotation, items};
use serde_json::Value;

/// The steps that open an object, oldest first.
pub const STEPS: &[Step] = &[
    Step {
        kind: "DRBDResource",
        marks: resource::MARKS,
        apply: resource::open,
    },
    Step {
        kind: "FailoverRequest",
        marks: &["\"PointRestored\""],
        apply: restore::open_request,
    },
    request::RESTORED_BY,
    zone::LINK_THROUGHPUT,
    group::OWNER_KEEPS_OFF,
    points::REQUESTED,
    test_failover::POWER_ON_TIMES,
];

/// What `kubectl dr install` reports before an upgrade. Those of one resource stand together.
pub const NOTICES: &[Notice] = &[
    request::COPIES_DEPENDENCIES,
    request::COPIES_NETWORKING,
    request::PROTECTS_MORE,
    request::VERIFY_SCHEDULE,
    request::REPLICAS_DIFFER,
    policy::TLS,
    policy::MONTHLY_VERIFICATION,
    policy::CHECKSUMS,
    policy::RESYNC_RATE,
    zone::IGNORED_NETWORK,
    group::REFUSED_SCHEDULE,
];

/// The event of an object whose stored default was replaced.
pub const DEFAULT_CHANGED: &str = "DefaultChanged";
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Fields of a spec that only its creator owns.
const OF_CREATOR: [&str; 3] = [".", "f:vmName", "f:isDefault"];

/// The entries of an object's `managedFields` that own the field at this path.
fn owners<'a>(stored: &'a Value, path: &'a [&'a str]) -> impl Iterator<Item = &'a Value> {
    items(&stored["metadata"]["managedFields"])
        .filter(move |entry| has(&entry["fieldsV1"], "f:", path))
}

fn has(root: &Value, prefix: &str, path: &[&str]) -> bool {
    let found = path
        .iter()
        .fold(root, |at, key| &at[format!("{prefix}{key}")]);
    !found.is_null()
}

/// Whether the field at this path was applied, or set by a later edit. `stored` is the object with its `managedFields`. A
/// create owns defaulted fields too, so what its author wrote cannot be told.
pub fn is_chosen(stored: &Value, path: &[&str]) -> bool {
    let applied = serde_json::from_str::<Value>(annotation(stored, LAST_APPLIED));
    let wrote_it = |entry: &Value| {
        let spec = &entry["fieldsV1"]["f:spec"];
        entry["operation"] == "Apply" || OF_CREATOR.iter().all(|key| spec[*key].is_null())
    };
    applied.is_ok_and(|it| has(&it, "", path)) || owners(stored, path).any(wrote_it)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_apply_or_an_edit_shows_that_its_author_chose_a_field() {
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
        assert!(managed("Update", "f:copyDependencies"));
        let all = json!({"f:vmName": {}, "f:copyDependencies": {}});
        let created = json!({"operation": "Update", "fieldsV1": {"f:spec": all}});
        assert!(!is_chosen(
            &json!({"metadata": {"managedFields": [created]}}),
            &path
        ));
    }
}
