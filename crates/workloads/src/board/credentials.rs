//! The hub's credentials that a site rejects, or that expire soon. Such a site responds, and must not look lost.

use farshore_common::conditions::{self, CERTIFICATE_INVALID};
use farshore_common::credential::{CONDITION, EXPIRING, INSUFFICIENT_PERMISSIONS, condition_for};
use farshore_plan_api::RecoveryPlan;
use farshore_ramen_api::DRCluster;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionZone, ReplicationGroupStatus};
use farshore_site_recovery_core::zone::access;
use farshore_testudo_api::{Cluster, DisasterConfig};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::objects::{id_of, namespace_of};
use super::rows::{Engine, Exposure};
use super::{Board, Health, HubObjects, Verdict};

#[derive(Clone, Debug, PartialEq)]
pub struct CredentialProblem {
    /// The id of the pair or the plan that uses the credential.
    pub owner: String,
    pub site: String,
    /// Otherwise it is about to expire.
    pub is_rejected: bool,
    /// Its message names the credential, and the command that repairs it.
    pub verdict: Verdict,
}

impl CredentialProblem {
    fn new(owner: &str, site: &str, reason: &str, message: String) -> Self {
        let state = match reason {
            EXPIRING => "Credential expiring",
            INSUFFICIENT_PERMISSIONS => "Access denied",
            CERTIFICATE_INVALID => "Invalid certificate",
            _ => "Credential rejected",
        };
        Self {
            owner: owner.into(),
            site: site.into(),
            is_rejected: reason != EXPIRING,
            verdict: Health::Warning.is(state).because(message),
        }
    }

    fn reported(owner: &str, site: &str, by: &Condition) -> Self {
        let mut problem = Self::new(owner, site, &by.reason, by.message.clone());
        problem.verdict.since = Some(by.last_transition_time.clone());
        problem
    }
}

/// Lists the problems, and shows each rejection on the workloads that it keeps from failing over.
pub(super) fn show(objects: &HubObjects, board: &mut Board, now: Timestamp) {
    let mut all = Vec::new();
    for pair in &mut board.pairs {
        let id = &pair.id;
        for site in &mut pair.sites {
            let name = &site.name;
            let reported = |by| CredentialProblem::reported(id, name, by);
            let found = match pair.engine {
                Engine::SiteRecovery => {
                    let zone = objects.all::<ProtectionZone>().find(|it| id_of(*it) == *id);
                    zone.and_then(|zone| {
                        rejected_in_zone(objects, zone, name).or_else(|| expiring(zone, name, now))
                    })
                }
                Engine::Testudo => of_testudo(objects, name).map(reported),
                Engine::Ramen | Engine::Plans => of_ramen(objects, name).map(reported),
            };
            let Some(found) = found else { continue };
            if site.verdict.health == Health::Ok {
                site.verdict.message.clone_from(&found.verdict.message);
            }
            all.push(found);
        }
    }
    for plan in objects.all::<RecoveryPlan>() {
        let Some(status) = &plan.status else { continue };
        for site in [&plan.spec.primary.name, &plan.spec.recovery.name] {
            let found = conditions::get(&status.conditions, &condition_for(site));
            all.extend(found.map(|by| CredentialProblem::reported(&id_of(plan), site, by)));
        }
    }
    for subject in board.subjects_mut() {
        let Some(found) = all
            .iter()
            .find(|it| it.is_rejected && it.owner == subject.pair)
        else {
            continue;
        };
        if !matches!(subject.verdict.health, Health::Critical | Health::Busy) {
            subject.verdict = found.verdict.clone();
        }
        if matches!(subject.exposure, Exposure::Nothing | Exposure::Moments) {
            subject.exposure = Exposure::Unknown;
        }
    }
    board.credentials = all;
}

/// The verdict of a site whose condition is a rejection.
pub(super) fn rejection(site: &str, condition: Option<&Condition>) -> Option<Verdict> {
    let found = CredentialProblem::reported("", site, condition?);
    found.is_rejected.then_some(found.verdict)
}

/// A zone probes once a minute, so its groups and their monitors may be the first to know.
pub(crate) fn rejected_in_zone(
    objects: &HubObjects,
    zone: &ProtectionZone,
    site: &str,
) -> Option<CredentialProblem> {
    let mut probes = zone.status.as_ref()?.clusters.iter();
    if !probes.any(|it| it.name == site && it.reachable) {
        return None;
    }
    let (namespace, type_) = (namespace_of(zone), condition_for(site));
    let groups = objects.within::<ProtectionGroup>(namespace);
    let groups = groups.filter_map(|it| Some(&it.status.as_ref()?.conditions));
    let monitors = objects.within::<ReplicationGroupStatus>(namespace);
    let monitors = monitors.filter_map(|it| Some(&it.status.as_ref()?.conditions));
    let credential = access::credential(zone, site);
    let (by, message) = match access::rejected_login(zone, site) {
        Some(by) => {
            let fault = access::kubeconfig_fault(zone, site)?;
            (
                by,
                fault
                    .problem(format!("The hub cannot log in to {site}"))
                    .into(),
            )
        }
        None => {
            let by = monitors
                .chain(groups)
                .find_map(|all| conditions::get(all, &type_))?;
            (by, credential.rejected(&by.reason, by.message.as_str()))
        }
    };
    let by = Condition {
        message,
        ..by.clone()
    };
    Some(CredentialProblem::reported(&id_of(zone), site, &by))
}

fn expiring(zone: &ProtectionZone, site: &str, now: Timestamp) -> Option<CredentialProblem> {
    let mut all = zone.status.as_ref()?.credentials.iter();
    let at = all.find(|it| it.cluster == site)?.not_after.as_ref()?.0;
    let message = access::credential(zone, site).expiring(at, now)?;
    Some(CredentialProblem::new(
        &id_of(zone),
        site,
        EXPIRING,
        message,
    ))
}

/// Each config repeats the condition for the users who may not read Clusters.
pub(super) fn of_testudo<'a>(objects: &'a HubObjects, site: &str) -> Option<&'a Condition> {
    if let Some(cluster) = objects.find::<Cluster>("", site) {
        return conditions::get(&cluster.status.as_ref()?.conditions, CONDITION);
    }
    let mut configs = objects.all::<DisasterConfig>();
    configs.find_map(|it| conditions::get(&it.status.as_ref()?.conditions, &condition_for(site)))
}

fn of_ramen<'a>(objects: &'a HubObjects, site: &str) -> Option<&'a Condition> {
    objects.find::<DRCluster>("", site)?.condition(CONDITION)
}
