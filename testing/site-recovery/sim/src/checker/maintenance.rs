//! What a user allows by moving a replica or draining a node.

use farshore_lab::objects::{annotation, is_deleting};
use farshore_lab::topology::{SITES, peer_of};
use farshore_simulation::model::{key, text};
use farshore_site_recovery_api::meta::annotations::{REPLACE_NODE, RUN_STRATEGY};
use farshore_site_recovery_api::names::frontend_pvc;
use serde_json::Value;

use super::Inner;

impl Inner {
    /// Notes the annotation `replace-node`. The simulation's users leave out the role only for a lost node.
    pub(super) fn note_move(&mut self, request: &Value) {
        let value = annotation(request, REPLACE_NODE);
        if let Some((role, node)) = value.split_once('/') {
            let site = SITES.into_iter().find(|site| node.starts_with(*site));
            self.moves
                .extend(site.map(|site| (site, key(request), role == "standby")));
        } else if !value.is_empty() {
            let standby = peer_of(text(request, "/spec/sourceCluster"));
            let namespace = text(request, "/spec/vmNamespace");
            self.given_up.insert((standby.into(), namespace.into()));
        }
    }

    /// Any move recreates the frontends. Only a standby may lose its data, and only while it is the standby.
    pub(super) fn is_recreated_by_move(&self, cluster: &str, object: &Value) -> bool {
        let kind = text(object, "/kind");
        let is_claim = kind == "PersistentVolumeClaim";
        let is_frontend = is_claim && key(object).ends_with(&frontend_pvc(""));
        let is_replica = is_claim || ["DRBDResource", "DRBDVolume"].contains(&kind);
        self.moves.iter().any(|(site, request, of_standby)| {
            let request = self.model.get("hub", "ProtectionRequest", request);
            request.is_some_and(|request| {
                let is_standby = *of_standby && request["spec"]["sourceCluster"] != cluster;
                *site == cluster
                    && request["spec"]["vmNamespace"] == object["metadata"]["namespace"]
                    && (is_frontend || (is_replica && is_standby))
            })
        })
    }

    /// A Manual VM stays off if its eviction was not recorded: afterwards that looks like the guest's own shutdown.
    pub(super) fn note_eviction(&mut self, cluster: &str, instance: &Value) {
        let vm = key(instance);
        let machine = self.model.get(cluster, "VirtualMachine", &vm);
        let stays_off = machine.is_some_and(|it| {
            it["spec"]["runStrategy"] == "Manual" && annotation(it, RUN_STRATEGY).is_empty()
        });
        let phase = text(instance, "/status/phase");
        if phase == "Running" {
            self.evicted.remove(&vm);
        } else if phase == "Succeeded" && stays_off && !is_deleting(instance) {
            self.evicted.insert(vm);
        }
    }
}
