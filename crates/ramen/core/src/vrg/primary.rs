//! A VRG that is to be primary.

use std::collections::BTreeMap;

use farshore_common::Problem;
use farshore_common::converge::Write;
use farshore_common::object::{creation_time, has_finalizer, is_deleted, label, name, phase};
use farshore_ramen_api::Action;
use farshore_ramen_api::conditions::{
    CLUSTER_DATA_PROTECTED, DATA_READY, GLOBAL_SECONDARY, STILL_RUNNING,
};
use farshore_ramen_api::meta::labels;
use farshore_ramen_api::vrg::{PvcGroup, Role};
use jiff::SignedDuration;
use serde_json::Value;

use super::classify::{self, ClassifiedPvc};
use super::pvc::{self, Volume};
use super::replication::{self, ReplicationRef, group_of, has_left};
use super::summary::{self, PvcState};
use super::verdict::Verdict;
use super::{
    Observed, Pass, Step, ceph, destination, first_sync, foreign, global, left_out, other_engine,
    rbd_syncs, relocation, removed, restore, upload, volsync,
};
use crate::kinds::{VGR, VR};
use crate::report::holds;
use crate::stored::Pvc;

const BINDING_TIMEOUT: SignedDuration = SignedDuration::from_mins(1);
/// A forced promotion of Ceph takes seconds. ceph-csi reports nothing of one that hangs for two minutes or more.
const SLOW_PROMOTION: SignedDuration = SignedDuration::from_mins(1);

pub(super) fn run(pass: &mut Pass) {
    let o = pass.o;
    pass.report.remove(STILL_RUNNING);
    let mut agreed = Ok(());
    if o.global().is_some() {
        pass.report
            .unused(GLOBAL_SECONDARY, "Not applicable when Primary");
        agreed = global::agree(pass, Role::Primary).and_then(|()| global::is_admitted(o));
    }
    let foreign = foreign::on_primary(pass);
    let restored = restore::run(pass);
    // The last data crosses with the demotion, so the final sync has no step of its own.
    let prepared = relocation::prepare(pass);
    let ready = restored && replicate(pass, &agreed, foreign);
    // A PVC that is joining or leaving would hold up the demotion. In a global group, demoted siblings also end the readiness.
    let settled = (ready || o.global().is_some()) && !o.held().any(|claim| has_left(o, claim));
    let prepared = prepared && (settled || !o.is_preparing()) && volsync::is_prepared(pass);
    pass.status.prepare_for_final_sync_complete = prepared && o.is_vacated();
    pass.status.final_sync_complete = prepared && o.vrg.spec.run_final_sync;
    if !restored {
        pass.report.set(
            DATA_READY,
            false,
            "Progressing",
            "PVs and PVCs are not restored yet; see ClusterDataReady",
        );
    }
    // A relocation waits for the stores while its siblings are secondary already, and so keep this one from being ready.
    let archives = ready || (restored && o.is_vacated());
    let unknown = destination::report(pass, archives);
    if !archives || !upload::run(pass, unknown) {
        pass.report.set(
            CLUSTER_DATA_PROTECTED,
            false,
            "Uploading",
            "Cluster data of one or more PVs are in the process of being protected",
        );
    }
}

/// Returns whether all volumes that can be replicated are primary.
fn replicate<'a>(
    pass: &mut Pass<'a>,
    agreed: &Result<(), String>,
    foreign: (Vec<&'a Pvc>, Option<Problem>),
) -> bool {
    let o = pass.o;
    first_sync::update(pass);
    rbd_syncs::update(pass);
    let (claims, leaving) = select(pass, foreign);
    // A failover would not restore a PVC outside the VRG's namespaces, so it is not listed.
    let (claims, outside): (Vec<_>, Vec<_>) =
        claims.into_iter().partition(|claim| !o.is_outside(claim));
    let (copied, claims): (Vec<_>, Vec<_>) = claims
        .into_iter()
        .partition(|claim| o.uses_volsync_for(claim));
    let (sorted, unfit) = match classify::all(o, &claims) {
        Ok(sorted) => sorted,
        Err(by) => {
            let classes = o.kubectl(
                "get storageclass,volumereplicationclass,volumegroupreplicationclass --show-labels",
            );
            let problem = Problem::new("Failed to process list of PVCs to protect", by).advise(
                format!("Deselect the PVC, or correct its classes ({classes})"),
            );
            pass.wait(DATA_READY, "Error", problem);
            return false;
        }
    };
    if let (None, Some(group)) = (o.global(), classify::global(&sorted)) {
        let wait = Problem::new(
            format!("Joining group {group}"),
            "the VRG is being labelled",
        );
        pass.wait(DATA_READY, "Progressing", wait);
        pass.steps.push(Step::Join(group));
        return false;
    }
    let mut lines = volsync::send(pass, &copied, |pass, claim| {
        hold(pass, claim, "", &ReplicationRef::of(o, claim, ""))
    });
    let mut needed = Vec::from_iter(
        outside
            .iter()
            .map(|claim| ReplicationRef::of_held(o, claim)),
    );
    for claim in o.claims.iter().filter(|claim| o.matches(claim)) {
        if let Some(engine) = other_engine(claim) {
            let verdict = Verdict::Unreplicated(format!("it is protected by {engine}"));
            lines.push(PvcState::held(pass, claim, verdict));
        }
    }
    for (claim, why) in unfit {
        let verdict = if o.holds(claim) {
            needed.push(ReplicationRef::of_held(o, claim));
            Verdict::Failed(why)
        } else {
            Verdict::Unreplicated(why)
        };
        lines.push(PvcState::held(pass, claim, verdict));
    }
    let mut units = BTreeMap::<ReplicationRef, Vec<&ClassifiedPvc>>::new();
    for pvc in &sorted {
        let group = group(o, pvc);
        let unit = ReplicationRef::of(o, pvc.claim, group);
        needed.push(unit.clone());
        match hold(pass, pvc.claim, group, &unit) {
            Err(verdict) => lines.push(PvcState::new(pass, pvc, verdict, None)),
            Ok(()) if o.vrg.spec.sync.is_some() => {
                lines.push(PvcState::new(pass, pvc, Verdict::Synced, None))
            }
            Ok(()) => units.entry(unit).or_default().push(pvc),
        }
    }
    pass.status.pvcgroups.clear();
    let (mut without_replica, mut has_found_image) = (Vec::new(), false);
    for (unit, pvcs) in &units {
        let (verdict, first) = (promote(pass, unit, pvcs, agreed), pvcs[0].claim);
        if matches!(verdict, Verdict::Failed(_)) && left_out::has_no_replica(pass, unit, first) {
            without_replica.push(first);
        }
        has_found_image |= verdict.is_reached() || unit.find(o).is_some_and(ceph::is_incomplete);
        let hangs = !verdict.is_reached() && promotion_hangs(pass, unit, first);
        for pvc in pvcs {
            let verdict = match agreed {
                // What a PVC was told for an older spec says nothing of this one.
                Err(why) if !was_ready(pass, pvc.claim) => Verdict::Waiting(why.clone()),
                _ if verdict.is_reached() => unit
                    .lacks(o, pvc.claim)
                    .map_or_else(|| verdict.clone(), Verdict::Waiting),
                _ => verdict.clone(),
            };
            let mut line = PvcState::new(pass, pvc, verdict, unit.find(o));
            if hangs {
                line.advice = ceph::STOP_MIRROR;
            } else if unit.kind == VR && unit.find(o).is_some_and(ceph::needs_flattening) {
                line.advice = ceph::FLATTEN;
            }
            lines.push(line);
        }
        if unit.kind == VGR {
            pass.status.pvcgroups.push(PvcGroup {
                grouped: pvcs.iter().map(|pvc| name(pvc.claim).into()).collect(),
            });
        }
    }
    // A driver that is not set up finds no image. So it must have found one, and have promoted all other volumes.
    if !has_found_image || lines.iter().filter(|line| line.blocks()).count() > without_replica.len()
    {
        without_replica.clear();
    }
    let cause = "no first sync was reported, and the storage refuses the promotion";
    left_out::record(pass, &without_replica, cause, "");
    let mut waits = left_out::remove(pass);
    pass.write(replication::prune(o, &needed).0);
    for claim in leaving {
        let unit = ReplicationRef::of_held(o, claim);
        // csi-addons cannot delete a replication whose PVCs are gone.
        if unit.is_shared(o) || needed.contains(&unit) || unit.find(o).is_none() {
            pass.write(pvc::release(o, claim, Volume::AsBefore));
        }
    }
    let bytes = units
        .keys()
        .filter_map(|unit| unit.find(o)?["status"]["lastSyncBytes"].as_i64());
    pass.status.last_group_sync_bytes = bytes.reduce(i64::saturating_add);
    // An application without PVCs moves with its group, too.
    let others = agreed.clone().err().filter(|_| {
        lines.is_empty() && !holds(&pass.status.conditions, DATA_READY, pass.report.generation)
    });
    waits.extend(others);
    summary::report(pass, lines, waits)
}

/// Whether a failover waits for a forced promotion of Ceph that has timed out, or has long been without a result.
fn promotion_hangs(pass: &mut Pass, unit: &ReplicationRef, claim: &Pvc) -> bool {
    let o = pass.o;
    let is_forced = o.awaits_application() && o.vrg.spec.action == Some(Action::Failover);
    if !is_forced || !o.volume(claim).is_some_and(ceph::is_rbd) {
        return false;
    }
    let Some(found) = unit.find(o) else {
        return false;
    };
    let answer = unit.inner(o, found).unwrap_or(found);
    ceph::has_timed_out(answer)
        || (answer["status"]["state"].is_null()
            && pass.has_lasted(creation_time(answer), SLOW_PROMOTION))
}

/// The PVCs to protect, and those that leave protection. Sets NoClusterDataConflict.
fn select<'a>(
    pass: &mut Pass<'a>,
    (foreign, conflict): (Vec<&'a Pvc>, Option<Problem>),
) -> (Vec<&'a Pvc>, Vec<&'a Pvc>) {
    let o = pass.o;
    // VolSync cannot work in a deleted namespace, which would wait for these PVCs forever. The hub keeps their replicas.
    let (stranded, members): (Vec<&Pvc>, Vec<&Pvc>) = o.members().partition(|claim| {
        o.holds(claim) && o.is_in_deleted_namespace(claim) && o.uses_volsync_for(claim)
    });
    for claim in stranded {
        removed::retain(pass, claim);
    }
    // After a failover, GitOps can remove the application from a cluster that returns before the hub demotes it.
    let is_moving = o.is_vacated() || upload::superseded(o).is_some();
    let (mut stay, leave): (Vec<_>, Vec<_>) = members
        .into_iter()
        .filter(|claim| !left_out::is_removed(o, claim))
        .filter(|claim| o.holds(claim) || !(is_deleted(claim) || foreign.contains(claim)))
        .partition(|claim| {
            (is_moving && !has_left(o, claim)) || (o.selects(claim) && !is_deleted(claim))
        });
    let (leave, kept): (Vec<&Pvc>, Vec<&Pvc>) = leave
        .into_iter()
        .partition(|claim| removed::may_release(o, claim));
    let mut listed = kept.clone();
    if o.is_vacated() {
        let is_removed = |claim: &&&Pvc| {
            removed::is_listed(pass, claim) || (o.begins_last_capture() && is_deleted(**claim))
        };
        listed.extend(stay.iter().filter(is_removed));
    }
    removed::report(pass, &listed, &leave);
    stay.extend(kept);
    foreign::conflict(pass, "ClusterDataConflictPrimary", conflict);
    (stay, leave)
}

/// The replication group of a PVC; empty for none. A replication that exists is kept, whatever the classes say now:
/// replacing it would delete the replica.
fn group<'a>(o: &Observed, pvc: &ClassifiedPvc<'a>) -> &'a str {
    let found = ReplicationRef::of_held(o, pvc.claim).find(o);
    if o.global().is_none() && o.holds(pvc.claim) && found.is_some() {
        label(pvc.claim, labels::CONSISTENCY_GROUP)
    } else {
        pvc.group.map_or("", |group| group.id)
    }
}

/// Marks a PVC. An error says why it cannot be replicated yet.
fn hold(pass: &mut Pass, claim: &Pvc, group: &str, unit: &ReplicationRef) -> Result<(), Verdict> {
    let o = pass.o;
    if has_finalizer(claim, o.finalizer_for(claim)) && !o.holds(claim) {
        let owner = [labels::OWNER_NAMESPACE, labels::OWNER_NAME]
            .map(|key| label(claim, key))
            .join("/");
        return Err(Verdict::Failed(format!(
            "PVC owned by another resource (VRG {owner})"
        )));
    }
    let volume = pvc::volume_name(claim);
    match (phase(claim), o.volume(claim)) {
        ("Bound", Some(_)) => {}
        ("Lost", Some(_)) => {
            return Err(Verdict::Failed(format!(
                "its phase is Lost, because PV {volume} is not bound to it"
            )));
        }
        ("Bound" | "Lost", None) => {
            return Err(Verdict::Failed(format!("PV {volume} does not exist")));
        }
        _ => return Err(unbound(pass, claim)),
    }
    let group = (!group.is_empty()).then_some((group, unit.name.as_str()));
    let mut writes = pvc::hold(o, claim, group);
    if writes.is_empty() {
        writes.extend(unit.find(o).and_then(|found| pvc::rejoin(found, claim)));
    }
    if writes.is_empty() {
        return Ok(());
    }
    pass.write(writes);
    Err(Verdict::Waiting("PVC is being marked as protected".into()))
}

/// A PVC that waits for its first pod for good must not keep the others from being uploaded.
fn unbound(pass: &mut Pass, claim: &Pvc) -> Verdict {
    let why = "PVC not bound yet".into();
    if !pvc::volume_name(claim).is_empty() || pass.o.held().next().is_none() {
        return Verdict::Waiting(why);
    }
    match pass.has_lasted(creation_time(claim), BINDING_TIMEOUT) {
        true => Verdict::Unreplicated(why),
        false => Verdict::Waiting(why),
    }
}

fn promote(
    pass: &mut Pass,
    unit: &ReplicationRef,
    pvcs: &[&ClassifiedPvc],
    agreed: &Result<(), String>,
) -> Verdict {
    let (o, pvc) = (pass.o, pvcs[0]);
    let own = label(pvc.claim, labels::CONSISTENCY_GROUP);
    let (write, verdict) = match unit.find(o) {
        None if unit.existing(o).is_some() => {
            return Verdict::Failed(format!("{unit} is not owned by this VRG"));
        }
        None => {
            first_sync::begin(pass, unit, pvc.claim);
            (
                Some(unit.create(o, pvc)),
                Verdict::Waiting(format!("{unit} is not Primary yet")),
            )
        }
        Some(found) if !["", own].contains(&group_of(found)) => {
            return Verdict::Failed(format!(
                "{unit} is for the replication group {}, not {own}; the IDs of global groups must differ within their first 56 characters, and in more than case",
                group_of(found)
            ));
        }
        Some(found) if is_replaced_by_flattening(o, found, pvc) => (
            Some(Write::delete(VR, found)),
            Verdict::Waiting(format!("{unit} is being recreated with flattenMode: force")),
        ),
        Some(found) => {
            unit.end_stuck_deletion(pass, found);
            let unsynced = summary::unsynced_bytes(pass, pvcs, found);
            let verdict = match unit.verdict(o, found, Role::Primary) {
                Verdict::Replicating => unit
                    .late(pass, found, unsynced)
                    .map_or(Verdict::Replicating, Verdict::Degraded),
                verdict => verdict,
            };
            (unit.request_role(found, Role::Primary, false), verdict)
        }
    };
    match o.global() {
        None => pass.write(write),
        Some(_) if agreed.is_ok() => pass.steps.extend(write.map(Step::WriteShared)),
        Some(_) => {}
    }
    verdict
}

/// Whether a VolumeReplication must be recreated, because its class is immutable and the PVC now has one that flattens.
/// Ceph has never mirrored the image, so the deletion removes no replica.
fn is_replaced_by_flattening(o: &Observed, found: &Value, pvc: &ClassifiedPvc) -> bool {
    let is_better = |class: &Value| {
        ceph::flattens(class) && found["spec"]["volumeReplicationClass"] != name(class)
    };
    o.is_home()
        && found["kind"] == VR.kind
        && !is_deleted(found)
        && ceph::needs_flattening(found)
        && pvc.class.is_some_and(is_better)
}

fn was_ready(pass: &Pass, claim: &Pvc) -> bool {
    summary::entry(pass, claim)
        .is_some_and(|entry| holds(&entry.conditions, DATA_READY, pass.report.generation))
}
