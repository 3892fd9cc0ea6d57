//! Syncs from CSI snapshots.

/// Label of a sync's snapshots, clones and their pods: the name of its instance.
pub const SNAPSHOT_OF: &str = "testudo.softcdata.com/snapshot-of";
/// Condition of a DataSync: such objects could not be deleted yet.
pub const SNAPSHOTS_LEFT: &str = "SnapshotsLeft";
/// Reason of a run: a PVC or a hook does not allow a sync from snapshots.
pub const SNAPSHOTS_NOT_SUPPORTED: &str = "SnapshotsNotSupported";
/// Reason of a run: a snapshot, a clone or its pod was refused, or did not become ready.
pub const SNAPSHOT_FAILED: &str = "SnapshotFailed";
