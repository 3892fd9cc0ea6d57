//! The volume policy that keeps secrets and memory out of a backup. No standby keeps such volumes.

use farshore_common::object::{WithJson, find, has_finished, items, namespace, phase, text};
use farshore_common::projection::{Claim, Pod};
use farshore_testudo_api::meta::{MANAGER, labels};
use serde_json::{Value, json};

use crate::application::excludes;
use crate::kinds::CONFIG_MAP;

/// The ConfigMap in Velero's namespace. All instances share it.
const NAME: &str = "testudo-volume-policy";

/// The CSI drivers that mount secrets.
const SECRET_DRIVERS: [&str; 6] = [
    "secrets-store.csi.k8s.io",
    "csi.cert-manager.io",
    "spiffe.csi.cert-manager.io",
    "csi.spiffe.io",
    "csi.sharedresource.openshift.io",
    "secrets.stackable.tech",
];

/// A policy cannot tell an emptyDir in memory from one on disk.
pub fn config_map() -> Value {
    let drivers = SECRET_DRIVERS.map(|driver| json!({"csi": {"driver": driver}}));
    let conditions = [json!({"volumeTypes": ["emptyDir"]})]
        .into_iter()
        .chain(drivers);
    let rules = conditions.map(|it| json!({"conditions": it, "action": {"type": "skip"}}));
    let policy = json!({"version": "v1", "volumePolicies": Vec::from_iter(rules)});
    let metadata = json!({"name": NAME, "labels": {labels::MANAGED_BY: MANAGER}});
    CONFIG_MAP.manifest(json!({"metadata": metadata, "data": {"policy.yaml": policy.to_string()}}))
}

/// The `resourcePolicy` for a backup of these pods, if they need one and Velero can apply it: with any policy, it fails a
/// backup in which a pod has a PVC that is not bound.
pub(super) fn reference(pods: &[&WithJson<Pod>], claims: &[Claim]) -> Option<Value> {
    let has_secrets = |pod: &&WithJson<Pod>| {
        let object = pod.json();
        let mut volumes = items(&object["spec"]["volumes"]);
        !has_finished(*pod)
            && volumes.any(|volume| {
                let is_secret = volume["emptyDir"]["medium"] == "Memory"
                    || SECRET_DRIVERS.contains(&text(&volume["csi"]["driver"]));
                is_secret && !excludes(&object, text(&volume["name"]))
            })
    };
    let is_bound = |pod: &&WithJson<Pod>| {
        pod.claims().all(|(_, it)| {
            find(claims, namespace(*pod), &it.claim_name).is_some_and(|it| phase(it) == "Bound")
        })
    };
    (pods.iter().any(has_secrets) && pods.iter().all(is_bound))
        .then(|| json!({"kind": "configmap", "name": NAME}))
}
