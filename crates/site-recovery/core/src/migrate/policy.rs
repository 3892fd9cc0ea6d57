//! Up to release 0.3.0, a DRBDReplicationPolicy was stored with checksums that are not cryptographic.

use farshore_common::object;
use farshore_site_recovery_api::{DRBDReplicationPolicy, names};
use serde_json::{Map, Value, json};

use super::is_chosen;

/// The fields of `spec.net` that had another default, each with that.
const OLD_DEFAULTS: [(&str, &str); 2] = [
    ("verifyAlgorithm", "crc32c"),
    ("csumsAlgorithm", "xxhash64"),
];

/// Whether an earlier release has written its status last.
pub fn is_due(policy: &DRBDReplicationPolicy) -> bool {
    policy.status.as_ref().is_some_and(|it| !it.migrated)
}

/// The merge patch that removes the old defaults, so that the API server sets the new ones. `stored` is the policy, and `zone`
/// the zone that may have created it from `spec.defaultPolicy`, both with their `managedFields`.
pub fn patch(stored: &Value, zone: &Value) -> Option<Value> {
    let is_seeded = stored["metadata"]["name"] == names::default_policy(object::name(zone));
    let mut net = Map::new();
    for (field, old) in OLD_DEFAULTS {
        // The server never wrote xxhash64 into a zone.
        let is_zones_choice = is_seeded
            && zone["spec"]["defaultPolicy"]["net"][field] == old
            && (old == "xxhash64" || is_chosen(zone, &["spec", "defaultPolicy", "net", field]));
        let is_choice = is_zones_choice || is_chosen(stored, &["spec", "net", field]);
        if stored["spec"]["net"][field] == old && !is_choice {
            net.insert(field.into(), Value::Null);
        }
    }
    (!net.is_empty()).then(|| json!({"spec": {"net": net}}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_old_defaults_are_removed() {
        let stored = |verify: &str, csums: &str| json!({"spec": {"net": {"verifyAlgorithm": verify, "csumsAlgorithm": csums}}});
        let both = json!({"spec": {"net": {"verifyAlgorithm": null, "csumsAlgorithm": null}}});
        assert_eq!(
            patch(&stored("crc32c", "xxhash64"), &Value::Null),
            Some(both)
        );
        assert_eq!(patch(&stored("sha512", "sha256"), &Value::Null), None);
        let mut seeded = stored("sha256", "xxhash64");
        let zone =
            json!({"metadata": {"name": "metro"}, "spec": {"defaultPolicy": seeded["spec"]}});
        seeded["metadata"] = json!({"name": "metro-default"});
        assert_eq!(patch(&seeded, &zone), None);
    }
}
