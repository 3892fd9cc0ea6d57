//! The objects of a zone, as last committed.

use farshore_simulation::model::{Model, text};
use serde_json::Value;

/// Kinds that are kept.
const KINDS: [&str; 15] = [
    "ProtectionGroup",
    "ProtectionRequest",
    "ReplicationGroupStatus",
    "DRBDResource",
    "FailoverRequest",
    "RestoreRequest",
    "Lease",
    "PersistentVolumeClaim",
    "TestFailover",
    "Namespace",
    "VolumeSnapshot",
    "VirtualMachine",
    "VirtualMachineInstance",
    "PersistentVolume",
    "Secret",
];

/// Whether an object has a condition with this status.
pub(super) fn has_condition(object: &Value, kind: &str, status: &str) -> bool {
    farshore_lab::objects::condition(object, kind)["status"] == status
}

/// The VM of a ProtectionRequest, as `namespace/name`.
pub(super) fn vm_of(request: &Value) -> String {
    format!(
        "{}/{}",
        text(request, "/spec/vmNamespace"),
        text(request, "/spec/vmName")
    )
}

#[derive(Default)]
pub(super) struct ZoneModel(Model);

impl std::ops::Deref for ZoneModel {
    type Target = Model;

    fn deref(&self) -> &Model {
        &self.0
    }
}

impl ZoneModel {
    /// Takes a change in.
    pub fn take(&mut self, cluster: &str, object: &Value, deleted: bool) {
        if KINDS.contains(&text(object, "/kind")) {
            self.0.keep(cluster, object, deleted);
        }
    }

    /// The DRBDResource of a VM on a cluster.
    pub fn resource(&self, cluster: &str, namespace: &str, vm: &str) -> Option<&Value> {
        self.all(cluster, "DRBDResource").find(|r| {
            text(r, "/metadata/namespace") == namespace && text(r, "/spec/vmRef/name") == vm
        })
    }

    /// The FailoverRequest that holds a group's lock.
    pub fn holder(&self, namespace: &str, group: &str) -> Option<&Value> {
        let lease = format!(
            "{namespace}/{}",
            farshore_site_recovery_api::names::failover_lock(group)
        );
        let holder = text(self.get("hub", "Lease", &lease)?, "/spec/holderIdentity");
        self.failover(holder)
    }

    /// A FailoverRequest by its UID.
    pub fn failover(&self, uid: &str) -> Option<&Value> {
        let mut all = self.all("hub", "FailoverRequest");
        all.find(|f| !uid.is_empty() && text(f, "/metadata/uid") == uid)
    }
}
