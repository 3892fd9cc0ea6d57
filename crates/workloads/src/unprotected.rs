//! Which VMs and namespaces of a workload cluster no engine protects.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::kubevirt::Vm;
use farshore_common::object::{self, annotation, label};
use farshore_common::text::fits;
use farshore_ramen_api::{DRPlacementControl, DRTest};
use farshore_site_recovery_api::meta::{WORKLOAD_NAMESPACE, annotations, labels};
use farshore_site_recovery_api::restore_request::RESTORED_BY;
use farshore_site_recovery_api::{ProtectionRequest, ProtectionZone};
use farshore_site_recovery_core::protection::STATE_LABEL;
use farshore_testudo_api::{DisasterDrill, DisasterInstance};
use serde_json::Value;

use crate::board::{HubObjects, is_replica};

/// The namespaces of the platform.
const SYSTEM: [&str; 2] = ["kube-*", "openshift-*"];
/// Those of Farshore and of the peers that it drives. Their PVCs are no application's.
const OWN: [&str; 9] = [
    WORKLOAD_NAMESPACE,
    farshore_site_recovery_core::points::record::NAMESPACE,
    farshore_ramen_api::meta::NAMESPACE,
    farshore_testudo_api::meta::NAMESPACE,
    farshore_plan_api::NAMESPACE,
    farshore_plan_api::SITE_NAMESPACE,
    "site-recovery-system",
    "open-cluster-management*",
    "velero",
];

/// Whether a namespace is the platform's or Farshore's own.
pub(crate) fn is_reserved(namespace: &str) -> bool {
    let mut patterns = SYSTEM.iter().chain(&OWN);
    namespace == "default" || patterns.any(|pattern| fits(pattern, namespace))
}

/// What a cluster holds that could be protected.
#[derive(Default)]
pub struct Contents {
    pub vms: Vec<Value>,
    pub pvcs: Vec<Value>,
}

/// Whether a VM is a workload: it is neither a test VM nor a standby that was kept. A restored copy is one, although no
/// selector takes it.
pub fn is_workload(vm: &Value) -> bool {
    let is_restored_copy = !label(&vm["spec"]["template"], RESTORED_BY).is_empty()
        && label(vm, labels::TEST_FAILOVER).is_empty()
        && annotation(vm, annotations::CREATED_BY).is_empty();
    is_restored_copy || !is_replica(vm)
}

/// What the hub's objects protect.
pub struct Protected {
    /// By `namespace/name`, the namespaces of the zones that protect a VM of that name.
    vms: BTreeMap<String, BTreeSet<String>>,
    /// The same by cluster, for the zones that it is in.
    zones: BTreeMap<String, BTreeSet<String>>,
    /// The namespaces whose VMs need nothing more. Ramen replicates a VM's disks like any others, and a test's are copies.
    with_vms: BTreeSet<String>,
    /// Testudo cannot copy a VM's disks.
    without_vms: BTreeSet<String>,
    /// The PVCs behind the disks of protected VMs, whose specs no longer name them.
    backing: BTreeSet<String>,
}

impl Protected {
    pub fn of(objects: &HubObjects) -> Self {
        let mut vms = BTreeMap::<_, BTreeSet<_>>::new();
        let mut backing = BTreeSet::new();
        for request in objects.all::<ProtectionRequest>() {
            let disks = request.status.iter().flat_map(|status| &status.volumes);
            backing.extend(disks.map(|disk| format!("{}/{}", request.spec.vm_namespace, disk.pvc)));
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
        let tests = objects.all::<DRTest>().flat_map(|test| &test.status);
        let copies = copies.chain(tests.flat_map(|it| it.namespaces.values().cloned()));
        let instances = objects.all::<DisasterInstance>();
        Self {
            vms,
            zones,
            backing,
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

    /// The unprotected ones among the VMs of a cluster.
    pub fn lacking_vms<'a>(&self, cluster: &str, vms: &'a [Value]) -> Vec<&'a Value> {
        Vec::from_iter(vms.iter().filter(|vm| self.lacks_vm(cluster, vm)))
    }

    fn lacks_vm(&self, cluster: &str, vm: &Value) -> bool {
        // A cluster that is in no zone may be a zone's cluster, under the name that another engine has for it.
        let reaches = |protecting: &BTreeSet<String>| {
            (self.zones.get(cluster)).is_none_or(|own| !own.is_disjoint(protecting))
        };
        is_workload(vm)
            && self.is_open(object::namespace(vm))
            && !self.vms.get(&object::path(vm)).is_some_and(reaches)
    }

    /// The unprotected namespaces of a cluster that have a PVC which is no VM's.
    pub fn lacking_namespaces(&self, contents: &Contents) -> BTreeSet<String> {
        let mut disks = BTreeSet::new();
        for vm in &contents.vms {
            for claim in Vm(vm).volumes().filter_map(|it| it.claim()) {
                disks.insert(format!("{}/{claim}", object::namespace(vm)));
            }
        }
        let is_of_vm = |pvc: &Value| {
            let marks = [
                labels::PROTECTION_REQUEST,
                labels::TEST_FAILOVER,
                STATE_LABEL,
            ];
            let path = object::path(pvc);
            marks.iter().any(|key| !label(pvc, key).is_empty())
                || !annotation(pvc, annotations::CREATED_FOR).is_empty()
                || disks.contains(&path)
                || self.backing.contains(&path)
        };
        let others = contents.pvcs.iter().filter(|pvc| !is_of_vm(pvc));
        let open = others
            .map(object::namespace)
            .filter(|it| self.lacks_namespace(it));
        open.map(String::from).collect()
    }

    fn lacks_namespace(&self, namespace: &str) -> bool {
        self.is_open(namespace)
            && !self.without_vms.contains(namespace)
            && !OWN.iter().any(|it| fits(it, namespace))
    }

    fn is_open(&self, namespace: &str) -> bool {
        let is_system = SYSTEM.iter().any(|it| fits(it, namespace));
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
