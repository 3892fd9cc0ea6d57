//! A PVC that is deleted or deselected stays protected, because that may be a mistake. It blocks nothing, and a failover or
//! relocation restores it. Only a consent releases it: the annotation `discard-volumes`, or `volumeUnprotectionEnabled`.
//!
//! The deletion of a namespace takes the objects of the replication along, whatever Ramen does. So the volumes are retained.

use std::collections::BTreeSet;

use farshore_common::object::{self, is_deleted, is_owned_by, name, namespace, path};
use farshore_common::words::list_by;
use farshore_common::{Note, Problem, meta};
use farshore_ramen_api::Action;
use farshore_ramen_api::conditions::REMOVED_PVCS_KEPT;
use farshore_ramen_api::meta::annotations::DISCARD_VOLUMES;
use farshore_ramen_api::meta::labels::VGR_OWNER;
use farshore_ramen_api::vrg::RemovedPvc;

use super::pvc::{self, Volume};
use super::{Observed, Pass};
use crate::stored::Pvc;

/// How many released PVCs the status names. If the hub misses one, it keeps the replica.
const RELEASES_LISTED: usize = 100;

impl Observed {
    /// The namespaces of which [`Self::deleted_namespaces`] must tell, once the PVCs are read.
    pub fn namespaces_to_check(&self) -> BTreeSet<String> {
        if self.is_deleted() && self.is_primary() {
            let own = meta::namespace(&self.vrg.metadata);
            return (self.held().map(namespace).chain([own]).map(Into::into)).collect();
        }
        let was_failed_over = !self.is_primary() && self.vrg.spec.action != Some(Action::Relocate);
        let is_due = |claim: &&Pvc| {
            is_deleted(*claim)
                && (self.is_home() || (was_failed_over && self.uses_volsync_for(claim)))
        };
        (self.held().filter(is_due).map(namespace).map(Into::into)).collect()
    }

    pub(super) fn is_in_deleted_namespace(&self, claim: &Pvc) -> bool {
        self.deleted_namespaces.contains(namespace(claim))
    }

    /// Whether the VRG goes with its namespace. That ends no protection: the hub recreates both.
    pub(super) fn is_own_namespace_deleted(&self) -> bool {
        (self.deleted_namespaces).contains(meta::namespace(&self.vrg.metadata))
    }

    /// Whether a PVC is in a namespace that the spec no longer names. The other cluster does not restore it.
    pub(super) fn is_outside(&self, claim: &Pvc) -> bool {
        !self.namespaces().contains(&namespace(claim))
    }
}

fn entry(claim: &Pvc) -> RemovedPvc {
    RemovedPvc::new(namespace(claim), name(claim), pvc::volume_name(claim))
}

/// Whether a PVC that is deleted or no longer selected leaves protection, and loses its replica.
pub(super) fn may_release(o: &Observed, claim: &Pvc) -> bool {
    if entry(claim).has_consent(&o.vrg.metadata) {
        return true;
    }
    if o.is_in_deleted_namespace(claim) {
        return false;
    }
    // Kubernetes deletes a PVC with its pod only on request: an ephemeral volume, or `whenScaled: Delete` of a StatefulSet.
    o.config.volume_unprotection_enabled || is_owned_by(claim, "Pod") || has_left_group(o, claim)
}

/// csi-addons ends the replication of a PVC that its group no longer selects. The PVC itself stays.
fn has_left_group(o: &Observed, claim: &Pvc) -> bool {
    let group = object::label(claim, VGR_OWNER);
    let found = object::find(&o.replications, namespace(claim), group);
    let Some(found) = found.filter(|it| it["spec"]["external"] != true) else {
        return false;
    };
    let selector = serde_json::from_value(found["spec"]["source"]["selector"].clone());
    !is_deleted(claim) && selector.is_ok_and(|selector| !object::matches(&selector, claim))
}

/// Whether `status.removedPVCs` has a PVC. During a relocation, only that tells it from those that go with the application.
pub(super) fn is_listed(pass: &Pass, claim: &Pvc) -> bool {
    let (own, mut all) = (entry(claim), pass.status.removed_pvcs.iter());
    all.any(|it| it.pvc == own.pvc && it.volume == own.volume)
}

/// Sets `status.removedPVCs` and RemovedPVCsKept.
pub(super) fn report(pass: &mut Pass, kept: &[&Pvc], released: &[&Pvc]) {
    let all = &mut pass.status.removed_pvcs;
    all.retain(|it| it.released);
    // A PVC that was selected again is protected again.
    for held in pass.o.held().map(entry) {
        all.retain(|it| it.volume != held.volume);
    }
    all.drain(..all.len().saturating_sub(RELEASES_LISTED));
    all.extend(released.iter().map(|claim| RemovedPvc {
        released: true,
        ..entry(claim)
    }));
    all.extend(kept.iter().map(|claim| entry(claim)));
    let Some(first) = kept.first() else {
        return pass.report.remove(REMOVED_PVCS_KEPT);
    };
    let fact = format!("PVC {} stays protected", list_by(kept, path));
    let advice = format!(
        "To discard PVC {}, annotate the DRPC, or this VRG if it has none, with {DISCARD_VOLUMES}={}",
        path(first),
        entry(first).volume
    );
    let message = Problem::new(fact, "it was deleted or is no longer selected").advise(advice);
    pass.report.set(REMOVED_PVCS_KEPT, true, "Kept", message);
}

/// Lets a PVC go whose namespace is deleted or no longer protected, and keeps its volume.
pub(super) fn retain(pass: &mut Pass, claim: &Pvc) {
    let own = path(claim);
    let cause = format!("the namespace of PVC {own} was deleted or is no longer protected");
    retain_because(pass, claim, &cause);
}

/// Lets a deleted PVC go that has no consent, for a VRG that is being deleted, and keeps its volume.
pub(super) fn retain_deleted(pass: &mut Pass, claim: &Pvc) {
    let cause = format!("PVC {} was deleted while it was protected", path(claim));
    retain_because(pass, claim, &cause);
}

fn retain_because(pass: &mut Pass, claim: &Pvc, cause: &str) {
    let o = pass.o;
    let message = format!(
        "PV {} is retained because {cause}. Delete it when you no longer need its data.",
        pvc::volume_name(claim)
    );
    pass.notes.push(Note::warning("VolumeRetained", message));
    pass.write(o.volume(claim).and_then(pvc::retain_for_good));
    pass.write(pvc::release(o, claim, Volume::Kept));
}

/// Releases a PVC of a deleted namespace for a VRG that is being deleted. Returns a clause that says how far that is.
pub(super) fn release_with_namespace(pass: &mut Pass, claim: &Pvc) -> String {
    let o = pass.o;
    if !o.is_own_namespace_deleted() || o.uses_volsync_for(claim) {
        retain(pass, claim);
    } else if is_deleted(claim) && !pvc::is_in_use(claim) {
        // The next VRG restores the PVC from the stores. GitOps may be faster, and must get the same volume.
        pass.write(o.volume(claim).and_then(pvc::reserve));
        pass.write(pvc::release(o, claim, Volume::Kept));
    } else {
        return "its namespace is being deleted".into();
    }
    "PVC is being released".into()
}
