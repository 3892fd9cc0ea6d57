//! What the hub's credential must be allowed on a site, with the transport `direct`.

use farshore_common::permissions;
use serde_json::{Value, json};

use crate::kinds::{self, Kind};

const READ: &[&str] = &["get", "list", "watch"];
const WRITE: &[&str] = &["get", "list", "watch", "create", "patch", "delete"];

/// The ClusterRole `ramen-hub-access` of the chart `ramen-dr-cluster`.
pub const GRANTED: [(Kind, &[&str]); 12] = [
    (kinds::VRG, WRITE),
    (kinds::VRG_TEST, WRITE),
    (kinds::DR_CLUSTER_CONFIG, WRITE),
    (kinds::MAINTENANCE_MODE, WRITE),
    (kinds::NETWORK_FENCE, WRITE),
    (kinds::NAMESPACE, &["get", "create", "patch"]),
    (kinds::STORAGE_CLASS, READ),
    (kinds::VR_CLASS, READ),
    (kinds::VGR_CLASS, READ),
    (kinds::FENCE_CLASS, READ),
    (kinds::SNAPSHOT_CLASS, READ),
    (kinds::GROUP_SNAPSHOT_CLASS, READ),
];

/// Asks for the credential's rules. No namespace is called `*`, so they hold for the whole cluster.
pub fn review() -> Value {
    kinds::SELF_RULES_REVIEW.manifest(json!({"spec": {"namespace": "*"}}))
}

/// What the answer to [`review`] lacks, such as `patch namespaces`. An authorizer that cannot list its rules may allow more, so
/// an incomplete answer lacks nothing.
pub fn missing(review: &Value) -> Vec<String> {
    if review["status"]["incomplete"] == true {
        return Vec::new();
    }
    let allows = |kind: Kind, verb: &str| {
        let group = kind.api_version.split_once('/').map_or("", |it| it.0);
        permissions::allows(&review["status"]["resourceRules"], group, kind.plural, verb)
    };
    let lacking = |(kind, verbs): (Kind, &[&str])| {
        let verbs = Vec::from_iter(verbs.iter().copied().filter(|verb| !allows(kind, verb)));
        (!verbs.is_empty()).then(|| format!("{} {}", verbs.join("/"), kind.plural))
    };
    GRANTED.into_iter().filter_map(lacking).collect()
}
