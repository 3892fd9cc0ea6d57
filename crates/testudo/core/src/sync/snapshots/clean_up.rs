//! The deletion of snapshots, clones and their pods. It goes by labels and not by a run, so it follows every kind of end,
//! the return of a lost cluster, and the rebuild of a hub.

use std::time::Duration;

use farshore_common::object::{deletion_time, is_deleted, name, namespace, path, text, uid};
use farshore_common::snapshot::{SNAPSHOT, is_named_after};
use farshore_common::{Cause, Note, ObjectRef, Problem, meta};
use farshore_testudo_api::snapshots::SNAPSHOTS_LEFT;
use jiff::Timestamp;
use serde_json::Value;

use super::objects::prefix;
use crate::kinds::{Kind, PERSISTENT_VOLUME_CLAIM as CLAIM, POD};
use crate::readiness::Report;
use crate::sync::AnySync;

/// What a run creates.
pub const KINDS: [Kind; 3] = [POD, CLAIM, SNAPSHOT];
/// How long one of them may be terminating before that is reported.
const LIMIT: Duration = Duration::from_mins(5);

impl AnySync {
    /// Whether a backup may still read the clones on a cluster.
    pub fn uses_snapshots_on(&self, cluster: &str) -> bool {
        let backs_up = self
            .status
            .run
            .as_ref()
            .filter(|run| run.restore_name.is_none());
        self.metadata.deletion_timestamp.is_none()
            && backs_up.is_some_and(|run| run.source_cluster == cluster)
    }

    /// Sets or removes the condition `SnapshotsLeft`. Returns the events.
    pub fn report_snapshots(&mut self, left: Option<(&str, Cause)>, now: Timestamp) -> Vec<Note> {
        let message = left.map(|(cluster, why)| {
            Problem::new(
                format!("Snapshots and clones are left on cluster {cluster}"),
                why,
            )
            .to_string()
        });
        let mut report = Report::new(
            &mut self.status.conditions,
            &self.metadata,
            meta::time(now).0,
        );
        report.warn(SNAPSHOTS_LEFT, message);
        report.notes
    }
}

/// Whether an object with the instance's label is a run's. A user's copy of its manifest has the label too.
pub fn is_own(kind: Kind, object: &Value, instance: &str) -> bool {
    kind == POD || name(object).starts_with(&prefix(instance))
}

/// The PV of a clone, if it was not provisioned for it. Deleting the clone would release or delete that PV.
fn foreign_volume(clone: &Value) -> Option<&str> {
    let volume = text(&clone["spec"]["volumeName"]);
    (!volume.is_empty() && !is_named_after(volume, uid(clone))).then_some(volume)
}

/// What to delete now. A snapshot that is deleted before its pending clone stays until its controller's next resync.
pub fn deletions(left: &[(Kind, Value)]) -> Vec<&(Kind, Value)> {
    let has_clone = |of: &Value| {
        left.iter()
            .any(|(kind, it)| *kind == CLAIM && path(it) == path(of))
    };
    (left.iter())
        .filter(|(kind, it)| !(is_deleted(it) || (*kind == SNAPSHOT && has_clone(it))))
        .filter(|(_, it)| foreign_volume(it).is_none())
        .collect()
}

/// An object that must not be deleted, or has been terminating for too long.
pub fn stuck(left: &[(Kind, Value)], cluster: &str, now: Timestamp) -> Option<Cause> {
    left.iter().find_map(|(kind, it)| {
        let state = match deletion_time(it) {
            Some(at) if now < at + LIMIT => return None,
            Some(_) => "is still terminating".to_owned(),
            None => format!("is bound to the existing PV {}", foreign_volume(it)?),
        };
        let object = ObjectRef::new(kind.kind, namespace(it), name(it));
        Some(Cause::of(object.on(cluster), state))
    })
}

/// Whether a PersistentVolume was provisioned for a clone of this instance, and would outlast it.
pub fn is_retained_clone(volume: &Value, instance: &str) -> bool {
    let (spec, claim) = (&volume["spec"], &volume["spec"]["claimRef"]);
    spec["persistentVolumeReclaimPolicy"] == "Retain"
        && text(&claim["name"]).starts_with(&prefix(instance))
        && is_named_after(name(volume), text(&claim["uid"]))
}
