//! The volume policy that keeps secrets and memory out of a backup. No standby keeps such volumes.

use std::collections::BTreeSet;

use farshore_common::object::{
    self, WithJson, find, has_finished, items, namespace, path, phase, text,
};
use farshore_common::projection::{Claim, Pod};
use farshore_common::words;
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::meta::{MANAGER, labels};
use farshore_testudo_api::velero::BackupSpec;
use serde_json::{Value, json};

use super::source_pod::EXCLUDED;
use super::start::selects;
use crate::application::excludes;
use crate::kinds::CONFIG_MAP;
use crate::selectors::require;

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

/// Gives a backup the policy, if one of its pods needs it.
///
/// With any policy, Velero fails a backup in which a pod has a PVC that is missing or not bound. Such a pod does not run, and
/// offers no files. So the backup's selector leaves it out, by one of its own labels. The error names the pods for which that
/// is not possible, and the backup is then unchanged.
pub(super) fn apply(
    backup: &mut BackupSpec,
    instance: &DisasterInstance,
    pods: &[WithJson<Pod>],
    claims: &[Claim],
) -> Result<(), String> {
    let pods =
        (pods.iter()).filter(|it| selects(instance, *it) && object::label(*it, EXCLUDED) != "true");
    if !pods.clone().any(has_secrets) {
        return Ok(());
    }
    let (bound, unbound): (Vec<_>, Vec<_>) =
        pods.partition(|pod| bound_claims(pod, claims).len() == pod.claims().count());
    let is_shared = |key: &str, value: &str| {
        let has =
            |it: &dyn object::Object| object::labels(it).get(key).is_some_and(|it| it == value);
        bound.iter().any(|it| has(it)) || claims.iter().any(|it| has(it))
    };
    let (mut left_out, mut stuck) = (BTreeSet::new(), Vec::new());
    for pod in unbound {
        // A PVC that only its pod brings into the backup would leave it unnoticed.
        let is_needed = phase(pod) == "Running"
            || (bound_claims(pod, claims).into_iter()).any(|it| !selects(instance, it));
        let mut own = object::labels(pod).into_owned().into_iter();
        match own.find(|(key, value)| !is_shared(key, value)) {
            Some(label) if !is_needed => _ = left_out.insert(label),
            _ => stuck.push(path(pod)),
        }
    }
    if !stuck.is_empty() {
        return Err(format!(
            "Velero cannot skip volumes of secrets or memory while pod {} has a PVC that is missing or not bound. Delete the pod, or label it velero.io/exclude-from-backup=true.",
            words::list(&stuck)
        ));
    }
    for (key, value) in &left_out {
        let selector = backup.label_selector.get_or_insert_default();
        require(selector, key, "NotIn", &[value]);
    }
    backup.resource_policy = Some(json!({"kind": "configmap", "name": NAME}));
    Ok(())
}

fn has_secrets(pod: &WithJson<Pod>) -> bool {
    let object = pod.json();
    let mut volumes = items(&object["spec"]["volumes"]);
    !has_finished(pod)
        && volumes.any(|volume| {
            let is_secret = volume["emptyDir"]["medium"] == "Memory"
                || SECRET_DRIVERS.contains(&text(&volume["csi"]["driver"]));
            is_secret && !excludes(&object, text(&volume["name"]))
        })
}

fn bound_claims<'a>(pod: &Pod, claims: &'a [Claim]) -> Vec<&'a Claim> {
    let found = (pod.claims()).filter_map(|(_, it)| find(claims, namespace(pod), &it.claim_name));
    found.filter(|it| phase(*it) == "Bound").collect()
}
