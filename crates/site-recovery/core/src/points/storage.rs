//! What a point records of its snapshots and volumes.

use farshore_common::meta;
use farshore_common::object::{name, uid};
use farshore_common::snapshot::MANAGED_BY;
use farshore_common::storage::{Content, Volume};

use super::record::{Location, Snapshot};

impl Snapshot {
    /// The identity of the snapshot in a content.
    pub fn in_content(content: &Content) -> Self {
        Self {
            content: name(content).into(),
            uid: uid(content).into(),
            driver: content.spec.driver.clone(),
            handle: content.status.snapshot_handle.clone(),
            managed_by: meta::entry(&content.metadata.labels, MANAGED_BY).map(Into::into),
            class: content.spec.volume_snapshot_class_name.clone(),
        }
    }

    /// Whether a content is the one that was recorded, and not another of its name.
    pub fn is_in(&self, content: &Content) -> bool {
        uid(content) == self.uid && content.status.snapshot_handle == self.handle
    }
}

impl Location {
    /// Where the clones of a volume can be, in this class.
    pub(super) fn of_clones(volume: &Volume, storage_class: &str) -> Self {
        let required = volume.spec.node_affinity.required.clone();
        Self {
            storage_class: storage_class.into(),
            affinity: required.unwrap_or_default().node_selector_terms,
        }
    }
}
