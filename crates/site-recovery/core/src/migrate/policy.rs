//! Up to release 0.3.0, a DRBDReplicationPolicy was stored with checksums that are not cryptographic.

use farshore_site_recovery_api::DRBDReplicationPolicy;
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

/// The merge patch that removes the old defaults, so that the API server sets the new ones. `stored` is the policy with its
/// `managedFields`.
pub fn patch(stored: &Value) -> Option<Value> {
    let mut net = Map::new();
    for (field, old) in OLD_DEFAULTS {
        if stored["spec"]["net"][field] == old && !is_chosen(stored, &["spec", "net", field]) {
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
        assert_eq!(patch(&stored("crc32c", "xxhash64")), Some(both));
        assert_eq!(patch(&stored("sha512", "sha256")), None);
    }
}
