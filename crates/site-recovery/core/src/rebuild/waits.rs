//! What a zone's rebuild waits for.

use farshore_common::hub::rebuild::{Address, Step};
use farshore_common::{conditions, meta};
use farshore_site_recovery_api::conditions::request;
use farshore_site_recovery_api::conditions::zone::{CLUSTERS_VALIDATED, MANAGER_DEPLOYED, READY};
use farshore_site_recovery_api::protection_request::ProtectionPhase;
use farshore_site_recovery_api::{ProtectionGroup, ProtectionRequest, ProtectionZone};

/// Until the zone holds these clusters and has its manager.
pub(super) fn zone(address: Address, clusters: Vec<String>) -> Step {
    Step::wait(format!("protectionzone/{}", address.name), move |facts| {
        let zone = facts.get::<ProtectionZone>(&address);
        let status = zone
            .present()
            .and_then(|it| it.status.clone())
            .unwrap_or_default();
        let is_held = |name: &String| {
            status
                .clusters
                .iter()
                .any(|it| it.name == *name && it.lease_held)
        };
        let all = &status.conditions;
        let is_up = [CLUSTERS_VALIDATED, MANAGER_DEPLOYED]
            .iter()
            .all(|it| conditions::is_true(all, it));
        let unmet = [CLUSTERS_VALIDATED, MANAGER_DEPLOYED, READY]
            .iter()
            .find_map(|it| conditions::get(all, it).filter(|it| it.status != "True"));
        (!is_up || !clusters.iter().all(is_held))
            .then(|| unmet.map(|it| it.message.clone()).unwrap_or_default())
    })
}

/// Until each request is validated. One that has failed is reported by its group, and must not hold up the others.
pub(super) fn requests(all: Address) -> Step {
    let waits = |found: &ProtectionRequest| {
        let status = found.status.clone().unwrap_or_default();
        let is_new = matches!(
            status.phase,
            None | Some(ProtectionPhase::Pending | ProtectionPhase::Validating)
        );
        let validated = conditions::get(&status.conditions, request::VALIDATED);
        let is_stuck = validated.is_some_and(|it| it.reason == request::CLUSTER_UNREACHABLE);
        let why = validated.map_or("", |it| &it.message);
        (is_new && !is_stuck)
            .then(|| format!("ProtectionRequest {}: {why}", meta::name(&found.metadata)))
    };
    Step::wait("replicas", move |facts| match facts.list(&all, "") {
        Ok(requests) => requests.iter().find_map(waits),
        Err(why) => Some(why.into()),
    })
}

/// Until each group has been reconciled.
pub(super) fn groups(all: Address) -> Step {
    let waits = |group: &ProtectionGroup| {
        let is_new = (group.status.as_ref()).is_none_or(|it| it.observed_generation.is_none());
        is_new.then(|| {
            format!(
                "ProtectionGroup {} has no status",
                meta::name(&group.metadata)
            )
        })
    };
    Step::wait("groups", move |facts| match facts.list(&all, "") {
        Ok(groups) => groups.iter().find_map(waits),
        Err(why) => Some(why.into()),
    })
}
