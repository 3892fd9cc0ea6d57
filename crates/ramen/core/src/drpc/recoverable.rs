//! The condition Recoverable: what the primary leaves out and what the standby lacks, in their own words, the objects
//! that a failover would not carry, and the doubts.

use std::collections::BTreeSet;

use farshore_common::conditions::{self, Truth};
use farshore_common::doubt::{self, DOUBTED, Doubt, Kind};
use farshore_common::inventory::OBJECTS_NOT_CARRIED;
use farshore_common::problem::split_command;
use farshore_common::{Cause, Problem, users};
use farshore_ramen_api::DRPlacementControl;
use farshore_ramen_api::conditions::{RECOVERABLE, SYNCED_ONCE};
use farshore_ramen_api::meta::UNSCHEDULED;
use farshore_ramen_api::vrg::Role;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::{Pass, Site, objects, syncing};

const CHECKING: &str = "Checking";

pub(super) fn report(pass: &mut Pass, home: &Site, standby: &Site) {
    // What a lost primary last reported is what its failover will lack.
    if home.status().is_none() {
        return;
    }
    let is_unchecked = standby.status().is_some()
        && ((home.shown().needs.is_some() && home.shown().needs != standby.shown().needs)
            || objects::is_unchecked(home, standby));
    let differences = objects::problems(pass.o, home, standby);
    let differences = Vec::from_iter(differences.iter().map(Problem::to_string)).join("\n");
    let was_different = conditions::get(&pass.report.conditions, RECOVERABLE)
        .is_some_and(|it| it.reason == OBJECTS_NOT_CARRIED);
    let with_differences = |lines: &str| format!("{lines}\n{differences}").trim().to_owned();
    let doubted = doubt::unsettled(&doubts(home, standby), "drpc", &pass.o.drpc.metadata);
    match &doubted {
        Some(it) => pass.report.set(DOUBTED, true, it.reason, &it.message),
        None => pass.report.remove(DOUBTED),
    }
    let is_link_unchecked = needs_link_report(home)
        && home.shown().link_reported.is_none()
        && !doubt::is_accepted(&pass.o.drpc.metadata, Kind::UnseenLink, "");
    match findings(home, standby) {
        Some((worst, lines)) if worst.status == "False" => {
            let message = with_differences(&lines);
            pass.report.set(RECOVERABLE, false, &worst.reason, message);
        }
        _ if let Some(problem) = synced_once(home) => {
            let message = with_differences(&problem.to_string());
            pass.report.set(RECOVERABLE, false, SYNCED_ONCE, message);
        }
        suspected if !differences.is_empty() => {
            let message = with_differences(suspected.as_ref().map_or("", |it| &it.1));
            pass.report
                .set(RECOVERABLE, false, OBJECTS_NOT_CARRIED, message);
        }
        _ if was_different && standby.view.unknown().is_some() => {}
        Some((worst, lines)) => {
            pass.report
                .set(RECOVERABLE, Truth::Unknown, &worst.reason, lines);
        }
        None if is_unchecked => {
            let cause = Cause::of(standby.object(), "has not reported on them");
            let problem = Problem::new("The application's needs are not checked yet", cause)
                .advise("If this lasts, check or upgrade that cluster's operator");
            pass.report
                .set(RECOVERABLE, Truth::Unknown, CHECKING, problem);
        }
        None if is_link_unchecked => {
            let cause = Cause::of(home.object(), "has not reported on it");
            let problem = Problem::new("The replication link is not checked yet", cause)
                .advise("If this lasts, check or upgrade that cluster's operator");
            pass.report
                .set(RECOVERABLE, Truth::Unknown, CHECKING, problem);
        }
        None => match doubted {
            Some(it) => pass
                .report
                .set(RECOVERABLE, Truth::Unknown, it.reason, it.message),
            None => pass.report.remove(RECOVERABLE),
        },
    }
}

fn doubts(home: &Site, standby: &Site) -> Vec<Doubt> {
    let unselected = home.shown().unselected_pvcs.iter().map(|pvc| {
        let problem = Problem::new(
            format!("PVC {pvc} is not replicated"),
            "no protection selects it",
        );
        let advice = "Give it the labels that select PVCs";
        Doubt::new(Kind::UnselectedPvc, pvc, problem.advise(advice))
    });
    let mut all = unmapped_pools(home, standby);
    all.extend(other_users(home, standby));
    all.extend(unselected.chain(unseen_link(home)));
    all
}

/// It is only a doubt: ceph-csi needs no mapping if both sites happen to have the same IDs.
fn unmapped_pools(home: &Site, standby: &Site) -> Vec<Doubt> {
    let doubt = |pool: &String| {
        let problem = Problem::new(
            format!("Ceph may fail to promote the volumes on {}", standby.name),
            format!(
                "that cluster reports no mapping of ceph-csi for their cluster and pool ID {pool}"
            ),
        );
        let advice = "List the cluster in config.json of ceph-csi's ConfigMap there, and both IDs in cluster-mapping.json";
        Doubt::new(Kind::UnmappedPool, pool, problem.advise(advice))
    };
    // Protected is not True without the standby's view.
    let pools = (home.shown().ceph_pools.iter()).filter(|_| standby.view.present().is_some());
    let unmapped = pools.filter(|pool| !standby.shown().ceph_pools.contains(pool));
    unmapped.map(doubt).collect()
}

/// Without a capture, no pod is known to set its user.
fn other_users(home: &Site, standby: &Site) -> Vec<Doubt> {
    let (here, there) = (home.shown(), standby.shown());
    if there.observed_generation.is_none() || here.has_user_ranges == there.has_user_ranges {
        return Vec::new();
    }
    let openshift = if here.has_user_ranges { home } else { standby };
    let mut namespaces = BTreeSet::from_iter(here.protected_pvcs.iter().map(|pvc| &pvc.namespace));
    namespaces.retain(|namespace| !here.namespaces_with_set_users.contains(namespace));
    let doubt = |namespace: &String| users::other_user(namespace, &standby.name, &openshift.name);
    namespaces.into_iter().map(doubt).collect()
}

/// Whether it replicates PVCs without a schedule, so that only the storage could report a broken link.
fn needs_link_report(home: &Site) -> bool {
    let spec = home.vrg().and_then(|vrg| vrg.spec.async_.as_ref());
    spec.is_some_and(|it| it.scheduling_interval == UNSCHEDULED)
        && home.reports(Role::Primary)
        && home
            .status()
            .is_some_and(|it| !it.protected_pvcs.is_empty())
}

fn unseen_link(home: &Site) -> Option<Doubt> {
    if !needs_link_report(home) || home.shown().link_reported != Some(false) {
        return None;
    }
    let problem = Problem::new(
        "A broken replication link or an unfinished first sync would go unnoticed",
        format!(
            "the interval is {UNSCHEDULED}, and the storage does not report both the condition Replicating and a sync of every PVC"
        ),
    );
    let advice = "Monitor the link and each new volume in the storage system";
    Some(Doubt::new(Kind::UnseenLink, "", problem.advise(advice)))
}

/// It leaves Protected True, because a relocation is safe and need not wait for another interval.
fn synced_once(home: &Site) -> Option<Problem> {
    let pvcs = syncing::synced_once(home);
    if pvcs.is_empty() {
        return None;
    }
    let problem = Problem::new(
        format!(
            "PVC {} could be empty after a failover",
            syncing::names(&pvcs)
        ),
        "it has synced only once, and Ceph discards the newest sync if the site is lost during a transfer",
    );
    Some(problem.advise("This ends with the second sync. A relocation loses nothing"))
}

pub(super) fn is_checking(drpc: &DRPlacementControl) -> bool {
    drpc.condition(RECOVERABLE)
        .is_some_and(|it| it.reason == CHECKING)
}

/// A suspicion or a failed check is no gap: the relocation may well work.
pub(super) fn gap(home: &Site, standby: &Site) -> Option<Problem> {
    let (_, lines) = findings(home, standby).filter(|(worst, _)| worst.status == "False")?;
    let (text, command) = split_command(&lines);
    let fact = format!(
        "The application is not fully recoverable on {}",
        standby.name
    );
    Some(Problem::new(fact, text).run(command.unwrap_or_default()))
}

/// The graver of the VRGs' conditions, and the messages of both.
fn findings<'a>(home: &'a Site, standby: &'a Site) -> Option<(&'a Condition, String)> {
    let mut all = Vec::from_iter(
        [home, standby]
            .into_iter()
            .filter_map(|it| it.condition(RECOVERABLE)),
    );
    all.sort_by_key(|it| it.status != "False");
    let lines = Vec::from_iter(all.iter().map(|it| it.message.as_str()));
    Some((*all.first()?, lines.join("\n")))
}
