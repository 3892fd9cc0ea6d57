//! Which VMs and namespaces of a workload cluster no engine protects.

use std::collections::BTreeSet;

use farshore_api::ProtectionRequest;
use farshore_api::ramen::DRPlacementControl;
use farshore_api::testudo::{DisasterDrill, DisasterInstance};
use farshore_common::object;
use serde_json::Value;

use crate::board::{HubObjects, is_replica};

/// What the hub's objects protect.
pub struct Protected {
    /// As `namespace/name`.
    vms: BTreeSet<String>,
    /// The namespaces whose VMs need nothing more. Ramen replicates a VM's disks like any others, and a drill's are copies.
    with_vms: BTreeSet<String>,
    /// Testudo cannot copy a VM's disks.
    without_vms: BTreeSet<String>,
}

impl Protected {
    pub fn of(objects: &HubObjects) -> Self {
        let requests = objects.all::<ProtectionRequest>();
        let drills = objects.all::<DisasterDrill>();
        let copies = drills.flat_map(|drill| drill.spec.namespace_mapping.values().cloned());
        let instances = objects.all::<DisasterInstance>();
        Self {
            vms: requests.map(|it| it.vm().to_string()).collect(),
            with_vms: objects
                .all()
                .flat_map(namespaces_of)
                .chain(copies)
                .collect(),
            without_vms: instances
                .flat_map(|it| it.spec.namespaces.clone())
                .collect(),
        }
    }

    pub fn lacks_vm(&self, vm: &Value) -> bool {
        !is_replica(vm)
            && self.is_open(object::namespace(vm))
            && !self.vms.contains(&object::path(vm))
    }

    /// Whether the data of a namespace, apart from its VMs, is unprotected.
    pub fn lacks_namespace(&self, namespace: &str) -> bool {
        self.is_open(namespace) && !self.without_vms.contains(namespace)
    }

    fn is_open(&self, namespace: &str) -> bool {
        let is_system = namespace.starts_with("kube-") || namespace.starts_with("openshift-");
        !is_system && !self.with_vms.contains(namespace)
    }
}

/// The namespaces on the sites that an application of Ramen protects.
pub fn namespaces_of(drpc: &DRPlacementControl) -> Vec<String> {
    let vrg = drpc.status.iter().flat_map(|s| &s.resource_conditions);
    match drpc.spec.protected_namespaces.as_slice() {
        [] => vrg.map(|vrg| vrg.resource_meta.namespace.clone()).collect(),
        listed => listed.to_vec(),
    }
}
