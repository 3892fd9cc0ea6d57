//! Whether the operators on the hub are alive.

use farshore_common::{Problem, lease};
use farshore_ramen_api as ramen;
use farshore_site_recovery_api::meta::{CONTROLLER_LEASE, MANAGER_LEASE};
use farshore_testudo_api as testudo;
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use kube::ResourceExt;

use super::objects::{id_of, namespace_of};
use super::rows::{Component, Engine, GapCause};
use super::{Health, HubObjects};

/// The Leases of the processes.
pub const LEASES: [(&str, Engine); 5] = [
    (CONTROLLER_LEASE, Engine::SiteRecovery),
    (MANAGER_LEASE, Engine::SiteRecovery),
    (testudo::meta::LEASE, Engine::Testudo),
    (ramen::meta::HUB_LEASE, Engine::Ramen),
    (farshore_plan_api::OPERATOR, Engine::Plans),
];

pub fn components(objects: &HubObjects, now: Timestamp) -> Vec<Component> {
    // Renewals would not be seen.
    let hub_down = objects
        .gaps
        .iter()
        .any(|gap| gap.cause == GapCause::Unreachable);
    let row = |lease: &Lease| {
        let (namespace, name) = (namespace_of(lease), lease.name_any());
        let (_, engine) = LEASES.into_iter().find(|(known, _)| *known == name)?;
        let verdict = match lease::expired(lease, now) {
            _ if hub_down => Health::Unknown.is("Unknown"),
            None => Health::Ok.is("Running"),
            Some(since) => {
                let cause = format!("Lease {namespace}/{name} has expired");
                let problem = Problem::new(format!("Operator {name} is down"), cause)
                    .advise("Its statuses are stale, and new operations wait until it is back")
                    .run(format!("kubectl -n {namespace} get pods -o wide"));
                Health::Critical
                    .is("Down")
                    .because(problem.to_string())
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
    let mut all: Vec<Component> = objects.all().filter_map(row).collect();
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
        Engine::Plans => (farshore_plan_api::OPERATOR, None),
    }
}

/// The report that a process is down, if it is.
pub(super) fn down<'a>(
    components: &'a [Component],
    process: (&str, Option<&str>),
) -> Option<&'a String> {
    let found = find(components, process).find(|it| it.verdict.health == Health::Critical);
    found?.verdict.message.as_ref()
}

pub(super) fn find<'a>(
    components: &'a [Component],
    (process, namespace): (&str, Option<&str>),
) -> impl Iterator<Item = &'a Component> {
    let named = components.iter().filter(move |it| it.name == process);
    named.filter(move |it| namespace.is_none_or(|own| own == it.namespace))
}
