//! Whether the scheduler can run all standby VMs of a group at once, each on the node of its disks.

use std::collections::BTreeMap;

use farshore_common::{Seen, words};
use farshore_site_recovery_api::VmRef;

use super::context::{FailoverContext, Member};
use super::evidence::kept_off;
use crate::placement::{self, Binding, Constraints, Node, Placed};

/// The protected VMs outside the group that are Primary on the target and must be kept apart from a member. `standby` has the
/// members' VMs there.
pub fn related_vms<'a>(
    standby: &BTreeMap<VmRef, Constraints>,
    on_target: impl IntoIterator<Item = &'a Binding>,
) -> Vec<Placed> {
    let repels = |needs: &Constraints| !needs.anti_affinity.is_empty();
    let any_repels = standby.values().any(repels);
    let is_related = |other: &&Placed| {
        (any_repels || repels(&other.constraints))
            && !standby.contains_key(&VmRef::new(&other.namespace, &other.name))
            && (standby.iter()).any(|(vm, needs)| other.may_conflict(&vm.namespace, needs))
    };
    let primaries = on_target.into_iter().filter(|binding| binding.is_primary);
    let primaries = primaries.filter_map(|binding| binding.placed.as_deref());
    primaries.filter(is_related).cloned().collect()
}

/// A member and the node of its disks on the target.
struct Standby<'a> {
    vm: &'a VmRef,
    needs: &'a Constraints,
    node: &'a Node,
}

impl Standby<'_> {
    fn on_node(&self) -> (&str, &Constraints, &Node) {
        (&self.vm.namespace, self.needs, self.node)
    }
}

/// Why members that each fit their node would not all start.
pub(super) fn conflicts(seen: &FailoverContext) -> Vec<String> {
    let nodes = seen.nodes.iter();
    let nodes: BTreeMap<&String, Node> = nodes
        .filter_map(|(name, node)| Some((name, Node::of(node.present()?))))
        .collect();
    let off = kept_off(&seen.source);
    let all: Vec<Standby> = seen
        .vms
        .iter()
        .filter(|m| !off.contains(&m.vm))
        .filter_map(|Member { vm, .. }| {
            let needs = seen.standby.present()?.get(vm)?;
            let node = nodes.get(seen.target.node_name(vm)?)?;
            Some(Standby { vm, needs, node })
        })
        .collect();
    let full = nodes.values().filter_map(|node| overcommitted(node, &all));
    full.chain(within_group(&all))
        .chain(with_running(seen, &all))
        .collect()
}

fn overcommitted(node: &Node, all: &[Standby]) -> Option<String> {
    let there: Vec<&Standby> = all.iter().filter(|s| s.node.name == node.name).collect();
    let needs: Vec<&Constraints> = there.iter().map(|s| s.needs).collect();
    // A single VM that is too large is reported with its other misfits.
    let allocatable = node.exceeded_by(&needs).filter(|_| there.len() > 1)?;
    Some(format!(
        "VMs {} together request more than Node {} can allocate ({allocatable})",
        words::list_by(&there, |s| s.vm.to_string()),
        node.name
    ))
}

fn within_group(all: &[Standby]) -> Option<String> {
    let mut repelling = all.iter().filter(|s| !s.needs.anti_affinity.is_empty());
    repelling.find_map(|one| {
        let mut others = all.iter().filter(|other| other.vm != one.vm);
        let other = others.find(|other| placement::repels(one.on_node(), other.on_node()))?;
        Some(format!(
            "VM {} on Node {} has a required podAntiAffinity to VM {} on Node {}",
            one.vm, one.node.name, other.vm, other.node.name
        ))
    })
}

fn with_running(seen: &FailoverContext, all: &[Standby]) -> Option<String> {
    if let Seen::Unknown(why) = &seen.running {
        return Some(format!(
            "the VMs that a required podAntiAffinity selects cannot be read ({why})"
        ));
    }
    seen.running.present()?.iter().find_map(|(other, node)| {
        let one = all.iter().find(|s| other.conflicts(node, s.on_node()))?;
        Some(format!(
            "a required podAntiAffinity keeps VM {} off Node {} while VM {}/{} runs on Node {}",
            one.vm, one.node.name, other.namespace, other.name, node.name
        ))
    })
}
