//! The volume policy that keeps out of a backup every volume that is not copied. No standby would keep its files.

use std::collections::BTreeSet;

use farshore_common::object::{self, WithJson, find, has_finished, items, namespace, path, phase};
use farshore_common::projection::{Claim, Pod};
use farshore_common::words;
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::meta::{MANAGER, labels};
use farshore_testudo_api::names::VOLUME_POLICY;
use farshore_testudo_api::velero::BackupSpec;
use serde_json::{Value, json};

use super::source_pod::EXCLUDED;
use super::start::selects;
use crate::kinds::CONFIG_MAP;
use crate::location;
use crate::pod_volumes::{Handling, SECRET_DRIVERS, claim_of, handling, is_offered, is_secret};
use crate::selectors::require;

/// The first Velero that selects volumes by the labels of their PVCs. An earlier one rejects such a policy.
const LABELS_SINCE: [u32; 3] = [1, 16, 0];
/// Velero has no condition for a volume without a PV. It gives it the capacity zero, and every PV has more than this range.
const WITHOUT_PV: &str = "0,1m";

fn selects_by_label(velero_version: Option<&str>) -> bool {
    velero_version.and_then(location::version) >= Some(LABELS_SINCE)
}

/// Secrets have rules of their own, so that they rely only on what Velero documents.
fn config_map(velero_version: Option<&str>) -> Value {
    let mut conditions = vec![json!({"volumeTypes": ["emptyDir"]})];
    conditions.extend(SECRET_DRIVERS.map(|driver| json!({"csi": {"driver": driver}})));
    conditions.push(json!({"capacity": WITHOUT_PV}));
    if selects_by_label(velero_version) {
        conditions.push(json!({"pvcLabels": {EXCLUDED: "true"}}));
    }
    let conditions = conditions.into_iter();
    let rules = conditions.map(|it| json!({"conditions": it, "action": {"type": "skip"}}));
    let policy = json!({"version": "v1", "volumePolicies": Vec::from_iter(rules)});
    let metadata = json!({"name": VOLUME_POLICY, "labels": {labels::MANAGED_BY: MANAGER}});
    CONFIG_MAP.manifest(json!({"metadata": metadata, "data": {"policy.yaml": policy.to_string()}}))
}

/// Gives a backup the policy, if one of its pods needs it, and returns the ConfigMap that the source then needs.
///
/// With any policy, Velero fails a backup in which a pod has a PVC that is missing or not bound. Such a pod does not run, and
/// offers no files. So the backup's selector leaves it out, by one of its own labels. If that is not possible, the backup stays
/// unchanged. The error names such pods, if it would then upload secrets. An excluded PVC refuses only a backup that
/// `is_first`: a standby must not age for it, and the restore names the upload.
pub(super) fn apply(
    backup: &mut BackupSpec,
    instance: &DisasterInstance,
    pods: &[WithJson<Pod>],
    claims: &[Claim],
    velero_version: Option<&str>,
    is_first: bool,
) -> Result<Option<Value>, String> {
    let pods =
        (pods.iter()).filter(|it| selects(instance, *it) && object::label(*it, EXCLUDED) != "true");
    let mut skipped = Vec::from_iter(pods.clone().flat_map(|pod| not_copied(pod, claims)));
    skipped.retain(|volume| claim_of(volume).is_none() || selects_by_label(velero_version));
    if skipped.is_empty() {
        return Ok(None);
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
        if !skipped
            .iter()
            .any(|it| is_secret(it) || (is_first && claim_of(it).is_some()))
        {
            return Ok(None);
        }
        return Err(format!(
            "Velero cannot skip excluded PVCs or volumes of secrets while pod {} has a PVC that is missing or not bound. Delete the pod, or label it velero.io/exclude-from-backup=true.",
            words::list(&stuck)
        ));
    }
    for (key, value) in &left_out {
        let selector = backup.label_selector.get_or_insert_default();
        require(selector, key, "NotIn", &[value]);
    }
    backup.resource_policy = Some(json!({"kind": "configmap", "name": VOLUME_POLICY}));
    Ok(Some(config_map(velero_version)))
}

/// The volumes of a pod that Velero would upload, although they are not copied.
fn not_copied(pod: &WithJson<Pod>, claims: &[Claim]) -> Vec<Value> {
    if has_finished(pod) {
        return Vec::new();
    }
    let is_protected = |claim: &str| {
        find(claims, namespace(pod), claim).is_none_or(|it| object::label(it, EXCLUDED) != "true")
    };
    let json = pod.json();
    let offered = items(&json["spec"]["volumes"]).filter(|it| is_offered(&json, it));
    offered
        .filter(|it| handling(&json, it, is_protected) != Handling::Copied)
        .cloned()
        .collect()
}

fn bound_claims<'a>(pod: &Pod, claims: &'a [Claim]) -> Vec<&'a Claim> {
    let found = (pod.claims()).filter_map(|(_, it)| find(claims, namespace(pod), &it.claim_name));
    found.filter(|it| phase(*it) == "Bound").collect()
}
