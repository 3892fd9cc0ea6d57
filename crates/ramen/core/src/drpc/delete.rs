//! Ends an application's protection. The application and its PVCs stay where they are. While its cluster cannot be read, the
//! standby may have the only copy: the deletion then waits for that cluster, a failover, or a consent.

use farshore_common::converge::Write;
use farshore_common::last_copy::{Discard, OtherCopy, may_discard};
use farshore_common::meta::annotation;
use farshore_common::object::{has_finalizer, is_deleted};
use farshore_common::text::shell;
use farshore_common::{Problem, Seen};
use farshore_ramen_api::Action;
use farshore_ramen_api::action::{DELETING, LAST_COPY_KEPT};
use farshore_ramen_api::conditions::{DATA_READY, GLOBAL_ACTION, GLOBAL_DELETION, PEER_READY};
use farshore_ramen_api::drpc::{Phase, Primary, Progression, Stage};
use farshore_ramen_api::meta::{annotations, finalizers};
use farshore_ramen_api::vrg::Role;
use serde_json::json;

use super::placement::Entry;
use super::{
    Observed, Outcome, Pass, Site, Step, at, checks, consensus, converge, desired_vrg, routine,
    volsync,
};
use crate::{epoch, with_finalizer};

pub(super) fn run(pass: &mut Pass) -> Outcome {
    let o = pass.o;
    pass.report.remove(GLOBAL_ACTION);
    pass.report
        .set(PEER_READY, false, DELETING, "The DRPC is being deleted");
    if o.policy.is_none() && o.primary().is_some() {
        let problem = o.invalid("Cannot delete the VRGs", "their DRPolicy does not exist");
        return deleting(problem.advise("Recreate the DRPolicy"));
    }
    withdraw(pass)?;
    pass.steps
        .extend(o.sites.iter().map(|site| Step::CleanUp(site.name.clone())));
    if let Some((kind, placement)) = o.placement.object().filter(|(_, placement)| {
        has_finalizer(placement, finalizers::DRPC) && !checks::is_taken(o, placement)
    }) {
        // Nobody would ever end a retained entry. The placement knows where the application is; the status may be lost.
        let entries = o.placement.entries();
        if entries.iter().any(|entry| entry.retained) {
            let last = entries.iter().min_by_key(|entry| entry.retained);
            let last = Vec::from_iter(last.map(|entry| Entry {
                retained: false,
                ..entry.clone()
            }));
            pass.steps
                .extend(o.placement.towards(&last).map(Step::Write));
        }
        let patch = json!({"metadata": {
            "annotations": {annotations::DRPC_NAME: null, annotations::DRPC_NAMESPACE: null},
            "finalizers": with_finalizer(placement, finalizers::DRPC, false),
        }});
        pass.steps
            .push(Step::Write(Write::patch(kind, placement, patch)));
    }
    pass.steps.push(Step::RemoveFinalizer);
    let wait = Problem::new("Deleting the DRPC", "its VRGs are deleted");
    deleting(wait.advise("The application and its PVCs are kept"))
}

fn deleting(wait: Problem) -> Outcome {
    at(Phase::Deleting, Progression::Deleting, wait)
}

/// Whether a DRPC that is being deleted first carries out its failover from a cluster that cannot be read.
pub(super) fn fails_over_first(o: &Observed) -> bool {
    let spec = &o.drpc.spec;
    let (Some(status), Some((target, source))) = (o.status(), o.pair(spec.target())) else {
        return false;
    };
    let is_unfinished =
        o.drpc.placed_on() != Some(&*target.name) || status.phase == Some(Phase::FailingOver);
    let is_target_deleted = (target.vrg()).is_some_and(|vrg| is_deleted(&vrg.metadata));
    spec.action == Some(Action::Failover)
        && !spec.dry_run
        && is_unfinished
        && status.knows_pvcs()
        && source.is_unreadable()
        && !is_target_deleted
        && !has_consent(o, target)
        && can_fail_over(o)
}

fn can_fail_over(o: &Observed) -> bool {
    let placement = o.placement.object();
    checks::fault(o).is_none() && !placement.is_some_and(|(_, it)| is_deleted(it))
}

fn has_consent(o: &Observed, standby: &Site) -> bool {
    annotation(&o.drpc.metadata, annotations::DISCARD_LAST_COPY) == standby.name
}

/// Whether a site's VRG is a standby from which a failover could start the application.
fn has_copy(pass: &Pass, site: &Site) -> bool {
    let is_mirror = pass.status.knows_pvcs()
        && site.name != pass.last_placed()
        && !desired_vrg::is_metro(pass.o);
    let vrg = match &site.view {
        Seen::Unknown(_) => site.sent.present(),
        view => view.present(),
    };
    let is_live = vrg.is_some_and(|vrg| !is_deleted(&vrg.metadata));
    is_live && !site.is_retired() && (is_mirror || volsync::has_replicas(site))
}

/// Waits while a site has what may be the only copy.
fn keep_last_copy(pass: &mut Pass, site: &Site) -> Outcome {
    let (o, name) = (pass.o, &site.name);
    let Some((_, home)) = o.pair(name).filter(|_| has_copy(pass, site)) else {
        return Ok(());
    };
    // A cluster without a VRG has been unprotected, and keeps its PVCs.
    let other = match &home.view {
        Seen::Unknown(why) => Seen::Unknown(why.clone()),
        Seen::Present(_) | Seen::Absent => Seen::Present(OtherCopy::Complete),
    };
    let discard = Discard {
        other_cluster: &home.name,
        other: &other,
        has_point: false,
        has_consent: has_consent(o, site),
    };
    let Err(why) = may_discard(&discard) else {
        return Ok(());
    };
    let mut members = o.peers.iter().filter(|peer| !peer.deleted);
    let is_passed =
        members.any(|peer| peer.action == Some(Action::Failover) && peer.target == *name);
    if o.drpc.metadata.deletion_timestamp.is_some() && !is_passed && can_fail_over(o) {
        let message = format!("The DRPC is being deleted, and can still fail over to {name}");
        pass.report.set(PEER_READY, false, LAST_COPY_KEPT, message);
    }
    if home.pending {
        let wait = Problem::new("Deleting the DRPC", home.unready());
        return routine(true, deleting(wait));
    }
    // This VRG would keep its group from being promoted. Its deletion leaves all data, as long as it lists its replicas.
    if is_passed {
        pass.steps.extend(delete_vrg(o, site));
    }
    let consent = format!("{}={}", annotations::DISCARD_LAST_COPY, shell(name));
    let fact = format!("The deletion waits, because cluster {name} may have the only copy");
    let mut problem = Problem::new(fact, why.to_string());
    if can_fail_over(o) {
        problem = problem.advise(format!("To keep the application, fail over to {name}"));
    }
    let problem = problem
        .advise(format!(
            "The following command lets Ramen discard the application's data on {name}"
        ))
        .run(o.kubectl("annotate", &consent));
    deleting(problem)
}

/// Deletes both VRGs, and is Ok when they are gone. The secondary goes first: alone it would look like the rest of a
/// disaster. But one with VolSync's replicas goes last. A view can be minutes old, so only the end of the primary's VRG
/// proves that its cluster was not lost before the deletion.
pub(super) fn withdraw(pass: &mut Pass) -> Outcome {
    let o = pass.o;
    let mut sites: Vec<&Site> = o
        .sites
        .iter()
        .filter(|site| checks::other_owner(o, site).is_none())
        .collect();
    sites.sort_by_key(|site| (volsync::has_replicas(site), site.name == pass.last_placed()));
    for site in &sites {
        keep_last_copy(pass, site)?;
    }
    let has_replicas = sites.iter().any(|site| volsync::has_replicas(site));
    let mut staying = Ok(());
    for site in sites {
        withdraw_from(pass, site);
        let name = &site.name;
        let never_sent = pass.status.primary.is_none() && site.sent.present().is_none();
        let kept = site.last_condition(GLOBAL_DELETION);
        match (&site.view, kept) {
            (Seen::Absent | Seen::Unknown(_), _) if site.is_retired() => {}
            _ if site.is_retired() && (!has_replicas || volsync::has_replicas(site)) => {}
            (Seen::Absent, _) if site.sent.is_absent() => {}
            (Seen::Unknown(_), _) if never_sent && !site.pending => {}
            (Seen::Unknown(_), _) => {
                return deleting(
                    Problem::new(format!("Cannot delete the VRG on {name}"), site.unready())
                        .advise("If the cluster is permanently lost, delete its DRCluster")
                        .run(format!("kubectl delete drcluster {name} --wait=false")),
                );
            }
            // It has released its PVCs, and waits for its group.
            (_, Some(kept)) if kept.status == "False" => {
                let group = o.group().unwrap_or_default();
                let fact = "The application is no longer protected, but its VRGs remain";
                let cause = format!("other applications of group {group} still exist");
                let leave = format!("{}=true", annotations::LEAVE_GLOBAL_GROUP);
                staying = deleting(
                    Problem::new(fact, cause)
                        .advise("Delete all DRPCs of the group, or remove this one from it")
                        .run(o.kubectl("annotate", &leave)),
                );
            }
            _ => {
                let cause = site.unmet(&[GLOBAL_DELETION, DATA_READY]);
                let wait = Problem::new(format!("Deleting the VRG on {name}"), cause);
                return routine(site.is_healthy(), deleting(wait));
            }
        }
    }
    consensus::released(pass);
    staying
}

/// Takes the next step towards the deletion of a site's VRG.
fn withdraw_from(pass: &mut Pass, site: &Site) {
    let step = delete_vrg(pass.o, site);
    if !matches!(step, Some(Step::Withdraw(_))) || site.is_retired() {
        return pass.steps.extend(step);
    }
    let is_readable = site.view.unknown().is_none();
    let primary = pass.status.primary.clone();
    if let Some(primary) = primary.filter(|it| is_former_primary(it, site)) {
        // A VRG that takes itself for the primary lets its volumes be deleted with their PVCs.
        if is_readable {
            desired_vrg::send(pass, site, &converge::secondary(&primary, site));
        }
    } else if volsync::has_replicas(site) {
        if is_readable {
            pass.steps.extend(volsync::release_replicas(site));
        }
    } else {
        pass.steps.extend(step);
    }
}

/// Whether a site has not learnt yet that the application has failed over from it.
fn is_former_primary(primary: &Primary, site: &Site) -> bool {
    let mut vrgs = site.sent.present().into_iter().chain(site.view.present());
    primary.stage == Stage::Placed
        && primary.cluster != site.name
        && vrgs.any(|vrg| {
            vrg.spec.role() == Some(Role::Primary) && epoch(&vrg.metadata) < primary.epoch
        })
}

fn delete_vrg(o: &Observed, site: &Site) -> Option<Step> {
    let uid = o.drpc.metadata.uid.as_deref().unwrap_or_default();
    let foreign = site.view.present().filter(|vrg| {
        annotation(&vrg.metadata, annotations::DRPC_UID) != uid
            && vrg.metadata.deletion_timestamp.is_none()
    });
    match (&site.sent, foreign) {
        (Seen::Absent, Some(_)) => desired_vrg::adopt(o, site),
        // The view must show the adoption first, or it would be adopted again after its deletion.
        (Seen::Present(sent), Some(_))
            if annotation(&sent.metadata, annotations::DRPC_UID) == uid =>
        {
            None
        }
        (Seen::Present(sent), _) if sent.metadata.deletion_timestamp.is_none() => {
            Some(Step::Withdraw(site.name.clone()))
        }
        _ => None,
    }
}
