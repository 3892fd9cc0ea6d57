//! The promises about DRPCs and placements.

use farshore_lab::objects::{annotation, is_deleting, items, label, name_of, namespace_of, text};
use serde_json::Value;

use super::{Commit, State, is_freshly_true};
use crate::simulators::gitops::PLACEMENT;
use crate::{GLOBAL_VGR, NAMESPACE, SITES, VGR, VRG, peer_of};

/// What is known of a DRPC.
#[derive(Default)]
pub(super) struct Control {
    pub placement: String,
    /// Those of its PVCs.
    pub namespaces: Vec<String>,
    pub deleting: bool,
    /// The last action that it had, if it ever had one.
    pub last_action: Option<String>,
    /// The one that it had when it last decided to place the application, which may start after it was edited.
    pub placed_by: Option<String>,
    pub action: String,
    pub target: String,
    /// Its global group, or `""`.
    group: String,
    /// The last cluster on which the application was placed.
    home: String,
    /// Since it has this action and target: all of its group had them too at some moment.
    unanimous: bool,
    /// Since then, too: it has said `GlobalAction=True`.
    announced: bool,
}

impl State {
    pub(super) fn control(&mut self, commit: &Commit<'_>) -> Vec<String> {
        let (drpc, spec) = (commit.object(), &commit.object()["spec"]);
        let key = (vrg_namespace(drpc).to_owned(), name_of(drpc).to_owned());
        let placement = (
            namespace_of(drpc).to_owned(),
            text(&spec["placementRef"]["name"]).to_owned(),
        );
        // A second DRPC of one placement is refused, and has no say in it.
        let known = self
            .placements
            .get(&placement)
            .filter(|known| known.1 == key.1)
            .cloned();
        let mut control = self
            .controls
            .remove(known.as_ref().unwrap_or(&key))
            .unwrap_or_default();
        let (action, group) = (text(&spec["action"]), label(drpc, GLOBAL_VGR));
        let target = text(
            &spec[if action == "Failover" {
                "failoverCluster"
            } else {
                "preferredCluster"
            }],
        );
        let changed_mind = control.action != action || control.target != target;
        let recount = changed_mind
            || control.group != group
            || control.deleting != is_deleting(drpc)
            || commit.after.is_null();
        // The steps of a move that was recorded with consent may land after it has been given another name.
        let begun = control.target == target && drpc["status"]["primary"]["cluster"] == target;
        if changed_mind && !begun {
            (control.unanimous, control.announced) = (false, false);
        }
        (control.action, control.target) = (action.into(), target.into());
        if !action.is_empty() {
            control.last_action = Some(action.into());
        } else if control.home.is_empty() {
            control.home = target.into();
        }
        let primary = &drpc["status"]["primary"];
        let was = &commit.before["status"]["primary"];
        let placed = primary["stage"] == "Placed"
            && (was["stage"] != "Placed" || was["epoch"] != primary["epoch"]);
        if placed || control.placed_by.is_none() {
            control.placed_by.clone_from(&control.last_action);
        }
        // A move that is carried to its end while the way back waits for the group.
        if placed && primary["cluster"] != target {
            control.placed_by = primary["action"].as_str().map(Into::into);
        }
        control.namespaces = namespaces(drpc).into_iter().map(Into::into).collect();
        control.announced |= is_freshly_true(drpc, "GlobalAction");
        (control.group, control.deleting, control.placement) =
            (group.into(), is_deleting(drpc), placement.1.clone());
        if known.is_some() {
            self.placements.remove(&placement);
        }
        if !commit.after.is_null() {
            self.placements
                .entry(placement.clone())
                .or_insert(key.clone());
            self.controls.insert(key.clone(), control);
        }
        if recount && !group.is_empty() {
            self.count_votes(group);
        }
        let completed = |drpc: &Value| {
            let status = &drpc["status"];
            let moved = if action == "Failover" {
                "FailedOver"
            } else {
                "Relocated"
            };
            status["progression"] == "Completed" && status["phase"] == moved
        };
        let current = drpc["status"]["observedGeneration"] == drpc["metadata"]["generation"];
        let source = peer_of(target);
        let lies = !action.is_empty()
            && current
            && commit.began(completed)
            && self.places(drpc).contains(&source);
        Vec::from_iter(
            lies.then(|| format!("says Completed while the application still runs on {source}")),
        )
    }

    /// The sites on which the application of a DRPC runs.
    pub(super) fn places(&self, drpc: &Value) -> Vec<&'static str> {
        let (app, all) = (
            text(&drpc["spec"]["placementRef"]["name"]),
            namespaces(drpc),
        );
        let runs = |site: &&str| {
            all.iter()
                .any(|namespace| self.array.places(namespace, app).contains(site))
        };
        SITES.into_iter().filter(runs).collect()
    }

    /// A DRPC that is being deleted has no vote.
    fn count_votes(&mut self, group: &str) {
        let mut voters = Vec::from_iter(
            self.controls
                .values_mut()
                .filter(|c| c.group == group && !c.deleting),
        );
        if voters
            .windows(2)
            .all(|pair| pair[0].action == pair[1].action && pair[0].target == pair[1].target)
        {
            voters.iter_mut().for_each(|voter| voter.unanimous = true);
        }
    }

    /// Why a DRPC may not take a step towards its target yet, if it may not. One whose target is primary already, or that
    /// goes back to where it came from, needs nobody's consent.
    pub(super) fn lacks_consent(&self, key: &(String, String)) -> Option<String> {
        let control = self.controls.get(key)?;
        let there = self
            .clusters
            .get(control.target.as_str())?
            .get(VRG, &key.0, &key.1);
        // A hub from a backup may have overwritten the spec of that VRG.
        let holds = |site: &str| {
            let vgr = self.clusters[site].get(VGR, NAMESPACE, &control.group);
            vgr["spec"]["replicationState"] == "primary"
        };
        let free = control.group.is_empty()
            || (holds(&control.target) && !holds(peer_of(&control.target)))
            || control.action.is_empty()
            || control.deleting
            || control.target == control.home
            || there["spec"]["replicationState"] == "primary";
        let lacking = match (control.unanimous, control.announced) {
            _ if free => return None,
            (true, true) => return None,
            (false, _) => "its group had agreed",
            (_, false) => "its DRPC said GlobalAction=True",
        };
        Some(format!(
            "began the {} to {} before {lacking}",
            control.action, control.target
        ))
    }

    pub(super) fn decision(&mut self, kind: &str, commit: &Commit<'_>) -> Vec<String> {
        let object = commit.after;
        let placement = if kind == "PlacementRule" {
            name_of(object)
        } else {
            label(object, PLACEMENT)
        };
        let Some(key) = self
            .placements
            .get(&(namespace_of(object).into(), placement.into()))
            .cloned()
        else {
            return Vec::new();
        };
        let Some(control) = self.controls.get(&key) else {
            return Vec::new();
        };
        let (before, after, mut broken) = (placed(commit.before), placed(commit.after), Vec::new());
        if before
            .iter()
            .any(|cluster| !after.contains(cluster) && *cluster != control.target)
        {
            broken.extend(self.lacks_consent(&key));
        }
        // A DRPC that is deleted in mid-failover leaves the application where it was retained.
        let retained = |cluster: &str| {
            items(&commit.before["status"]["decisions"]).any(|d| d["clusterName"] == cluster)
        };
        let stays = control.deleting && after.iter().all(|cluster| retained(cluster));
        let moves = control.last_action.is_some() && !stays;
        for cluster in after.iter().filter(|cluster| !before.contains(cluster)) {
            let site = self
                .clusters
                .get_key_value(cluster)
                .map_or("", |(site, _)| *site);
            if moves
                && !self
                    .primaries
                    .contains(&(site, key.0.clone(), key.1.clone()))
            {
                broken.push(format!(
                    "names {cluster}, whose VRG has not reported Primary"
                ));
            }
            self.controls.entry(key.clone()).or_default().home = (*cluster).into();
        }
        broken
    }
}

/// The namespace of a DRPC's VRGs, or of a VRG.
pub(super) fn vrg_namespace(object: &Value) -> &str {
    match annotation(
        object,
        "drplacementcontrol.ramendr.openshift.io/app-namespace",
    ) {
        "" => namespace_of(object),
        namespace => namespace,
    }
}

/// The namespaces of the PVCs of a DRPC or a VRG.
pub(super) fn namespaces(object: &Value) -> Vec<&str> {
    match Vec::from_iter(items(&object["spec"]["protectedNamespaces"]).map(text)) {
        none if none.is_empty() => vec![vrg_namespace(object)],
        named => named,
    }
}

/// The clusters that a decision names, without those that it only retains.
fn placed(decision: &Value) -> Vec<&str> {
    let decisions =
        items(&decision["status"]["decisions"]).filter(|d| d["reason"] != "RetainedForFailover");
    decisions.map(|d| text(&d["clusterName"])).collect()
}
