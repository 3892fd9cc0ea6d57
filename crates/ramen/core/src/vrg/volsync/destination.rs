//! VolSync on a secondary: a former primary hands its volume to the replica, sends the last writes of a relocation, and
//! then receives.

use farshore_common::converge::Write;
use farshore_common::last_copy::{Discard, OtherCopy, may_discard};
use farshore_common::object::{annotation, find, is_deleted, name};
use farshore_common::storage::mark::{Refusal, Role};
use farshore_common::{Note, Seen, meta};
use farshore_ramen_api::Action;
use farshore_ramen_api::meta::annotations::{DESTINATION, ORIGINAL_VOLUME, PRIMARY_CLUSTER};
use farshore_ramen_api::volsync::{Endpoint, RsyncTls, Source};
use serde_json::json;

use super::movers::{self, FINAL_SYNC, STOP_SCHEDULE, Side};
use super::parts::{Parts, replica_name};
use super::{replica, snapshots};
use crate::kinds::{PERSISTENT_VOLUME_CLAIM, REPLICATION_SOURCE};
use crate::stored::Pvc;
use crate::vrg::pvc::{self, Volume};
use crate::vrg::summary::PvcState;
use crate::vrg::verdict::Verdict;
use crate::vrg::{Observed, Pass, left_out, removed};

/// On a replica: the name that VolSync gives its next snapshot.
const PENDING_SNAPSHOT: &str = "volsync.backube/snapname";

/// Whether this is the source of a relocation whose target is not promoted yet.
fn sends_last_writes(o: &Observed) -> bool {
    let [here, primary] =
        [DESTINATION, PRIMARY_CLUSTER].map(|it| meta::annotation(&o.vrg.metadata, it));
    o.vrg.spec.action == Some(Action::Relocate) && here == primary
}

/// Returns the state of each PVC that this cluster had as a primary. `busy` says why one cannot be given up yet.
pub(in crate::vrg) fn receive(
    pass: &mut Pass,
    busy: fn(&Observed, &Pvc) -> Option<String>,
) -> Vec<PvcState> {
    let o = pass.o;
    let (mut lines, mut sources, mut endpoints) = (Vec::new(), Vec::new(), Vec::new());
    for parts in o.volsync_pvcs() {
        // No replica can take over the volume there.
        let is_stranded = |it: &&Pvc| o.is_outside(it) || o.is_in_deleted_namespace(it);
        if let Some(claim) = parts.claim.filter(is_stranded) {
            movers::delete(pass, REPLICATION_SOURCE, parts.source);
            removed::retain(pass, claim);
            let verdict = Verdict::Waiting("PVC is being released".into());
            lines.push(PvcState::copied(pass, &parts.pvc, verdict, None));
            continue;
        }
        let is_sending = sends_last_writes(o) && (parts.claim.is_some() || parts.sent().is_some());
        if !is_sending {
            movers::delete(pass, REPLICATION_SOURCE, parts.source);
        }
        let mut endpoint = parts.replica.map(|_| parts.endpoint());
        let verdict = match parts.claim {
            Some(claim) => Some(match busy(o, claim) {
                Some(why) => Verdict::Waiting(why),
                None => hand_over(pass, &parts, claim, is_sending),
            }),
            None if is_sending => Some(final_sync(pass, &parts)),
            None => {
                endpoint = follow(pass, &parts);
                endpoint.as_ref().and_then(|it| resync(&parts, it))
            }
        };
        endpoints.extend(endpoint);
        if let Some(verdict) = verdict {
            lines.push(PvcState::copied(pass, &parts.pvc, verdict, None));
            sources.push(former_source(&parts));
        }
    }
    pass.status.rd_info = endpoints;
    pass.status.vol_sync.get_or_insert_default().sources = sources;
    lines
}

/// The entry of a PVC that this cluster has sent. It names the volume for as long as a promotion could use that as it is.
fn former_source(parts: &Parts) -> Source {
    let mut entry = Source {
        pvc: parts.pvc.clone(),
        syncs: Vec::new(),
    };
    entry.pvc.removed = parts.was_deleted();
    if let (None, Some(sent)) = (parts.claim, parts.sent()) {
        entry.pvc = sent.pvc.clone();
        if (parts.replica).is_some_and(|it| annotation(it, ORIGINAL_VOLUME).is_empty()) {
            entry.pvc.volume_name.clear();
        }
    }
    let done = parts.source.filter(|it| it.is_idle_after(FINAL_SYNC));
    entry.syncs.extend(done.and_then(|it| it.last_sync()));
    entry
}

/// The state of a former primary's PVC until the other cluster's data has arrived. After a relocation both are equal.
fn resync(parts: &Parts, endpoint: &Endpoint) -> Option<Verdict> {
    parts.sent()?;
    if parts.o.vrg.spec.action == Some(Action::Failover) {
        // The primary sends nothing of a PVC that it has removed. What this cluster had of it must still be saved first.
        let is_awaited = endpoint.last_snapshot_time.is_none() && !parts.pvc.removed;
        return (parts.original().is_some() || is_awaited).then_some(Verdict::Replicating);
    }
    parts.original().map(|_| Verdict::Synced)
}

/// Passes the volume of an unused PVC to the replica, and lets the PVC go.
fn hand_over(pass: &mut Pass, parts: &Parts, claim: &Pvc, is_sending: bool) -> Verdict {
    let (o, own) = (pass.o, parts.pvc.path());
    if left_out::is_only_copy(o, claim) {
        left_out::release(pass, claim);
        return Verdict::Waiting("PVC is being released".into());
    }
    // A running sync needs the PVC until its end.
    if is_sending && !movers::is_stopped(parts) {
        return Verdict::Failed(format!(
            "ReplicationSource {own} is missing or was changed; cancel the relocation"
        ));
    }
    let under_way = Verdict::Waiting(format!(
        "its volume is being passed to PVC {own}-vs-replica"
    ));
    if !is_deleted(claim) {
        let message = format!(
            "Deleting PVC {own}, because the application has failed over. Its volume becomes the replica."
        );
        pass.notes.push(Note::normal("DeletingPVC", message));
        pass.write(o.volume(claim).and_then(pvc::retain));
        pass.write([Write::delete(PERSISTENT_VOLUME_CLAIM, claim)]);
        return under_way;
    }
    let Some(volume) = o.volume(claim).filter(|it| replica::is_own(parts, it)) else {
        // The application has never used it.
        pass.write(pvc::release(o, claim, Volume::Kept));
        return under_way;
    };
    if !snapshots::stop_receiving(pass, parts) {
        return under_way;
    }
    match parts.replica {
        Some(old) if is_deleted(old) || pvc::volume_name(old) != pvc::volume_name(claim) => {
            replica::delete(pass, old)
        }
        Some(same) if parts.original().is_none() => {
            pass.write([replica::set_role(parts, same, Role::Primary)])
        }
        live => {
            let manifest = replica::original_manifest(parts, volume);
            if replica::bind(pass, volume, live, manifest) {
                pass.write(pvc::release(o, claim, Volume::Kept));
            }
        }
    }
    under_way
}

fn final_sync(pass: &mut Pass, parts: &Parts) -> Verdict {
    let (own, replica) = (parts.pvc.path(), replica_name(&parts.pvc));
    let sending = Verdict::Waiting(format!("ReplicationSource {own} sends the last writes"));
    if parts.was_deleted() && parts.original().is_some() {
        let trigger = json!({"manual": FINAL_SYNC});
        match parts.snapshot_class() {
            Ok(class) => movers::ensure_source(pass, parts, class, &replica, &trigger),
            Err(why) => return Verdict::Failed(why),
        }
        if parts.source.is_none() {
            return sending;
        }
    }
    let (Some(source), Some(_)) = (parts.source, parts.original()) else {
        return Verdict::Failed(format!(
            "ReplicationSource {own} or PVC {own}-vs-replica is missing; cancel the relocation"
        ));
    };
    let reads_replica = source.spec["sourcePVC"] == replica;
    if reads_replica && source.is_idle_after(FINAL_SYNC) {
        return Verdict::Synced;
    }
    // The patch holds only for the version that was seen idle, so the sync that it triggers begins after it.
    if source.is_idle_after(STOP_SCHEDULE) {
        let spec = json!({"sourcePVC": replica, "trigger": {"manual": FINAL_SYNC}});
        let patch = Write::patch(REPLICATION_SOURCE, source, json!({"spec": spec}));
        pass.write([patch]);
    }
    match source.failure() {
        Some(why) => Verdict::Failed(format!("ReplicationSource {own} reports \"{why}\"")),
        None => sending,
    }
}

/// Whether a standby may delete what it has received. Only the hub can tell that the primary is not lost.
fn may_discard_replica(parts: &Parts) -> bool {
    let other = if parts.o.is_replica_released(&parts.pvc) {
        Seen::Present(OtherCopy::Complete)
    } else {
        Seen::Unknown("the hub has not confirmed its copy".into())
    };
    let discard = Discard {
        other_cluster: meta::annotation(&parts.o.vrg.metadata, PRIMARY_CLUSTER),
        other: &other,
        has_point: false,
        has_consent: false,
    };
    may_discard(&discard).is_ok()
}

/// Receives a PVC, or removes its replica, as the hub says. Returns its entry for as long as this cluster has anything of it.
fn follow(pass: &mut Pass, parts: &Parts) -> Option<Endpoint> {
    let (o, pvc) = (pass.o, &parts.pvc);
    if may_discard_replica(parts) {
        // The other cluster may never have heard of a PVC that was new at the failover.
        let is_gone = !retain_original(pass, parts)
            && replica::discard(pass, parts)
            && parts.source.is_none();
        return (!is_gone).then(|| parts.endpoint());
    }
    let mut endpoint = parts.endpoint();
    endpoint.last_snapshot_time = parts.newest_ready().and_then(snapshots::received);
    let published = parts.snapshots.iter().map(|it| snapshots::received(it));
    endpoint.last_transfer_time = published.max().flatten();
    snapshots::pin(pass, parts);
    let wanted = o.wanted_replicas().unwrap_or_default();
    if wanted.iter().any(|it| it.is(&pvc.namespace, &pvc.name)) {
        endpoint.rsync_tls = listen(pass, parts).map(|address| RsyncTls { address });
    }
    Some(endpoint)
}

/// Returns the address at which the PVC is received.
fn listen(pass: &mut Pass, parts: &Parts) -> Option<String> {
    let o = pass.o;
    // A destination writes to whichever PVC has the replica's name.
    if parts.replica.is_none() && !snapshots::stop_receiving(pass, parts) {
        return None;
    }
    let class = (parts.snapshot_class())
        .inspect_err(|why| pass.volsync_fails(why.clone()))
        .ok()?;
    let Some(replica) = parts.replica else {
        let manifest = replica::manifest(parts);
        pass.write([Write::create(PERSISTENT_VOLUME_CLAIM, manifest)]);
        return None;
    };
    if is_deleted(replica) {
        // The destination's pod would keep it forever.
        snapshots::stop_receiving(pass, parts);
        return None;
    }
    // A promotion that was cancelled may have begun to take its volume.
    let volume = o.volume(replica).filter(|it| replica::is_own(parts, it));
    if volume.is_some_and(|it| !replica::bind(pass, it, Some(replica), replica::manifest(parts))) {
        return None;
    }
    if parts.original().is_some() {
        if parts.source.is_none() && snapshots::keep_original(pass, parts, replica, class) {
            pass.write([replica::set_role(parts, replica, Role::Standby)]);
        }
        return None;
    }
    // A new destination would publish the snapshot that a deleted one has named here, whatever it receives.
    if parts.destination.is_none() && !annotation(replica, PENDING_SNAPSHOT).is_empty() {
        let patch = json!({"metadata": {"annotations": {PENDING_SNAPSHOT: null}}});
        pass.write([Write::patch(PERSISTENT_VOLUME_CLAIM, replica, patch)]);
        return None;
    }
    let proof = match replica::may_receive(parts, replica) {
        Ok(proof) => proof,
        Err(refusal) => {
            refuse(pass, parts, replica, class, &refusal);
            return None;
        }
    };
    let is_recorded = proof.is_none();
    pass.write(proof);
    if parts.destination.is_some_and(movers::is_locked) {
        snapshots::stop_receiving(pass, parts);
        return None;
    }
    snapshots::prune(pass, parts);
    let address = movers::ensure_destination(pass, parts, class, Side::Destination);
    if is_recorded {
        pass.write(replica::grow(parts, replica));
    }
    address
}

/// Keeps VolSync from writing to a replica whose volume is not known to be its own.
fn refuse(pass: &mut Pass, parts: &Parts, replica: &Pvc, class: &str, refusal: &Refusal) {
    let (o, own) = (pass.o, parts.pvc.path());
    if *refusal == Refusal::Unbound {
        pass.volsync_waits(format!("PVC {own}-vs-replica is not bound"));
        let storage = parts.storage_class();
        let needs_pod = storage.is_some_and(|it| it["volumeBindingMode"] == "WaitForFirstConsumer");
        if needs_pod && parts.destination.is_none_or(movers::is_locked) {
            movers::ensure_destination(pass, parts, class, Side::LockedDestination);
        } else {
            snapshots::stop_receiving(pass, parts);
        }
        return;
    }
    snapshots::stop_receiving(pass, parts);
    if matches!(
        refusal,
        Refusal::UnprovenVolume(_) | Refusal::SharesStorage(_)
    ) {
        // Its data would otherwise be deleted with the replica.
        pass.write(o.volume(replica).and_then(pvc::retain_for_good));
    }
    let cluster = meta::annotation(&o.vrg.metadata, DESTINATION);
    let problem = refusal.problem(
        format!("VolSync does not receive PVC {own}"),
        cluster,
        replica,
    );
    pass.refused_replica.get_or_insert(problem);
}

/// Ends VolSync's work for a VRG that is being deleted. Returns a clause for each PVC that it is not done with.
pub(in crate::vrg) fn remove(pass: &mut Pass) -> Vec<String> {
    let (o, mut remaining) = (pass.o, Vec::new());
    for parts in o.volsync_pvcs() {
        let own = parts.pvc.path();
        let is_stopped = movers::delete(pass, REPLICATION_SOURCE, parts.source);
        let live = find(&o.claims, &parts.pvc.namespace, &parts.pvc.name);
        let is_restored = match live {
            Some(live) => !pvc::volume_name(live).is_empty(),
            None => !o.awaits_application(),
        };
        let is_kept = if o.is_primary() {
            !is_restored && parts.replica.is_some()
        } else {
            // The volume of a former primary is retained instead.
            let is_bound = |claim: &Pvc| !pvc::volume_name(claim).is_empty();
            let was_sent = parts.original().is_some() || parts.claim.is_some_and(is_bound);
            let has_data =
                parts.replica.is_some_and(|it| !is_deleted(it)) || !parts.snapshots.is_empty();
            has_data && !was_sent && !may_discard_replica(&parts)
        };
        let is_done = if is_kept {
            let message = format!(
                "PVC {} and its snapshots are kept because they may be the only copy of PVC {own}. Delete them when you no longer need their data.",
                replica_name(&parts.pvc)
            );
            pass.notes.push(Note::warning("VolumeRetained", message));
            snapshots::stop_receiving(pass, &parts)
        } else {
            !retain_original(pass, &parts) && replica::discard(pass, &parts)
        };
        if !(is_done && is_stopped) {
            remaining.push(format!("the replica of PVC {own} is being deleted"));
        }
    }
    remaining
}

/// Keeps a volume that nothing has been received into, because it may be the only copy. Returns whether that takes a write.
fn retain_original(pass: &mut Pass, parts: &Parts) -> bool {
    let volume = parts.original().and_then(|it| pass.o.volume(it));
    let Some(volume) = volume.filter(|it| replica::is_own(parts, it)) else {
        return false;
    };
    let Some(write) = pvc::retain_for_good(volume) else {
        return false;
    };
    let message = format!(
        "PV {} is retained because it may have the only copy of PVC {}. Delete it when you no longer need its data.",
        name(volume),
        parts.pvc.path()
    );
    pass.notes.push(Note::warning("VolumeRetained", message));
    pass.write([write]);
    true
}
