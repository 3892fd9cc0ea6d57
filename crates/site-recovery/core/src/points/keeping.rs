//! Keeps the storage of a point for exactly as long as its record exists.
//!
//! So expiry, a failed point and a deletion by hand all free it in the same way. Contents and claims go first, and a volume
//! when the last of them that needs it has gone.

use farshore_common::converge::{Decided, Reads, Write, after};
use farshore_common::kind::{
    CONFIG_MAP, PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM as CLAIM, STORAGE_CLASS,
};
use farshore_common::meta;
use farshore_common::object::{annotation, is_deleted, label, name, phase, uid};
use farshore_common::projection::Claim;
use farshore_common::snapshot::{SNAPSHOT, SNAPSHOT_CONTENT};
use farshore_common::storage::{Content, Volume};
use farshore_site_recovery_api::{VmRef, names};
use k8s_openapi::api::storage::v1::StorageClass;
use serde_json::{Value, json};

use super::group_snapshot::{self, GROUP_CONTENT};
use super::limits::TOPOLVM;
use super::reclaim::{self, FOR_POINTS, FOR_REBIND, OWN_POLICY};
use super::record::{self, Data, NAMESPACE, OF_VM, POINT, Record, Source, State};
use crate::binding::PROVISIONED_BY;

/// Label of a point's contents and claims: the [`volume_mark`] of their PersistentVolume.
pub const OF_VOLUME: &str = "siterecovery.trilio.io/volume";
/// Annotation of a StorageClass, with the value `true`: its snapshots outlive the volumes that they were taken of.
pub const INDEPENDENT_SNAPSHOTS: &str = "siterecovery.trilio.io/independent-snapshots";
/// The driver's sidecar deletes no content without it. The snapshot controller sets it only while the VolumeSnapshot exists.
const BEING_DELETED: &str = "snapshot.storage.kubernetes.io/volumesnapshot-being-deleted";

/// A volume's name may be too long for a label. Two that share a mark only keep each other longer.
pub fn volume_mark(volume: &str) -> String {
    names::test_mark(volume)
}

/// The metadata that makes a content or a claim a part of a point.
pub(super) fn marks(point: &str, vm: &VmRef, volume: &str) -> Value {
    json!({"labels": {POINT: point, OF_VOLUME: volume_mark(volume)}, "annotations": {OF_VM: vm.to_string()}})
}

/// The writes that let a disk outlive its VolumeSnapshot and its claim.
pub(super) fn retain(reads: &Reads, point: &str, vm: &VmRef, data: &Data) -> Decided<Vec<Write>> {
    let mut writes = Vec::new();
    if let Source::Snapshot(snapshot) = &data.source
        && let Some(content) = reads.get::<Content>(SNAPSHOT_CONTENT, "", &snapshot.content)?
        && snapshot.is_in(&content)
        && !is_deleted(&content)
    {
        let (group, retain_group) = group_snapshot::retain(reads, &content, point)?.unzip();
        if label(&content, POINT) != point {
            let mut metadata = marks(point, vm, &data.volume);
            metadata["annotations"][OWN_POLICY] = json!(content.spec.deletion_policy);
            metadata["annotations"][GROUP_CONTENT] = json!(group);
            let patch = json!({"metadata": metadata, "spec": {"deletionPolicy": "Retain"}});
            writes.push(Write::patch(SNAPSHOT_CONTENT, &content, patch));
        }
        // The member comes first, because it is what frees the group.
        writes.extend(retain_group.flatten());
    }
    let volume = reads.get::<Volume>(PERSISTENT_VOLUME, "", &data.volume)?;
    writes.extend(volume.and_then(|it| reclaim::retain(&it, FOR_POINTS)));
    Ok(writes)
}

/// Whether this ConfigMap of a point keeps its storage. A damaged record does.
pub fn keeps_storage(config_map: &Value) -> bool {
    record::read::<Record>(config_map).is_none_or(|it| !matches!(it.state, State::Failed(_)))
}

/// Whether the point with this ID has no use for its storage. Ask after reading that storage, because an ID can return.
pub fn is_over(reads: &Reads, point: &str) -> Decided<bool> {
    let found = reads.get::<Value>(CONFIG_MAP, NAMESPACE, point)?;
    Ok(!point.is_empty() && found.is_none_or(|it| !keeps_storage(&it)))
}

/// Deletes a content with its data. One of a class with `Retain` is only given back.
pub fn free_content(reads: &Reads, content: &str) -> Decided<()> {
    let found = reads.get::<Content>(SNAPSHOT_CONTENT, "", content)?;
    let Some(content) = found.filter(|it| !label(it, POINT).is_empty()) else {
        return Ok(());
    };
    group_snapshot::free(reads, &content)?;
    let of = &content.spec.volume_snapshot_ref;
    let snapshot = reads.get::<Value>(SNAPSHOT, &of.namespace, &of.name)?;
    let snapshot = snapshot.filter(|it| uid(it) == of.uid && !is_deleted(it));
    let mut writes = Vec::new();
    let policy = &content.spec.deletion_policy;
    if reclaim::own_policy(&content.metadata, policy) != "Delete" {
        let metadata =
            json!({"labels": {POINT: null, OF_VOLUME: null}, "annotations": {OWN_POLICY: null}});
        writes.extend(snapshot.map(|it| Write::delete(SNAPSHOT, &it)));
        writes.push(Write::patch(
            SNAPSHOT_CONTENT,
            &content,
            json!({"metadata": metadata}),
        ));
        return after(writes);
    }
    if policy != "Delete" {
        let patch = json!({"metadata": {"annotations": {BEING_DELETED: "yes"}}, "spec": {"deletionPolicy": "Delete"}});
        writes.push(Write::patch(SNAPSHOT_CONTENT, &content, patch));
    }
    writes.extend(snapshot.map(|it| Write::delete(SNAPSHOT, &it)));
    if !is_deleted(&content) {
        writes.push(Write::delete(SNAPSHOT_CONTENT, &content));
    }
    after(writes)
}

/// Gives a volume its own policy back, unless a point needs it. Kubernetes then reclaims one whose claim is gone.
pub fn release_volume(reads: &Reads, volume: &str) -> Decided<()> {
    let found = reads.get::<Volume>(PERSISTENT_VOLUME, "", volume)?;
    // One that is between two claims may be on its way into an undo point.
    let Some(volume) = found
        .filter(|it| reclaim::is_retained(it, FOR_POINTS) && !reclaim::is_retained(it, FOR_REBIND))
    else {
        return Ok(());
    };
    let selector = format!("{OF_VOLUME}={}", volume_mark(name(&volume)));
    let serves_snapshots = !is_spare(reads, &volume)?
        && !reads
            .list::<Content>(SNAPSHOT_CONTENT, "", &selector)?
            .is_empty();
    if serves_snapshots || !reads.list::<Claim>(CLAIM, NAMESPACE, &selector)?.is_empty() {
        return Ok(());
    }
    after(reclaim::release(&volume, FOR_POINTS))
}

/// Whether a volume has lost its claim, and its snapshots are known to outlive it. After ransomware, it is what fills the pool.
fn is_spare(reads: &Reads, volume: &Volume) -> Decided<bool> {
    if phase(volume) != "Released" {
        return Ok(false);
    }
    let classes = reads.list::<StorageClass>(STORAGE_CLASS, "", "")?;
    let class = meta::named(&classes, &volume.spec.storage_class_name);
    // A class may have been recreated for other storage.
    let class = class.filter(|it| it.provisioner == annotation(volume, PROVISIONED_BY));
    Ok(class.is_some_and(|it| {
        TOPOLVM.contains(&it.provisioner.as_str())
            || meta::annotation(&it.metadata, INDEPENDENT_SNAPSHOTS) == "true"
    }))
}
