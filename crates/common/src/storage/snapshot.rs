//! VolumeSnapshots and their contents.

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use serde::Deserialize;

use super::volume::Reference;
use crate::object::{Metadata, Object, is_deleted};

/// A VolumeSnapshot.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Snapshot {
    pub metadata: ObjectMeta,
    pub spec: SnapshotSpec,
    pub status: SnapshotStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SnapshotSpec {
    pub source: SnapshotSource,
    pub volume_snapshot_class_name: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SnapshotSource {
    pub persistent_volume_claim_name: String,
    pub volume_snapshot_content_name: String,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SnapshotStatus {
    pub bound_volume_snapshot_content_name: String,
    /// When the storage took it.
    pub creation_time: Option<Time>,
    pub error: Option<SnapshotError>,
    ready_to_use: Option<bool>,
    restore_size: Option<Quantity>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct SnapshotError {
    pub message: String,
}

impl Snapshot {
    /// Whether it can be cloned. It stops being ready when its content is gone.
    pub fn is_ready(&self) -> bool {
        self.status.ready_to_use == Some(true) && !is_deleted(self)
    }

    /// Whether it is being deleted, or an error keeps it from being ready. No error is final: the snapshot controller retries.
    pub fn is_failing(&self) -> bool {
        is_deleted(self) || (self.status.error.is_some() && !self.is_ready())
    }

    /// Why it cannot be cloned, as the words that follow its name.
    pub fn obstacle(&self) -> Option<String> {
        match self.error() {
            _ if self.is_ready() => None,
            _ if is_deleted(self) => Some("is being deleted".into()),
            Some(error) => Some(format!("is not ready ({error})")),
            None => Some("is not ready".into()),
        }
    }

    /// The snapshot controller's last error.
    pub fn error(&self) -> Option<&str> {
        Some(&self.status.error.as_ref()?.message)
    }

    /// The name of the PVC that it was taken of.
    pub fn claim_name(&self) -> &str {
        &self.spec.source.persistent_volume_claim_name
    }

    /// The name of its VolumeSnapshotContent.
    pub fn content_name(&self) -> &str {
        &self.status.bound_volume_snapshot_content_name
    }

    /// The least size of a clone, as a quantity.
    pub fn restore_size(&self) -> &str {
        self.status.restore_size.as_ref().map_or("", |size| &size.0)
    }
}

/// A VolumeSnapshotContent.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Content {
    pub metadata: ObjectMeta,
    pub spec: ContentSpec,
    pub status: ContentStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ContentSpec {
    pub deletion_policy: String,
    pub driver: String,
    pub source: ContentSource,
    pub source_volume_mode: Option<String>,
    pub volume_snapshot_class_name: Option<String>,
    pub volume_snapshot_ref: Reference,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ContentSource {
    pub snapshot_handle: String,
    pub volume_handle: String,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ContentStatus {
    /// When the storage took it, in nanoseconds since 1970.
    pub creation_time: Option<i64>,
    pub restore_size: i64,
    pub snapshot_handle: String,
    pub volume_group_snapshot_handle: String,
    ready_to_use: bool,
}

impl Content {
    /// Whether it can be cloned.
    pub fn is_ready(&self) -> bool {
        self.status.ready_to_use && !is_deleted(self)
    }
}

impl Object for Snapshot {
    fn metadata(&self) -> Metadata<'_> {
        Metadata::Typed(&self.metadata)
    }

    fn phase(&self) -> &str {
        ""
    }
}

impl Object for Content {
    fn metadata(&self) -> Metadata<'_> {
        Metadata::Typed(&self.metadata)
    }

    fn phase(&self) -> &str {
        ""
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_snapshot_is_ready_only_while_it_can_be_cloned() {
        let deleted = json!({"deletionTimestamp": "2026-01-01T00:00:00Z"});
        let error = json!({"message": "pool is full"});
        for (object, obstacle, is_failing) in [
            (json!({}), Some("is not ready"), false),
            (json!({"status": {"readyToUse": true}}), None, false),
            (
                json!({"status": {"readyToUse": true, "error": error}}),
                None,
                false,
            ),
            (
                json!({"status": {"readyToUse": false, "error": error}}),
                Some("is not ready (pool is full)"),
                true,
            ),
            (
                json!({"metadata": deleted, "status": {"readyToUse": true}}),
                Some("is being deleted"),
                true,
            ),
        ] {
            let snapshot = Snapshot::deserialize(&object).unwrap();
            assert_eq!(snapshot.obstacle().as_deref(), obstacle, "{object}");
            assert_eq!(snapshot.is_ready(), obstacle.is_none(), "{object}");
            assert_eq!(snapshot.is_failing(), is_failing, "{object}");
        }
    }
}
