//! The rows of Ramen: applications, global groups and their clusters.

use std::collections::BTreeMap;

use farshore_common::meta::path;
use farshore_common::{conditions, doubt, words};
use farshore_ramen_api::conditions::{
    AVAILABLE, PEER_READY, PROTECTED, RECOVERABLE, RUNS_ON_BOTH_SITES, STALLED, VALIDATED,
};
use farshore_ramen_api::drpc::{Phase, Progression};
use farshore_ramen_api::meta::UNSCHEDULED;
use farshore_ramen_api::{DRCluster, DRPlacementControl, DRPolicy};
use farshore_ramen_core::cluster::rejection;
use farshore_ramen_core::drpc::describe_action;
use farshore_site_recovery_api::ProtectionZone;
use farshore_site_recovery_api::conditions::zone::LINK_UNREACHABLE;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt;

use super::objects::{id, id_of, namespace_of};
use super::rows::{
    Application, Camp, Category, Engine, Exposure, GlobalGroup, Pair, Site, Subject,
};
use super::{
    Board, Health, HubObjects, NOT_PROTECTED, SITE_UNREACHABLE, Verdict, credentials, met,
    site_recovery, unmet,
};

/// Reason of `Protected=False` while a VRG reports an error.
const ERROR: &str = "Error";

pub(super) fn show(objects: &HubObjects, board: &mut Board) {
    board
        .pairs
        .extend(objects.all().map(|policy| pair(objects, policy)));
    let mut groups = BTreeMap::<&str, Vec<(&DRPlacementControl, Verdict)>>::new();
    for drpc in objects.all::<DRPlacementControl>() {
        let row = application(objects, drpc);
        if let Some(group) = drpc.global_group() {
            groups
                .entry(group)
                .or_default()
                .push((drpc, row.subject.verdict.clone()));
        }
        board.applications.push(row);
    }
    board.global_groups.extend(
        groups
            .iter()
            .map(|(name, members)| global_group(name, members)),
    );
}

fn application(objects: &HubObjects, drpc: &DRPlacementControl) -> Application {
    let status = drpc.status.clone().unwrap_or_default();
    let policy_name = drpc.spec.dr_policy_ref.name.as_deref().unwrap_or_default();
    let policy = objects.find::<DRPolicy>("", policy_name);
    let active = drpc.placed_on().map(String::from);
    // Not everybody may read the policy.
    let named = [&drpc.spec.preferred_cluster, &drpc.spec.failover_cluster]
        .into_iter()
        .filter(|name| policy.is_none() && !name.is_empty());
    let clusters = policy
        .iter()
        .flat_map(|policy| &policy.spec.dr_clusters)
        .chain(named);
    let standby = clusters
        .into_iter()
        .find(|name| active.as_ref().is_some_and(|active| active != *name));
    let claims = status
        .resource_conditions
        .map_or(0, |vrg| vrg.resource_meta.protectedpvcs.len());
    let unscheduled = policy.is_some_and(|policy| policy.spec.interval() == UNSCHEDULED);
    let shared = policy.is_some_and(|policy| policy.spec.scheduling_interval.is_empty());
    let protected = conditions::is_true(&status.conditions, PROTECTED);
    Application {
        subject: Subject {
            id: id_of(drpc),
            engine: Engine::Ramen,
            namespace: namespace_of(drpc).into(),
            name: drpc.name_any(),
            verdict: verdict(objects, drpc),
            exposure: match status.last_group_sync_time {
                _ if claims == 0 && drpc.spec.kube_object_protection.is_none() => {
                    Exposure::Everything
                }
                Some(time) => Exposure::Since { time },
                None if protected && shared => Exposure::Nothing,
                None if protected && unscheduled => Exposure::Untold,
                None => Exposure::Unknown,
            },
            pair: id::<DRPolicy>("", policy_name),
            standby_cluster: standby.cloned(),
            active_cluster: active,
            contents: words::count(claims, "PVC"),
            category: Category::NotVerified,
            last_test: None,
        },
        group: drpc.global_group().map(Into::into),
        refused_by: Some(status.refused_by_group).filter(|name| !name.is_empty()),
        action: drpc.spec.action,
        target: drpc.spec.target().into(),
        progression: status.progression.map(|step| step.to_string()),
        conditions: status.conditions,
    }
}

fn verdict(objects: &HubObjects, drpc: &DRPlacementControl) -> Verdict {
    let Some((status, phase)) = drpc
        .status
        .as_ref()
        .and_then(|status| Some((status, status.phase?)))
    else {
        return Health::Busy.is(Phase::Initiating.title());
    };
    let (all, active) = (&status.conditions, drpc.placed_on());
    if let Some(twice) = met(all, &[RUNS_ON_BOTH_SITES]) {
        return Health::Critical.is("Runs on both sites").by(twice);
    }
    let lost = active
        .map(|name| site(objects, name).verdict)
        .filter(|site| site.health == Health::Critical);
    if let Some(unavailable) = unmet(all, &[AVAILABLE]) {
        let rejected = active.and_then(|name| rejection(objects.find::<DRCluster>("", name)?));
        let waits = status.progression == Some(Progression::WaitOnGlobalAction);
        let state = if waits {
            "Waiting for its group"
        } else {
            phase.title()
        };
        let verdict = match phase {
            _ if unavailable.status == "Unknown" && rejected.is_some() => {
                Health::Warning.is("Site not usable")
            }
            _ if unavailable.status == "Unknown" => Health::Critical.is(SITE_UNREACHABLE),
            Phase::WaitForUser => Health::Critical.is(phase.title()),
            Phase::FailingOver | Phase::Relocating if met(all, &[STALLED]).is_some() => {
                Health::Critical.is(STALLED)
            }
            Phase::Initiating if lost.is_some() => Health::Critical.is(state),
            Phase::Initiating if unavailable.reason == "Initiating" => Health::Busy.is(state),
            Phase::Initiating if !waits => Health::Warning.is(&unavailable.reason),
            _ if waits || met(all, &[STALLED]).is_some() => Health::Warning.is(state),
            _ => Health::Busy.is(state),
        };
        return verdict.by(unavailable);
    }
    if let Some(lost) = lost {
        return lost.named(SITE_UNREACHABLE);
    }
    match (unmet(all, &[PEER_READY]), unmet(all, &[PROTECTED])) {
        (Some(lacks), _) => Health::Warning.is(NOT_PROTECTED).by(lacks),
        (_, Some(lacks)) => Health::Warning.is("Not fully protected").by(lacks),
        (None, None) => match unmet(all, &[RECOVERABLE]) {
            Some(doubt) => Health::Ok.is(PROTECTED).because(doubt.message.clone()),
            None => Health::Ok.is(PROTECTED),
        },
    }
}

fn global_group(name: &str, members: &[(&DRPlacementControl, Verdict)]) -> GlobalGroup {
    let mut camps = BTreeMap::<(bool, String), Vec<String>>::new();
    // Who is being deleted has no vote.
    for (drpc, _) in members
        .iter()
        .filter(|(drpc, _)| drpc.metadata.deletion_timestamp.is_none())
    {
        let progression = drpc.status.as_ref().and_then(|status| status.progression);
        let waiting = progression == Some(Progression::WaitOnGlobalAction);
        let wish = describe_action(drpc.spec.action, drpc.spec.target());
        camps
            .entry((waiting, wish))
            .or_default()
            .push(path(&drpc.metadata));
    }
    let worst = members
        .iter()
        .map(|(_, verdict)| verdict)
        .min_by_key(|verdict| verdict.health);
    GlobalGroup {
        id: name.into(),
        verdict: worst.cloned().unwrap_or(Health::Ok.is(PROTECTED)),
        camps: (camps.into_iter().rev())
            .map(|((waiting, wish), members)| Camp {
                wish,
                waiting,
                members,
            })
            .collect(),
    }
}

fn pair(objects: &HubObjects, policy: &DRPolicy) -> Pair {
    let sites: Vec<Site> = policy
        .spec
        .dr_clusters
        .iter()
        .map(|name| site(objects, name))
        .collect();
    let conditions = policy
        .status
        .as_ref()
        .map_or(&[][..], |status| &status.conditions);
    let link = match (
        conditions::get(conditions, VALIDATED),
        &*policy.spec.scheduling_interval,
    ) {
        (None, _) => Health::Busy.is("Validating"),
        _ if sites
            .iter()
            .any(|site| site.verdict.health <= Health::Unknown) =>
        {
            Health::Unknown.is("Unknown")
        }
        (Some(validated), _) if validated.status != "True" => {
            Health::Warning.is("Not validated").by(validated)
        }
        (_, "") => Health::Ok.is("Shared storage"),
        _ if let Some(fault) = link_fault(objects, policy) => fault,
        (_, UNSCHEDULED) => Health::Ok
            .is("Scheduled by the storage")
            .by_any(unseen_link(objects, policy)),
        (_, interval) => Health::Ok.is(format!("Every {interval}")),
    };
    Pair {
        id: id_of(policy),
        engine: Engine::Ramen,
        name: policy.name_any(),
        sites,
        link,
    }
}

fn applications<'a>(
    objects: &'a HubObjects,
    policy: &'a DRPolicy,
) -> impl Iterator<Item = &'a DRPlacementControl> {
    let all = objects.all::<DRPlacementControl>();
    all.filter(|drpc| drpc.spec.dr_policy_ref.name == policy.metadata.name)
}

/// The doubt that the storage would report a broken link.
fn unseen_link<'a>(objects: &'a HubObjects, policy: &'a DRPolicy) -> Option<&'a Condition> {
    let mut doubts = applications(objects, policy).filter_map(|drpc| drpc.condition(RECOVERABLE));
    doubts.find(|found| found.reason == doubt::Kind::UnseenLink.as_str())
}

/// Only the storage knows its link. So its errors count, and for want of those the report of a zone between the same clusters.
fn link_fault(objects: &HubObjects, policy: &DRPolicy) -> Option<Verdict> {
    let error = applications(objects, policy).find_map(|drpc| {
        let all = &drpc.status.as_ref()?.conditions;
        // Each of these makes Protected False for a cause that is not the link.
        let lacks_more = unmet(all, &[AVAILABLE, PEER_READY]).is_some()
            || unmet(all, &[RECOVERABLE]).is_some_and(|found| found.status == "False");
        unmet(all, &[PROTECTED]).filter(|found| found.reason == ERROR && !lacks_more)
    });
    if let Some(error) = error {
        return Some(Health::Warning.is("Replication errors").by(error));
    }
    let mut zones = objects.all::<ProtectionZone>();
    let down = zones.find_map(|zone| {
        let mut clusters = zone.spec.clusters.iter();
        let is_same = clusters.all(|cluster| policy.spec.dr_clusters.contains(&cluster.name));
        site_recovery::link_fault(zone).filter(|fault| is_same && fault.reason == LINK_UNREACHABLE)
    })?;
    Some(Health::Warning.is("May be down").by(down))
}

fn site(objects: &HubObjects, name: &str) -> Site {
    let cluster = objects.find::<DRCluster>("", name);
    let status = cluster.and_then(|cluster| cluster.status.as_ref());
    let verdict = match status.and_then(|status| conditions::get(&status.conditions, VALIDATED)) {
        _ if let Some(it) = credentials::rejection(name, cluster.and_then(rejection)) => it,
        None => Health::Unknown.is("Unknown"),
        Some(c) if c.status == "True" => Health::Ok.is("Reachable"),
        Some(c) if c.status == "Unknown" => Health::Critical.is("Unreachable").by(c),
        Some(c) => Health::Warning.is("Not usable").by(c),
    };
    let fence = cluster.and_then(|cluster| cluster.spec.cluster_fence);
    Site {
        name: name.into(),
        verdict,
        facts: Vec::from_iter(fence.map(|fence| fence.to_string())),
    }
}
