//! The last copy stays: no deletion takes a point or the last backup, and no reprotect overwrites writes that no backup has.

use std::collections::{BTreeMap, BTreeSet};

use farshore_lab::objects::{items, name_of, namespace_of, text};
use farshore_simulation::invariant;
use farshore_simulation::outcome::Broken;
use serde_json::Value;

use super::Checker;
use crate::SHOP;

/// What must not be lost. It outlasts the objects that have reported it.
#[derive(Default)]
pub(super) struct Copies {
    /// The backups of the points that an instance has listed last.
    points: BTreeSet<String>,
    /// The backup of each sync's last success.
    last_backups: BTreeMap<String, String>,
    /// The clusters on which the application has run since their volumes were last backed up.
    unsaved: BTreeSet<String>,
}

impl Checker {
    pub(super) fn last_copy(
        &mut self,
        cluster: &str,
        before: &Value,
        object: &Value,
    ) -> Result<(), Broken> {
        let (name, spec, status) = (name_of(object), &object["spec"], &object["status"]);
        match text(&object["kind"]) {
            "DisasterInstance" if status.is_object() => {
                let points = items(&status["recoveryPoints"]);
                let backups = points.flat_map(|it| [&it["dataBackup"], &it["resourceBackup"]]);
                self.copies.points = backups.map(|it| text(it).to_owned()).collect();
            }
            "DataSync" | "ResourceSync" => {
                if let Some(backup) = status["lastSuccess"]["backupName"].as_str() {
                    self.copies.last_backups.insert(name.into(), backup.into());
                }
            }
            "DeleteBackupRequest" if before.is_null() => {
                let backup = text(&spec["backupName"]);
                let mut last = self.copies.last_backups.values();
                invariant!(
                    !self.copies.points.contains(backup) && last.all(|it| it != backup),
                    "last-copy",
                    "{backup} is deleted, although it is the last backup or that of a point"
                );
            }
            "Pod"
                if namespace_of(object) == SHOP
                    && object["metadata"]["labels"]["trafficless"].is_null() =>
            {
                self.copies.unsaved.insert(cluster.into());
            }
            // Velero copies those of the other cluster here, and these are Completed from the start.
            "PodVolumeBackup"
                if status["phase"] == "Completed"
                    && before.is_object()
                    && before["status"]["phase"] != "Completed"
                    && text(&spec["pod"]["name"]).starts_with("last-sync-")
                    && self.is_stopped(cluster) =>
            {
                self.copies.unsaved.remove(cluster);
            }
            "DisasterOperation" if spec["operationType"] == "reprotect" => {
                let is_locked = |status: &Value| status["roleStatus"]["standbyLock"].is_string();
                let target = text(&status["targetCluster"]);
                let unlocks = is_locked(&before["status"]) && !is_locked(status);
                invariant!(
                    !(unlocks && self.copies.unsaved.contains(target)),
                    "last-copy",
                    "{name} lets syncs overwrite {target}, whose last writes are in no backup"
                );
            }
            _ => {}
        }
        Ok(())
    }
}
