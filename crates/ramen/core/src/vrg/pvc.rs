//! What a VRG leaves on a PVC and its PV. The PVC's finalizer comes first and goes last, so whatever dies in between, the
//! PV is found again.

use farshore_common::converge::Write;
use farshore_common::meta;
use farshore_common::object::{
    self, annotation, has_finalizer, is_deleted, items, label, matches, name, text,
};
use farshore_common::storage::mark;
use farshore_ramen_api::meta::{annotations, finalizers, labels};
use serde_json::{Value, json};

use super::Observed;
use crate::kinds::{PERSISTENT_VOLUME, PERSISTENT_VOLUME_CLAIM};
use crate::stored::{Pv, Pvc};
use crate::with_finalizer;

/// Prefix of csi-addons' finalizers and annotations on a PVC.
pub(super) const CSI_ADDONS: &str = "replication.storage.openshift.io/";

/// "volsync" on all that VolSync creates.
pub(super) const CREATED_BY: &str = "app.kubernetes.io/created-by";

/// csi-addons' finalizer on a group and on each of its PVCs.
const GROUP_MEMBER: &str = "replication.storage.openshift.io/vgr-protection";

pub(super) fn volume_name(claim: &Pvc) -> &str {
    &claim.spec.volume_name
}

/// Whether it is a generic ephemeral volume. Kubernetes refuses to start a pod on a restored one, which the pod does not own.
pub(super) fn is_ephemeral(claim: &Pvc) -> bool {
    object::controller(claim).is_some_and(|owner| {
        owner.kind == "Pod" && name(claim).starts_with(&format!("{}-", owner.name))
    })
}

/// Whether any VRG has marked it.
pub(super) fn is_protected(claim: &Pvc) -> bool {
    has_finalizer(claim, finalizers::PVC) || has_finalizer(claim, finalizers::VOLSYNC_PVC)
}

/// Whether Ramen or VolSync has created it for their own use.
pub(super) fn is_for_replication(claim: &Pvc) -> bool {
    label(claim, labels::CREATED_BY_RAMEN) == "true" || label(claim, CREATED_BY) == "volsync"
}

/// The labels by which an object is this VRG's.
pub(super) fn owner_labels(o: &Observed) -> Value {
    let (namespace, name) = meta::namespace_and_name(&o.vrg.metadata);
    json!({labels::OWNER_NAMESPACE: namespace, labels::OWNER_NAME: name})
}

/// What is still to be written so that neither the PVC nor its volume can vanish. `group` is its replication group and VGR.
pub(super) fn hold(o: &Observed, claim: &Pvc, group: Option<(&str, &str)>) -> Vec<Write> {
    let mut wanted = owner_labels(o);
    if let Some((id, vgr)) = group {
        wanted[labels::CONSISTENCY_GROUP] = json!(id);
        wanted[labels::VGR_OWNER] = json!(vgr);
    } else {
        // The label says which replication to look for.
        wanted[labels::CONSISTENCY_GROUP] = Value::Null;
        wanted[labels::VGR_OWNER] = Value::Null;
    }
    let labelled = wanted
        .as_object()
        .into_iter()
        .flatten()
        .all(|(key, value)| text(value) == label(claim, key));
    let marks = json!({"metadata": {
        "labels": wanted,
        "annotations": {annotations::PROTECTED: "protected"},
        "finalizers": with_finalizer(claim, o.finalizer_for(claim), true),
    }});
    let marked =
        (!labelled || !o.holds(claim)).then(|| Write::patch(PERSISTENT_VOLUME_CLAIM, claim, marks));
    marked
        .into_iter()
        .chain(o.volume(claim).and_then(retain))
        .collect()
}

/// Gives a PVC that was recreated the finalizer of its group again. csi-addons knows its members by name and adds it only
/// once. Without it, the volume would leave the group when the PVC is deleted, before its last writes have crossed.
pub(super) fn rejoin(group: &Value, claim: &Pvc) -> Option<Write> {
    let mut listed = items(&group["status"]["persistentVolumeClaimsRefList"]);
    let selector = serde_json::from_value(group["spec"]["source"]["selector"].clone());
    let lacks = has_finalizer(group, GROUP_MEMBER)
        && !has_finalizer(claim, GROUP_MEMBER)
        && !is_deleted(group)
        && !is_deleted(claim)
        && listed.any(|entry| entry["name"] == name(claim))
        && selector.is_ok_and(|selector| matches(&selector, claim));
    let all = with_finalizer(claim, GROUP_MEMBER, true);
    lacks.then(|| {
        Write::patch(
            PERSISTENT_VOLUME_CLAIM,
            claim,
            json!({"metadata": {"finalizers": all}}),
        )
    })
}

/// Keeps a volume beyond its PVC, unless it is kept already.
pub(super) fn retain(volume: &Pv) -> Option<Write> {
    is_reclaimed(volume).then(|| Write::patch(PERSISTENT_VOLUME, volume, retention()))
}

/// Keeps a volume, and forgets the reclaim policy that it had.
pub(super) fn retain_for_good(volume: &Pv) -> Option<Write> {
    let mut patch = retention();
    patch["metadata"]["annotations"][annotations::RETAINED] = Value::Null;
    (is_reclaimed(volume) || !annotation(volume, annotations::RETAINED).is_empty())
        .then(|| Write::patch(PERSISTENT_VOLUME, volume, patch))
}

fn retention() -> Value {
    json!({"metadata": {"annotations": {annotations::RETAINED: "retained"}}, "spec": {"persistentVolumeReclaimPolicy": "Retain"}})
}

/// Retains a volume, and keeps it for the next PVC of the same name. This must precede the end of the old PVC: GitOps may
/// create the next at once, which would otherwise get an empty volume.
pub(super) fn reserve(volume: &Pv) -> Option<Write> {
    let is_bound = !volume.spec.claim_ref.uid.is_empty();
    let mut patch = match is_reclaimed(volume) {
        true => retention(),
        false => Value::Null,
    };
    patch["spec"]["claimRef"] = json!({"uid": null, "resourceVersion": null});
    (is_bound || is_reclaimed(volume)).then(|| Write::patch(PERSISTENT_VOLUME, volume, patch))
}

/// Retains a volume, and gives it to the PVC of this name in the same namespace. Without a UID, that is the next one.
pub(super) fn redirect(volume: &Pv, name: &str, uid: Option<&str>) -> Write {
    let mut patch = match is_reclaimed(volume) {
        true => retention(),
        false => Value::Null,
    };
    patch["spec"]["claimRef"] = json!({"name": name, "uid": uid, "resourceVersion": null});
    Write::patch(PERSISTENT_VOLUME, volume, patch)
}

/// Whether a pod may still use a deleted PVC.
pub(super) fn is_in_use(claim: &Pvc) -> bool {
    has_finalizer(claim, "kubernetes.io/pvc-protection")
}

/// Whether the volume is deleted with its PVC.
pub(super) fn is_reclaimed(volume: &Pv) -> bool {
    volume.spec.persistent_volume_reclaim_policy == "Delete"
}

/// What becomes of the volume of a PVC that is let go.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Volume {
    /// It gets the reclaim policy that it had.
    AsBefore,
    /// It stays Retain: its PVC is deleted only because the application moves, and it may be the one copy that counts.
    Kept,
}

/// Takes all marks from a PVC, also those that RamenDR has left, and a consent that would serve the next resync too.
pub(super) fn release(o: &Observed, claim: &Pvc, volume: Volume) -> Vec<Write> {
    let ours = [finalizers::PVC, finalizers::VOLSYNC_PVC];
    let others = object::finalizers(claim)
        .into_iter()
        .filter(|f| !ours.contains(f));
    // Without a store, only this tells the next promotion that the PVC is the application's.
    let is_replica = !o.is_primary() && !o.is_deleted() && o.store_profiles().is_empty();
    let restored = is_replica.then_some("True");
    let unmarked = json!({"metadata": {
        "labels": {labels::OWNER_NAMESPACE: null, labels::OWNER_NAME: null, labels::CONSISTENCY_GROUP: null, labels::VGR_OWNER: null},
        "annotations": {annotations::PROTECTED: null, annotations::RESTORED: restored, annotations::ARCHIVED: null, annotations::STATEFUL_SET: null, mark::OVERWRITE: null},
        "finalizers": Vec::from_iter(others),
    }});
    let as_before = o.volume(claim).filter(|_| volume == Volume::AsBefore);
    as_before
        .and_then(unmark)
        .into_iter()
        .chain([Write::patch(PERSISTENT_VOLUME_CLAIM, claim, unmarked)])
        .collect()
}

/// Gives a volume the reclaim policy that it had.
pub(super) fn unmark(volume: &Pv) -> Option<Write> {
    let has = |key: &&str| !annotation(volume, key).is_empty();
    let marks = [
        annotations::RETAINED,
        annotations::RESTORED,
        annotations::ARCHIVED,
        annotations::DESTINATION_HANDLE,
    ];
    let mut patch = Value::Null;
    for key in marks.into_iter().filter(has) {
        patch["metadata"]["annotations"][key] = Value::Null;
    }
    if has(&annotations::RETAINED) {
        patch["spec"]["persistentVolumeReclaimPolicy"] = json!("Delete");
    }
    (!patch.is_null()).then(|| Write::patch(PERSISTENT_VOLUME, volume, patch))
}

/// Lets a deleted PVC go, so that it can be made again. csi-addons holds it too, for as long as it is replicated; ending that
/// would delete the other side's copy.
pub(super) fn make_way(claim: &Pvc) -> Option<Write> {
    let holds = |finalizer: &&str| {
        [finalizers::PVC, finalizers::VOLSYNC_PVC].contains(finalizer)
            || finalizer.starts_with(CSI_ADDONS)
    };
    let (held, others): (Vec<_>, Vec<_>) = object::finalizers(claim).into_iter().partition(holds);
    held.first().map(|_| {
        Write::patch(
            PERSISTENT_VOLUME_CLAIM,
            claim,
            json!({"metadata": {"finalizers": others}}),
        )
    })
}
