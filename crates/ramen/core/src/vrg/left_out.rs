//! A failover that goes without the PVCs that have no replica, once the user accepts their loss.
//!
//! The target records each in `status.leftOutPVCs`, and then removes it, so that the application gets an empty volume. The
//! hub passes that list to the former primary, which has the only copy: it is not demoted or resynced, and its PV is retained.

use farshore_common::converge::Write;
use farshore_common::meta;
use farshore_common::object::{annotation, creation_time, is_deleted, name, namespace, path};
use farshore_common::words::list_by;
use farshore_common::{Note, Problem};
use farshore_ramen_api::Action;
use farshore_ramen_api::conditions::REPLICAS_MISSING;
use farshore_ramen_api::meta::annotations::{ACCEPT_DATA_LOSS, LEFT_OUT_VOLUMES, RESTORED};
use farshore_ramen_api::vrg::LeftOutPvc;
use jiff::SignedDuration;

use super::pvc::{self, Volume};
use super::replication::{self, ReplicationRef};
use super::verdict::Verdict;
use super::{Observed, POLL, Pass, ceph};
use crate::epoch;
use crate::kinds::PERSISTENT_VOLUME_CLAIM;
use crate::stored::{self, Pvc, Stored};

/// An earlier refusal proves nothing: ceph-csi finds an image only after its OMAP generator has seen the restored PV.
const REFUSAL_TIMEOUT: SignedDuration = SignedDuration::from_mins(1);

fn is_arriving(o: &Observed, claim: &Pvc) -> bool {
    o.awaits_application()
        && o.vrg.spec.action == Some(Action::Failover)
        && !annotation(claim, RESTORED).is_empty()
}

/// Whether a PVC whose promotion has failed is known to have no replica. Neither proof is enough alone: the record may be
/// older than the first sync, and a driver that is not set up finds no volume at all.
pub(super) fn has_no_replica(pass: &mut Pass, unit: &ReplicationRef, claim: &Pvc) -> bool {
    let o = pass.o;
    let Some(found) = unit.find(o) else {
        return false;
    };
    is_arriving(o, claim)
        && o.recorded().unsynced_pvcs.contains(&path(claim))
        && ceph::has_no_replica(found)
        && pass.has_lasted(creation_time(found), REFUSAL_TIMEOUT)
}

/// Sets ReplicasMissing for these PVCs, and records them if their loss is accepted.
pub(super) fn record(pass: &mut Pass, claims: &[&Pvc], cause: &str, advice: &str) {
    let o = pass.o;
    if claims.is_empty() {
        return pass.report.remove(REPLICAS_MISSING);
    }
    let problem = Problem::new(
        format!("PVC {} has no replica", list_by(claims, path)),
        cause,
    )
    .advise(advice);
    pass.report
        .set(REPLICAS_MISSING, true, "NeverSynced", problem);
    if meta::annotation(&o.vrg.metadata, ACCEPT_DATA_LOSS).is_empty() {
        return;
    }
    for claim in claims {
        let mut entry = LeftOutPvc::default();
        (entry.namespace, entry.name) = (namespace(claim).into(), name(claim).into());
        entry.volume_name = pvc::volume_name(claim).into();
        entry.epoch = epoch(&o.vrg.metadata);
        pass.status.left_out_pvcs.push(entry);
    }
    // The removal begins when the record is read back.
    pass.requeue = std::time::Duration::ZERO;
}

/// Whether the present failover goes without this PV.
pub(super) fn has_volume(o: &Observed, volume: &str) -> bool {
    let mut all = o.recorded().left_out_pvcs.iter();
    all.any(|it| it.volume_name == volume && it.epoch == epoch(&o.vrg.metadata))
}

/// Whether the present failover goes without the PVC of this name. The application may have created it again since.
pub(super) fn has_pvc(o: &Observed, namespace: &str, name: &str) -> bool {
    let mut all = o.recorded().left_out_pvcs.iter();
    all.any(|it| it.namespace == namespace && it.name == name && it.epoch == epoch(&o.vrg.metadata))
}

/// Forgets the PVs that an earlier failover left out and this restore brings back.
pub(super) fn forget_restored(pass: &mut Pass, stored: &Stored) {
    let o = pass.o;
    pass.status.left_out_pvcs.retain(|it| {
        has_volume(o, &it.volume_name) || stored.claims().all(|(_, pv)| pv != it.volume_name)
    });
}

fn is_recorded(o: &Observed, claim: &Pvc) -> bool {
    is_arriving(o, claim) && has_volume(o, pvc::volume_name(claim))
}

/// Whether the target is removing this PVC. One that the storage has promoted after all stays.
pub(super) fn is_removed(o: &Observed, claim: &Pvc) -> bool {
    let is_promoted = || {
        let found = ReplicationRef::of_held(o, claim).find(o);
        found.is_some_and(|it| !is_deleted(it) && it["status"]["state"] == "Primary")
    };
    is_recorded(o, claim) && !is_promoted()
}

/// Removes the recorded PVCs from the target, and returns a clause for each that is still there. Their PVs stay, released.
pub(super) fn remove(pass: &mut Pass) -> Vec<String> {
    let (o, mut remaining) = (pass.o, Vec::new());
    for claim in o.claims.iter().filter(|claim| is_recorded(o, claim)) {
        if !is_removed(o, claim) {
            let recorded = &mut pass.status.left_out_pvcs;
            recorded.retain(|it| it.volume_name != pvc::volume_name(claim));
            continue;
        }
        match ReplicationRef::of_held(o, claim).find(o) {
            // Ceph would never end the replication of an image that is not replaying.
            Some(found) if is_deleted(found) => pass.write(replication::abandon(found)),
            // No PVC needs it now, so it is pruned.
            Some(_) => {}
            None if is_deleted(claim) => pass.write(pvc::make_way(claim)),
            None => {
                pass.write(o.volume(claim).and_then(pvc::retain_for_good));
                pass.write([Write::delete(PERSISTENT_VOLUME_CLAIM, claim)]);
            }
        }
        pass.requeue = pass.requeue.min(POLL);
        remaining.push(format!("PVC {} is being left out", path(claim)));
    }
    remaining
}

/// Whether the other cluster runs without this PVC. A former primary that the hub has not reached knows it from a store.
pub(super) fn is_only_copy(o: &Observed, claim: &Pvc) -> bool {
    let volume = pvc::volume_name(claim);
    let mut named = meta::annotation(&o.vrg.metadata, LEFT_OUT_VOLUMES).split_terminator(',');
    let later = stored::newest(&o.stores).filter(|it| it.epoch() > epoch(&o.vrg.metadata));
    let mut stored = later.into_iter().flat_map(|it| &it.status().left_out_pvcs);
    named.any(|it| it == volume) || stored.any(|it| it.volume_name == volume)
}

/// Ends the replication of such a PVC while its volume is still primary, and then releases it.
pub(super) fn keep(pass: &mut Pass, claim: &Pvc) -> Verdict {
    let unit = ReplicationRef::of_held(pass.o, claim);
    let Some(found) = unit.find(pass.o) else {
        release(pass, claim);
        return Verdict::Waiting("PVC is being released".into());
    };
    if !is_deleted(found) {
        pass.write([Write::delete(unit.kind, found)]);
    }
    Verdict::Waiting(format!("{unit} is being deleted"))
}

/// Releases such a PVC, and retains its PV.
pub(super) fn release(pass: &mut Pass, claim: &Pvc) {
    let o = pass.o;
    let message = format!(
        "PV {} is retained because a failover left out PVC {}. It has the only complete copy of that data. Delete it when you no longer need it.",
        pvc::volume_name(claim),
        path(claim)
    );
    pass.notes.push(Note::warning("VolumeRetained", message));
    pass.write(o.volume(claim).and_then(pvc::retain_for_good));
    pass.write(pvc::release(o, claim, Volume::Kept));
}
