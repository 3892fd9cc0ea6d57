//! A VRG that is being deleted. Its PVCs stay; the replication ends, and what was stored of them goes.

use farshore_common::converge::Write;
use farshore_common::meta::{self, annotation, path};
use farshore_common::object::{is_deleted, label, name};
use farshore_common::words::{list, list_by};
use farshore_common::{Note, Problem, Seen};
use farshore_ramen_api::conditions::{DATA_READY, GLOBAL_DELETION};
use farshore_ramen_api::meta::annotations::LEAVE_GLOBAL_GROUP;
use farshore_ramen_api::meta::labels::OWNER_NAME;
use farshore_ramen_api::vrg::Role;
use jiff::SignedDuration;
use serde_json::Value;

use super::pvc::{self, Volume};
use super::replication::{self, ReplicationRef, wants};
use super::summary::{self, PvcState};
use super::verdict::Verdict;
use super::{POLL, Pass, Step, global, left_out, removed, snapshot_source, upload, volsync};
use crate::kinds::VGR_CONTENT;
use crate::stored::Pvc;
use crate::{epoch, stored};

/// How long a storage system in the middle of a transition, or an unreachable store, holds up the deletion.
const DELETION_TIMEOUT: SignedDuration = SignedDuration::from_mins(2);

pub(super) fn run(pass: &mut Pass) {
    let o = pass.o;
    let since = o.vrg.metadata.deletion_timestamp.as_ref();
    let within_timeout =
        since.is_some_and(|since| pass.report.now.duration_since(since.0) < DELETION_TIMEOUT);
    let released = release(pass, within_timeout);
    let left = released
        && (o.is_own_namespace_deleted() || (forget(pass, within_timeout) && leave_group(pass)));
    if left {
        tidy(pass);
        pass.steps.push(Step::RemoveFinalizer);
        pass.notes
            .push(Note::normal("DeletionSuccess", "Deletion Success"));
    } else if within_timeout {
        pass.requeue = POLL;
    }
}

/// Ends the replication of each PVC and lets it go. Returns whether that is done.
fn release(pass: &mut Pass, within_timeout: bool) -> bool {
    let o = pass.o;
    let (mut lines, mut needed) = (Vec::new(), Vec::new());
    let mut others = volsync::remove(pass);
    if !snapshot_source::prune(pass) {
        others.push("its temporary PVCs are being deleted".into());
    }
    // RamenDR labels the PVCs that it restores, and those of VolSync, without this finalizer.
    let labelled = |claim: &Pvc| o.owns(claim) && !label(claim, OWNER_NAME).is_empty();
    for claim in o
        .members()
        .filter(|claim| o.holds(claim) || labelled(claim))
    {
        let unit = ReplicationRef::of_held(o, claim);
        let found = unit.find(o);
        let asked = |found: &Value| {
            if wants(found, Role::Secondary) {
                Role::Secondary
            } else {
                Role::Primary
            }
        };
        let why = match found.map(|found| unit.verdict(o, found, asked(found))) {
            Some(Verdict::Waiting(why)) if within_timeout => {
                needed.push(unit);
                format!("{why}; waiting up to 2 minutes")
            }
            Some(_) if !unit.is_shared(o) => format!("{unit} is being deleted"),
            _ if left_out::is_only_copy(o, claim) => {
                left_out::release(pass, claim);
                "PVC is being released".into()
            }
            _ if o.is_in_deleted_namespace(claim) => removed::release_with_namespace(pass, claim),
            // Its replica goes with the protection.
            _ if o.is_home() && is_deleted(claim) && !removed::may_release(o, claim) => {
                removed::retain_deleted(pass, claim);
                "PVC is being released".into()
            }
            _ => {
                // GitOps deletes the PVC of a cluster that the application leaves, and this may be the only copy of some writes.
                let volume = if o.is_home() && upload::superseded(o).is_none() {
                    Volume::AsBefore
                } else {
                    Volume::Kept
                };
                if volume == Volume::Kept {
                    let message = format!(
                        "PV {} is retained because a failover or relocation was in progress. Delete it when you no longer need its data.",
                        pvc::volume_name(claim)
                    );
                    pass.notes.push(Note::warning("VolumeRetained", message));
                }
                pass.write(pvc::release(o, claim, volume));
                "PVC is being released".into()
            }
        };
        lines.push(PvcState::held(pass, claim, Verdict::Waiting(why)));
    }
    let (deletions, pruned) = replication::prune(o, &needed);
    pass.write(deletions);
    if !pruned && lines.is_empty() {
        others.push("its replications are being deleted".into());
    }
    summary::report(pass, lines, others)
}

/// Empties the stores, if this is the primary. Returns whether nothing more is to be waited for.
fn forget(pass: &mut Pass, within_timeout: bool) -> bool {
    let o = pass.o;
    if upload::superseded(o).is_some() {
        return true;
    }
    // In the middle of a move, what is stored is the only way back to the volumes.
    let holding = o.stores.iter().filter(|(_, seen)| {
        seen.present().is_some() && o.is_home() && (within_timeout || o.last_error.is_none())
    });
    pass.steps
        .extend(holding.map(|(profile, _)| Step::DeleteStored(profile.clone())));
    let unreadable = stored::unreadable(&o.stores);
    if unreadable.is_empty() {
        return true;
    }
    let what = format!("Cannot delete the S3 prefix {}/", path(&o.vrg.metadata));
    let by = format!("{} cannot be read", list(&unreadable));
    if within_timeout {
        let advice = "After 2 minutes it is left behind";
        let problem = Problem::new(what, by)
            .advise(advice)
            .advise(o.check_profiles());
        pass.wait(DATA_READY, "Progressing", problem);
    } else if leaves(pass) {
        pass.notes.push(Note::warning(
            "CleanupIncomplete",
            format!("{what}: {by}. Delete it manually when the store is back."),
        ));
    }
    !within_timeout
}

/// Removes what lies in stores that the spec no longer names, and contents that were restored for a group that never came
/// to be. Nothing waits for these: after one failure they are named and left.
fn tidy(pass: &mut Pass) {
    let o = pass.o;
    let failure = o.last_error.as_ref();
    let prefix = |profile| {
        format!(
            "the prefix {}/ in S3 profile {profile}",
            path(&o.vrg.metadata)
        )
    };
    let mut left = Vec::new();
    for (profile, seen) in &o.former_stores {
        match (seen, failure) {
            (Seen::Absent, _) => {}
            (Seen::Present(copy), _) if (1..copy.epoch()).contains(&epoch(&o.vrg.metadata)) => {}
            (Seen::Present(_), None) => pass.steps.push(Step::DeleteStored(profile.clone())),
            (Seen::Unknown(why), _) | (_, Some(why)) => left.push((prefix(profile), why)),
        }
    }
    let unbound = |content: &&Value| {
        o.owns(content) && content["spec"]["volumeGroupReplicationRef"].is_null()
    };
    for content in o.contents.iter().filter(unbound) {
        match failure {
            None => pass.write([Write::delete(VGR_CONTENT, content)]),
            Some(why) => left.push((format!("{} {}", VGR_CONTENT.kind, name(content)), why)),
        }
    }
    for (what, why) in left {
        let problem =
            Problem::new(format!("Cannot delete {what}"), why).advise("Delete it manually");
        pass.notes
            .push(Note::warning("CleanupIncomplete", problem.to_string()));
    }
}

/// Whether nothing but the deletion of the shared VGR keeps it.
fn leaves(pass: &Pass) -> bool {
    let o = pass.o;
    o.leaving
        || annotation(&o.vrg.metadata, LEAVE_GLOBAL_GROUP) == "true"
        || global::others(o).all(|other| other.deleted)
}

/// Deletes the shared VGR when all VRGs are being deleted. Returns whether this one may go.
fn leave_group(pass: &mut Pass) -> bool {
    let o = pass.o;
    let Some(unit) = ReplicationRef::shared(o) else {
        return true;
    };
    let live: Vec<_> = global::others(o).filter(|other| !other.deleted).collect();
    if !live.is_empty() {
        let (namespace, name) = meta::namespace_and_name(&o.vrg.metadata);
        let fact = format!("The PVCs are released, but the VRG remains with {unit}");
        let others = list_by(&live, |other| other.path.clone());
        let leave = format!("-n {namespace} annotate vrg {name} {LEAVE_GLOBAL_GROUP}=true");
        let wait = Problem::new(
            fact,
            format!("VRG {others} of the same group is not being deleted"),
        )
        .advise("Delete all VRGs of the group, or remove this one from it")
        .run(o.kubectl(&leave));
        pass.wait(GLOBAL_DELETION, "ConsensusNotReached", wait);
        return leaves(pass);
    }
    let Some(found) = unit.find(o) else {
        return true;
    };
    let message = format!(
        "All VRGs of the group are being deleted. Waiting for the storage to release {unit}."
    );
    pass.report.consensus(GLOBAL_DELETION, true, message);
    if !is_deleted(found) && global::others(o).all(|other| !other.releasing) {
        pass.steps
            .push(Step::WriteShared(Write::delete(unit.kind, found)));
    }
    false
}
