//! Required pod anti-affinity between protected VMs. A standby has no pod, so the scheduler cannot keep standbys apart.

use std::sync::Arc;

use farshore_common::meta;
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::drbd::Role;
use farshore_site_recovery_api::drbd_resource::DRBDVolumeSpec;
use k8s_openapi::api::core::v1::PodAffinityTerm;
use serde::{Deserialize, Serialize};

use super::constraints::Constraints;
use super::fit::Node;
use kube::core::{Selector, SelectorExt};

/// A VM that is bound to a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Placed {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    #[serde(default)]
    pub name: String,
    /// Name of its node.
    pub node: String,
    /// Its anti-affinity, labels and requests. Caches hold one for each VM, so the rest is left out.
    pub constraints: Constraints,
    /// The ports of its disks.
    #[serde(default)]
    pub ports: Vec<i32>,
}

/// A port of a DRBDResource, a pod or a program on a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Held {
    /// `namespace/name` of the resource or pod; for a program, its node.
    pub by: String,
    /// Its node, once it has one.
    pub node: Option<String>,
    /// The port.
    pub port: i32,
}

/// A DRBDResource, read for its VM alone: None while it is not bound. A cache decodes that once for all who compare VMs.
#[derive(Clone, Debug, Deserialize)]
#[serde(from = "DRBDResource")]
pub struct Binding {
    /// The VM.
    pub placed: Option<Arc<Placed>>,
    /// Whether the resource shall be Primary.
    pub is_primary: bool,
    /// Its ports, also while it is not bound.
    pub ports: Vec<Arc<Held>>,
}

impl From<DRBDResource> for Binding {
    fn from(resource: DRBDResource) -> Self {
        let held = |volume: &DRBDVolumeSpec| Held {
            by: meta::path(&resource.metadata),
            node: resource.spec.node_name.clone(),
            port: volume.port,
        };
        Self {
            ports: (resource.spec.all_volumes().map(held).map(Arc::new)).collect(),
            placed: Placed::of(&resource).map(Arc::new),
            is_primary: resource.spec.role == Role::Primary,
        }
    }
}

impl Placed {
    /// The VM of a resource, if that is bound.
    pub fn of(resource: &DRBDResource) -> Option<Self> {
        let all = resource.spec.node_constraints.clone();
        Some(Self {
            namespace: resource.metadata.namespace.clone()?,
            name: resource.spec.vm_ref.name.clone(),
            node: resource.spec.node_name.clone()?,
            constraints: Constraints {
                anti_affinity: all.anti_affinity,
                labels: all.labels,
                requests: all.requests,
                ..Constraints::default()
            },
            ports: resource.spec.all_volumes().map(|v| v.port).collect(),
        })
    }

    /// Whether it and this VM must be kept apart, wherever they are.
    pub(crate) fn may_conflict(&self, namespace: &str, vm: &Constraints) -> bool {
        let (mut own, mut other) = (
            self.constraints.anti_affinity.iter(),
            vm.anti_affinity.iter(),
        );
        own.any(|term| selects(term, &self.namespace, namespace, vm))
            || other.any(|term| selects(term, namespace, &self.namespace, &self.constraints))
    }

    /// Whether it, on its `node`, and the other VM cannot run at once.
    pub(crate) fn conflicts(&self, node: &Node, other: OnNode) -> bool {
        let own = (self.namespace.as_str(), &self.constraints, node);
        repels(own, other) || repels(other, own)
    }
}

/// A VM on a node: namespace, constraints, node.
pub(crate) type OnNode<'a> = (&'a str, &'a Constraints, &'a Node);

/// For any node, the first of the placed VMs that cannot run while this VM runs there.
pub(crate) fn conflicts<'a>(
    namespace: &'a str,
    vm: &'a Constraints,
    placed: &'a [Arc<Placed>],
    nodes: &'a [Node],
) -> impl Fn(&Node) -> Option<&'a Placed> {
    let related = placed.iter().filter(|p| p.may_conflict(namespace, vm));
    let related = related.filter_map(|p| Some((&**p, nodes.iter().find(|n| n.name == p.node)?)));
    let related = Vec::from_iter(related);
    move |node| {
        let mut all = related.iter();
        all.find_map(|(p, its)| p.conflicts(its, (namespace, vm, node)).then_some(*p))
    }
}

/// Whether the anti-affinity of one VM forbids it to run while the other does.
pub(crate) fn repels((namespace, vm, node): OnNode, other: OnNode) -> bool {
    vm.anti_affinity.iter().any(|term| {
        let domain = node.labels.get(&term.topology_key);
        domain.is_some()
            && domain == other.2.labels.get(&term.topology_key)
            && selects(term, namespace, other.0, other.1)
    })
}

/// Whether a term of a VM in the namespace `own` applies to VMs in `namespace`.
pub(crate) fn covers(term: &PodAffinityTerm, own: &str, namespace: &str) -> bool {
    match term.namespaces.as_deref().unwrap_or_default() {
        [] => term.namespace_selector.is_none() && namespace == own,
        listed => listed.iter().any(|n| n == namespace),
    }
}

fn selects(term: &PodAffinityTerm, own: &str, namespace: &str, vm: &Constraints) -> bool {
    let in_scope = covers(term, own, namespace);
    let Some(selector) = term.label_selector.as_ref().filter(|_| in_scope) else {
        return false;
    };
    Selector::try_from(selector.clone()).is_ok_and(|selector| selector.matches(&vm.labels))
}
