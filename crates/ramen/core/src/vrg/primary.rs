//! A VRG that is to be primary.

use std::collections::BTreeMap;

use farshore_common::Problem;
use farshore_common::object::{has_finalizer, is_deleted, label, name, path, phase};
use farshore_common::words::list_by;
use farshore_ramen_api::conditions::{
    CLUSTER_DATA_PROTECTED, DATA_READY, GLOBAL_SECONDARY, KUBE_OBJECTS_READY,
    NO_CLUSTER_DATA_CONFLICT,
};
use farshore_ramen_api::meta::{finalizers, labels};
use farshore_ramen_api::vrg::{PvcGroup, Role};
use serde_json::Value;

use super::classify::{self, ClassifiedPvc};
use super::pvc::{self, Volume};
use super::replication::{self, ReplicationRef, Verdict};
use super::summary::{self, PvcState};
use super::{Pass, Step, global, restore, upload};
use crate::kinds::{VGR, VR};
use crate::report::holds;

pub(super) fn run(pass: &mut Pass) {
    let o = pass.o;
    pass.report.set(
        KUBE_OBJECTS_READY,
        true,
        "Unused",
        "Only PVs and PVCs are restored",
    );
    let mut agreed = Ok(());
    if o.global().is_some() {
        pass.report.set(
            GLOBAL_SECONDARY,
            true,
            "Unused",
            "Not applicable when Primary",
        );
        agreed = global::agree(pass, Role::Primary);
    }
    let restored = restore::run(pass);
    // The last data crosses with the demotion; there is nothing to prepare.
    pass.status.prepare_for_final_sync_complete = o.is_vacated();
    pass.status.final_sync_complete = o.vrg.spec.run_final_sync;
    let ready = restored && replicate(pass, &agreed);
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
    if !archives || !upload::run(pass) {
        pass.report.set(
            CLUSTER_DATA_PROTECTED,
            false,
            "Uploading",
            "Cluster data of one or more PVs are in the process of being protected",
        );
    }
}

/// Returns whether all volumes are primary.
fn replicate(pass: &mut Pass, agreed: &Result<(), String>) -> bool {
    let o = pass.o;
    let (claims, leaving) = select(pass);
    let sorted = match classify::all(o, &claims) {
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
        pass.report.set(
            DATA_READY,
            false,
            "Progressing",
            format!("Joining group {group}"),
        );
        pass.steps.push(Step::Join(group));
        return false;
    }
    let mut lines = Vec::new();
    let mut units = BTreeMap::<ReplicationRef, Vec<&ClassifiedPvc>>::new();
    for pvc in &sorted {
        let unit = ReplicationRef::of(o, pvc.claim, pvc.group.map_or("", |group| group.id));
        match hold(pass, pvc, &unit) {
            Err(verdict) => lines.push(PvcState::new(pass, pvc, verdict, None)),
            Ok(()) if o.vrg.spec.sync.is_some() => {
                lines.push(PvcState::new(pass, pvc, Verdict::Synced, None))
            }
            Ok(()) => units.entry(unit).or_default().push(pvc),
        }
    }
    pass.status.pvcgroups.clear();
    for (unit, pvcs) in &units {
        let verdict = promote(pass, unit, pvcs[0], agreed);
        for pvc in pvcs {
            let verdict = match agreed {
                // What a PVC was told for an older spec says nothing of this one.
                Err(why) if !was_ready(pass, pvc.claim) => Verdict::Waiting(why.clone()),
                _ => verdict.clone(),
            };
            lines.push(PvcState::new(pass, pvc, verdict, unit.find(o)));
        }
        if unit.kind == VGR {
            pass.status.pvcgroups.push(PvcGroup {
                grouped: pvcs.iter().map(|pvc| name(pvc.claim).into()).collect(),
            });
        }
    }
    let needed: Vec<ReplicationRef> = sorted
        .iter()
        .map(|pvc| ReplicationRef::of(o, pvc.claim, pvc.group.map_or("", |group| group.id)))
        .collect();
    pass.write(replication::prune(o, &needed).0);
    for claim in leaving {
        let unit = ReplicationRef::of_held(o, claim);
        if unit.kind != VR || unit.find(o).is_none() {
            pass.write(pvc::release(o, claim, Volume::AsBefore));
        }
    }
    let bytes = units
        .keys()
        .filter_map(|unit| unit.find(o)?["status"]["lastSyncBytes"].as_i64());
    pass.status.last_group_sync_bytes = bytes.reduce(i64::saturating_add);
    // An application without PVCs moves with its group, too.
    let others = agreed.clone().err().filter(|_| {
        lines.is_empty()
            && !holds(
                &pass.status.conditions,
                DATA_READY,
                o.vrg.metadata.generation,
            )
    });
    summary::report(pass, lines, others.into_iter().collect())
}

/// The PVCs to protect, and those that leave protection.
fn select<'a>(pass: &mut Pass<'a>) -> (Vec<&'a Value>, Vec<&'a Value>) {
    let o = pass.o;
    let (mut stay, mut leave): (Vec<_>, Vec<_>) = o
        .members()
        .filter(|claim| o.holds(claim) || !is_deleted(claim))
        .partition(|claim| o.is_vacated() || (o.selects(claim) && !is_deleted(claim)));
    if o.config.volume_unprotection_enabled || leave.is_empty() {
        pass.report.set(
            NO_CLUSTER_DATA_CONFLICT,
            true,
            "NoConflictDetected",
            "No resource conflict",
        );
        return (stay, leave);
    }
    let names = list_by(&leave, |claim| path(claim));
    let fact = format!("PVC {names} is deleted or no longer selected, but stays protected");
    let edit = format!(
        "-n {} edit configmap ramen-dr-cluster-operator-config",
        o.operator_namespace
    );
    let wait = Problem::new(fact, "volumeUnprotectionEnabled is off")
        .advise("To release the PVC, enable that setting or delete the VRG")
        .run(o.kubectl(&edit));
    pass.wait(NO_CLUSTER_DATA_CONFLICT, "ClusterDataConflictPrimary", wait);
    stay.append(&mut leave);
    (stay, leave)
}

/// Marks a PVC. An error says why it cannot be replicated yet.
fn hold(pass: &mut Pass, pvc: &ClassifiedPvc, unit: &ReplicationRef) -> Result<(), Verdict> {
    let (o, claim) = (pass.o, pvc.claim);
    if has_finalizer(claim, finalizers::PVC) && !o.owns(claim) {
        let owner = [labels::OWNER_NAMESPACE, labels::OWNER_NAME]
            .map(|key| label(claim, key))
            .join("/");
        return Err(Verdict::Failed(format!(
            "PVC owned by another resource (VRG {owner})"
        )));
    }
    if phase(claim) != "Bound" || o.volume(claim).is_none() {
        return Err(Verdict::Waiting("PVC not bound yet".into()));
    }
    let writes = pvc::hold(
        o,
        claim,
        pvc.group.map(|group| (group.id, unit.name.as_str())),
    );
    if writes.is_empty() {
        return Ok(());
    }
    pass.write(writes);
    Err(Verdict::Waiting("PVC is being marked as protected".into()))
}

fn promote(
    pass: &mut Pass,
    unit: &ReplicationRef,
    pvc: &ClassifiedPvc,
    agreed: &Result<(), String>,
) -> Verdict {
    let o = pass.o;
    let (write, verdict) = match unit.find(o) {
        None => (
            Some(unit.create(o, pvc)),
            Verdict::Waiting(format!("{unit} is not Primary yet")),
        ),
        Some(found) if o.global().is_none() && !o.owns(found) => (
            None,
            Verdict::Failed(format!("{unit} is not owned by this VRG")),
        ),
        Some(found) => (
            unit.request_role(found, Role::Primary, false),
            unit.verdict(o, found, Role::Primary),
        ),
    };
    match o.global() {
        None => pass.write(write),
        Some(_) if agreed.is_ok() => pass.steps.extend(write.map(Step::WriteShared)),
        Some(_) => {}
    }
    verdict
}

fn was_ready(pass: &Pass, claim: &Value) -> bool {
    summary::entry(pass, claim).is_some_and(|entry| {
        holds(
            &entry.conditions,
            DATA_READY,
            pass.o.vrg.metadata.generation,
        )
    })
}
