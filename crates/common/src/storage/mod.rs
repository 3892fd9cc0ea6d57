//! Volumes, snapshots and quotas, with only the fields that the engines judge. The fields have Kubernetes' names, and an
//! absent one is empty. [`mark::may_write`] decides for all engines whether a volume may be written.

pub mod address;
pub mod mark;
mod quota;
mod snapshot;
mod volume;

pub use quota::{Limit, Quota, QuotaSpec, QuotaStatus};
pub use snapshot::{
    Content, ContentSource, ContentSpec, ContentStatus, Snapshot, SnapshotError, SnapshotSource,
    SnapshotSpec, SnapshotStatus,
};
pub use volume::{Csi, Reference, Volume, VolumeSpec, VolumeStatus};
