//! Finds the workloads whose points a name means. Deleted groups and VMs are not in the inventory, but their points remain.

use std::collections::BTreeSet;

use farshore_site_recovery_api::{ProtectionGroup, ProtectionZone};
use farshore_workloads::board::objects::{id_of, namespace_of};
use farshore_workloads::points::Workload;

use crate::dr::context::Context;
use crate::dr::inventory::Inventory;
use crate::dr::name::Name;
use crate::dr::object::{Kind, Object};
use crate::exit::Exit;
use crate::output;

fn without_points(object: &Object) -> anyhow::Error {
    let advice = match &object.vm {
        Some((namespace, name)) => {
            format!("name its group. A restore selects the VM with --vm {namespace}/{name}")
        }
        None => "name a group of VMs, an instance or a plan".into(),
    };
    let name = &object.reference;
    Exit::Usage.because(format!(
        "{name} has no recovery points of its own; {advice}"
    ))
}

pub fn require_points(object: &Object) -> anyhow::Result<()> {
    if object.is_workload() && object.vm.is_none() {
        return Ok(());
    }
    Err(without_points(object))
}

pub fn workload(inventory: &Inventory, object: &Object) -> anyhow::Result<Workload> {
    Workload::find(&inventory.resources, &object.id).ok_or_else(|| without_points(object))
}

fn former_vms(inventory: &Inventory, group: &Object) -> Vec<String> {
    let found = Workload::find(&inventory.resources, &group.id);
    found.map_or(Vec::new(), |workload| workload.points().former_vms)
}

/// The deleted groups that the flags select.
fn deleted_groups(cx: &Context, inventory: &Inventory) -> Vec<Object> {
    let (resources, mut all) = (&inventory.resources, Vec::new());
    for zone in resources.all::<ProtectionZone>() {
        let namespace = namespace_of(zone);
        let orphaned = zone
            .status
            .iter()
            .flat_map(|status| &status.orphaned_points);
        for name in BTreeSet::from_iter(orphaned.map(|points| &points.group)) {
            if resources.find::<ProtectionGroup>(namespace, name).is_some() {
                continue;
            }
            let mut group = Object::deleted_group(namespace, name, &id_of(zone));
            let vms = former_vms(inventory, &group);
            let namespaces = vms.iter().filter_map(|vm| vm.split_once('/'));
            group.protected_namespaces = namespaces.map(|(own, _)| own.into()).collect();
            all.push(group);
        }
    }
    all.retain(|group| cx.scope.has(group));
    all
}

/// A deleted group counts after the workloads and plans that exist, and before a VM of its name.
pub fn find(cx: &Context, inventory: &Inventory, name: &Name) -> anyhow::Result<Object> {
    let takes = Kind::fails_over;
    if !inventory
        .selected()
        .any(|it| takes(it.kind) && name.matches(it))
    {
        let mut deleted = deleted_groups(cx, inventory);
        deleted.retain(|it| name.matches(it));
        if deleted.len() > 1 {
            return Err(
                Exit::Usage.because(format!("{name} is ambiguous; select its zone with --zone"))
            );
        }
        if let Some(group) = deleted.pop() {
            return Ok(group);
        }
    }
    inventory.find_among(name, takes).cloned()
}

/// Every workload that can have points.
pub fn all(cx: &Context, inventory: &Inventory) -> Vec<Object> {
    let present = inventory
        .selected()
        .filter(|it| matches!(it.kind, Kind::ProtectionGroup | Kind::DisasterInstance));
    present
        .cloned()
        .chain(deleted_groups(cx, inventory))
        .collect()
}

/// The groups whose points have a VM that has left them.
pub fn former_groups(cx: &Context, inventory: &Inventory, vm: &Name) -> Vec<Object> {
    let (None | Some(Kind::ProtectionRequest), Some(namespace)) = (vm.kind, &vm.namespace) else {
        return Vec::new();
    };
    let wanted = format!("{namespace}/{}", vm.name);
    let mut groups = all(cx, inventory);
    groups.retain(|group| former_vms(inventory, group).contains(&wanted));
    groups
}

/// The workloads of a plan or of Testudo's group, the group of a VM, or the object itself.
pub fn workloads(inventory: &Inventory, named: &Object) -> Vec<Object> {
    match named.kind {
        Kind::RecoveryPlan | Kind::DisasterGroup => {
            let family = inventory.family(named);
            let ids = family.iter().flat_map(|it| &it.members);
            for id in ids.filter(|id| inventory.by_id(id).is_none()) {
                output::note(&format!(
                    "warning: {} was not found.",
                    inventory.reference(id)
                ));
            }
            family
                .into_iter()
                .filter(|it| it.is_workload())
                .cloned()
                .collect()
        }
        Kind::ProtectionRequest => vec![inventory.parent(named).unwrap_or(named).clone()],
        _ => vec![named.clone()],
    }
}
