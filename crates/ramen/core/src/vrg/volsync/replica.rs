//! The PVC that receives, and how a volume passes between it and the application's PVC.

use farshore_common::converge::Write;
use farshore_common::object::{is_deleted, name, phase, text, uid};
use farshore_common::projection::Claim;
use farshore_common::storage::Volume;
use farshore_common::storage::mark::{self, Engine, Mark, Owner, Refusal, Role};
use farshore_common::{Note, meta, quantity};
use farshore_ramen_api::meta::annotations::ORIGINAL_VOLUME;
use farshore_ramen_api::volsync::VolSyncPvc;
use serde_json::{Value, json};

use super::parts::{Parts, replica_name};
use super::snapshots;
use crate::kinds::PERSISTENT_VOLUME_CLAIM;
use crate::migrate;
use crate::stored::{Pv, Pvc};
use crate::vrg::{Pass, pvc};

pub(super) fn request(pvc: &VolSyncPvc) -> &str {
    let requests = pvc.resources.as_ref().and_then(|it| it.0.get("requests"));
    requests.map_or("", |it| text(&it["storage"]))
}

/// The spec of a PVC like this one.
pub(super) fn spec(pvc: &VolSyncPvc) -> Value {
    let mut spec = json!({"storageClassName": pvc.storage_class_name, "accessModes": pvc.access_modes, "resources": pvc.resources});
    if !pvc.volume_mode.is_empty() {
        spec["volumeMode"] = json!(pvc.volume_mode);
    }
    spec
}

/// The manifest of the replica.
pub(super) fn manifest(parts: &Parts) -> Value {
    let mut spec = spec(&parts.pvc);
    // The mover writes to it.
    if parts.pvc.access_modes == ["ReadOnlyMany"] {
        spec["accessModes"] = json!(["ReadWriteOnce"]);
    }
    let mut metadata = parts.metadata(&replica_name(&parts.pvc));
    metadata["annotations"] = mark_annotations(parts, Role::Standby, None);
    json!({"metadata": metadata, "spec": spec})
}

/// The manifest of a replica that takes over the application's volume.
pub(super) fn original_manifest(parts: &Parts, volume: &Pv) -> Value {
    let mut manifest = manifest(parts);
    manifest["metadata"]["annotations"] = mark_annotations(parts, Role::Primary, Some(volume));
    manifest["spec"]["accessModes"] = json!(parts.pvc.access_modes);
    manifest
}

/// The VRG's namespace and name are the same on a rebuilt hub.
fn owner(identity: &str) -> Owner<'_> {
    Owner {
        engine: Engine::Ramen,
        identity,
    }
}

fn mark_annotations(parts: &Parts, role: Role, volume: Option<&Pv>) -> Value {
    let identity = meta::path(&parts.o.vrg.metadata);
    let mark = Mark {
        owner: owner(&identity),
        role,
        volume: volume.map(uid),
    };
    let mut all = json!(mark.annotations());
    if role == Role::Primary {
        all[ORIGINAL_VOLUME] = json!("true");
    }
    all
}

/// Whether VolSync may write to the replica, and the write that records the proof.
pub(super) fn may_receive(parts: &Parts, replica: &Pvc) -> Result<Option<Write>, Refusal> {
    let (o, identity) = (parts.o, meta::path(&parts.o.vrg.metadata));
    let (owner, mut claim) = (owner(&identity), Claim::clone(replica));
    let has_synced = !parts.snapshots.is_empty()
        || (parts.destination).is_some_and(|it| it.status.last_sync_time.is_some());
    let was_unmarked = migrate::mark_replica(&mut claim, owner);
    let bound = |claim: &Pvc| o.volume(claim).filter(|it| it.is_bound_to(claim));
    let production = Vec::from_iter(o.members().filter_map(bound).map(|it| Volume::clone(it)));
    let mark = mark::may_write(&mark::Write {
        owner,
        claim: &claim,
        volume: o.volume(replica).map(|it| &**it),
        is_volume_intended: was_unmarked && has_synced,
        production: &production,
        is_same_cluster: true,
    })?;
    let patch = mark.patch(replica);
    Ok(patch.map(|patch| Write::patch(PERSISTENT_VOLUME_CLAIM, replica, patch)))
}

/// Gives the replica the size of the primary's PVC.
pub(super) fn grow(parts: &Parts, replica: &Pvc) -> Option<Write> {
    let wanted = request(&parts.pvc);
    let patch = json!({"spec": {"resources": {"requests": {"storage": wanted}}}});
    (phase(replica) == "Bound" && quantity::bytes(wanted) > quantity::bytes(replica.request()))
        .then(|| Write::patch(PERSISTENT_VOLUME_CLAIM, replica, patch))
}

/// Records whether the replica's volume is as the application has left it, or may be overwritten. That uses up a consent.
pub(super) fn set_role(parts: &Parts, replica: &Pvc, role: Role) -> Write {
    let mut marks = mark_annotations(parts, role, parts.o.volume(replica));
    marks[ORIGINAL_VOLUME] = json!((role == Role::Primary).then_some("true"));
    marks[mark::OVERWRITE] = Value::Null;
    let patch = json!({"metadata": {"annotations": marks}});
    Write::patch(PERSISTENT_VOLUME_CLAIM, replica, patch)
}

/// Whether a volume is reserved for the application's PVC or its replica. A PVC can name any volume, so that is no proof.
pub(super) fn is_own(parts: &Parts, volume: &Pv) -> bool {
    let (bound, within) = (&volume.spec.claim_ref, &parts.pvc.namespace);
    bound.names(within, &parts.pvc.name) || bound.names(within, &replica_name(&parts.pvc))
}

/// Binds one of the two PVCs to a volume that [`is_own`], and creates it from `manifest` unless it is `live`. Returns
/// whether it is bound.
pub(super) fn bind(pass: &mut Pass, volume: &Pv, live: Option<&Pvc>, mut manifest: Value) -> bool {
    let wanted = text(&manifest["metadata"]["name"]).to_owned();
    let bound = &volume.spec.claim_ref;
    let (to, holder) = (live.map(uid), bound.uid.as_str());
    // Kubernetes completes a reservation by itself, except for a PVC that has lost its volume.
    let is_reserved = holder.is_empty() && live.is_none_or(|it| phase(it) != "Lost");
    if bound.name != wanted || !(is_reserved || to == Some(holder)) {
        pass.write([pvc::redirect(volume, &wanted, to)]);
    }
    let Some(live) = live else {
        let spec = &mut manifest["spec"];
        spec["volumeName"] = json!(name(volume));
        // In the middle of a resize the PVC would not bind to its own volume.
        let request = &mut spec["resources"]["requests"]["storage"];
        if quantity::bytes(text(request)) > Some(volume.bytes()) {
            *request = json!(volume.spec.capacity.get("storage"));
        }
        pass.write([Write::create(PERSISTENT_VOLUME_CLAIM, manifest)]);
        return false;
    };
    phase(live) == "Bound" && to == Some(holder)
}

/// Deletes the replica. Its volume goes by the reclaim policy that it had, unless it has passed to the application's PVC.
pub(super) fn delete(pass: &mut Pass, replica: &Pvc) {
    if is_deleted(replica) {
        return;
    }
    let volume = pass.o.volume(replica);
    let volume = volume.filter(|it| it.is_held_by(replica));
    pass.write(volume.and_then(pvc::unmark));
    pass.write([Write::delete(PERSISTENT_VOLUME_CLAIM, replica)]);
}

/// The volume of the replica. It has all that this cluster has received.
pub(super) fn volume<'a>(parts: &Parts<'a>) -> Option<&'a Pv> {
    let volume = parts.o.volume(parts.replica?)?;
    is_own(parts, volume).then_some(volume)
}

/// Makes the volume outlive the replica of a PVC that a failover leaves out. If the other cluster is lost, that is the last
/// copy. Returns whether this takes a write.
pub(super) fn retain_left_out(pass: &mut Pass, parts: &Parts) -> bool {
    let Some(volume) = volume(parts) else {
        return false;
    };
    let Some(write) = pvc::retain_for_good(volume) else {
        return false;
    };
    let message = format!(
        "PV {} is retained because a failover left out PVC {}. It has what VolSync had received. Delete it when you no longer need that data.",
        name(volume),
        parts.pvc.path()
    );
    pass.notes.push(Note::warning("VolumeRetained", message));
    pass.write([write]);
    true
}

/// Deletes all that this cluster has received of a PVC. Returns whether nothing is left.
pub(super) fn discard(pass: &mut Pass, parts: &Parts) -> bool {
    if !snapshots::stop_receiving(pass, parts) {
        return false;
    }
    for snapshot in &parts.snapshots {
        snapshots::delete(pass, snapshot);
    }
    // Some drivers refuse to delete a volume that has snapshots.
    if let Some(replica) = parts.replica.filter(|_| parts.snapshots.is_empty()) {
        delete(pass, replica);
    }
    parts.snapshots.is_empty() && parts.replica.is_none()
}
