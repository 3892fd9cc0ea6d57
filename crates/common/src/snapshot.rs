//! CSI snapshots.

use serde_json::Value;

use crate::kind::Kind;
use crate::object::{annotation, name};

crate::kinds! {
    SNAPSHOT = "snapshot.storage.k8s.io/v1" "VolumeSnapshot" "volumesnapshots";
    SNAPSHOT_CONTENT = "snapshot.storage.k8s.io/v1" "VolumeSnapshotContent" "volumesnapshotcontents";
    SNAPSHOT_CLASS = "snapshot.storage.k8s.io/v1" "VolumeSnapshotClass" "volumesnapshotclasses";
}

/// The annotation of a driver's default VolumeSnapshotClass.
pub const DEFAULT_CLASS: &str = "snapshot.storage.kubernetes.io/is-default-class";

/// Whether a PersistentVolume's name shows that it was provisioned for a claim. No other volume holds the claim's
/// `dataSource`, yet Kubernetes prefers any available one. CSI's provisioner uses the claim's UID, which some drivers shorten.
pub fn is_named_after(volume: &str, claim_uid: &str) -> bool {
    !claim_uid.is_empty() && volume.contains(claim_uid.get(..8).unwrap_or(claim_uid))
}

/// Whether a VolumeSnapshotClass keeps the data of deleted snapshots, as those for backups often do.
pub fn retains(class: &Value) -> bool {
    class["deletionPolicy"] == "Retain"
}

/// The VolumeSnapshotClass for a driver: its default, else the first by name. One that [`retains`] comes last.
pub fn class<'a>(all: impl IntoIterator<Item = &'a Value>, driver: &str) -> Option<&'a str> {
    let fit = all.into_iter().filter(|it| it["driver"] == driver);
    let ranked = fit.map(|it| {
        (
            annotation(it, DEFAULT_CLASS) != "true",
            retains(it),
            name(it),
        )
    });
    ranked.min().map(|(.., name)| name)
}
