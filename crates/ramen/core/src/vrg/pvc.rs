//! What a VRG leaves on a PVC and its PV. The PVC's finalizer comes first and goes last, so whatever dies in between, the
//! PV is found again.

use farshore_common::meta;
use farshore_common::object::{annotation, items, label, text};
use farshore_ramen_api::meta::{annotations, finalizers, labels};
use serde_json::{Value, json};

use super::Observed;
use crate::kinds::{PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM};
use crate::{Write, write};

pub(super) fn volume_name(claim: &Value) -> &str {
    text(&claim["spec"]["volumeName"])
}

/// The labels by which an object is this VRG's.
pub(super) fn owner_labels(o: &Observed) -> Value {
    let (namespace, name) = meta::namespace_and_name(&o.vrg.metadata);
    json!({labels::OWNER_NAMESPACE: namespace, labels::OWNER_NAME: name})
}

/// What is still to be written so that neither the PVC nor its volume can vanish. `group` is its replication group and VGR.
pub(super) fn hold(o: &Observed, claim: &Value, group: Option<(&str, &str)>) -> Vec<Write> {
    let mut wanted = owner_labels(o);
    if let Some((id, vgr)) = group {
        wanted[labels::CONSISTENCY_GROUP] = json!(id);
        wanted[labels::VGR_OWNER] = json!(vgr);
    }
    let labelled = wanted
        .as_object()
        .into_iter()
        .flatten()
        .all(|(key, value)| value == label(claim, key));
    let marks = json!({"metadata": {
        "labels": wanted,
        "annotations": {annotations::PROTECTED: "protected"},
        "finalizers": write::finalizers(claim, finalizers::PVC, true),
    }});
    let marked =
        (!labelled || !o.holds(claim)).then(|| Write::patch(PERSISTENT_VOLUME_CLAIM, claim, marks));
    marked
        .into_iter()
        .chain(o.volume(claim).and_then(retain))
        .collect()
}

/// Keeps a volume beyond its PVC, unless it is kept already.
pub(super) fn retain(volume: &Value) -> Option<Write> {
    let patch = json!({"metadata": {"annotations": {annotations::RETAINED: "retained"}}, "spec": {"persistentVolumeReclaimPolicy": "Retain"}});
    is_reclaimed(volume).then(|| Write::patch(PERSISTENT_VOLUME, volume, patch))
}

/// Whether the volume is deleted with its PVC.
pub(super) fn is_reclaimed(volume: &Value) -> bool {
    volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete"
}

/// What becomes of the volume of a PVC that is let go.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Volume {
    /// It gets the reclaim policy that it had.
    AsBefore,
    /// It stays Retain: its PVC is deleted only because the application moves, and it may be the one copy that counts.
    Kept,
}

/// Takes all marks from a PVC.
pub(super) fn release(o: &Observed, claim: &Value, volume: Volume) -> Vec<Write> {
    let retained = o.volume(claim).filter(|pv| {
        volume == Volume::AsBefore && !annotation(pv, annotations::RETAINED).is_empty()
    });
    let as_before = json!({"metadata": {"annotations": {annotations::RETAINED: null}}, "spec": {"persistentVolumeReclaimPolicy": "Delete"}});
    let unmarked = json!({"metadata": {
        "labels": {labels::OWNER_NAMESPACE: null, labels::OWNER_NAME: null, labels::CONSISTENCY_GROUP: null},
        "annotations": {annotations::PROTECTED: null},
        "finalizers": write::finalizers(claim, finalizers::PVC, false),
    }});
    let policy = retained.map(|pv| Write::patch(PERSISTENT_VOLUME, pv, as_before));
    policy
        .into_iter()
        .chain([Write::patch(PERSISTENT_VOLUME_CLAIM, claim, unmarked)])
        .collect()
}

/// Lets a deleted PVC go, so that it can be made again. csi-addons holds it too, for as long as it is replicated; ending that
/// would delete the other side's copy.
pub(super) fn make_way(claim: &Value) -> Option<Write> {
    let all = || items(&claim["metadata"]["finalizers"]);
    let holds = |finalizer: &&Value| {
        *finalizer == finalizers::PVC
            || text(finalizer).starts_with("replication.storage.openshift.io/")
    };
    let others: Vec<&Value> = all().filter(|finalizer| !holds(finalizer)).collect();
    all().find(holds).map(|_| {
        Write::patch(
            PERSISTENT_VOLUME_CLAIM,
            claim,
            json!({"metadata": {"finalizers": others}}),
        )
    })
}
