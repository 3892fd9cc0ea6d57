//! A VRG that is to be secondary: its volumes are demoted once nothing uses them, and its PVCs are let go once the other
//! side has their data.

use std::collections::BTreeMap;

use farshore_common::converge::Write;
use farshore_common::object::{is_deleted, name, namespace, path, phase, true_condition};
use farshore_common::words::list;
use farshore_common::{Problem, conditions};
use farshore_ramen_api::Action;
use farshore_ramen_api::conditions::{
    CLUSTER_DATA_PROTECTED, CLUSTER_DATA_READY, DATA_PROTECTED, DATA_READY,
    DESTINATION_INFO_AVAILABLE, FINAL_SYNC_PREPARED, FINAL_SYNC_RUNNING, GLOBAL_SECONDARY,
    REMOVED_PVCS_KEPT, REPLICAS_MISSING, STANDBY_READY, STILL_RUNNING,
};
use farshore_ramen_api::vrg::Role;
use serde_json::Value;

use super::pvc::{self, Volume};
use super::replication::{ReplicationRef, wants};
use super::summary::{self, PvcState};
use super::verdict::Verdict;
use super::{
    Observed, POLL, Pass, Step, ceph, cleanup, foreign, global, left_out, outsiders, relocation,
    removed, unreplicated, volsync,
};
use crate::stored;
use crate::stored::Pvc;

pub(super) fn run(pass: &mut Pass) {
    let o = pass.o;
    pass.report.unused(
        CLUSTER_DATA_READY,
        "PV and PVC restore skipped as Secondary",
    );
    pass.report.unused(
        CLUSTER_DATA_PROTECTED,
        "Cluster data is not protected as Secondary",
    );
    pass.report.remove(DESTINATION_INFO_AVAILABLE);
    pass.report.remove(FINAL_SYNC_PREPARED);
    pass.report.remove(REPLICAS_MISSING);
    pass.status.unsynced_pvcs.clear();
    pass.status.left_out_pvcs.clear();
    pass.status.prepare_for_final_sync_complete = false;
    pass.status.final_sync_complete = false;
    pass.status.last_group_sync_bytes = None;
    pass.status.pvcgroups.clear();
    pass.status.removed_pvcs.clear();
    pass.report.remove(REMOVED_PVCS_KEPT);

    check_stores(pass);
    relocation::delete_stateful_set_claims(pass);
    let foreign = foreign::on_secondary(pass);
    let (held, left): (Vec<&Pvc>, Vec<&Pvc>) = o.members().partition(|claim| o.holds(claim));
    let mut lines = volsync::receive(pass, busy);
    let is_sending = lines.iter().any(PvcState::blocks);
    report_final_sync(pass, &held, is_sending);
    report_running_pods(pass, &held);
    let mut units = BTreeMap::<ReplicationRef, Vec<&Pvc>>::new();
    for claim in o.mirrored() {
        units
            .entry(ReplicationRef::of_held(o, claim))
            .or_default()
            .push(claim);
    }
    // Deleting a replication that is still primary would delete the other side's copy, so one without a PVC is demoted too.
    for unit in ReplicationRef::owned(o) {
        units.entry(unit).or_default();
    }
    let shared = ReplicationRef::shared(o).map(|unit| demote_shared(pass, &unit, &foreign));
    let mut orphans = Vec::new();
    for (unit, claims) in &units {
        if let [claim] = claims[..]
            && left_out::is_only_copy(o, claim)
        {
            let verdict =
                busy(o, claim).map_or_else(|| left_out::keep(pass, claim), Verdict::Waiting);
            lines.push(PvcState::held(pass, claim, verdict));
            continue;
        }
        if stays_behind(o, unit, claims) {
            let verdict = leave_behind(pass, unit, claims);
            lines.extend(
                claims
                    .iter()
                    .map(|it| PvcState::held(pass, it, verdict.clone())),
            );
            continue;
        }
        let shared = shared.clone().filter(|_| unit.is_shared(o));
        let verdict = shared.clone().unwrap_or_else(|| demote(pass, unit, claims));
        // A VRG's own replication is deleted first: the PVC is what finds it again.
        let done = verdict.is_protected() && (shared.is_some() || unit.find(o).is_none());
        if let (Verdict::Waiting(why) | Verdict::Failed(why), []) = (&verdict, &claims[..]) {
            orphans.push(why.clone());
        }
        for claim in claims {
            let verdict = match busy(o, claim) {
                Some(why) => Verdict::Waiting(why),
                None if verdict.is_protected() && is_unproven(pass, unit, claim) => {
                    Verdict::Failed(format!(
                        "{unit} was deleted before its demotion was confirmed; cancel the relocation"
                    ))
                }
                None if done => {
                    // Storage that both clusters share has no second copy.
                    pass.write(pvc::release(
                        o,
                        claim,
                        if o.vrg.spec.sync.is_some() {
                            Volume::Kept
                        } else {
                            Volume::AsBefore
                        },
                    ));
                    verdict.clone()
                }
                None => verdict.clone(),
            };
            lines.push(PvcState::held(pass, claim, verdict));
        }
    }
    let idle = lines.is_empty();

    let used = left
        .iter()
        .filter(|claim| !foreign.contains(claim))
        .filter_map(|claim| Some(format!("PVC {}: {}", path(claim), busy(o, claim)?)));
    let workloads = cleanup::remaining(o);
    if !workloads.is_empty() {
        // No watch reports their deletion.
        pass.requeue = pass.requeue.min(POLL);
    }
    let ready = summary::report(pass, lines, used.chain(orphans).chain(workloads).collect());
    if let Some(unit) = ReplicationRef::shared(o)
        .filter(|unit| idle && ready && unit.find(o).is_some_and(is_resyncing))
    {
        pass.report.set(
            DATA_PROTECTED,
            false,
            "Replicating",
            format!("{unit} is resyncing"),
        );
    }
}

/// Whether a replication's PVCs are in a namespace that is no longer protected. The other cluster does not promote them.
fn stays_behind(o: &Observed, unit: &ReplicationRef, claims: &[&Pvc]) -> bool {
    !unit.is_shared(o)
        && claims.iter().any(|claim| o.is_outside(claim))
        && unit.find(o).is_none_or(|it| wants(it, Role::Primary))
}

/// Ends such a replication while its volumes are still primary, and then releases its PVCs.
fn leave_behind(pass: &mut Pass, unit: &ReplicationRef, claims: &[&Pvc]) -> Verdict {
    let Some(found) = unit.find(pass.o) else {
        for claim in claims {
            removed::retain(pass, claim);
        }
        return Verdict::Waiting("PVC is being released".into());
    };
    if !is_deleted(found) {
        pass.write([Write::delete(unit.kind, found)]);
    }
    Verdict::Waiting(format!("{unit} is being deleted"))
}

/// Without GitOps, this is how the hub learns that the application is down.
fn report_final_sync(pass: &mut Pass, held: &[&Pvc], is_sending: bool) {
    let o = pass.o;
    if o.vrg.spec.action != Some(Action::Relocate)
        || (held.is_empty() && !is_sending)
        || held.iter().any(|claim| busy(o, claim).is_some())
    {
        return pass.report.remove(FINAL_SYNC_RUNNING);
    }
    let message = "The application is removed, and its volumes are being demoted";
    pass.report
        .set(FINAL_SYNC_RUNNING, true, "Demoting", message);
}

/// This is how the hub learns that the application runs on both sites.
fn report_running_pods(pass: &mut Pass, held: &[&Pvc]) {
    let o = pass.o;
    let running = o.pods.iter().find(|pod| {
        phase(*pod) == "Running"
            && (held.iter())
                .any(|claim| namespace(*claim) == namespace(*pod) && pod.uses(name(*claim)))
    });
    match running {
        Some(pod) if o.vrg.spec.action == Some(Action::Failover) => {
            let message = format!("Pod {} still runs on the application's volumes", path(pod));
            pass.report.set(STILL_RUNNING, true, "PVCsInUse", message);
        }
        _ => pass.report.remove(STILL_RUNNING),
    }
}

/// Sets StandbyReady, if the stores were read. A promotion needs one of them.
fn check_stores(pass: &mut Pass) {
    let o = pass.o;
    let unreadable = stored::unreadable(&o.stores);
    if o.stores.is_empty() && !o.store_profiles().is_empty() {
        return;
    }
    if unreadable.is_empty() || unreadable.len() < o.stores.len() {
        return pass.report.remove(STANDBY_READY);
    }
    let by = format!("{} cannot be read", list(&unreadable));
    let problem = Problem::new("This cluster could not restore the PVs and PVCs", by);
    pass.report.set(
        STANDBY_READY,
        false,
        "Error",
        problem.advise(o.check_profiles()),
    );
    pass.requeue = POLL;
}

/// Why a PVC keeps its volume from being demoted.
fn busy(o: &Observed, claim: &Pvc) -> Option<String> {
    global::user(claim, &o.pods, &o.attachments).or_else(|| {
        // While it is there, a new pod could use it. After a failover what that writes is lost anyway.
        let must_go =
            o.holds(claim) && !o.is_outside(claim) && o.vrg.spec.action != Some(Action::Failover);
        (must_go && !is_deleted(claim))
            .then(|| "unable to transition to Secondary as PVC is not deleted".into())
    })
}

/// Whether a relocation would go on with no sign that the last writes have crossed. A replication that this VRG has deleted
/// was reported in sync before.
fn is_unproven(pass: &Pass, unit: &ReplicationRef, claim: &Pvc) -> bool {
    let o = pass.o;
    let ready = summary::entry(pass, claim)
        .and_then(|entry| conditions::get(&entry.conditions, DATA_READY));
    o.vrg.spec.async_.is_some()
        && o.vrg.spec.action == Some(Action::Relocate)
        && unit.find(o).is_none_or(is_deleted)
        && ready.is_none_or(|ready| ready.reason != "Replicated")
}

fn is_resyncing(replication: &Value) -> bool {
    true_condition(replication, "Resyncing").is_some()
}

/// Ceph RBD reports Resyncing from the first complete snapshot on, for as long as the other side is primary. So that
/// condition is the only evidence of a replica. The deletion is none: Ceph allows it as soon as the copy has begun.
fn resyncs_until_deleted(o: &Observed, claims: &[&Pvc]) -> bool {
    let mut volumes = claims.iter().filter_map(|claim| o.volume(claim));
    o.vrg.spec.action == Some(Action::Failover) && volumes.any(ceph::is_rbd)
}

/// Demotes a replication of the VRG's own, and deletes it when it is in sync.
fn demote(pass: &mut Pass, unit: &ReplicationRef, claims: &[&Pvc]) -> Verdict {
    let o = pass.o;
    let Some(found) = unit.find(o) else {
        return Verdict::Synced;
    };
    let ends_by_deletion = resyncs_until_deleted(o, claims);
    if is_deleted(found) && wants(found, Role::Secondary) {
        return if ends_by_deletion {
            Verdict::Replicating
        } else {
            Verdict::Synced
        };
    }
    let resyncs = o.vrg.spec.action == Some(Action::Failover);
    let is_saved = !resyncs || unreplicated::save(pass, unit, found, claims);
    if let Some(claim) = claims.iter().find(|claim| busy(o, claim).is_some()) {
        return Verdict::Waiting(format!(
            "PVC {} of the same {} is still in use",
            path(claim),
            unit.kind.kind
        ));
    }
    if !is_saved {
        return Verdict::Waiting(unreplicated::WAITING.into());
    }
    let verdict = unit.verdict(o, found, Role::Secondary);
    let has_snapshot =
        verdict == Verdict::Replicating && is_resyncing(unit.inner(o, found).unwrap_or(found));
    match verdict.is_protected() || (ends_by_deletion && has_snapshot) {
        true => pass.write([Write::delete(unit.kind, found)]),
        false => pass.write(unit.request_role(found, Role::Secondary, resyncs)),
    }
    verdict
}

/// Says whether the VRG's PVCs are in use, and demotes the shared VGR when no VRG's are. It is never made or deleted here
fn demote_shared(pass: &mut Pass, unit: &ReplicationRef, foreign: &[&Pvc]) -> Verdict {
    let o = pass.o;
    let agreed = global::agree(pass, Role::Secondary);
    // Another member may ask for the resync as soon as this one reports that its PVCs are not in use.
    let resyncs = o.vrg.spec.action == Some(Action::Failover) || global::resyncs(o);
    let held = Vec::from_iter(o.mirrored());
    let is_saved = match unit.find(o) {
        Some(found) if resyncs => unreplicated::save(pass, unit, found, &held),
        _ => true,
    };
    let mut claims = o.members().filter(|claim| !foreign.contains(claim));
    let own = match claims.find(|claim| busy(o, claim).is_some()) {
        None if !is_saved => Err(unreplicated::WAITING.to_owned()),
        None => Ok(()),
        Some(claim) => Err(format!("PVC {} is still in use", path(claim))),
    };
    let (reason, message) = match own {
        Ok(()) => ("PVCsNotInUse", "PVCs are not in use"),
        Err(_) => ("PVCsInUse", "PVCs are still in use"),
    };
    pass.report
        .set(GLOBAL_SECONDARY, own.is_ok(), reason, message);
    let Some(found) = unit.find(o) else {
        return Verdict::Synced;
    };
    match agreed.and(own).and_then(|()| global::unused(o)) {
        Ok(()) => request_demotion(pass, unit, found),
        Err(why) if !wants(found, Role::Secondary) => {
            let why = format!("{unit} stays primary because {why}");
            // Nothing stops those pods, so the relocation must roll back.
            return match o.bystanders.is_empty() {
                true => Verdict::Waiting(why),
                false => Verdict::Failed(why),
            };
        }
        Err(_) => {}
    }
    unit.verdict(o, found, Role::Secondary)
}

fn request_demotion(pass: &mut Pass, unit: &ReplicationRef, found: &Value) {
    let resyncs = global::resyncs(pass.o);
    if let Some(write) = unit.request_role(found, Role::Secondary, resyncs)
        && (!resyncs
            || unreplicated::has_nothing_to_save(pass.o, unit, found)
            || outsiders::save(pass, found))
    {
        pass.steps.push(Step::WriteShared(write));
    }
}
