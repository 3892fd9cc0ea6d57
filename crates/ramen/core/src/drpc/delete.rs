//! Ends an application's protection. The application and its PVCs stay where they are.

use farshore_common::object::has_finalizer;
use farshore_common::words::Wait;
use farshore_common::{Seen, conditions};
use farshore_ramen_api::conditions::{DATA_READY, GLOBAL_ACTION, GLOBAL_DELETION, PEER_READY};
use farshore_ramen_api::drpc::{Phase, Progression};
use farshore_ramen_api::meta::{annotations, finalizers};
use serde_json::json;

use super::placement::Entry;
use super::{Observed, Outcome, Pass, Site, Step, at, checks, wait, wish};
use crate::{Write, annotation, write};

pub(super) fn run(pass: &mut Pass) -> Outcome {
    let o = pass.o;
    pass.report.drop(GLOBAL_ACTION);
    pass.report
        .say(PEER_READY, false, "Deleting", "The DRPC is being deleted");
    if o.policy.is_none() && o.primary().is_some() {
        return deleting(wait(
            "The VRGs are not deleted",
            "the DRPolicy that names their clusters is gone",
            "They are when it is created again",
            o.kubectl("get", "-o yaml"),
        ));
    }
    withdraw(pass)?;
    pass.steps
        .extend(o.sites.iter().map(|site| Step::Forget(site.name.clone())));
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
    pass.steps.push(Step::LetGo);
    deleting(wait(
        "The DRPC is about to go",
        "its VRGs are gone",
        "The application and its PVCs stay",
        "",
    ))
}

fn deleting(wait: Wait<'static>) -> Outcome {
    at(Phase::Deleting, Progression::Deleting, wait)
}

/// Deletes both VRGs, and is Ok when they are gone. The secondary goes first: alone it would look like the rest of a
/// disaster.
pub(super) fn withdraw(pass: &mut Pass) -> Outcome {
    let o = pass.o;
    let mut sites: Vec<&Site> = o
        .sites
        .iter()
        .filter(|site| checks::rival(o, site).is_none())
        .collect();
    sites.sort_by_key(|site| site.name == pass.last_placed());
    let mut staying = Ok(());
    for site in sites {
        pass.steps.extend(step(o, site));
        let name = &site.name;
        let never_sent = pass.status.primary.is_none() && site.wish.present().is_none();
        let kept = site
            .view
            .present()
            .and_then(|vrg| conditions::get(&vrg.status.as_ref()?.conditions, GLOBAL_DELETION));
        match (&site.view, kept) {
            _ if site.is_retired() => {}
            (Seen::Absent, _) if site.wish.is_absent() => {}
            (Seen::Unknown(_), _) if never_sent && !site.pending => {}
            (Seen::Unknown(_), _) => {
                let command = format!(
                    "If it is lost for good, give it up with: kubectl delete drcluster {name} --wait=false"
                );
                return deleting(wait(
                    format!("The VRG on {name} is not deleted"),
                    site.unready(),
                    "It is when that cluster answers",
                    command,
                ));
            }
            // It has released its PVCs, and waits for its group [S4 6.4].
            (_, Some(kept)) if kept.status == "False" => {
                let command = format!(
                    "Let it go now with: {}",
                    o.kubectl(
                        "annotate",
                        &format!("{}=true", annotations::LEAVE_GLOBAL_GROUP)
                    )
                );
                let by = format!(
                    "other applications of the group {} are not being deleted",
                    o.group().unwrap_or_default()
                );
                staying = deleting(wait(
                    "The application is no longer protected, and its VRGs stay",
                    by,
                    "They go when all DRPCs of the group are deleted",
                    command,
                ));
            }
            _ => {
                return deleting(wait(
                    format!("The VRG on {name} is being deleted"),
                    site.lacks(&[GLOBAL_DELETION, DATA_READY]),
                    "It goes on by itself",
                    site.look(),
                ));
            }
        }
    }
    staying
}

fn step(o: &Observed, site: &Site) -> Option<Step> {
    let uid = o.drpc.metadata.uid.as_deref().unwrap_or_default();
    let foreign = site.view.present().filter(|vrg| {
        annotation(&vrg.metadata, annotations::DRPC_UID) != uid
            && vrg.metadata.deletion_timestamp.is_none()
    });
    match (&site.wish, foreign) {
        (Seen::Absent, Some(_)) => wish::adopt(o, site),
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
