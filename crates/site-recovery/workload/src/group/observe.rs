//! Reads what the local group decision needs.

use std::collections::{BTreeMap, BTreeSet};

use farshore_runtime::controller::{During, ReconcileError};
use farshore_runtime::list;
use farshore_site_recovery_api::meta::labels;
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup};
use farshore_site_recovery_core::group::local::{self, Instance, Observed};
use futures::{StreamExt, TryStreamExt};
use jiff::Timestamp;
use kube::api::{DynamicObject, ListParams};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};

use crate::{Config, kubevirt};

/// Reads the VMs of a mirror. Three lists for each namespace, however many members it has.
pub async fn observe(
    client: &Client,
    config: &Config,
    group: ProtectionGroup,
) -> Result<Observed, ReconcileError> {
    let mut members = local::members(&group);
    let zone = group.labels().get(labels::ZONE).cloned();
    let namespaces: BTreeSet<String> = members.iter().map(|m| m.vm.namespace.clone()).collect();
    let (zone, mut looks) = (&zone, Vec::new());
    for namespace in namespaces {
        let here = members.iter().filter(|m| m.vm.namespace == namespace);
        let names: BTreeSet<String> = here.map(|m| m.vm.name.clone()).collect();
        looks.push(async move {
            let doing = |what: &str| format!("listing {what} of namespace {namespace}");
            // VMs before instances: see Member::object.
            let vms = named(kubevirt::vms(client, &namespace), &names, |vm| json!(vm));
            let vms = vms.await.during(doing("VirtualMachines"))?;
            let instances = named(kubevirt::instances(client, &namespace), &names, instance);
            let instances = instances.await.during(doing("VirtualMachineInstances"))?;
            let api: Api<DRBDResource> = Api::namespaced(client.clone(), &namespace);
            let ours = |r: DRBDResource| {
                let vm = r.spec.vm_ref.name.clone();
                (names.contains(&vm) && zone.as_ref().is_none_or(|z| r.spec.zone == *z))
                    .then_some((vm, r))
            };
            let resources = list::filter_map(&api, &ListParams::default(), ours).await;
            let resources = BTreeMap::from_iter(resources.during(doing("DRBDResources"))?);
            Ok::<_, ReconcileError>((namespace, vms, instances, resources))
        });
    }
    let mut looks = futures::stream::iter(looks).buffered(list::NAMESPACES);
    while let Some((namespace, mut vms, mut instances, mut resources)) = looks.try_next().await? {
        for member in members.iter_mut().filter(|m| m.vm.namespace == namespace) {
            member.object = vms.remove(&member.vm.name);
            member.instance = instances.remove(&member.vm.name);
            member.resource = resources.remove(&member.vm.name);
        }
    }
    Ok(Observed {
        group,
        cluster: config.cluster.clone(),
        members,
    })
}

/// A part of each object with one of these names; none while the cluster does not know the kind.
async fn named<T>(
    api: Api<DynamicObject>,
    names: &BTreeSet<String>,
    part: fn(&DynamicObject) -> T,
) -> kube::Result<BTreeMap<String, T>> {
    let keep =
        |object: DynamicObject| Some((names.get(&object.name_any())?.clone(), part(&object)));
    match list::filter_map(&api, &ListParams::default(), keep).await {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(BTreeMap::new()),
        found => found.map(BTreeMap::from_iter),
    }
}

fn instance(object: &DynamicObject) -> Instance {
    let text = |path: &str| {
        object
            .data
            .pointer(path)
            .and_then(Value::as_str)
            .map(str::to_owned)
    };
    let phase = text("/status/phase").unwrap_or_else(|| "Pending".into());
    let ready = ready(&object.data);
    let is_ready = ready.map(|r| r["status"] == "True");
    let turned = ready
        .filter(|_| is_ready == Some(true))
        .and_then(|r| moment(&r["lastTransitionTime"]));
    let phases = object
        .data
        .pointer("/status/phaseTransitionTimestamps")
        .and_then(Value::as_array);
    let running = phases
        .into_iter()
        .flatten()
        .find(|p| p["phase"] == "Running")
        .and_then(|p| moment(&p["phaseTransitionTimestamp"]));
    Instance {
        phase,
        node: text("/status/nodeName").filter(|n| !n.is_empty()),
        ready: is_ready,
        since: turned
            .or(running)
            .or(object.metadata.creation_timestamp.as_ref().map(|t| t.0)),
        deleting: object.metadata.deletion_timestamp.is_some(),
        message: local::complaint(&object.data),
    }
}

/// The condition Ready of an instance.
pub(super) fn ready(instance: &Value) -> Option<&Value> {
    instance
        .pointer("/status/conditions")?
        .as_array()?
        .iter()
        .find(|c| c["type"] == "Ready")
}

fn moment(value: &Value) -> Option<Timestamp> {
    value.as_str()?.parse().ok()
}
