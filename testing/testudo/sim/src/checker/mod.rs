//! The invariants about the order of steps and about history, checked at every change of every cluster. The lab's oracle
//! checks the bytes; a later check of the operator would hide from it a step that came too early.

mod check_first;
mod last_copy;
mod ownership;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};

use farshore_lab::objects::{condition, items, name_of, namespace_of, text};
use farshore_simulation::invariant;
use farshore_simulation::model::Model;
use farshore_simulation::outcome::Broken;
use farshore_simulation::steps::Triggers;
use farshore_simulation::trace::Trace;
use farshore_testudo_lab::{NAMESPACE, state_of};
use serde_json::Value;

use super::{SHOP, SYNC_STATES};

/// Runs that a sync remembers.
const HISTORY: usize = 20;

/// What it has seen.
#[derive(Default)]
pub struct Checker {
    model: Model,
    /// The claim of each completed PodVolumeBackup, by Backup and name.
    backed_up: BTreeMap<String, BTreeMap<String, String>>,
    /// The cluster and the Backup of each Restore that was ever created.
    restores: BTreeMap<String, (String, String)>,
    /// The Restores that a run has named.
    recorded: BTreeSet<String>,
    /// The secondary cluster when each operation began.
    secondaries: BTreeMap<String, String>,
    /// The planned failover that is at ScaleDownSource and whose target has lacked the class all through it, with its source.
    doomed: Option<(String, String)>,
    /// The objects of another tool on the standby, by cluster, kind and name.
    foreign: BTreeSet<(String, String, String)>,
    /// The Restores of drills.
    drills: BTreeSet<String>,
    copies: last_copy::Copies,
    writable: volumes::Writable,
    pub(super) triggers: Triggers,
}

impl Checker {
    /// One that logs the states of each step.
    pub fn new(trace: Trace) -> Self {
        Self {
            triggers: Triggers::new(trace),
            ..Self::default()
        }
    }

    /// The newest state of each object.
    pub(super) fn model(&self) -> &Model {
        &self.model
    }

    /// The status of one of Testudo's objects; `null` if there is none.
    pub(super) fn status(&self, kind: &str, name: &str) -> &Value {
        let object = self.model.get("hub", kind, &format!("{NAMESPACE}/{name}"));
        object.map_or(&Value::Null, |object| &object["status"])
    }

    /// The Deployments and StatefulSets of a namespace.
    pub(super) fn workloads(&self, cluster: &str, namespace: &str) -> Vec<&Value> {
        let all = ["Deployment", "StatefulSet"]
            .into_iter()
            .flat_map(|kind| self.model.all(cluster, kind));
        all.filter(|w| namespace_of(w) == namespace).collect()
    }

    /// Whether the application has neither replicas nor pods on a cluster.
    pub(super) fn is_stopped(&self, cluster: &str) -> bool {
        let serves = |pod: &Value| {
            namespace_of(pod) == SHOP && pod["metadata"]["labels"]["trafficless"].is_null()
        };
        self.workloads(cluster, SHOP)
            .iter()
            .all(|w| w["spec"]["replicas"] == 0)
            && !self.model.all(cluster, "Pod").any(serves)
    }

    /// Takes in a change.
    ///
    /// # Errors
    /// The invariant that it breaks.
    pub fn changed(&mut self, cluster: &str, object: &Value, deleted: bool) -> Result<(), Broken> {
        let kind = text(&object["kind"]);
        if matches!(kind, "Lease" | "Event" | "Node") {
            return Ok(());
        }
        let before = self
            .model
            .keep(cluster, object, deleted)
            .unwrap_or_default();
        self.ownership(cluster, &before, object, deleted)?;
        if deleted {
            // A run that its deletion has ended is in no history.
            if matches!(kind, "DataSync" | "ResourceSync") {
                self.recorded.extend(self.restores.keys().cloned());
            }
            return Ok(());
        }
        self.last_copy(cluster, &before, object)?;
        if before.is_null() {
            self.proven_volume(cluster, object)?;
        }
        if let Some(state) = state(object).filter(|now| state(&before).as_ref() != Some(now)) {
            self.triggers.reach(state);
        }
        match kind {
            "PodVolumeBackup" if object["status"]["phase"] == "Completed" => {
                let metadata = &object["metadata"];
                let backup = text(&metadata["labels"]["velero.io/backup-name"]);
                let claim = text(&metadata["annotations"]["velero.io/pvc-name"]);
                self.backed_up
                    .entry(backup.into())
                    .or_default()
                    .insert(name_of(object).into(), claim.into());
                Ok(())
            }
            "PriorityClass" => {
                self.doomed.take_if(|(_, source)| source != cluster);
                Ok(())
            }
            "Deployment" | "StatefulSet" => self.scaled(cluster, &before, object),
            "Restore" if before.is_null() => self.restore(cluster, object),
            "DataSync" | "ResourceSync" => self.history(&before["status"], object),
            "DisasterOperation" => self.operation(&before["status"], object),
            _ => Ok(()),
        }
    }

    fn restore(&mut self, cluster: &str, restore: &Value) -> Result<(), Broken> {
        let (name, backup) = (name_of(restore), text(&restore["spec"]["backupName"]));
        if restore["spec"]["namespaceMapping"][SHOP].is_string() {
            self.drills.insert(name.into());
            // A drill's, which is no run.
            self.recorded.insert(name.into());
        }
        if volumes::only_binds(restore) {
            return Ok(());
        }
        let earlier = self
            .restores
            .insert(name.into(), (cluster.into(), backup.into()));
        invariant!(
            earlier.is_none(),
            "restored-once",
            "Restore {name} was created a second time"
        );
        for (volume, _) in self.backed_up.get(backup).into_iter().flatten() {
            invariant!(
                self.model
                    .get(cluster, "PodVolumeBackup", &format!("velero/{volume}"))
                    .is_some(),
                "volume-backups-first",
                "Restore {name} was created while {cluster} lacked PodVolumeBackup {volume}"
            );
        }
        Ok(())
    }

    fn history(&mut self, before: &Value, sync: &Value) -> Result<(), Broken> {
        let (name, status) = (name_of(sync), &sync["status"]);
        let restore_of = |run: &Value| format!("res-{}", text(&run["restoreName"]));
        let (old, new) = (
            items(&before["history"]).as_slice(),
            items(&status["history"]).as_slice(),
        );
        if old == new {
            return Ok(());
        }
        let Some((run, _)) = new
            .split_last()
            .filter(|(_, kept)| *kept == old || (kept.len() + 1 == HISTORY && old.ends_with(kept)))
        else {
            return Err(("history", format!("the history of {name} was rewritten")));
        };
        let restore = restore_of(run);
        let first = self.recorded.insert(restore.clone());
        // The undo point is backed up right after the point was restored, and goes to no cluster.
        let is_undo_point = run["restoreName"].is_null()
            && old
                .last()
                .is_some_and(|it| text(&it["manual"]).starts_with("restore-"));
        if run["status"] != "Completed" || is_undo_point || self.repeats_final_sync(sync, old, run)
        {
            return Ok(());
        }
        let (target, backup) = (text(&run["targetCluster"]), text(&run["backupName"]));
        invariant!(
            first && self.restores.get(&restore) == Some(&(target.into(), backup.into())),
            "history",
            "{name} records a Completed run without a Restore of its own of {backup} on {target}"
        );
        let claims = self
            .model
            .all(text(&run["sourceCluster"]), "PersistentVolumeClaim");
        for claim in claims
            .filter(|c| sync["kind"] == "DataSync" && namespace_of(c) == SHOP)
            .map(name_of)
        {
            let mut held = self.backed_up.get(backup).into_iter().flatten();
            invariant!(
                held.any(|(_, of)| of == claim)
                    || text(&condition(sync, "VolumesSkipped")["message"]).contains(claim),
                "whole-backup",
                "{name} is Ready and does not report that {backup} lacks {claim}"
            );
        }
        Ok(())
    }

    /// Whether a run is the last sync of a lossless failover's objects, and names the restore of that failover's final sync.
    fn repeats_final_sync(&self, sync: &Value, earlier: &[Value], run: &Value) -> bool {
        let Some(before) = earlier.last() else {
            return false;
        };
        let is_its_failover = |operation: &Value| {
            operation["spec"]["lossless"] == true
                && text(&operation["status"]["startTime"]) <= text(&before["startTime"])
                && items(&operation["status"]["steps"]).any(|step| {
                    step["name"] == "Sync"
                        && step["startTime"].is_string()
                        && text(&step["startTime"]) <= text(&run["startTime"])
                })
        };
        sync["kind"] == "ResourceSync"
            && ["status", "restoreName", "targetCluster"]
                .iter()
                .all(|field| before[field] == run[field])
            && self
                .model
                .all("hub", "DisasterOperation")
                .any(is_its_failover)
    }

    /// For a moment at which no run is in progress.
    ///
    /// # Errors
    /// There was a Restore of which no history has told.
    pub fn all_is_recorded(&self) -> Result<(), Broken> {
        for name in self.restores.keys() {
            // A run may restore its objects a second time.
            let first = name.strip_suffix("-2").unwrap_or(name);
            invariant!(
                self.recorded.contains(name) || self.recorded.contains(first),
                "history",
                "no sync history records Restore {name}"
            );
        }
        Ok(())
    }

    fn operation(&mut self, before: &Value, operation: &Value) -> Result<(), Broken> {
        let (name, spec, status) = (name_of(operation), &operation["spec"], &operation["status"]);
        let turned = |field: &str, to: &str| status[field] == to && before[field] != to;
        let (start, left, fenced) = match text(&spec["operationType"]) {
            "failover" | "restore" => ("ScaleUpTarget", "sourceCluster", "SourceFenced"),
            "undo" => ("ScaleUpSource", "targetCluster", "TargetFenced"),
            _ => return Ok(()),
        };
        if spec["operationType"] != "undo" && spec["force"] != true && status["resumed"] != true {
            self.planned_failover(before, operation)?;
        }
        let instance = self.status("DisasterInstance", SHOP).clone();
        if turned("state", "Running") {
            self.secondaries
                .insert(name.into(), text(&instance["secondaryCluster"]).into());
        }
        if turned("currentStep", start) {
            let left = text(&status[left]);
            let warns = matches!(
                text(&condition(operation, fenced)["status"]),
                "False" | "Unknown"
            );
            invariant!(
                self.is_stopped(left) || (spec["force"] == true && warns),
                "fenced",
                "{name} began {start} while the application was not stopped on {left}"
            );
        }
        if turned("state", "Completed") {
            let wanted = self.secondaries.get(name).map_or("", String::as_str);
            invariant!(
                instance["primaryCluster"] == wanted && !self.is_stopped(wanted),
                "roles",
                "{name} is Completed and the application is not on {wanted}"
            );
        }
        Ok(())
    }
}

/// The state of an object, if it is one at which a fault can strike.
fn state(object: &Value) -> Option<String> {
    let (kind, status) = (text(&object["kind"]), &object["status"]);
    if kind == "DisasterOperation" {
        return status["currentStep"].as_str().map(Into::into);
    }
    // A ResourceSync goes through the same states beside the DataSync.
    let state = format!("{kind} {}", state_of(status));
    let is_of_resources = [
        &object["metadata"]["name"],
        &object["spec"]["backupName"],
        &object["spec"]["backupSource"],
    ]
    .iter()
    .any(|name| text(name).contains("dr-rs-"));
    (SYNC_STATES.contains(&state.as_str()) && !is_of_resources && !volumes::only_binds(object))
        .then_some(state)
}
