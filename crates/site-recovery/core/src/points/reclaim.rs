//! Retains a PersistentVolume for a while. Each reason is a label, and the volume gets its own policy back with the last.

use farshore_common::converge::Write;
use farshore_common::kind::PERSISTENT_VOLUME;
use farshore_common::meta;
use farshore_common::object::label;
use farshore_common::storage::Volume;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::json;

/// A point refers to the volume. On Longhorn and ZFS, a volume's snapshots are deleted with it.
pub const FOR_POINTS: &str = "retain.siterecovery.trilio.io/points";
/// The volume is between two claims.
pub(super) const FOR_REBIND: &str = "retain.siterecovery.trilio.io/rebind";
/// Annotation of a retained volume or VolumeSnapshotContent: the policy that it gets back.
pub(crate) const OWN_POLICY: &str = "siterecovery.trilio.io/own-policy";

/// The policy that an object would have if it were not retained.
pub fn own_policy<'a>(of: &'a ObjectMeta, present: &'a str) -> &'a str {
    meta::entry(&of.annotations, OWN_POLICY).unwrap_or(present)
}

pub(crate) fn policy_of(volume: &Volume) -> &str {
    own_policy(
        &volume.metadata,
        &volume.spec.persistent_volume_reclaim_policy,
    )
}

/// Changes that policy. A volume that is retained stays so.
pub fn set_own_policy(volume: &Volume, policy: &str) -> Option<Write> {
    let patch = match meta::entry(&volume.metadata.annotations, OWN_POLICY) {
        Some(_) => json!({"metadata": {"annotations": {OWN_POLICY: policy}}}),
        None => json!({"spec": {"persistentVolumeReclaimPolicy": policy}}),
    };
    (policy_of(volume) != policy).then(|| Write::patch(PERSISTENT_VOLUME, volume, patch))
}

pub(super) fn is_retained(volume: &Volume, reason: &str) -> bool {
    !label(volume, reason).is_empty()
}

pub(super) fn retain(volume: &Volume, reason: &str) -> Option<Write> {
    if is_retained(volume, reason) && volume.spec.persistent_volume_reclaim_policy == "Retain" {
        return None;
    }
    let patch = json!({
        "metadata": {"labels": {reason: "true"}, "annotations": {OWN_POLICY: policy_of(volume)}},
        "spec": {"persistentVolumeReclaimPolicy": "Retain"},
    });
    Some(Write::patch(PERSISTENT_VOLUME, volume, patch))
}

pub(super) fn release(volume: &Volume, reason: &str) -> Option<Write> {
    if !is_retained(volume, reason) {
        return None;
    }
    let mut patch = json!({"metadata": {"labels": {reason: null}}});
    if [FOR_POINTS, FOR_REBIND]
        .iter()
        .all(|it| *it == reason || !is_retained(volume, it))
    {
        patch["metadata"]["annotations"] = json!({OWN_POLICY: null});
        patch["spec"] = json!({"persistentVolumeReclaimPolicy": policy_of(volume)});
    }
    Some(Write::patch(PERSISTENT_VOLUME, volume, patch))
}
