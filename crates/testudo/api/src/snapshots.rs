//! Syncs from CSI snapshots. See [`crate::extension`] for why their field is apart from the instance's spec.

use kube::core::ObjectMeta;
use kube::{KubeSchema, Resource};
use serde::{Deserialize, Serialize};

use crate::DisasterInstance;

/// Label of a sync's snapshots, clones and their pods: the name of its instance.
pub const SNAPSHOT_OF: &str = "testudo.softcdata.com/snapshot-of";
/// Annotation of a DataSync: the clusters that may have such objects, separated by commas.
pub const SNAPSHOTS_ON: &str = "testudo.softcdata.com/snapshots-on";
/// Condition of a DataSync: such objects could not be deleted yet.
pub const SNAPSHOTS_LEFT: &str = "SnapshotsLeft";
/// Reason of a run: a PVC or a hook does not allow a sync from snapshots.
pub const SNAPSHOTS_NOT_SUPPORTED: &str = "SnapshotsNotSupported";
/// Reason of a run: a snapshot, a clone or its pod was refused, or did not become ready.
pub const SNAPSHOT_FAILED: &str = "SnapshotFailed";

/// A DisasterInstance, read for this field alone.
#[derive(Resource, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[resource(inherit = DisasterInstance)]
pub struct SnapshotSettings {
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub spec: SnapshotSettingsSpec,
}

/// The added field.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SnapshotSettingsSpec {
    /// Copies each PVC from a CSI snapshot, so that it is crash-consistent without hooks. PVCs that no pod mounts are
    /// copied too. Their drivers need a VolumeSnapshotClass with deletionPolicy Delete.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sync_from_snapshots: bool,
}
