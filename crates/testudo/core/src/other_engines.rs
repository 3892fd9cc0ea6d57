//! What Site Recovery or Ramen protects in an instance's namespaces. Testudo neither copies nor stops it.

use std::collections::BTreeSet;
use std::sync::Arc;

use farshore_common::external_dns::{CONTROLLER, SITE_RECOVERY_STANDBY};
use farshore_common::inventory::{Class, Id, Inventory, Item, Resource};
use farshore_common::object::{Object, annotation, find, is_owned_by, name, namespace, text};
use farshore_common::projection::{Claim, Pod};
use farshore_common::storage::mark::Engine;
use serde_json::Value;

use crate::served::{Served, Table};

/// The resource of KubeVirt's VMs.
pub(crate) const VMS: &str = "virtualmachines.kubevirt.io";
/// That of Services.
pub const SERVICES: &str = "services";

/// The other engine that protects an object.
pub fn protector(object: &dyn Object) -> Option<Engine> {
    Engine::Testudo.other_than(object)
}

/// Whether a pod is another engine's own, or that of a VM on one of its PVCs. Any other pod is part of the instance.
pub fn is_their_pod(pod: &Pod, claims: &[Claim]) -> bool {
    let mut mounted =
        (pod.claims()).filter_map(|(_, it)| find(claims, namespace(pod), &it.claim_name));
    protector(pod).is_some()
        || (is_owned_by(pod, "VirtualMachineInstance")
            && mounted.any(|claim| protector(claim).is_some()))
}

/// The kind of KubeVirt's VMs, if the credential may list them.
pub fn vm_kind(served: &Served) -> Option<&Resource> {
    served.readable("kubevirt.io/v1", "VirtualMachine")
}

/// The kind of a namespaced object of a resource, such as `services`.
pub(crate) fn kind_of(resource: &str, object: &Value) -> Resource {
    Resource {
        api_version: text(&object["apiVersion"]).into(),
        kind: text(&object["kind"]).into(),
        plural: resource.split('.').next().unwrap_or_default().into(),
        is_namespaced: true,
    }
}

/// The Services of Site Recovery's VMs, and the routes to them. Their host names follow the VM, not the instance.
#[derive(Clone, Debug, Default)]
pub struct VmRoutes {
    services: BTreeSet<Id>,
}

impl VmRoutes {
    /// Finds them among these Services.
    pub fn new<'a>(vms: impl IntoIterator<Item = &'a Value>, services: &[Value]) -> Self {
        let mut found = BTreeSet::new();
        for vm in vms {
            if protector(vm) != Some(Engine::SiteRecovery) {
                continue;
            }
            for service in services {
                if namespace(service) == namespace(vm)
                    && Inventory::selects(service, "VirtualMachine", vm)
                {
                    found.insert(service_id(service));
                }
            }
        }
        Self { services: found }
    }

    /// Whether an object is one of them.
    pub fn has(&self, table: &Table, resource: &str, object: &Value) -> bool {
        if annotation(object, CONTROLLER) == SITE_RECOVERY_STANDBY {
            return true;
        }
        if resource == SERVICES {
            return self.services.contains(&service_id(object));
        }
        !self.services.is_empty()
            && (backends(table, resource, object).iter()).any(|it| self.services.contains(it))
    }

    /// Whether it is a route that leads to a VM, and to another Service too.
    pub(crate) fn is_shared(&self, table: &Table, resource: &str, object: &Value) -> bool {
        let all = backends(table, resource, object);
        let of_vms = all.iter().filter(|it| self.services.contains(*it)).count();
        of_vms > 0 && of_vms < all.len()
    }
}

fn service_id(service: &Value) -> Id {
    Id::new("Service", namespace(service), name(service))
}

/// The Services to which a route leads.
fn backends(table: &Table, resource: &str, object: &Value) -> Vec<Id> {
    let rule = table.get(resource);
    if rule.class != Class::Route {
        return Vec::new();
    }
    let item = Item::read(&Arc::new(kind_of(resource, object)), rule, object);
    let mut links = item.map(|it| it.links).unwrap_or_default();
    links.retain(|it| it.kind == "Service");
    links
}
