//! A VRG that is being deleted. Its PVCs stay; the replication ends, and what was stored of them goes.

use farshore_common::Note;
use farshore_common::object::is_deleted;
use farshore_common::words::{Wait, list, list_by};
use farshore_ramen_api::conditions::{DATA_READY, GLOBAL_DELETION};
use farshore_ramen_api::meta::annotations::LEAVE_GLOBAL_GROUP;
use farshore_ramen_api::vrg::Role;
use jiff::SignedDuration;
use serde_json::Value;

use super::marks::{self, Volume};
use super::replication::{self, Unit, Verdict, wants};
use super::summary::{self, Line};
use super::{POLL, Pass, Step, archive, global};
use crate::{Write, annotation, path, place, stored};

/// How long a storage system in the middle of a transition, or a store that does not answer, holds up the deletion.
const PATIENCE: SignedDuration = SignedDuration::from_mins(2);

pub(super) fn run(pass: &mut Pass) {
    let o = pass.o;
    let patient = o
        .vrg
        .metadata
        .deletion_timestamp
        .as_ref()
        .is_some_and(|since| pass.report.now.duration_since(since.0) < PATIENCE);
    let released = release(pass, patient);
    let left = released && forget(pass, patient) && leave_group(pass);
    if left {
        pass.steps.push(Step::LetGo);
        pass.notes
            .push(Note::normal("DeletionSuccess", "Deletion Success"));
    } else if patient {
        pass.again = POLL;
    }
}

/// Ends the replication of each PVC and lets it go. Returns whether that is done.
fn release(pass: &mut Pass, patient: bool) -> bool {
    let o = pass.o;
    let (mut lines, mut needed) = (Vec::new(), Vec::new());
    for claim in o.members().filter(|claim| o.holds(claim)) {
        let unit = Unit::of_held(o, claim);
        let found = unit.find(o);
        let asked = |found: &Value| {
            if wants(found, Role::Secondary) {
                Role::Secondary
            } else {
                Role::Primary
            }
        };
        let why = match found.map(|found| unit.verdict(o, found, asked(found))) {
            Some(Verdict::Waiting(why)) if patient => {
                needed.push(unit);
                format!("{why}, which is awaited for 2 minutes")
            }
            Some(_) if o.global().is_none() => format!("{unit} is being deleted"),
            _ => {
                // In the middle of a move the PVC is deleted by GitOps, and this may be the only whole copy.
                let volume = if o.is_home() {
                    Volume::AsBefore
                } else {
                    Volume::Kept
                };
                if volume == Volume::Kept {
                    let message = format!(
                        "The application was being moved, so PV {} is retained; delete it yourself when its data is not needed",
                        marks::volume_name(claim)
                    );
                    pass.notes.push(Note::warning("VolumeRetained", message));
                }
                pass.write(marks::release(o, claim, volume));
                "PVC is being released".into()
            }
        };
        lines.push(Line::held(pass, claim, Verdict::Waiting(why)));
    }
    let (deletions, pruned) = replication::prune(o, &needed);
    pass.write(deletions);
    let others = (!pruned && lines.is_empty()).then(|| "its replications are being deleted".into());
    summary::tell(pass, lines, others.into_iter().collect())
}

/// Empties the stores, if this is the primary. Returns whether nothing more is to be waited for.
fn forget(pass: &mut Pass, patient: bool) -> bool {
    let o = pass.o;
    if archive::superseded(o).is_some() {
        return true;
    }
    // In the middle of a move, what is stored is the only way back to the volumes.
    let holding = o.stores.iter().filter(|(_, seen)| {
        seen.present().is_some() && o.is_home() && (patient || o.trouble.is_none())
    });
    pass.steps
        .extend(holding.map(|(profile, _)| Step::Forget(profile.clone())));
    let silent = stored::silent(&o.stores);
    if silent.is_empty() {
        return true;
    }
    let what = format!("The prefix {}/ is not deleted", path(&o.vrg.metadata));
    let by = format!("{} cannot be read", list(&silent));
    if patient {
        let next = "After 2 minutes it is left behind";
        pass.wait(
            DATA_READY,
            "Progressing",
            Wait {
                what,
                by,
                since: o.vrg.metadata.deletion_timestamp.as_ref().map(|at| at.0),
                next,
                command: "kubectl describe drcluster".into(),
            },
        );
    } else if leaves(pass) {
        pass.notes.push(Note::warning(
            "CleanupIncomplete",
            format!("{what}: {by}. Delete it yourself when the store is back"),
        ));
    }
    !patient
}

/// Whether nothing but the deletion of the shared VGR keeps it.
fn leaves(pass: &Pass) -> bool {
    let o = pass.o;
    o.leaving
        || annotation(&o.vrg.metadata, LEAVE_GLOBAL_GROUP) == "true"
        || global::others(o).all(|other| other.deleted)
}

/// Deletes the shared VGR when all VRGs are being deleted (S4 4.3). Returns whether this one may go.
fn leave_group(pass: &mut Pass) -> bool {
    let o = pass.o;
    let Some(unit) = Unit::shared(o) else {
        return true;
    };
    let live: Vec<_> = global::others(o).filter(|other| !other.deleted).collect();
    if !live.is_empty() {
        let (namespace, name) = place(&o.vrg.metadata);
        let wait = Wait {
            what: format!("The PVCs are released, and the VRG stays with {unit}"),
            by: format!(
                "VRG {} of the same group is not being deleted",
                list_by(&live, |other| other.path.clone())
            ),
            since: None,
            next: "It goes when all of them are",
            command: format!(
                "Let it go now with: {}",
                o.kubectl(&format!(
                    "-n {namespace} annotate vrg {name} {LEAVE_GLOBAL_GROUP}=true"
                ))
            ),
        };
        pass.wait(GLOBAL_DELETION, "ConsensusNotReached", wait);
        return leaves(pass);
    }
    let Some(found) = unit.find(o) else {
        return true;
    };
    pass.report.say(
        GLOBAL_DELETION,
        true,
        "ConsensusReached",
        format!(
            "All VRGs of the group are being deleted; waiting until the storage has let {unit} go"
        ),
    );
    if !is_deleted(found) && global::others(o).all(|other| !other.releasing) {
        pass.steps
            .push(Step::WriteShared(Write::delete(unit.kind, found)));
    }
    false
}
