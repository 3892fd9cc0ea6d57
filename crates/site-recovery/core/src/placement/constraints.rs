//! What a VM and its volumes require of a node, read from their objects.

use std::collections::BTreeMap;

use farshore_common::quantity::millis;
use farshore_site_recovery_api::DRBDResource;
pub use farshore_site_recovery_api::drbd_resource::node_constraints::Constraints;
use farshore_site_recovery_api::meta::annotations;
use k8s_openapi::api::core::v1::{
    NodeSelectorRequirement, NodeSelectorTerm, PersistentVolume, PersistentVolumeClaim,
};
use k8s_openapi::api::storage::v1::StorageClass;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::capabilities;

pub use crate::binding::{HOSTNAME, SELECTED_NODE};

/// The constraints of a VirtualMachine.
pub fn of_vm(vm: &Value) -> Constraints {
    let spec = &vm["spec"]["template"]["spec"];
    let mut node_selector: BTreeMap<String, String> = parse(&spec["nodeSelector"]);
    if let Some(architecture) = spec["architecture"].as_str().filter(|a| !a.is_empty()) {
        node_selector.insert("kubernetes.io/arch".into(), architecture.to_lowercase());
    }
    Constraints {
        node_selector,
        capabilities: capabilities::of(spec),
        node_affinity: parse(&spec["affinity"]["nodeAffinity"]),
        anti_affinity: parse(
            &spec["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"],
        ),
        labels: parse(&vm["spec"]["template"]["metadata"]["labels"]),
        tolerations: parse(&spec["tolerations"]),
        requests: requests(&spec["domain"]),
    }
}

/// The constraints of the standby of a VirtualMachine. A selector for a host name names a node of the VM's own cluster.
pub fn of_standby(vm: &Value) -> Constraints {
    let mut constraints = of_vm(vm);
    constraints.node_selector.remove(HOSTNAME);
    constraints
}

/// The requests alone of a VirtualMachineInstance.
pub fn of_instance(instance: &Value) -> Constraints {
    Constraints {
        requests: requests(&instance["spec"]["domain"]),
        ..Constraints::default()
    }
}

/// What these VMs together request of a resource, in thousandths.
pub(super) fn total<'a>(vms: impl Iterator<Item = &'a Constraints>, resource: &str) -> i128 {
    let requests = vms.filter_map(|vm| millis(vm.requests.get(resource)?));
    requests.fold(0, i128::saturating_add)
}

/// A field that KubeVirt's schema has validated, or that is absent.
fn parse<T: DeserializeOwned + Default>(value: &Value) -> T {
    T::deserialize(value).unwrap_or_default()
}

/// A lower bound: KubeVirt adds an overhead, and an instance type is not resolved.
fn requests(domain: &Value) -> BTreeMap<String, String> {
    let quantity = |value: &Value| match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    };
    let mut all = BTreeMap::new();
    // A limit stands for the request where there is none.
    for kind in ["limits", "requests"] {
        let listed = domain["resources"][kind].as_object().into_iter().flatten();
        all.extend(listed.filter_map(|(name, value)| Some((name.clone(), quantity(value)?))));
    }
    if let Some(guest) = quantity(&domain["memory"]["guest"])
        && domain["resources"]["requests"]["memory"].is_null()
    {
        all.insert("memory".into(), guest);
    }
    if let Some(size) = domain["memory"]["hugepages"]["pageSize"].as_str()
        && let Some(memory) = all.remove("memory")
    {
        all.insert(format!("hugepages-{size}"), memory);
    }
    let cpu = &domain["cpu"];
    if cpu["dedicatedCpuPlacement"] == true {
        let counts = ["sockets", "cores", "threads"].map(|n| cpu[n].as_u64().unwrap_or(1).max(1));
        let count = counts.into_iter().fold(1, u64::saturating_mul);
        all.entry("cpu".into()).or_insert(count.to_string());
    }
    let mut devices: BTreeMap<&str, usize> = BTreeMap::new();
    for kind in ["gpus", "hostDevices"] {
        let listed = domain["devices"][kind].as_array().into_iter().flatten();
        for name in listed.filter_map(|device| device["deviceName"].as_str()) {
            *devices.entry(name).or_default() += 1;
        }
    }
    all.extend(devices.iter().map(|(k, n)| (k.to_string(), n.to_string())));
    all
}

/// The nodes from which a volume can be used, or on which one can be provisioned.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Topology {
    /// Kind and name of the object that imposes it.
    pub of: String,
    /// A node must match one of them.
    pub terms: Vec<NodeSelectorTerm>,
}

impl Topology {
    /// That of a claim: the node affinity of its volume, or the node for which that is being provisioned.
    pub fn of_claim(
        claim: &PersistentVolumeClaim,
        volume: Option<&PersistentVolume>,
    ) -> Option<Self> {
        let terms = match volume {
            Some(volume) => {
                let affinity = volume.spec.as_ref()?.node_affinity.as_ref()?;
                affinity.required.as_ref()?.node_selector_terms.clone()
            }
            None => {
                let node = claim.metadata.annotations.as_ref()?.get(SELECTED_NODE)?;
                vec![NodeSelectorTerm {
                    match_fields: Some(vec![one_of("metadata.name", vec![node.clone()])]),
                    match_expressions: None,
                }]
            }
        };
        let of = format!("PVC {}", claim.metadata.name.as_deref()?);
        Some(Self { of, terms })
    }

    /// The `allowedTopologies` of a class.
    pub fn of_class(class: &StorageClass) -> Option<Self> {
        let allowed = class
            .allowed_topologies
            .as_ref()
            .filter(|a| !a.is_empty())?;
        let terms = allowed.iter().map(|term| {
            let labels = term.match_label_expressions.iter().flatten();
            NodeSelectorTerm {
                match_expressions: Some(labels.map(|l| one_of(&l.key, l.values.clone())).collect()),
                match_fields: None,
            }
        });
        Some(Self {
            of: format!("StorageClass {}", class.metadata.name.as_deref()?),
            terms: terms.collect(),
        })
    }
}

fn one_of(key: &str, values: Vec<String>) -> NodeSelectorRequirement {
    NodeSelectorRequirement {
        key: key.into(),
        operator: "In".into(),
        values: Some(values),
    }
}

/// The value of the label `kubernetes.io/hostname` of the node that a resource is bound to.
pub fn hostname(resource: &DRBDResource) -> Option<&str> {
    let node = resource.spec.node_name.as_deref()?;
    let all = resource.metadata.annotations.as_ref();
    let label = all.and_then(|a| a.get(annotations::NODE_HOSTNAME));
    Some(label.map_or(node, String::as_str))
}
