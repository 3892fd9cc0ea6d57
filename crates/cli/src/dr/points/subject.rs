//! Finds the workloads whose points a name means. Deleted groups and VMs are not in the inventory, but their points remain.

use farshore_client::points;
use farshore_workloads::points::Workload;

use crate::commands::session::Hub;
use crate::dr::context::Context;
use crate::dr::inventory::Inventory;
use crate::dr::name::Name;
use crate::dr::object::{Kind, Object};
use crate::exit::Exit;
use crate::output;

pub async fn read(hub: &Hub, object: &Object) -> anyhow::Result<Workload> {
    points::read(&hub.cluster.client, &object.id)
        .await?
        .ok_or_else(|| {
            let advice = match &object.vm {
                Some((namespace, name)) => {
                    format!("name its group. A restore selects the VM with --vm {namespace}/{name}")
                }
                None => "name a group of VMs, an instance or a plan".into(),
            };
            Exit::Usage.because(format!(
                "{} has no recovery points of its own; {advice}",
                object.reference
            ))
        })
}

/// The deleted groups that the flags select.
async fn deleted_groups(cx: &Context, inventory: &Inventory) -> anyhow::Result<Vec<Object>> {
    let mut all = Vec::new();
    for zone in &inventory.board.zones {
        let namespace = &zone.namespace;
        for name in points::deleted_groups(&cx.hub.cluster.client, namespace).await? {
            let mut group = Object::deleted_group(namespace, &name, &zone.id);
            if cx.scope.namespace().is_some() {
                let vms = read(&cx.hub, &group).await?.points().former_vms;
                group.protected_namespaces = vms
                    .iter()
                    .filter_map(|vm| Some(vm.split_once('/')?.0.into()))
                    .collect();
            }
            all.push(group);
        }
    }
    all.retain(|it| cx.scope.has(it));
    Ok(all)
}

/// A deleted group counts after the workloads and plans that exist, and before a VM of its name.
pub async fn find(cx: &Context, inventory: &Inventory, name: &Name) -> anyhow::Result<Object> {
    let takes = |kind| kind < Kind::ProtectionRequest;
    if !inventory
        .selected()
        .any(|it| takes(it.kind) && name.matches(it))
    {
        let mut deleted = deleted_groups(cx, inventory).await?;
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
pub async fn all(cx: &Context, inventory: &Inventory) -> anyhow::Result<Vec<Object>> {
    let present = inventory
        .selected()
        .filter(|it| matches!(it.kind, Kind::ProtectionGroup | Kind::DisasterInstance));
    Ok(present
        .cloned()
        .chain(deleted_groups(cx, inventory).await?)
        .collect())
}

/// The groups whose points have a VM that has left them.
pub async fn former_groups(
    cx: &Context,
    inventory: &Inventory,
    vm: &Name,
) -> anyhow::Result<Vec<Object>> {
    let mut found = Vec::new();
    let (None | Some(Kind::ProtectionRequest), Some(namespace)) = (vm.kind, &vm.namespace) else {
        return Ok(found);
    };
    let wanted = format!("{namespace}/{}", vm.name);
    for group in all(cx, inventory).await? {
        if read(&cx.hub, &group)
            .await?
            .points()
            .former_vms
            .contains(&wanted)
        {
            found.push(group);
        }
    }
    Ok(found)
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
