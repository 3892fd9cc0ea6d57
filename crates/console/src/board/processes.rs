//! Whether the operators on the hub are alive.

use farshore_api::meta::{CONTROLLER_LEASE, MANAGER_LEASE};
use farshore_api::{ramen, testudo};
use farshore_common::lease;
use farshore_common::words::Wait;
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use kube::ResourceExt;

use super::rows::{Cause, Component, Engine};
use super::world::{id_of, namespace_of};
use super::{Health, World};

/// The Leases of the processes.
pub(crate) const LEASES: [(&str, Engine); 4] = [
    (CONTROLLER_LEASE, Engine::SiteRecovery),
    (MANAGER_LEASE, Engine::SiteRecovery),
    (testudo::meta::LEASE, Engine::Testudo),
    (ramen::meta::HUB_LEASE, Engine::Ramen),
];

pub(crate) fn components(world: &World, now: Timestamp) -> Vec<Component> {
    // No renewal would be heard of.
    let deaf = world.gaps.iter().any(|gap| gap.cause == Cause::Unreachable);
    let row = |lease: &Lease| {
        let (namespace, name) = (namespace_of(lease), lease.name_any());
        let (_, engine) = LEASES.into_iter().find(|(known, _)| *known == name)?;
        let verdict = match lease::expired(lease, now) {
            _ if deaf => Health::Unknown.is("Not known"),
            None => Health::Ok.is("Running"),
            Some(since) => {
                let wait = Wait {
                    what: format!("Nothing that {name} does or reports goes on"),
                    by: format!("Lease {namespace}/{name} has not been renewed"),
                    since: Some(since),
                    next: "What you ask of it begins when it is back",
                    command: format!("kubectl -n {namespace} get pods -o wide"),
                };
                Health::Critical
                    .is("Silent")
                    .because(wait.to_string())
                    .since(since)
            }
        };
        Some(Component {
            id: id_of(lease),
            engine,
            namespace: namespace.into(),
            name,
            verdict,
        })
    };
    let mut all: Vec<Component> = world.all().filter_map(row).collect();
    // A hub has one of each but the managers, so a silent Lease beside a live one is left over from another installation.
    let is_live = |component: &&Component| {
        component.verdict.health == Health::Ok && component.name != MANAGER_LEASE
    };
    let live: Vec<String> = all
        .iter()
        .filter(is_live)
        .map(|component| component.name.clone())
        .collect();
    all.retain(|component| {
        component.verdict.health == Health::Ok || !live.contains(&component.name)
    });
    all
}

/// The process that writes the status of an engine's objects in a namespace, and its own namespace if that is known.
pub(super) fn writer(engine: Engine, namespace: &str) -> (&'static str, Option<&str>) {
    match engine {
        Engine::SiteRecovery => (MANAGER_LEASE, Some(namespace)),
        Engine::Testudo => (testudo::meta::LEASE, None),
        Engine::Ramen => (ramen::meta::HUB_LEASE, None),
    }
}
