//! Which VMs and namespaces of a workload cluster no engine protects.

use std::collections::{BTreeMap, BTreeSet};

use farshore_api::ramen::DRPlacementControl;
use farshore_api::testudo::{DisasterDrill, DisasterInstance};
use farshore_api::{ProtectionRequest, ProtectionZone};
use farshore_common::object;
use serde_json::Value;

use crate::board::{HubObjects, is_replica};

/// What the hub's objects protect.
pub struct Protected {
    /// By `namespace/name`, the namespaces of the zones that protect a VM of that name.
    vms: BTreeMap<String, BTreeSet<String>>,
    /// The same by cluster, for the zones that it is in.
    zones: BTreeMap<String, BTreeSet<String>>,
    /// The namespaces whose VMs need nothing more. Ramen replicates a VM's disks like any others, and a drill's are copies.
    with_vms: BTreeSet<String>,
    /// Testudo cannot copy a VM's disks.
    without_vms: BTreeSet<String>,
}

impl Protected {
    pub fn of(objects: &HubObjects) -> Self {
        let mut vms = BTreeMap::<_, BTreeSet<_>>::new();
        for request in objects.all::<ProtectionRequest>() {
            let zones = vms.entry(request.vm().to_string()).or_default();
            zones.extend(request.metadata.namespace.clone());
        }
        let mut zones = BTreeMap::<_, BTreeSet<_>>::new();
        for zone in objects.all::<ProtectionZone>() {
            for cluster in &zone.spec.clusters {
                let own = zones.entry(cluster.name.clone()).or_default();
                own.extend(zone.metadata.namespace.clone());
            }
        }
        let drills = objects.all::<DisasterDrill>();
        let copies = drills.flat_map(|drill| drill.spec.namespace_mapping.values().cloned());
        let instances = objects.all::<DisasterInstance>();
        Self {
            vms,
            zones,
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

    pub fn lacks_vm(&self, cluster: &str, vm: &Value) -> bool {
        // A cluster that is in no zone may be a zone's cluster, under the name that another engine has for it.
        let reaches = |protecting: &BTreeSet<String>| {
            (self.zones.get(cluster)).is_none_or(|own| !own.is_disjoint(protecting))
        };
        !is_replica(vm)
            && self.is_open(object::namespace(vm))
            && !self.vms.get(&object::path(vm)).is_some_and(reaches)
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
