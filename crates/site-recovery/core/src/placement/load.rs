//! What the nodes of a site would carry if all its VMs and standbys ran at once. The scheduler cannot count a standby.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use farshore_common::kubevirt::Vmi;
use farshore_common::object::{has_finished, label, name, namespace};
use farshore_common::quantity::millis;
use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::meta::labels;
use serde::Deserialize;
use serde_json::Value;

use super::anti_affinity::Placed;
use super::constraints::{self, Constraints};
use super::fit::Node;

/// A VirtualMachineInstance, read for its requests alone.
#[derive(Clone, Debug, Deserialize)]
#[serde(from = "Value")]
pub struct Running {
    /// Its VM.
    pub vm: VmRef,
    /// The node on which it takes room. A test VM has none, because it does not stay.
    pub node: Option<String>,
    /// Its requests.
    pub needs: Constraints,
}

impl From<Value> for Running {
    fn from(instance: Value) -> Self {
        let stays = !has_finished(&instance) && label(&instance, labels::TEST_FAILOVER).is_empty();
        let node = Vmi(&instance)
            .node()
            .filter(|node| stays && !node.is_empty());
        Self {
            vm: VmRef::new(namespace(&instance), name(&instance)),
            node: node.map(Into::into),
            needs: constraints::of_instance(&instance),
        }
    }
}

/// The requests of the VMs on each node.
pub(crate) struct Load<'a>(BTreeMap<&'a str, Vec<&'a Constraints>>);

/// How full a node would be with one more VM.
#[derive(Clone, Copy)]
pub(crate) struct Fill {
    /// Whether not all could run.
    pub is_over: bool,
    /// Of its scarcest resource, in tenths. Small differences leave the choice to the number of VMs.
    pub tenths: i128,
}

impl<'a> Load<'a> {
    /// A protected VM that runs counts once.
    pub fn new(placed: &'a [Arc<Placed>], running: &'a [Arc<Running>]) -> Self {
        let (mut all, mut counted) = (BTreeMap::<_, Vec<_>>::new(), BTreeSet::new());
        for instance in running {
            if let Some(node) = &instance.node {
                all.entry(&**node).or_default().push(&instance.needs);
                counted.insert((&instance.vm.namespace, &instance.vm.name));
            }
        }
        for vm in placed {
            if !counted.contains(&(&vm.namespace, &vm.name)) {
                all.entry(&*vm.node).or_default().push(&vm.constraints);
            }
        }
        Self(all)
    }

    /// Only the resources that the VM requests count.
    pub fn with(&self, node: &Node, vm: &Constraints) -> Fill {
        let others = self.0.get(&*node.name).map_or(&[][..], Vec::as_slice);
        let mut fill = Fill {
            is_over: false,
            tenths: 0,
        };
        for resource in vm.requests.keys() {
            let has = node.allocatable.get(resource).and_then(|it| millis(it));
            let Some(has) = has.filter(|has| *has > 0) else {
                continue;
            };
            let asked = constraints::total(others.iter().copied().chain([vm]), resource);
            fill.is_over |= asked > has;
            fill.tenths = fill.tenths.max(asked.saturating_mul(10) / has);
        }
        fill
    }
}
