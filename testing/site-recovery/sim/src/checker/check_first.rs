//! Invariant 10: production is never stopped for something that could have been checked first.

use farshore_lab::objects::{is_deleting, items};
use farshore_lab::topology::peer_of;
use farshore_simulation::model::{key, text};
use farshore_site_recovery_api::conditions::resource::{PREPARED, UP};
use farshore_site_recovery_api::meta::annotations;
use farshore_site_recovery_api::names::frontend_pvc;
use serde_json::Value;

use super::Inner;
use super::model::has_condition;

const RULE: &str = "check-first";

impl Inner {
    /// Notes how far a DRBDResource has come. The manager acts on what it saw, which may have passed since.
    pub(super) fn note_preparation(&mut self, resource: &Value) {
        for step in [PREPARED, UP] {
            if has_condition(resource, step, "True") {
                self.prepared
                    .insert((text(resource, "/metadata/uid").into(), step));
            }
        }
    }

    /// Protection halts a VM on its own disks only when the source is prepared, the standby's disks are up, and the
    /// standby VM exists.
    pub(super) fn halts_when_prepared(&mut self, cluster: &str, before: &Value, after: &Value) {
        let halted = |vm: &Value| text(vm, "/spec/runStrategy") == "Halted";
        let by_us = after["metadata"]["annotations"][annotations::RUN_STRATEGY].is_string();
        let Some((_, vm)) = self.vms.get(&key(after)) else {
            return;
        };
        let switched = items(&before["spec"]["template"]["spec"]["volumes"]).any(|volume| {
            let claim = text(volume, "/persistentVolumeClaim/claimName");
            vm.disks.iter().any(|(own, _)| frontend_pvc(own) == claim)
        });
        if !halted(after) || halted(before) || !by_us || switched || self.unprotecting {
            return;
        }
        let peer = peer_of(cluster);
        let reached = |cluster, step| {
            let resource = self.model.resource(cluster, &vm.namespace, &vm.name);
            resource.is_some_and(|r| {
                self.prepared
                    .contains(&(text(r, "/metadata/uid").into(), step))
            })
        };
        let missing = if !reached(cluster, PREPARED) {
            format!("its DRBDResource on {cluster} was Prepared")
        } else if !reached(peer, UP) {
            format!("its DRBDResource on {peer} was Up")
        } else if self.model.get(peer, "VirtualMachine", &vm.key()).is_none() {
            format!("its standby exists on {peer}")
        } else {
            return;
        };
        self.broken(
            RULE,
            &format!("VM {} is halted before {missing}", key(after)),
        );
    }

    /// No instance is stopped while there is no reason that could not be known beforehand.
    pub(super) fn keeps_running(&mut self, instance: &Value, deleted: bool) {
        if let Some(during) = &self.must_run
            && (deleted || is_deleting(instance))
            && self.vms.contains_key(&key(instance))
        {
            let what = format!("VM {} is stopped during {during}", key(instance));
            self.broken(RULE, &what);
        }
    }
}
