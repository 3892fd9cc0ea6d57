//! Up to release 0.3.0, a DRBDReplicationPolicy was stored with checksums that are not cryptographic, and a sync that a busy
//! guest slows to 4 MiB/s.

use farshore_common::migrate::Notice;
use farshore_common::object;
use farshore_site_recovery_api::{DRBDReplicationPolicy, names};
use serde_json::{Value, json};

use super::is_chosen;

/// The fields that had another default: the section of the spec, the name, and that default.
fn old_defaults() -> [(&'static str, &'static str, Value); 3] {
    [
        ("net", "verifyAlgorithm", json!("crc32c")),
        ("net", "csumsAlgorithm", json!("xxhash64")),
        ("resyncRate", "minKiBps", json!(4096)),
    ]
}

const fn notice(applies: fn(&Value) -> bool, text: &'static str) -> Notice {
    Notice {
        resource: "drbdreplicationpolicies",
        applies,
        text,
        blocks: false,
    }
}

/// Whether a section of the spec has a default that is replaced, unless the zone has chosen it.
fn has_old_default(stored: &Value, section: &str) -> bool {
    patch(stored, &Value::Null).is_some_and(|patch| !patch["spec"][section].is_null())
}

pub(super) const TLS: Notice = notice(
    |it| it["spec"]["tls"].is_null(),
    "replication is encrypted, unless tls is false. Four VMs at a time reconnect, and have one copy for up to about a minute",
);
pub(super) const MONTHLY_VERIFICATION: Notice = notice(
    |it| it["spec"]["verifySchedule"].is_null(),
    "each VM is verified every 30 days",
);
pub(super) const CHECKSUMS: Notice = notice(
    |it| has_old_default(it, "net"),
    "blocks are compared by SHA-256, unless the zone has chosen another algorithm",
);
pub(super) const RESYNC_RATE: Notice = notice(
    |it| has_old_default(it, "resyncRate"),
    "a sync keeps 40 MiB/s beside a busy guest, unless the zone has chosen another minKiBps",
);

/// Whether an earlier release has written its status last.
pub fn is_due(policy: &DRBDReplicationPolicy) -> bool {
    policy.status.as_ref().is_some_and(|it| !it.migrated)
}

/// The merge patch that removes the old defaults, so that the API server sets the new ones. `stored` is the policy, and `zone`
/// the zone that may have created it from `spec.defaultPolicy`, both with their `managedFields`.
pub fn patch(stored: &Value, zone: &Value) -> Option<Value> {
    let is_seeded = stored["metadata"]["name"] == names::default_policy(object::name(zone));
    let mut spec = Value::Null;
    for (section, field, old) in old_defaults() {
        // The server never wrote xxhash64 into a zone.
        let is_zones_choice = is_seeded
            && zone["spec"]["defaultPolicy"][section][field] == old
            && (old == "xxhash64" || is_chosen(zone, &["spec", "defaultPolicy", section, field]));
        let is_choice = is_zones_choice || is_chosen(stored, &["spec", section, field]);
        if stored["spec"][section][field] == old && !is_choice {
            spec[section][field] = Value::Null;
        }
    }
    (!spec.is_null()).then(|| json!({"spec": spec}))
}

/// The message of the event for such a patch.
pub fn describe(patch: &Value) -> String {
    let mut fields = Vec::new();
    for (section, field, _) in old_defaults() {
        if patch["spec"][section].get(field).is_some() {
            fields.push(format!("spec.{section}.{field}"));
        }
    }
    format!(
        "Replaced the old default of {} with the new one.",
        fields.join(", ")
    )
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

    #[test]
    fn the_old_minimum_rate_is_removed_unless_it_was_applied() {
        let mut stored = json!({"spec": {"resyncRate": {"minKiBps": 4096, "maxKiBps": 0}}});
        let removal = patch(&stored, &Value::Null).unwrap();
        assert_eq!(removal, json!({"spec": {"resyncRate": {"minKiBps": null}}}));
        assert!(describe(&removal).contains("of spec.resyncRate.minKiBps with"));
        assert!((RESYNC_RATE.applies)(&stored) && !(CHECKSUMS.applies)(&stored));
        let fields = json!({"f:spec": {"f:resyncRate": {"f:minKiBps": {}}}});
        stored["metadata"] = json!({"managedFields": [{"operation": "Apply", "fieldsV1": fields}]});
        assert_eq!(patch(&stored, &Value::Null), None);
    }
}
