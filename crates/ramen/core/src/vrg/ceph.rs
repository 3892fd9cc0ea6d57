//! What the answers of ceph-csi mean. csi-addons passes them on only as text, and one that is not known here is an error.

use farshore_common::object::{items, text};
use serde_json::Value;

use crate::stored::Pv;

/// For a forced promotion that does not end.
pub(super) const STOP_MIRROR: &str = "Ceph's forced promotion hangs if the other site was lost during a transfer. It discards the newest sync, so a PVC that has synced only once comes up empty. To keep that sync, first copy each incomplete mirror snapshot. Stop rbd-mirror on this site, and start it again when the volumes are primary";

/// For a volume that [`needs_flattening`].
pub(super) const FLATTEN: &str = "Ceph mirrors a cloned or restored volume only with the class parameter flattenMode: force. Parameters are immutable, so create a second VolumeReplicationClass with it on both sites, and annotate that with replication.storage.openshift.io/is-default-class=true. Ramen then recreates the VolumeReplication";

/// For a released PV that stands in the way of a promotion. Ramen does not take it back by itself: a deletion that is still
/// under way would then destroy the promoted image.
pub(super) const RETAIN_VOLUME: &str = "ceph-csi deletes the PV of a replica only while the other site is primary. If this lasts, stop its provisioner, set the PV's reclaim policy to Retain, and start the provisioner again";

/// The end of the driver's name. Rook puts its namespace in front.
pub(super) const RBD_DRIVER: &str = "rbd.csi.ceph.com";

/// Whether a PV is an image of Ceph RBD.
pub(super) fn is_rbd(volume: &Pv) -> bool {
    volume.spec.csi.driver.ends_with(RBD_DRIVER)
}

fn mentions(replication: &Value, phrases: &[&str]) -> bool {
    let status = &replication["status"];
    // The other conditions keep the words of earlier failures.
    let conditions = items(&status["conditions"])
        .filter(|it| it["type"] == "Completed" || it["type"] == "Degraded");
    let mut messages = conditions.chain([status]).map(|it| text(&it["message"]));
    messages.any(|message| phrases.iter().any(|phrase| message.contains(phrase)))
}

/// Whether a resync call fails only because the image has no snapshot time. Every demotion passes through that: until both
/// sites have settled, or until a resync has copied the image.
pub(super) fn is_unsettled(replication: &Value) -> bool {
    let phrases = [
        "last sync time not found",
        "no snapshot details",
        "awaiting initial resync",
    ];
    mentions(replication, &phrases)
}

/// Whether such an image is being copied from the other site.
pub(super) fn is_copying(replication: &Value) -> bool {
    mentions(replication, &["empty local snapshot timestamp"])
}

/// Whether a resync has deleted the image. Ceph recreates it when it reaches the other site, and until then csi-addons'
/// repeated demotion fails.
pub(super) fn is_being_recreated(replication: &Value) -> bool {
    replication["spec"]["autoResync"] == true && mentions(replication, &["image not found"])
}

/// Whether a promotion has timed out, or still holds ceph-csi's lock of the volume.
pub(super) fn has_timed_out(replication: &Value) -> bool {
    let phrases = ["deadline exceeded", "operation with the given Volume ID"];
    mentions(replication, &phrases)
}

/// Whether a promotion is refused because the image has no complete snapshot to roll back to (EINVAL). The driver has then
/// found the image.
pub(super) fn is_incomplete(replication: &Value) -> bool {
    mentions(replication, &["cannot rollback", "exit status 22"])
}

/// Whether a promotion is refused because the image is incomplete, or does not exist.
/// NotFound is CSI's code, and means the same from every driver.
pub(super) fn has_no_replica(replication: &Value) -> bool {
    let message = text(&replication["status"]["message"]);
    let phrases = ["image not found", "code = NotFound"];
    let is_missing = message.starts_with("volume ") && message.contains(" not found");
    (is_missing || is_incomplete(replication) || mentions(replication, &phrases))
        && !has_timed_out(replication)
        && !mentions(replication, &["pool not found"])
}

/// Whether Ceph refuses to begin mirroring an image because of its parent. The image has no replica then.
pub(super) fn needs_flattening(replication: &Value) -> bool {
    let status = &replication["status"];
    // csi-addons leaves this condition in place when a later promotion succeeds.
    if status["state"] == "Primary" || !status["lastSyncTime"].is_null() {
        return false;
    }
    let mut conditions = items(&status["conditions"]);
    let Some(refusal) = conditions.find(|it| it["type"] == "Validated" && it["status"] == "False")
    else {
        return false;
    };
    [refusal, status].iter().any(|it| {
        let message = text(&it["message"]);
        message.contains("is not enabled for mirroring") || message.contains("parent is in trash")
    })
}

/// Whether a VolumeReplicationClass detaches an image from its parent before it mirrors it.
pub(super) fn flattens(class: &Value) -> bool {
    class["spec"]["parameters"]["flattenMode"] == "force"
}
