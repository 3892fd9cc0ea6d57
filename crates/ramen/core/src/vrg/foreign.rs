//! PVCs that match the selector on a cluster where the application does not run. One that the store has, with the same
//! PV, is the application's and left over. Any other is foreign: it is named and left alone, also after a promotion.
//! Without a store, a PVC is foreign if its volume was provisioned on this cluster and never protected.

use std::time::Duration;

use farshore_common::object::{annotation, creation_time, is_deleted, name, namespace, path};
use farshore_common::words::{list, list_by};
use farshore_common::{Problem, conditions};
use farshore_ramen_api::conditions::{CLUSTER_DATA_READY, FOREIGN_PVCS, NO_CLUSTER_DATA_CONFLICT};
use farshore_ramen_api::meta::annotations::{RESTORED, RETAINED};

use super::{Observed, Pass, pvc, restore, summary};
use crate::stored;
use crate::stored::Pvc;

/// Time between two looks at the stores while a secondary has such a PVC.
const RECHECK: Duration = Duration::from_mins(1);

/// The PVCs that match and are not the VRG's now.
pub(super) fn unheld(o: &Observed) -> impl Iterator<Item = &Pvc> {
    let claims = o.claims.iter();
    claims.filter(|claim| o.selects(claim) && !o.holds(claim) && !is_deleted(claim))
}

/// Whether the stores tell which PVCs the application has.
fn is_known(o: &Observed) -> bool {
    let complete = stored::newest(&o.stores).is_some_and(|stored| stored.vrg.is_some());
    complete || (!o.stores.is_empty() && stored::unreadable(&o.stores).is_empty())
}

fn is_stored(o: &Observed, claim: &Pvc) -> bool {
    let mut stored = stored::newest(&o.stores)
        .into_iter()
        .flat_map(|it| it.claims());
    stored.any(|(it, volume)| volume == pvc::volume_name(claim) && path(it) == path(claim))
}

/// The foreign PVCs of a secondary. Sets ForeignPVCs and NoClusterDataConflict.
pub(super) fn on_secondary<'a>(pass: &mut Pass<'a>) -> Vec<&'a Pvc> {
    let o = pass.o;
    let (left, others): (Vec<_>, Vec<_>) = unheld(o).partition(|claim| is_stored(o, claim));
    let fact = "No PVC on the secondary should match the label selector";
    let names = |claims: &[&Pvc]| list_by(claims, path);
    let (problem, foreign) = if others.is_empty() || is_known(o) {
        let leftover = left.first().map(|first| {
            let delete = format!("-n {} delete pvc {}", namespace(first), name(first));
            Problem::new(fact, format!("PVC {} is left over", names(&left)))
                .advise("The application's data is on the primary. Delete the leftover PVC")
                .run(o.kubectl(&delete))
        });
        (report(pass, &others).or(leftover), others)
    } else {
        // ForeignPVCs stays as it is.
        let why = match &stored::unreadable(&o.stores)[..] {
            [] => "the VRG has no S3 store".into(),
            unreadable => format!("{} cannot be read", list(unreadable)),
        };
        let mut problem = Problem::new(fact, format!("PVC {} does", names(&others)))
            .advise(format!("Its owner is unknown, because {why}"));
        if o.store_profiles().is_empty() && others.iter().any(|claim| !is_prepared(o, claim)) {
            problem = problem.advise(format!(
                "If it has the application's data, annotate it with {RESTORED}=True, or a failover will not take it"
            ));
        }
        (Some(problem), Vec::new())
    };
    if problem.is_some() {
        pass.requeue = pass.requeue.min(RECHECK);
    }
    conflict(pass, "ClusterDataConflictSecondary", problem);
    foreign
}

/// Whether a VRG without a store takes a PVC for a replica. A user has then bound it to its volume, or Ramen has marked
/// the PVC or its volume.
fn is_prepared(o: &Observed, claim: &Pvc) -> bool {
    let is_new = pvc::volume_name(claim).is_empty()
        || o.volume(claim)
            .is_some_and(|it| it.is_provisioned_for(claim));
    let is_marked = !annotation(claim, RESTORED).is_empty()
        || o.volume(claim)
            .is_some_and(|it| !annotation(it, RETAINED).is_empty());
    o.store_profiles().is_empty() && (!is_new || is_marked)
}

/// The foreign PVCs of a primary: those that were here before the application was. Sets ForeignPVCs, and returns the
/// same problem.
pub(super) fn on_primary<'a>(pass: &mut Pass<'a>) -> (Vec<&'a Pvc>, Option<Problem>) {
    let o = pass.o;
    let said = |type_| conditions::get(&pass.status.conditions, type_);
    // They cannot be marked. So the condition records that there are some, and their age tells which.
    let named = said(FOREIGN_PVCS).is_some();
    let others =
        unheld(o).filter(|claim| summary::entry(pass, claim).is_none() && !is_prepared(o, claim));
    let foreign: Vec<&Pvc> = match restore::last(o) {
        Some(restored) => {
            let is_older = |claim: &&Pvc| {
                creation_time(claim)
                    .is_some_and(|created| created <= restored.last_transition_time.0)
            };
            others.filter(|_| named).filter(is_older).collect()
        }
        // Nothing is marked before a store is read.
        None if !is_known(o) && !o.stores.is_empty() => return (Vec::new(), None),
        None => {
            let was_secondary = said(CLUSTER_DATA_READY).is_some_and(|c| c.reason == "Unused");
            let ran_elsewhere = stored::newest(&o.stores).is_some_and(|copy| !o.has_written(copy));
            let arrives = o.vrg.spec.action.is_some()
                && (is_known(o) || o.store_profiles().is_empty())
                && (named || was_secondary || ran_elsewhere);
            others
                .filter(|claim| arrives && !is_stored(o, claim))
                .collect()
        }
    };
    let problem = report(pass, &foreign);
    (foreign, problem)
}

fn report(pass: &mut Pass, foreign: &[&Pvc]) -> Option<Problem> {
    let Some(first) = foreign.first() else {
        pass.report.remove(FOREIGN_PVCS);
        return None;
    };
    let names = list_by(foreign, path);
    let describe = format!("-n {} describe pvc {}", namespace(first), name(first));
    let (cause, remedy) = if pass.o.store_profiles().is_empty() {
        let remedy = format!("If it has the application's data, annotate it with {RESTORED}=True");
        ("its volume was provisioned on this cluster", remedy)
    } else {
        ("the primary cluster has not stored it", String::new())
    };
    let problem = Problem::new(
        format!("PVC {names} matches the selector but is not one of the application's volumes"),
        cause,
    )
    .advise("It is left alone and not replicated. Change its labels so that it no longer matches")
    .advise(remedy)
    .run(pass.o.kubectl(&describe));
    pass.report
        .set(FOREIGN_PVCS, true, "SelectorMatches", problem.clone());
    Some(problem)
}

/// Sets NoClusterDataConflict.
pub(super) fn conflict(pass: &mut Pass, reason: &str, problem: Option<Problem>) {
    let type_ = NO_CLUSTER_DATA_CONFLICT;
    match problem {
        Some(problem) => pass.report.set(type_, false, reason, problem),
        None => pass
            .report
            .set(type_, true, "NoConflictDetected", "No resource conflict"),
    }
}
