//! The resync of a global group overwrites all of its storage, also the volumes that no member protects. So these are saved
//! like the members'. One member does that for the group, as late as possible, and only that member asks for the resync.

use std::collections::BTreeSet;

use farshore_common::converge::Write;
use farshore_common::meta;
use farshore_common::object::{is_deleted, label, name, namespace, path, uid};
use farshore_common::projection::Pod;
use farshore_common::storage::mark;
use farshore_ramen_api::meta::{global_vgr, labels};
use serde_json::{Value, json};

use super::relocation::{is_member_of, is_on_storage_of};
use super::replication::ReplicationRef;
use super::unreplicated::{self, Unsaved};
use super::{Observed, Pass, global, pvc};
use crate::kinds::{PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM};
use crate::stored::{Pv, Pvc};

/// A volume on the storage of a global group that no member protects.
#[derive(Clone, Debug)]
pub struct Outsider {
    /// Its PVC. For a PV without one, a stand-in with the PV's name, UID and annotations, in the operator's namespace.
    pub claim: Pvc,
    /// Whether that PVC exists.
    pub has_pvc: bool,
}

impl Observed {
    /// Whether [`Self::outsiders`] must be read, once the siblings and the shared VGR are.
    pub fn reads_outsiders(&self) -> bool {
        let shared = ReplicationRef::shared(self).and_then(|unit| unit.find(self));
        !self.is_primary()
            && !self.is_deleted()
            && global::resyncs(self)
            && acts_for_group(self)
            && global::unused(self).is_ok()
            && shared.is_some_and(|found| !unreplicated::has_begun_resync(found))
    }

    /// Finds them among all PVCs and PVs of the cluster, and adds their PVs to [`Self::volumes`].
    pub fn find_outsiders(&mut self, classes: &[Value], claims: &[Pvc], volumes: &[Pv]) {
        let group = self.global().unwrap_or_default();
        let is_outsider = |claim: &&Pvc| {
            is_on_storage_of(group, classes, claim)
                && !is_member_of(group, claim)
                && !pvc::is_for_replication(claim)
        };
        let mut all = Vec::from_iter(claims.iter().filter(is_outsider).map(|claim| Outsider {
            claim: claim.clone(),
            has_pvc: true,
        }));
        let bound = BTreeSet::from_iter(claims.iter().map(pvc::volume_name));
        let is_of_group =
            |class: &&Value| global_vgr(label(*class, labels::GROUP_REPLICATION_ID)) == group;
        let shared = Vec::from_iter(classes.iter().filter(is_of_group).map(name));
        let is_retained = |volume: &&Pv| {
            shared.contains(&&*volume.spec.storage_class_name)
                && !bound.contains(name(*volume))
                && !volume.spec.claim_ref.name.is_empty()
                && !pvc::is_reclaimed(volume)
                && !is_deleted(*volume)
                && label(*volume, labels::UNREPLICATED_DATA).is_empty()
        };
        let retained = volumes.iter().filter(is_retained);
        all.extend(retained.filter_map(|volume| stand_in(&self.operator_namespace, volume)));
        let names = BTreeSet::from_iter(all.iter().map(|it| pvc::volume_name(&it.claim)));
        (self.volumes).extend(
            volumes
                .iter()
                .filter(|it| names.contains(name(*it)))
                .cloned(),
        );
        self.outsiders = Some(all);
    }
}

fn stand_in(within: &str, volume: &Pv) -> Option<Outsider> {
    let annotations = &volume.metadata.annotations;
    let claim = json!({
        "metadata": {"namespace": within, "name": name(volume), "uid": uid(volume), "annotations": annotations},
        "spec": {"storageClassName": volume.spec.storage_class_name, "volumeName": name(volume)},
    });
    Some(Outsider {
        claim: serde_json::from_value(claim).ok()?,
        has_pvc: false,
    })
}

fn acts_for_group(o: &Observed) -> bool {
    let own = meta::path(&o.vrg.metadata);
    global::others(o).all(|other| other.deleted || other.path > own)
}

/// Saves them. Returns whether this VRG may ask for the resync, which uses up their consents.
pub(super) fn save(pass: &mut Pass, shared: &Value) -> bool {
    let o = pass.o;
    let (true, Some(all)) = (acts_for_group(o), &o.outsiders) else {
        return false;
    };
    let mut is_saved = true;
    for Outsider { claim, has_pvc } in all.iter().filter(|it| !mark::has_consent(&it.claim)) {
        let before = pass.unsaved.len();
        is_saved &= unreplicated::save_claim(pass, shared, claim);
        let mounts = |pod: &&Pod| namespace(*pod) == namespace(claim) && pod.uses(name(claim));
        if let Some(pod) = o.pods.iter().find(mounts) {
            pass.unsaved.push(Unsaved {
                claim: claim.clone(),
                has_pvc: true,
                cause: format!(
                    "pod {} uses the unprotected PVC {} on the group's storage",
                    path(pod),
                    name(claim)
                ),
                is_passing: false,
            });
        }
        for unsaved in &mut pass.unsaved[before..] {
            unsaved.has_pvc = *has_pvc;
        }
    }
    if is_saved {
        // Before the request: they are not read after it, so a restart in between would leave a consent for every later resync.
        let consenting = all.iter().filter(|it| mark::has_consent(&it.claim));
        pass.write(consenting.filter_map(|it| remove_consent(o, it)));
    }
    is_saved
}

fn remove_consent(o: &Observed, Outsider { claim, has_pvc }: &Outsider) -> Option<Write> {
    let patch = json!({"metadata": {"annotations": {mark::OVERWRITE: null}}});
    if *has_pvc {
        return Some(Write::patch(PERSISTENT_VOLUME_CLAIM, claim, patch));
    }
    Some(Write::patch(PERSISTENT_VOLUME, o.volume(claim)?, patch))
}
