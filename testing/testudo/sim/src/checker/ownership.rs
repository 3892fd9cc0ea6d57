//! Nothing is changed or deleted that Farshore does not own, and a drill changes nothing outside its namespace.

use farshore_lab::objects::{name_of, namespace_of, text};
use farshore_simulation::invariant;
use farshore_simulation::outcome::Broken;
use serde_json::Value;

use super::Checker;
use crate::{DRILL_NAMESPACE, FOREIGN, SHOP};

impl Checker {
    pub(super) fn ownership(
        &mut self,
        cluster: &str,
        before: &Value,
        object: &Value,
        deleted: bool,
    ) -> Result<(), Broken> {
        let (kind, name) = (text(&object["kind"]), name_of(object));
        let mark = |object: &Value| text(&object["metadata"]["labels"][FOREIGN]).to_owned();
        // On the primary it becomes a part of the application, and is synced.
        if kind == "DisasterInstance" {
            let primary = text(&object["status"]["primaryCluster"]);
            self.foreign.retain(|(cluster, ..)| cluster != primary);
        }
        let place = || (cluster.to_owned(), kind.to_owned(), name.to_owned());
        // A drill creates its namespace with the labels of the application's, and owns that copy of them.
        let is_of_drill = kind == "Namespace" && name == DRILL_NAMESPACE;
        if mark(before).is_empty() && mark(object) == cluster && !is_of_drill {
            self.foreign.insert(place());
        } else if mark(before) == cluster && self.foreign.contains(&place()) {
            // Of a namespace only the label is another's.
            let kept = mark(object) == cluster && (kind == "Namespace" || before == object);
            invariant!(
                kept && !deleted,
                "owners-choices",
                "{kind} {name} on {cluster} has lost what another tool put there"
            );
        }
        if deleted {
            return Ok(());
        }
        if kind == "StatefulSet" && namespace_of(object) == SHOP {
            let spec = &object["spec"];
            let when_scaled = text(&spec["persistentVolumeClaimRetentionPolicy"]["whenScaled"]);
            let wanted = if spec["replicas"] == 0 {
                "Retain"
            } else {
                "Delete"
            };
            invariant!(
                when_scaled == wanted,
                "owners-choices",
                "StatefulSet {name} on {cluster} has {} replicas and whenScaled: {when_scaled}",
                spec["replicas"]
            );
        }
        let restore = text(&object["metadata"]["labels"]["velero.io/restore-name"]);
        let home = if kind == "Namespace" {
            name
        } else {
            namespace_of(object)
        };
        invariant!(
            !self.drills.contains(restore) || [DRILL_NAMESPACE, "velero"].contains(&home),
            "owners-choices",
            "the drill's Restore {restore} has written {kind} {name} outside its namespace on {cluster}"
        );
        Ok(())
    }
}
