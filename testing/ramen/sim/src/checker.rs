//! The invariants about what is said, checked at every change of every cluster. The lab's oracle checks what is done.
//!
//! A status tells of what was read some moments before. So a rule asks whether something has been so, not whether it is.

use std::collections::{BTreeMap, BTreeSet};

use farshore_lab::objects::{
    annotation, condition, is_deleting, items, label, name_of, namespace_of, text,
};
use farshore_ramen_lab::{DRPC, GLOBAL_VGR, NAMESPACE, PVC, SITES, VGR, VR, VRG, peer_of};
use farshore_simulation::invariant;
use farshore_simulation::model::{Model, key};
use farshore_simulation::outcome::Broken;
use farshore_simulation::steps::Triggers;
use farshore_simulation::trace::Trace;
use serde_json::Value;

/// What it has seen.
#[derive(Default)]
pub struct Checker {
    model: Model,
    pub(super) triggers: Triggers,
    /// The states that VRGs have reported: cluster, name, epoch, state.
    reported: BTreeSet<(String, String, i64, String)>,
    /// By cluster and name of a VRG, what its shared VGR has been asked for since the VRG has its present spec.
    asked: BTreeMap<(String, String), BTreeSet<String>>,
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

    /// Takes in a change.
    ///
    /// # Errors
    /// The invariant that it breaks.
    pub fn changed(&mut self, cluster: &str, object: &Value, deleted: bool) -> Result<(), Broken> {
        let kind = text(&object["kind"]);
        if ![DRPC, VRG, VGR, VR, PVC, "DRPolicy", "PlacementDecision"].contains(&kind) {
            return Ok(());
        }
        let before = self
            .model
            .keep(cluster, object, deleted)
            .unwrap_or_default();
        let now = step(cluster, object);
        if let Some(now) = now.filter(|now| step(cluster, &before).as_ref() != Some(now)) {
            self.triggers.reach(now);
        }
        match kind {
            VGR => self.replication(cluster, object, deleted),
            DRPC if deleted => self.released(object)?,
            _ if deleted => {}
            DRPC => self.control(&before, object)?,
            VRG => self.group(cluster, &before, object)?,
            "DRPolicy" => policy(&before, object)?,
            _ => {}
        }
        Ok(())
    }

    fn replication(&mut self, cluster: &str, vgr: &Value, deleted: bool) {
        let role = if deleted { "" } else { role(vgr) };
        for vrg in self.model.all(cluster, VRG) {
            if label(vrg, GLOBAL_VGR) == name_of(vgr) {
                let key = (cluster.into(), name_of(vrg).into());
                self.asked.entry(key).or_default().insert(role.into());
            }
        }
    }

    fn group(&mut self, cluster: &str, before: &Value, vrg: &Value) -> Result<(), Broken> {
        let (name, status, group) = (name_of(vrg), &vrg["status"], label(vrg, GLOBAL_VGR));
        invariant!(
            vrg["spec"]["sync"].is_null(),
            "unknown",
            "VRG {name} on {cluster} treats replicated storage as shared"
        );
        let shared = self
            .model
            .get(cluster, VGR, &format!("{NAMESPACE}/{group}"));
        let asked = self.asked.entry((cluster.into(), name.into())).or_default();
        if before["metadata"]["generation"] != vrg["metadata"]["generation"] {
            asked.clear();
        }
        asked.insert(shared.map_or("", role).into());
        if !is_current(vrg, status) || is_deleting(vrg) {
            return Ok(());
        }
        let state = text(&status["state"]);
        let epoch = annotation(vrg, "ramendr.openshift.io/epoch").parse();
        self.reported.insert((
            cluster.into(),
            name.into(),
            epoch.unwrap_or(0),
            state.into(),
        ));

        let wanted = role(vrg);
        if holds(vrg, "DataReady") {
            let mut claims = items(&status["protectedPVCs"]);
            // A secondary without a VGR has nothing to demote.
            let turned = asked.contains(wanted) || (wanted == "secondary" && asked.contains(""));
            invariant!(
                group.is_empty() || claims.len() == 0 || turned,
                "evaluated",
                "VRG {name} on {cluster} reports DataReady as {wanted}, which its VGR was never asked to be"
            );
            let ready =
                |c: &Value| c["type"] == "DataReady" && c["status"] == "True" && is_current(vrg, c);
            invariant!(
                claims.all(|claim| items(&claim["conditions"]).any(ready)),
                "evaluated",
                "VRG {name} on {cluster} reports DataReady of a PVC that is not ready in this generation"
            );
        }
        invariant!(
            !holds(vrg, "GlobalState") || message(vrg, "GlobalState").ends_with(wanted),
            "evaluated",
            "VRG {name} on {cluster} repeats the GlobalState of another spec"
        );
        let as_primary = condition(vrg, "GlobalSecondary")["reason"] == "Unused";
        invariant!(
            !holds(vrg, "GlobalSecondary") || as_primary == (wanted == "primary"),
            "evaluated",
            "VRG {name} on {cluster} repeats the GlobalSecondary of another spec"
        );
        Ok(())
    }

    fn control(&self, before: &Value, drpc: &Value) -> Result<(), Broken> {
        if before["status"] == drpc["status"] || is_deleting(drpc) {
            return Ok(());
        }
        let (name, primary) = (name_of(drpc), &drpc["status"]["primary"]);
        let home = text(&primary["cluster"]);
        let has_been = |cluster: &str, state: &str| {
            let epoch = primary["epoch"].as_i64().unwrap_or(0);
            self.reported
                .contains(&(cluster.into(), name.into(), epoch, state.into()))
        };
        let (action, target) = requested(drpc);
        // A relocation that was withdrawn leaves the application on its source, whichever cluster the spec still names. If
        // it had not begun, the record still has the failover that brought it there.
        let withdrawn =
            action.is_empty() && matches!(text(&primary["action"]), "Relocate" | "Failover");
        let action = if action.is_empty() {
            "Relocate"
        } else {
            action
        };
        invariant!(
            !holds(drpc, "Available") || home == target || withdrawn,
            "evaluated",
            "DRPC {name} reports Available of a spec that names {target}, and is primary on {home}"
        );
        // While it is paused, PeerReady says whether a failover is allowed.
        let peer_ready = holds(drpc, "PeerReady") && message(drpc, "PeerReady") == "Ready";
        invariant!(
            !peer_ready || has_been(peer_of(home), "Secondary"),
            "evaluated",
            "DRPC {name} reports PeerReady, and {} has not been Secondary since {home} was promoted",
            peer_of(home)
        );
        invariant!(
            !holds(drpc, "GlobalAction")
                || message(drpc, "GlobalAction").ends_with(&format!(" {action}")),
            "evaluated",
            "DRPC {name} repeats the GlobalAction of another spec"
        );
        let was = &before["status"]["primary"];
        let leaves = was["stage"] == "Placed"
            && primary["stage"] == "Vacating"
            && was["epoch"] == primary["epoch"];
        invariant!(
            !leaves || has_been(peer_of(home), "Secondary"),
            "peer-clean",
            "DRPC {name} began a relocation before {} was Secondary",
            peer_of(home)
        );
        Ok(())
    }

    fn released(&self, drpc: &Value) -> Result<(), Broken> {
        for site in SITES {
            invariant!(
                self.model
                    .get(site, VRG, &key(drpc))
                    .is_none_or(is_deleting),
                "unknown",
                "DRPC {} was deleted, but its VRG remains on {site}",
                name_of(drpc)
            );
        }
        Ok(())
    }
}

/// No class changes in any run, so a policy that forgets one has taken silence for absence.
fn policy(before: &Value, policy: &Value) -> Result<(), Broken> {
    let classes = |policy: &Value| items(&policy["status"]["async"]["peerClasses"]).len();
    invariant!(
        classes(policy) >= classes(before) && policy["status"]["drType"] != "Metro",
        "unknown",
        "DRPolicy {} has lost peer classes",
        name_of(policy)
    );
    Ok(())
}

/// The state of an object, if it is one at which a fault can strike.
fn step(cluster: &str, object: &Value) -> Option<String> {
    let (name, status) = (name_of(object), &object["status"]);
    match text(&object["kind"]) {
        DRPC => Some(format!("{name} {}", status["progression"].as_str()?)),
        VRG | VGR if is_deleting(object) => Some(format!("{name} on {cluster} is being deleted")),
        VRG | VGR => {
            let arrived = text(&status["state"]).eq_ignore_ascii_case(role(object));
            let verb = if arrived { "is" } else { "shall be" };
            Some(format!("{name} on {cluster} {verb} {}", role(object)))
        }
        "PlacementDecision" => {
            let named = status["decisions"].as_array()?.iter();
            let named = Vec::from_iter(named.map(|one| text(&one["clusterName"])));
            Some(format!("{} is placed on {named:?}", namespace_of(object)))
        }
        _ => None,
    }
}

fn role(object: &Value) -> &str {
    text(&object["spec"]["replicationState"])
}

/// The action of a DRPC, and the cluster that it names.
pub(super) fn requested(drpc: &Value) -> (&str, &str) {
    let spec = &drpc["spec"];
    match text(&spec["action"]) {
        action @ "Failover" => (action, text(&spec["failoverCluster"])),
        action => (action, text(&spec["preferredCluster"])),
    }
}

fn is_current(object: &Value, said: &Value) -> bool {
    said["observedGeneration"] == object["metadata"]["generation"]
}

/// Whether a condition is true of the present spec.
pub(super) fn holds(object: &Value, kind: &str) -> bool {
    let said = condition(object, kind);
    said["status"] == "True" && is_current(object, said)
}

pub(super) fn message<'a>(object: &'a Value, kind: &str) -> &'a str {
    text(&condition(object, kind)["message"])
}
