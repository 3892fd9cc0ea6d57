//! Restores PVs and PVCs from the S3 store before a cluster becomes primary, so that the application finds its volumes and is
//! not given empty ones.
//!
//! If the cluster refuses a PVC, its restored PV stays: Ramen never deletes an application's PV.

use farshore_common::converge::Write;
use farshore_common::object::{
    deletion_time, find, has_finalizer, is_deleted, label, name, namespace, path, phase, text,
};
use farshore_common::words::list;
use farshore_common::{Note, Problem, conditions};
use farshore_ramen_api::conditions::CLUSTER_DATA_READY;
use farshore_ramen_api::meta::labels::CONSISTENCY_GROUP;
use farshore_ramen_api::meta::{annotations, finalizers};
use farshore_ramen_api::vrg::State;
use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde::Deserialize;
use serde_json::{Value, json};

use super::replication::{ReplicationRef, group_of};
use super::{Observed, POLL, Pass, ceph, classify, first_sync, left_out, localize, pvc, volsync};
use crate::kinds::{PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM, VGR, VGR_CONTENT};
use crate::stored::{self, Pv, Pvc, Stored};

/// A PVC that is deleted within this time after a move is restored again: GitOps may be late in removing an application
/// whose relocation was called off.
const LATE_REMOVAL: SignedDuration = SignedDuration::from_mins(2);

/// The last restore, unless the application has been taken away since.
pub(super) fn last(o: &Observed) -> Option<&Condition> {
    let status = o.vrg.status.as_ref()?;
    let called_off = status.prepare_for_final_sync_complete && !o.is_vacated();
    conditions::get(&status.conditions, CLUSTER_DATA_READY)
        .filter(|last| last.reason == "Restored" && !called_off)
}

pub(super) fn is_needed(o: &Observed) -> bool {
    let Some(last) = last(o) else { return true };
    let is_late = |claim: &Pvc| {
        o.holds(claim)
            && deletion_time(claim)
                .is_some_and(|at| at.duration_since(last.last_transition_time.0) < LATE_REMOVAL)
    };
    // The hub may find a PVC missing, which a store has that was silent at first.
    let held_back = o.awaits_application() && o.vrg.state() == Some(State::Primary);
    held_back || (o.vrg.spec.action.is_some() && !o.is_vacated() && o.claims.iter().any(is_late))
}

/// Why a PVC is not there yet.
enum NotRestored {
    Coming(String),
    Conflict(String),
}

/// Sets ClusterDataReady, and returns it.
pub(super) fn run(pass: &mut Pass) -> bool {
    let o = pass.o;
    if o.awaits_application() {
        pass.requeue = POLL;
    }
    if let Some(last) = last(o).filter(|_| {
        !is_needed(o) || (o.awaits_application() && stored::newest(&o.stores).is_none())
    }) {
        pass.report
            .set(CLUSTER_DATA_READY, true, "Restored", &last.message);
        return true;
    }
    let unreadable = stored::unreadable(&o.stores);
    let nothing = Stored::default();
    let stored = match stored::newest(&o.stores) {
        _ if o.vrg.spec.s3_profiles.is_empty() => {
            return fail(
                pass,
                "no S3Profiles configured".into(),
                "Set spec.s3Profiles to a profile or to NoS3",
            );
        }
        // Half an upload will do only where no other store may have the whole.
        Some(stored) if stored.vrg.is_some() || unreadable.is_empty() => stored,
        _ if unreadable.is_empty() => &nothing,
        _ => {
            pass.requeue = POLL;
            let next = &format!(
                "{}. If a site is permanently lost, delete its DRCluster to drop its profile",
                o.check_profiles()
            );
            return fail(
                pass,
                format!(
                    "{} cannot be read, and no other store has this VRG",
                    list(&unreadable)
                ),
                next,
            );
        }
    };
    let (mut claims, mut coming, mut conflicts) = (Vec::new(), Vec::new(), Vec::new());
    // Whoever can write the store must not get PVCs made wherever they like.
    let inside = |claim: &&Value| o.namespaces().contains(&namespace(claim));
    for claim in stored.of(PERSISTENT_VOLUME_CLAIM).filter(inside) {
        match Pvc::deserialize(claim) {
            Ok(claim) if left_out::has_volume(o, pvc::volume_name(&claim)) => {}
            Ok(claim) => claims.push(claim),
            Err(why) => conflicts.extend(corrupt(
                pass,
                stored,
                &path(claim),
                &format!("it is corrupt ({why})"),
            )),
        }
    }
    for claim in &claims {
        match one(pass, stored, claim) {
            Ok(()) => {}
            Err(NotRestored::Coming(why)) => coming.push(why),
            Err(NotRestored::Conflict(why)) => conflicts.push(why),
        }
    }
    let copied = volsync::restore(pass, &mut coming, &mut conflicts);
    if !conflicts.is_empty() {
        let next = "Nothing is overwritten. Find out who uses a conflicting object; the restore continues when its name is free";
        return fail(pass, list(&conflicts), next);
    }
    if !coming.is_empty() {
        let mut wait = Problem::new("Restoring PVs/PVCs", list(&coming));
        let mut volumes = claims.iter().filter_map(|claim| o.volume(claim));
        if volumes.any(|volume| ceph::is_rbd(volume) && awaits_provisioner(volume)) {
            wait = wait.advise(ceph::RETAIN_VOLUME);
        }
        pass.wait(CLUSTER_DATA_READY, "Progressing", wait);
        return false;
    }
    if last(o).is_none() {
        match groups(pass, stored, &claims) {
            Ok(()) => {}
            Err(NotRestored::Conflict(why)) => return fail(pass, why, "Correct its classes"),
            Err(NotRestored::Coming(why)) => {
                let wait = Problem::new("Restoring VolumeGroupReplications", why);
                pass.wait(CLUSTER_DATA_READY, "Progressing", wait);
                return false;
            }
        }
    }
    let message = match (copied, 2 * claims.len()) {
        (0, 0) => "Nothing to restore".into(),
        (copied, mirrored) => {
            format!("Restored {copied} volsync PVs/PVCs and {mirrored} volrep PVs/PVCs")
        }
    };
    pass.report
        .set(CLUSTER_DATA_READY, true, "Restored", message);
    if last(o).is_none() {
        pass.report.restart(CLUSTER_DATA_READY);
        first_sync::inherit(pass, stored);
        left_out::forget_restored(pass, stored);
    }
    true
}

/// Whether a PV has lost its PVC, and its provisioner has yet to delete it.
fn awaits_provisioner(volume: &Pv) -> bool {
    phase(volume) == "Released" && pvc::is_reclaimed(volume) && !is_deleted(volume)
}

fn fail(pass: &mut Pass, by: String, next: &str) -> bool {
    let wait = Problem::new("Failed to restore PVs/PVCs", by).advise(next);
    pass.wait(CLUSTER_DATA_READY, "Error", wait);
    false
}

/// The conflict for a PVC that the store cannot restore. None during a move: the hub then reports the PVC as missing.
fn corrupt(pass: &mut Pass, stored: &Stored, pvc: &str, why: &str) -> Option<String> {
    // No watch reports that the store was corrected.
    pass.requeue = POLL;
    let store = (pass.o.stores.iter()).rfind(|(_, seen)| seen.present() == Some(stored));
    let profile = store.map_or("", |(profile, _)| profile);
    (!pass.o.awaits_application()).then(|| format!("S3 profile {profile} has PVC {pvc}, but {why}"))
}

fn one(pass: &mut Pass, stored: &Stored, claim: &Pvc) -> Result<(), NotRestored> {
    let o = pass.o;
    let (pvc, pv) = (path(claim), pvc::volume_name(claim));
    let live = find(&o.claims, namespace(claim), name(claim));
    if let Some(other) = live.filter(|live| pvc::volume_name(live) != pv) {
        return match o.vrg.spec.action {
            // No move has brought it here: the store tells of an earlier life.
            None => Ok(()),
            Some(_) => Err(NotRestored::Conflict(format!(
                "PVC {pvc} exists with volume {:?} instead of {pv}",
                pvc::volume_name(other)
            ))),
        };
    }
    let wanted = stored
        .of(PERSISTENT_VOLUME)
        .find(|volume| name(volume) == pv);
    let Some(wanted) = wanted else {
        let conflict = corrupt(
            pass,
            stored,
            &pvc,
            &format!("its PV {pv} is missing or corrupt"),
        );
        return conflict.map(NotRestored::Conflict).map_or(Ok(()), Err);
    };
    match o.volume(claim) {
        None => pass.write([Write::create(
            PERSISTENT_VOLUME,
            localize::volume(o, stored, wanted),
        )]),
        Some(volume) => {
            let bound = &volume.spec.claim_ref;
            if !bound.names(namespace(claim), name(claim))
                || volume.spec.csi.driver != text(&wanted["spec"]["csi"]["driver"])
            {
                return Err(NotRestored::Conflict(format!(
                    "PV {pv} exists but does not belong to PVC {pvc}"
                )));
            }
            // Without a failover or relocation, the store may be of an earlier application with these names.
            let is_adopted = o.vrg.spec.action.is_none() && live.is_some();
            if !is_adopted && localize::is_other_storage(o, stored, wanted, volume) {
                return Err(NotRestored::Conflict(format!(
                    "PV {pv} exists, but its volume {:?} is not known as the replica of PVC {pvc} (if you prepared it because the driver reports no destination handle, annotate it with {}=True)",
                    volume.spec.csi.volume_handle,
                    annotations::RESTORED
                )));
            }
            let orphaned =
                !bound.uid.is_empty() && live.is_none_or(|live| !volume.is_held_by(live));
            if (is_deleted(volume) && live.is_none_or(is_deleted))
                || (orphaned && pvc::is_reclaimed(volume))
            {
                return Err(NotRestored::Coming(format!(
                    "the old PV {pv} is still being deleted"
                )));
            }
            if orphaned {
                pass.write(pvc::reserve(volume));
            } else if let Some(old) = live.filter(is_deleted) {
                pass.write(match pvc::is_in_use(old) {
                    true => pvc::retain(volume),
                    false => pvc::reserve(volume),
                });
            }
        }
    }
    match live {
        Some(live) if is_deleted(live) => {
            if last(o).is_some() {
                let message = format!(
                    "PVC {pvc} is restored, because it was deleted right after a failover or relocation. To remove it, wait two minutes and delete it again."
                );
                pass.notes.push(Note::warning("PVCRestored", message));
            }
            pass.write(pvc::make_way(live).filter(|_| !pvc::is_in_use(live)));
            Err(NotRestored::Coming(format!(
                "the old PVC {pvc} is still being deleted"
            )))
        }
        Some(_) if o.volume(claim).is_some() => Ok(()),
        Some(_) => Err(NotRestored::Coming(format!("PV {pv} is being created"))),
        None => {
            let claim = localize::claim(&claim.json());
            pass.write([Write::create(PERSISTENT_VOLUME_CLAIM, claim)]);
            Err(NotRestored::Coming(format!("PVC {pvc} is being created")))
        }
    }
}

/// Makes the groups that csi-addons knows by a handle. An error says which is not there yet.
fn groups(pass: &mut Pass, stored: &Stored, claims: &[Pvc]) -> Result<(), NotRestored> {
    let (o, mut coming) = (pass.o, Vec::new());
    for vgr in stored.of(VGR).filter(|_| o.global().is_none()) {
        let id = group_of(vgr);
        let is_member = |claim: &&Pvc| {
            namespace(claim) == namespace(vgr) && label(claim, CONSISTENCY_GROUP) == id
        };
        // A leftover PVC has lost its labels, so the stored one is asked.
        let Some(claim) = claims.iter().find(is_member) else {
            continue;
        };
        let unit = ReplicationRef::of(o, claim, id);
        match unit.find(o) {
            // Its successor must get the handle too.
            Some(found) if is_deleted(found) => {
                unit.end_stuck_deletion(pass, found);
                coming.push(format!("the old {unit} is still being deleted"));
            }
            Some(_) => {}
            None => {
                let member = classify::one(o, claim)
                    .map_err(|why| NotRestored::Conflict(format!("PVC {}: {why}", path(claim))))?;
                // csi-addons would remove from the group each volume whose PVC it does not find by the label.
                let members = claims.iter().filter(is_member);
                let live = members.filter_map(|one| find(&o.claims, namespace(one), name(one)));
                for claim in
                    live.filter(|claim| o.selects(claim) && !has_finalizer(claim, finalizers::PVC))
                {
                    pass.write(pvc::hold(o, claim, Some((id, unit.name.as_str()))));
                }
                let wanted = &vgr["spec"]["volumeGroupReplicationContentName"];
                let contents = stored.of(VGR_CONTENT).filter(|one| wanted == name(one));
                let contents = contents.map(|one| localize::content(o, stored, one, &member));
                pass.write(contents.map(|content| Write::create(VGR_CONTENT, content)));
                let spec = localize::group_spec(vgr, &member);
                let manifest = json!({"metadata": unit.metadata(o), "spec": spec});
                pass.write([Write::create(VGR, manifest)]);
                coming.push(format!("{unit} is being created"));
            }
        }
    }
    match coming[..] {
        [] => Ok(()),
        _ => Err(NotRestored::Coming(list(&coming))),
    }
}
