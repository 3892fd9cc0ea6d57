//! The PVC that receives, and how a volume passes between it and the application's PVC.

use farshore_common::object::{is_deleted, name, phase, text, uid};
use farshore_common::{Note, quantity};
use farshore_ramen_api::meta::annotations::ORIGINAL_VOLUME;
use farshore_ramen_api::volsync::VolSyncPvc;
use serde_json::{Value, json};

use super::parts::{Parts, replica_name};
use super::snapshots;
use crate::Write;
use crate::kinds::PERSISTENT_VOLUME_CLAIM;
use crate::stored::Pvc;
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
    json!({"metadata": parts.metadata(&replica_name(&parts.pvc)), "spec": spec})
}

/// Gives the replica the size of the primary's PVC.
pub(super) fn grow(parts: &Parts, replica: &Pvc) -> Option<Write> {
    let wanted = request(&parts.pvc);
    let patch = json!({"spec": {"resources": {"requests": {"storage": wanted}}}});
    (phase(replica) == "Bound" && quantity::bytes(wanted) > quantity::bytes(replica.request()))
        .then(|| Write::patch(PERSISTENT_VOLUME_CLAIM, replica, patch))
}

pub(super) fn mark_original(replica: &Pvc, is_original: bool) -> Write {
    let marks = json!({ORIGINAL_VOLUME: is_original.then_some("true")});
    let patch = json!({"metadata": {"annotations": marks}});
    Write::patch(PERSISTENT_VOLUME_CLAIM, replica, patch)
}

/// Whether a volume is reserved for the application's PVC or its replica. A PVC can name any volume, so that is no proof.
pub(super) fn is_own(parts: &Parts, volume: &Value) -> bool {
    let bound = &volume["spec"]["claimRef"];
    bound["namespace"] == parts.pvc.namespace
        && (bound["name"] == parts.pvc.name || bound["name"] == replica_name(&parts.pvc))
}

/// Binds one of the two PVCs to a volume that [`is_own`], and creates it from `manifest` unless it is `live`. Returns
/// whether it is bound.
pub(super) fn bind(
    pass: &mut Pass,
    volume: &Value,
    live: Option<&Pvc>,
    mut manifest: Value,
) -> bool {
    let wanted = text(&manifest["metadata"]["name"]).to_owned();
    let bound = &volume["spec"]["claimRef"];
    let (to, holder) = (live.map(uid), text(&bound["uid"]));
    // Kubernetes completes a reservation by itself, except for a PVC that has lost its volume.
    let is_reserved = holder.is_empty() && live.is_none_or(|it| phase(it) != "Lost");
    if bound["name"] != wanted || !(is_reserved || to == Some(holder)) {
        pass.write([pvc::redirect(volume, &wanted, to)]);
    }
    let Some(live) = live else {
        let capacity = &volume["spec"]["capacity"]["storage"];
        let spec = &mut manifest["spec"];
        spec["volumeName"] = json!(name(volume));
        // In the middle of a resize the PVC would not bind to its own volume.
        let request = &mut spec["resources"]["requests"]["storage"];
        if quantity::bytes(text(request)) > quantity::bytes(text(capacity)) {
            *request = capacity.clone();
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
    let volume = volume.filter(|it| it["spec"]["claimRef"]["uid"] == uid(replica));
    pass.write(volume.and_then(pvc::unmark));
    pass.write([Write::delete(PERSISTENT_VOLUME_CLAIM, replica)]);
}

/// The volume of the replica. It has all that this cluster has received.
pub(super) fn volume<'a>(parts: &Parts<'a>) -> Option<&'a Value> {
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
