//! Files are restored only into a PVC that is not another application's, and that was bound before Velero was asked. The
//! rule does not read Farshore's marks: those are what it tests.

use std::collections::{BTreeMap, BTreeSet};

use farshore_lab::objects::{name_of, text};
use farshore_simulation::invariant;
use farshore_simulation::outcome::Broken;
use serde_json::Value;

use super::Checker;
use crate::FOREIGN;

/// For each Restore, the UIDs of the PVCs that it may write to.
pub(super) type Writable = BTreeMap<String, BTreeSet<String>>;

/// Whether a Restore only creates PVCs. Velero restores no files without PVs.
pub(super) fn only_binds(restore: &Value) -> bool {
    let included = restore["spec"]["includedResources"].as_array();
    included.is_some_and(|all| {
        all.iter().any(|it| it == "persistentvolumeclaims")
            && all.iter().all(|it| it != "persistentvolumes")
    })
}

impl Checker {
    /// Takes in an object that was just created.
    pub(super) fn proven_volume(&mut self, cluster: &str, object: &Value) -> Result<(), Broken> {
        if object["kind"] == "Restore" {
            let claims = self
                .model
                .all(cluster, "PersistentVolumeClaim")
                .filter(|claim| {
                    claim["status"]["phase"] == "Bound"
                        && claim["metadata"]["labels"][FOREIGN].is_null()
                });
            let uids = claims.map(|claim| text(&claim["metadata"]["uid"]).into());
            self.writable.insert(name_of(object).into(), uids.collect());
        }
        let labels = &object["metadata"]["labels"];
        if object["kind"] == "PodVolumeRestore"
            && let Some(claim) = labels["velero.io/pvc-uid"].as_str()
        {
            let restore = text(&labels["velero.io/restore-name"]);
            invariant!(
                self.writable
                    .get(restore)
                    .is_some_and(|all| all.contains(claim)),
                "proven-volume",
                "Restore {restore} writes to a PVC on {cluster} that is another application's, or was not bound before"
            );
        }
        Ok(())
    }
}
