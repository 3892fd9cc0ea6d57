//! The volume policy that keeps secrets and memory out of a backup. No standby keeps such volumes.

use farshore_common::object::{WithJson, find, has_finished, items, namespace, path, phase, text};
use farshore_common::projection::{Claim, Pod};
use farshore_common::words;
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

/// The `resourcePolicy` for a backup of these pods, if they need one. With any policy, Velero fails a backup in which a pod
/// has a PVC that is not bound. The error names those pods.
pub(super) fn reference(
    pods: &[&WithJson<Pod>],
    claims: &[Claim],
) -> Result<Option<Value>, String> {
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
    if !pods.iter().any(has_secrets) {
        return Ok(None);
    }
    let unbound = Vec::from_iter(pods.iter().filter(|it| !is_bound(it)).map(|it| path(*it)));
    if unbound.is_empty() {
        return Ok(Some(json!({"kind": "configmap", "name": NAME})));
    }
    Err(format!(
        "This backup uploads volumes of secrets or memory. Velero cannot skip them while pod {} has a PVC that is missing or not bound. Delete the pod, or label it velero.io/exclude-from-backup=true.",
        words::list(&unbound)
    ))
}
