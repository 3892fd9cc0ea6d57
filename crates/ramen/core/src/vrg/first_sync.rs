//! `status.unsyncedPVCs`: the PVCs that are known never to have synced. The list is stored with them, so that a failover has it.
//!
//! A PVC enters it only when this VRG starts its replication. So one that was replicated before, such as by RamenDR, never
//! does. It may stay too long, because the storage reports a sync some time after its end.

use farshore_common::object::{annotation, path};
use farshore_ramen_api::meta::UNSCHEDULED;
use farshore_ramen_api::meta::annotations::RESTORED;

use super::Pass;
use super::replication::ReplicationRef;
use crate::kinds::VR;
use crate::stored::{Pvc, Stored};

/// Records a PVC whose replication is about to be created. A group is promoted as a whole, so its members are not recorded.
pub(super) fn begin(pass: &mut Pass, unit: &ReplicationRef, claim: &Pvc) {
    let o = pass.o;
    // Storage without a schedule need not report a sync at all.
    let mut specs = o.vrg.spec.async_.iter();
    let is_scheduled = specs.any(|it| it.scheduling_interval != UNSCHEDULED);
    let is_new = o.is_home() && annotation(claim, RESTORED).is_empty();
    let unsynced = &mut pass.status.unsynced_pvcs;
    if is_scheduled && is_new && unit.kind == VR && !unsynced.contains(&path(claim)) {
        unsynced.push(path(claim));
    }
}

/// Takes over the other cluster's list, with the PVCs that were restored from it.
pub(super) fn inherit(pass: &mut Pass, stored: &Stored) {
    if pass.o.awaits_application() && !pass.o.has_written(stored) {
        let unsynced = &mut pass.status.unsynced_pvcs;
        unsynced.clone_from(&stored.status().unsynced_pvcs);
    }
}

/// Drops the PVCs that have synced, or whose replica the storage has promoted, and those that are gone.
pub(super) fn update(pass: &mut Pass) {
    let o = pass.o;
    let has_replica = |claim: &Pvc| {
        let found = ReplicationRef::of_held(o, claim).find(o);
        found.is_some_and(|found| {
            !found["status"]["lastSyncTime"].is_null()
                || (o.awaits_application() && found["status"]["state"] == "Primary")
        })
    };
    pass.status.unsynced_pvcs.retain(|pvc| {
        o.held()
            .any(|claim| path(claim) == *pvc && !has_replica(claim))
    });
}
