//! Gives the application its PVCs before a cluster becomes primary.

use farshore_common::converge::Write;
use farshore_common::object::{creation_time, find, is_deleted, name, path};
use farshore_common::snapshot::data_source;
use farshore_common::storage::Snapshot;
use farshore_common::words::list_by;
use farshore_common::{meta, quantity};
use farshore_ramen_api::Action;
use farshore_ramen_api::conditions::REPLICAS_RETAINED;
use farshore_ramen_api::meta::{annotations, finalizers, labels};
use farshore_ramen_api::volsync::VolSyncPvc;
use jiff::SignedDuration;
use serde_json::{Value, json};

use super::parts::Parts;
use super::{replica, snapshots};
use crate::kinds::PERSISTENT_VOLUME_CLAIM;
use crate::stored::{Pv, Pvc};
use crate::vrg::{Observed, Pass, left_out, other_engine, pvc};

/// How long a failover waits for a snapshot that is newer than the last ready one.
const SNAPSHOT_TIMEOUT: SignedDuration = SignedDuration::from_mins(1);

enum Outcome {
    Restored,
    Coming(String),
    Conflict(String),
    /// This cluster has no consistent copy.
    NoReplica,
}

/// Adds a clause for each PVC that is not there yet, and returns how many are.
pub(in crate::vrg) fn restore(
    pass: &mut Pass,
    coming: &mut Vec<String>,
    conflicts: &mut Vec<String>,
) -> usize {
    let o = pass.o;
    let (mut restored, mut missing) = (0, Vec::<Pvc>::new());
    let (mut without_snapshot, mut retained) = (Vec::new(), Vec::new());
    for parts in o.volsync_pvcs() {
        if !o.namespaces().contains(&&*parts.pvc.namespace) {
            continue;
        }
        if left_out::has_volume(o, &parts.pvc.volume_name) {
            coming.extend(retain_replica(pass, &parts));
            retained.extend(replica::volume(&parts).map(|it| (name(it), parts.pvc.path())));
            continue;
        }
        match one(pass, &parts) {
            Outcome::Restored => restored += 1,
            Outcome::Coming(why) => coming.push(why),
            Outcome::Conflict(why) => conflicts.push(why),
            // The application needs it no more, but its replica may be the last copy.
            Outcome::NoReplica if parts.pvc.removed => coming.extend(retain_replica(pass, &parts)),
            // The application has deleted it here.
            Outcome::NoReplica if !o.awaits_application() => {}
            Outcome::NoReplica => {
                coming.push(format!("PVC {} has no snapshot", parts.pvc.path()));
                let mut claim = manifest(&parts);
                claim["spec"]["volumeName"] = json!(parts.pvc.volume_name);
                missing.extend(serde_json::from_value(claim).ok());
                if replica::volume(&parts).is_some() {
                    without_snapshot.extend(parts.replica);
                }
            }
        }
    }
    if o.reads_volsync() && o.vrg.spec.action == Some(Action::Failover) {
        let cause = "this cluster has no snapshot of it that is ready";
        let advice = offer_replicas(o, &without_snapshot);
        left_out::record(pass, &Vec::from_iter(&missing), cause, &advice);
    }
    if o.awaits_application() && !retained.is_empty() {
        let message = format!(
            "PV {} is retained with what VolSync had received of PVC {}, which may be inconsistent or empty",
            list_by(&retained, |(volume, _)| (*volume).into()),
            list_by(&retained, |(_, pvc)| pvc.clone())
        );
        pass.report.set(REPLICAS_RETAINED, true, "LeftOut", message);
    }
    restored
}

/// Retains the replica of a PVC that is not restored, and returns a clause while that takes a write. This must precede the
/// application's start: from then on, several steps would delete the replica.
fn retain_replica(pass: &mut Pass, parts: &Parts) -> Option<String> {
    replica::retain_left_out(pass, parts)
        .then(|| format!("the replica of PVC {} is being retained", parts.pvc.path()))
}

/// How to start from replicas that have no snapshot. Only the user can choose that: a destination reports the same while it
/// listens and while it writes, so nothing shows whether a transfer was interrupted.
fn offer_replicas(o: &Observed, replicas: &[&Pvc]) -> String {
    if replicas.is_empty() {
        return String::new();
    }
    let (namespace, name) = meta::namespace_and_name(&o.vrg.metadata);
    format!(
        "PVC {} has what VolSync has received, which may be inconsistent or empty. To start from it, create a VolumeSnapshot of it with the labels {}={namespace} and {}={name}. If you accept the data loss instead, its PV is retained",
        list_by(replicas, |it| path(*it)),
        labels::OWNER_NAMESPACE,
        labels::OWNER_NAME
    )
}

fn one(pass: &mut Pass, parts: &Parts) -> Outcome {
    let (o, own) = (pass.o, parts.pvc.path());
    // The old primary may still be sending.
    if !snapshots::stop_receiving(pass, parts) {
        return Outcome::Coming(format!("ReplicationDestination {own} is being deleted"));
    }
    let live = find(&o.claims, &parts.pvc.namespace, &parts.pvc.name);
    if let Some(old) = live.filter(|it| is_deleted(*it)) {
        if parts.claim.is_some() && !pvc::is_in_use(old) {
            let volume = o.volume(old);
            let volume =
                volume.filter(|it| it.spec.claim_ref.names(&parts.pvc.namespace, name(old)));
            pass.write(volume.and_then(pvc::reserve));
            pass.write(pvc::make_way(old));
        }
        return Outcome::Coming(format!("the old PVC {own} is still being deleted"));
    }
    if let Some(engine) = live.and_then(other_engine) {
        return Outcome::Conflict(format!("PVC {own} exists, and is protected by {engine}"));
    }
    match (complete_volume(parts), live) {
        (Some(volume), _) => take_volume(pass, parts, volume, live),
        (None, Some(_)) if parts.claim.is_some() => Outcome::Restored,
        (None, Some(_)) => Outcome::Conflict(format!(
            "PVC {own} exists, and was not created from its replica"
        )),
        (None, None) if parts.pvc.removed => from_snapshot(pass, parts),
        (None, None) if o.vrg.spec.action == Some(Action::Relocate) && o.awaits_application() => {
            Outcome::Conflict(format!(
                "PVC {own}-vs-replica is missing or has received nothing, so it lacks the last writes"
            ))
        }
        (None, None) => from_snapshot(pass, parts),
    }
}

/// The volume of this cluster that has all of the application's data, and so needs no copy.
fn complete_volume<'a>(parts: &Parts<'a>) -> Option<&'a Pv> {
    let o = parts.o;
    // The final sync of a relocation is the last transfer. A replica that was recreated since has no snapshot of its own.
    // A removed PVC may have had no final sync, and its last transfer may have been interrupted.
    let has_final_sync = |replica: &&Pvc| {
        let is_received = |it: &&Snapshot| {
            snapshots::received(it).is_some() && creation_time(*it) >= creation_time(*replica)
        };
        o.vrg.spec.action == Some(Action::Relocate)
            && !parts.pvc.removed
            && !is_deleted(*replica)
            && parts.snapshots.iter().any(is_received)
    };
    // Its PVC may be gone, and so may the replica.
    let sent = (parts.sent()).and_then(|it| find(&o.volumes, "", &it.pvc.volume_name));
    let volume = match parts.claim {
        Some(claim) => o.volume(claim),
        None => {
            sent.or_else(|| o.volume(parts.original().or(parts.replica.filter(has_final_sync))?))
        }
    };
    volume.filter(|it| replica::is_own(parts, it))
}

fn take_volume(pass: &mut Pass, parts: &Parts, volume: &Pv, live: Option<&Pvc>) -> Outcome {
    let (own, wanted) = (parts.pvc.path(), name(volume));
    if let Some(other) = (live.map(pvc::volume_name)).filter(|it| !["", wanted].contains(it)) {
        return Outcome::Conflict(format!(
            "PVC {own} exists with volume {other:?} instead of {wanted}"
        ));
    }
    let replica = parts.replica.filter(|it| pvc::volume_name(it) == wanted);
    if let Some(pod) = replica.and(parts.replica_user()) {
        return Outcome::Coming(format!("pod {pod} has not stopped"));
    }
    if !replica::bind(pass, volume, live, manifest(parts)) {
        return Outcome::Coming(format!("PVC {own} is being bound to PV {wanted}"));
    }
    if let Some(replica) = replica {
        replica::delete(pass, replica);
    }
    Outcome::Restored
}

fn from_snapshot(pass: &mut Pass, parts: &Parts) -> Outcome {
    let is_final = parts.pvc.removed && pass.o.vrg.spec.action == Some(Action::Relocate);
    let newest = parts.snapshots.last().filter(|it| !it.is_ready());
    if let Some(pending) = newest.filter(|it| it.error().is_none())
        && (is_final || !pass.has_lasted(creation_time(*pending), SNAPSHOT_TIMEOUT))
    {
        return Outcome::Coming(format!("VolumeSnapshot {} is not ready", name(*pending)));
    }
    let Some(snapshot) = parts.newest_ready() else {
        return Outcome::NoReplica;
    };
    let mut claim = manifest(parts);
    claim["spec"] = clone_spec(&parts.pvc, snapshot);
    pass.write([Write::create(PERSISTENT_VOLUME_CLAIM, claim)]);
    Outcome::Coming(format!("PVC {} is being created", parts.pvc.path()))
}

/// The spec of a PVC that is restored from a snapshot.
pub(super) fn clone_spec(pvc: &VolSyncPvc, snapshot: &Snapshot) -> Value {
    let mut spec = replica::spec(pvc);
    spec["dataSource"] = data_source(name(snapshot));
    if quantity::bytes(snapshot.restore_size()) > quantity::bytes(replica::request(pvc)) {
        spec["resources"]["requests"]["storage"] = json!(snapshot.restore_size());
    }
    spec
}

/// The application's PVC, marked from the start.
fn manifest(parts: &Parts) -> Value {
    let (o, pvc) = (parts.o, &parts.pvc);
    let mut metadata = json!({
        "namespace": pvc.namespace, "name": pvc.name, "labels": pvc::owner_labels(o),
        "annotations": pvc.annotations, "finalizers": [finalizers::VOLSYNC_PVC],
    });
    for (key, value) in &pvc.labels {
        metadata["labels"][key] = json!(value);
    }
    metadata["annotations"][annotations::PROTECTED] = json!("protected");
    json!({"metadata": metadata, "spec": replica::spec(pvc)})
}
