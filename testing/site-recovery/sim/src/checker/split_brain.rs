//! Checks split brains: what may cause one, what is reported, and whose data is kept.

use farshore_common::words;
use farshore_simulation::model::{key, number, text};
use farshore_site_recovery_api::meta::annotations;
use serde_json::Value;

use super::Inner;

/// The words of a split brain, if there is one.
fn split(request: &Value) -> Option<&str> {
    let mut all = request["status"]["conditions"].as_array()?.iter();
    let split = all.find(|c| c["type"] == "SplitBrain" && c["status"] == "True")?;
    split["message"].as_str()
}

impl Inner {
    /// Only who leaves a site without its word makes a split brain: that may hold a write that nobody was told of, too.
    pub(super) fn split_brain_needs_a_forced_failover(&mut self, before: &Value, after: &Value) {
        let group = text(after, "/spec/vmNamespace");
        if split(after).is_some() && split(before).is_none() && !self.moved_alone.contains(group) {
            let what = format!(
                "{} has a split brain without an unplanned failover",
                key(after)
            );
            self.broken("no-split-brain", &what);
        }
    }

    /// What one side has written is given up only when a user has chosen the other.
    pub(super) fn nothing_is_given_up_alone(&mut self, cluster: &str, resource: &Value) {
        let choice = &resource["metadata"]["annotations"][annotations::RESOLVE_SPLIT_BRAIN];
        let vm = vm_of(resource);
        if choice.is_string() && !self.chosen.contains(&vm) {
            let what = format!(
                "{} on {cluster} is set to discard data without a user's choice",
                key(resource)
            );
            self.broken("a-person-gives-up", &what);
        }
    }

    /// Notes how much a side says that it has and the other lacks.
    pub(super) fn differs(&mut self, cluster: &str, resource: &Value) {
        let bytes = number(resource, "/status/outOfSyncBytes");
        self.differed
            .insert((cluster.into(), vm_of(resource), words::bytes(bytes)));
    }

    /// Who chooses a side is told what each has written.
    pub(super) fn both_sides_are_reported(&mut self, request: &Value) {
        let Some(told) = split(request) else { return };
        let vm = format!(
            "{}/{}",
            text(request, "/spec/vmNamespace"),
            text(request, "/spec/vmName")
        );
        let is_told = |cluster: &str| {
            let mut said = self
                .differed
                .iter()
                .filter(|(c, v, _)| c == cluster && *v == vm);
            told.contains(&format!("cluster {cluster} an unknown amount"))
                || said.any(|(_, _, bytes)| told.contains(&format!("cluster {cluster} {bytes}")))
        };
        if let Some(cluster) = ["east", "west"].into_iter().find(|c| !is_told(c)) {
            let what = format!(
                "the SplitBrain condition omits what {vm} wrote on {cluster} while disconnected: {told}"
            );
            self.broken("both-histories", &what);
        }
    }

    /// The side that a user has chosen is not written over.
    pub(super) fn the_chosen_side_is_kept(&mut self, cluster: &str, resource: &Value) {
        let choice = &resource["metadata"]["annotations"][annotations::RESOLVE_SPLIT_BRAIN];
        let volumes = resource["status"]["volumes"].as_array();
        let mut volumes = volumes.into_iter().flatten();
        if choice == cluster && volumes.any(|v| v["replicationState"] == "SyncTarget") {
            let what = format!(
                "{} on {cluster} was chosen, but is overwritten by the other side",
                key(resource)
            );
            self.broken("the-chosen-side-is-kept", &what);
        }
    }
}

/// The VM of a DRBDResource.
fn vm_of(resource: &Value) -> String {
    let namespace = text(resource, "/metadata/namespace");
    format!("{namespace}/{}", text(resource, "/spec/vmRef/name"))
}
