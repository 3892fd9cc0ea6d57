//! The snapshots of a replica. The replica itself is inconsistent during each transfer, so they are what a failover uses.

use farshore_common::converge::Write;
use farshore_common::meta;
use farshore_common::object::{annotation, find, is_deleted, label, labels, name, path, uid};
use farshore_common::snapshot::SNAPSHOT;
use farshore_common::storage::Snapshot;
use farshore_ramen_api::Action;
use farshore_ramen_api::meta::annotations::RECEIVED;
use farshore_ramen_api::meta::labels::{OWNER_NAME, OWNER_NAMESPACE, UNREPLICATED_DATA};
use farshore_ramen_api::test::HOLD_PREFIX;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};

use super::movers;
use super::parts::{Parts, replica_name};
use crate::epoch;
use crate::kinds::REPLICATION_DESTINATION;
use crate::stored::Pvc;
use crate::vrg::Pass;
use crate::vrg::unreplicated::{self, Unsaved};

/// VolSync leaves a snapshot with this label alone.
const DO_NOT_DELETE: &str = "volsync.backube/do-not-delete";

impl<'a> Parts<'a> {
    /// The snapshot from which a failover would start.
    pub(super) fn newest_ready(&self) -> Option<&'a Snapshot> {
        self.snapshots.iter().copied().rfind(|it| it.is_ready())
    }
}

/// When VolSync published a snapshot. None for one of a former primary's own data.
pub(super) fn received(snapshot: &Snapshot) -> Option<Time> {
    annotation(snapshot, RECEIVED).parse().ok().map(Time)
}

/// Takes over the destination's last snapshot, which VolSync would delete as soon as the next one is bound.
pub(super) fn pin(pass: &mut Pass, parts: &Parts) {
    let Some(status) = parts.destination.map(|it| &it.status) else {
        return;
    };
    let image = status.latest_image.as_ref().map_or("", |it| &it.name);
    let found = find(&pass.o.volsync.snapshots, &parts.pvc.namespace, image);
    let Some(found) = found.filter(|it| {
        !pass.o.owns(*it) && !is_deleted(*it) && it.claim_name() == replica_name(&parts.pvc)
    }) else {
        return;
    };
    let mut metadata = parts.metadata(image);
    metadata["labels"][DO_NOT_DELETE] = json!("true");
    metadata["annotations"] = json!({RECEIVED: status.last_sync_time});
    metadata["ownerReferences"] = Value::Null;
    pass.write([Write::patch(SNAPSHOT, found, json!({"metadata": metadata}))]);
}

/// Deletes the destination, and keeps its last snapshot. Returns whether there is none.
pub(super) fn stop_receiving(pass: &mut Pass, parts: &Parts) -> bool {
    pin(pass, parts);
    movers::delete(pass, REPLICATION_DESTINATION, parts.destination)
}

/// Deletes the snapshots that no failover would use and no test does, and reports one that has failed.
pub(super) fn prune(pass: &mut Pass, parts: &Parts) {
    let all = &parts.snapshots;
    let ready = all.iter().rposition(|it| it.is_ready());
    // Where a snapshot takes longer than the interval, the next one must get the time to become ready.
    let pending = ready.map_or(0, |at| at + 1)..all.len();
    let next = pending.clone().find(|at| all[*at].error().is_none());
    for (at, snapshot) in all.iter().enumerate() {
        let is_tested = labels(*snapshot)
            .keys()
            .any(|it| it.starts_with(HOLD_PREFIX));
        if !is_tested && ![ready, next, Some(all.len() - 1)].contains(&Some(at)) {
            delete(pass, snapshot);
        }
    }
    if let Some(newest) = pending.last().map(|at| all[at]) {
        report_error(pass, newest);
    }
}

/// Deletes a snapshot. One with unreplicated writes only stops being the VRG's, so that no later failover starts from it.
pub(super) fn delete(pass: &mut Pass, snapshot: &Snapshot) {
    if is_deleted(snapshot) {
        return;
    }
    if label(snapshot, UNREPLICATED_DATA).is_empty() || snapshot.content_name().is_empty() {
        return pass.write([Write::delete(SNAPSHOT, snapshot)]);
    }
    let patch = json!({"metadata": {"labels": {OWNER_NAMESPACE: null, OWNER_NAME: null}}});
    pass.write([Write::patch(SNAPSHOT, snapshot, patch)]);
}

fn report_error(pass: &mut Pass, snapshot: &Snapshot) {
    // The snapshot controller also reports conflicts that it resolves by itself.
    if let Some(why) = snapshot.error() {
        let path = path(snapshot);
        pass.volsync_waits(format!("VolumeSnapshot {path} reports \"{why}\""));
    }
}

/// Takes a snapshot of a former primary's volume. Returns whether the first transfer may overwrite that.
pub(super) fn keep_original(pass: &mut Pass, parts: &Parts, replica: &Pvc, class: &str) -> bool {
    let o = pass.o;
    // After a relocation the other cluster has every write, and the snapshot only serves a failover until the first sync.
    let is_unreplicated = o.vrg.spec.action != Some(Action::Relocate);
    let own = format!(
        "{}-{:.8}-{}",
        name(replica),
        uid(replica),
        epoch(&o.vrg.metadata)
    );
    let found = parts.snapshots.iter().copied().find(|it| name(*it) == own);
    if unreplicated::may_overwrite(o, replica, found) {
        return true;
    }
    if let Some(found) = found {
        report_error(pass, found);
    } else {
        let mut metadata = parts.metadata(&own);
        if is_unreplicated {
            metadata["labels"][UNREPLICATED_DATA] = json!(meta::name(&o.vrg.metadata));
        }
        let source = json!({"persistentVolumeClaimName": name(replica)});
        let spec = json!({"volumeSnapshotClassName": class, "source": source});
        let manifest = json!({"metadata": metadata, "spec": spec});
        pass.write([Write::create(SNAPSHOT, manifest)]);
    }
    if is_unreplicated {
        pass.unsaved.push(Unsaved {
            claim: replica.clone(),
            has_pvc: true,
            cause: unreplicated::progress(&parts.pvc.namespace, &own, found),
            is_passing: true,
        });
    }
    false
}
