//! `status.rbdSyncs`: the time up to which a failover keeps the writes of a Ceph RBD volume.
//!
//! rbd-mirror creates a replica's snapshot before it copies into the image, so the snapshot of each sync holds the data of
//! the sync before. A forced promotion during a transfer rolls back to that snapshot. Only the previous sync is therefore
//! safe, and nothing after the first. Seen on Ceph 16.2.15 and 18.2.7.

use farshore_common::object::{annotation, creation_time, path};
use farshore_ramen_api::Action;
use farshore_ramen_api::meta::annotations::RESTORED;
use farshore_ramen_api::vrg::RbdSyncs;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::Value;

use super::replication::ReplicationRef;
use super::{Pass, ceph, summary};
use crate::stored::Pvc;

/// Records the syncs that the storage has reported since the last look.
pub(super) fn update(pass: &mut Pass) {
    let o = pass.o;
    let claims = o
        .held()
        .filter(|claim| o.volume(claim).is_some_and(ceph::is_rbd));
    pass.status.rbd_syncs = claims.filter_map(|claim| syncs_of(pass, claim)).collect();
}

fn syncs_of(pass: &Pass, claim: &Pvc) -> Option<RbdSyncs> {
    let o = pass.o;
    let replication = ReplicationRef::of_held(o, claim).find(o)?;
    let last: Time = serde_json::from_value(replication["status"]["lastSyncTime"].clone()).ok()?;
    if summary::joined_after_last_sync(pass, claim, replication) {
        return None;
    }
    let previous = match o
        .recorded()
        .rbd_syncs
        .iter()
        .find(|it| it.pvc == path(claim))
    {
        Some(known) if known.last == last => known.previous.clone(),
        Some(known) => Some(known.last.clone()),
        None => before_first_record(pass, claim, replication),
    };
    // The storage's clock may have been set back.
    let previous = previous.min(Some(last.clone()));
    Some(RbdSyncs::new(path(claim), last, previous))
}

fn before_first_record(pass: &Pass, claim: &Pvc, replication: &Value) -> Option<Time> {
    // RamenDR keeps no record, but has reported this one. A takeover must not end the protection for an interval.
    if let Some(time) = summary::entry(pass, claim).and_then(|it| it.last_sync_time.clone()) {
        return Some(time);
    }
    // The former primary has kept its image, with every write from before the relocation.
    let was_relocated =
        pass.o.vrg.spec.action == Some(Action::Relocate) && !annotation(claim, RESTORED).is_empty();
    if was_relocated {
        return creation_time(replication).map(Time);
    }
    None
}
