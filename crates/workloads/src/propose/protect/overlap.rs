//! What an engine protects in a namespace of the sites already.

use std::collections::BTreeSet;

use farshore_common::{meta, words};
use farshore_ramen_api::DRPlacementControl;
use farshore_site_recovery_api::ProtectionRequest;
use farshore_testudo_api::DisasterInstance;

use crate::board::HubObjects;
use crate::board::rows::Engine;
use crate::unprotected::namespaces_of;

/// The other engines than `own` that protect something there, each with the names of what it protects.
pub(super) fn others(objects: &HubObjects, namespace: &str, own: Engine) -> Vec<(Engine, String)> {
    let requests = objects.all::<ProtectionRequest>();
    let vms = requests.filter(|request| request.spec.vm_namespace == namespace);
    let vms = BTreeSet::from_iter(vms.map(|request| format!("VM {}", request.vm())));
    let instances = objects.all::<DisasterInstance>();
    let instances = instances.filter(|instance| {
        instance
            .spec
            .namespaces
            .iter()
            .any(|name| name == namespace)
    });
    let instances = instances.map(|instance| format!("di/{}", meta::name(&instance.metadata)));
    let applications = objects.all::<DRPlacementControl>();
    let applications =
        applications.filter(|drpc| namespaces_of(drpc).iter().any(|name| name == namespace));
    let applications = applications.map(|drpc| format!("drpc/{}", meta::name(&drpc.metadata)));
    let mut all = Vec::new();
    for (engine, names) in [
        (Engine::SiteRecovery, Vec::from_iter(vms)),
        (Engine::Testudo, instances.collect()),
        (Engine::Ramen, applications.collect()),
    ] {
        if engine != own && !names.is_empty() {
            all.push((engine, words::list(&names)));
        }
    }
    all
}

/// For VMs and Placements, which can share a namespace with a workload that selects other volumes.
pub fn warnings(objects: &HubObjects, namespaces: &[&str], own: Engine) -> Vec<String> {
    let mut all = Vec::new();
    for namespace in namespaces {
        for (engine, names) in others(objects, namespace, own) {
            all.push(format!(
                "{names} ({}) protects namespace {namespace} too. Make sure that it selects other volumes: two engines would overwrite each other's replicas.",
                engine.title()
            ));
        }
    }
    all
}
