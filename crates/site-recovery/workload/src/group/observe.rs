//! Reads what the local group decision needs.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::kind::Kind;
use farshore_common::object::name;
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup};
use farshore_site_recovery_core::group::local::{self, Instance, Observed};
use farshore_site_recovery_core::kinds::{INSTANCE, VM};
use futures::{StreamExt, TryStreamExt};
use kube::ResourceExt;
use serde_json::Value;

use crate::context::Context;

/// Namespaces that are read at a time: a group may have one for each VM.
const AT_ONCE: usize = 16;

const OF_VM: &[&str] = &[
    "/spec/running",
    "/spec/runStrategy",
    "/status/conditions",
    "/status/printableStatus",
    "/status/runStrategy",
    "/status/stateChangeRequests",
    "/metadata/annotations",
    "/metadata/deletionTimestamp",
];
const OF_INSTANCE: &[&str] = &[
    "/status/phase",
    "/status/nodeName",
    "/metadata/finalizers",
    "/status/conditions",
    "/metadata/deletionTimestamp",
];
/// Not the bytes that differ: they change with every write of the VM.
const OF_RESOURCE: &[&str] = &[
    "/spec",
    "/status/role",
    "/status/roleEpoch",
    "/status/connectionState",
    "/status/diskState",
    "/status/splitBrain",
    "/metadata/deletionTimestamp",
];

/// Reads the VMs of a mirror. Three lists for each namespace, however many members it has.
pub async fn observe(cx: &Context, group: ProtectionGroup) -> Result<Observed, ReconcileError> {
    let mut members = local::members(&group);
    let zone = group.labels().get(labels::ZONE);
    let mut namespaces = BTreeMap::<String, BTreeSet<String>>::new();
    for member in &members {
        namespaces
            .entry(member.vm.namespace.clone())
            .or_default()
            .insert(member.vm.name.clone());
    }
    let reads = Vec::from_iter(namespaces.iter().map(|(namespace, names)| async move {
        // VMs before instances: see Member::object.
        let vms = named(cx, VM, OF_VM, namespace, names).await?;
        let instances = named(cx, INSTANCE, OF_INSTANCE, namespace, names).await?;
        let resources = cx.own::<DRBDResource>(namespace).wake_on(OF_RESOURCE);
        names
            .iter()
            .for_each(|name| resources.subscribe("/spec/vmRef/name", name));
        let ours = |r: DRBDResource| {
            let vm = r.spec.vm_ref.name.clone();
            (names.contains(&vm) && zone.is_none_or(|z| r.spec.zone == *z)).then_some((vm, r))
        };
        let resources = BTreeMap::from_iter(resources.unwatched().filter_map("", ours).await?);
        Ok::<_, ReconcileError>((namespace, vms, instances, resources))
    }));
    let mut reads = futures::stream::iter(reads).buffered(AT_ONCE);
    while let Some((namespace, mut vms, instances, mut resources)) = reads.try_next().await? {
        for member in members.iter_mut().filter(|m| m.vm.namespace == *namespace) {
            member.object = vms.remove(&member.vm.name);
            member.instance = instances.get(&member.vm.name).map(Instance::of);
            member.resource = resources.remove(&member.vm.name);
        }
    }
    drop(reads);
    Ok(Observed {
        group,
        cluster: cx.config.cluster.clone(),
        members,
    })
}

/// The objects with one of these names; none while the cluster does not serve the kind.
async fn named(
    cx: &Context,
    kind: Kind,
    wake_on: &'static [&'static str],
    namespace: &str,
    names: &BTreeSet<String>,
) -> Result<BTreeMap<String, Value>, ReconcileError> {
    let objects = cx.local::<Value>(kind, namespace).wake_on(wake_on);
    names
        .iter()
        .for_each(|name| objects.subscribe("/metadata/name", name));
    let keep = |mut object: Value| {
        // The largest part of a VM; see the cache's fields in `context`.
        object["spec"]
            .as_object_mut()
            .and_then(|spec| spec.remove("template"));
        Some((names.get(name(&object))?.clone(), object))
    };
    Ok(BTreeMap::from_iter(
        objects.unwatched().filter_map_if_served("", keep).await?,
    ))
}
