//! Invariant 15: no accepted edit is undone in silence, and an unchanged manifest changes nothing.
//!
//! Each edit adds a label of its own to the VM's template, so a later edit never hides the loss of an earlier one.

use std::collections::BTreeSet;

use farshore_lab::objects::annotation;
use farshore_lab::topology::SITES;
use farshore_simulation::model::key;
use serde_json::Value;

use super::Inner;
use super::model::vm_of;
use crate::schedule::EDIT_PREFIX;

const RULE: &str = "edits";
const OVERWRITTEN: &str = "siterecovery.trilio.io/overwritten";

/// The edits that a VM has.
fn edits(machine: &Value) -> BTreeSet<String> {
    let labels = machine["spec"]["template"]["metadata"]["labels"].as_object();
    let keys = labels.into_iter().flat_map(|all| all.keys());
    keys.filter(|key| key.starts_with(EDIT_PREFIX))
        .cloned()
        .collect()
}

impl Inner {
    /// The edits that the VM of a request has on one site only.
    fn unshared_edits(&self, request: &Value) -> Vec<String> {
        let [east, west] = SITES.map(|site| {
            let machine = self.model.get(site, "VirtualMachine", &vm_of(request));
            machine.map(edits).unwrap_or_default()
        });
        east.symmetric_difference(&west).cloned().collect()
    }

    /// An edit leaves a VM only in a write that records its loss.
    pub(super) fn edits_stay(&mut self, cluster: &str, before: &Value, after: &Value) {
        let (vm, had, has) = (key(after), edits(before), edits(after));
        if had == has || !self.vms.contains_key(&vm) {
            return;
        }
        let is_discarded = self.unprotecting && !self.is_users(cluster, "VirtualMachine", &vm);
        for edit in has.difference(&had) {
            self.edits.entry(edit.clone()).or_insert(!is_discarded);
        }
        let is_recorded =
            !["", annotation(before, OVERWRITTEN)].contains(&annotation(after, OVERWRITTEN));
        let mut lost = had.difference(&has);
        if let Some(edit) = lost.find(|it| !is_recorded && self.is_binding(it)) {
            let what = format!("VM {vm} on {cluster} loses the edit {edit} without a record");
            self.broken(RULE, &what);
        }
    }

    fn is_binding(&self, edit: &str) -> bool {
        self.edits.get(edit) == Some(&true)
    }

    /// At rest, an edit that was not overwritten is on both sites.
    pub(super) fn edits_are_shared(&mut self) {
        let requests = self.model.all("hub", "ProtectionRequest");
        let unshared = Vec::from_iter(requests.flat_map(|it| self.unshared_edits(it)));
        if let Some(edit) = unshared.iter().find(|it| self.is_binding(it)) {
            self.broken(RULE, &format!("the edit {edit} is on one site only"));
        }
    }

    /// Compares a VM before and after its unchanged manifest was applied.
    pub(super) fn reapplied(&mut self, cluster: &str, before: &Value, after: &Value) {
        for part in ["/spec", "/metadata/labels", "/metadata/annotations"] {
            let [was, is] = [before, after].map(|vm| vm.pointer(part).unwrap_or(&Value::Null));
            if was != is {
                let what = format!(
                    "an unchanged manifest changes {part} of VM {} on {cluster} from {was} to {is}",
                    key(after)
                );
                self.broken(RULE, &what);
            }
        }
    }
}
