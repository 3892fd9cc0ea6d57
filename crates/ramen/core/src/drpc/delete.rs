//! Ends an application's protection. The application and its PVCs stay where they are.

use farshore_common::meta::annotation;
use farshore_common::object::has_finalizer;

use farshore_common::{Problem, Seen};
use farshore_ramen_api::conditions::{DATA_READY, GLOBAL_ACTION, GLOBAL_DELETION, PEER_READY};
use farshore_ramen_api::drpc::{Phase, Progression};
use farshore_ramen_api::meta::{annotations, finalizers};
use serde_json::json;

use super::placement::Entry;
use super::{Observed, Outcome, Pass, Site, Step, at, checks, consensus, desired_vrg, routine};
use crate::{Write, write};

pub(super) fn run(pass: &mut Pass) -> Outcome {
    let o = pass.o;
    pass.report.remove(GLOBAL_ACTION);
    pass.report
        .set(PEER_READY, false, "Deleting", "The DRPC is being deleted");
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
            "finalizers": write::finalizers(placement, finalizers::DRPC, false),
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

/// Deletes both VRGs, and is Ok when they are gone. The secondary goes first: alone it would look like the rest of a
/// disaster.
pub(super) fn withdraw(pass: &mut Pass) -> Outcome {
    let o = pass.o;
    let mut sites: Vec<&Site> = o
        .sites
        .iter()
        .filter(|site| checks::other_owner(o, site).is_none())
        .collect();
    sites.sort_by_key(|site| site.name == pass.last_placed());
    let mut staying = Ok(());
    for site in sites {
        pass.steps.extend(step(o, site));
        let name = &site.name;
        let never_sent = pass.status.primary.is_none() && site.sent.present().is_none();
        let kept = site.last_condition(GLOBAL_DELETION);
        match (&site.view, kept) {
            _ if site.is_retired() => {}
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

fn step(o: &Observed, site: &Site) -> Option<Step> {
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
