//! When the snapshots of a VM's disks show one moment, for recovery points and test failovers.
//!
//! Each disk is replicated over a connection of its own, so snapshots taken one after the other could hold a write without
//! the one before it on another disk. And a disk is inconsistent during a resync. So snapshots count only if one state of the
//! DRBDResource has lasted from before their creation until after they were cut. That state is an *attempt*, and is in their
//! names: once it has ended they are not found again. **Read the snapshots before the DRBDResource.**

use farshore_common::conditions::{self, whole_second};
use farshore_common::meta;
use farshore_common::object::is_deleted;
use farshore_common::points::PointReason;
use farshore_common::snapshot::{self, SNAPSHOT};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::conditions::resource as condition;
use farshore_site_recovery_api::drbd::Protocol;
use farshore_site_recovery_api::drbd_resource::{DRBDResourcePhase, DRBDVolumeSpec};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};

use crate::activity::{Activities, Activity};
use crate::drbd::point_due::Due;
use farshore_common::digest;

/// What makes the snapshots of a VM consistent.
#[derive(Debug, PartialEq)]
pub(super) enum Method {
    /// Nothing writes to the disks during this attempt.
    AtRest(String),
    /// The only disk is in sync during this attempt. Its agent reports the end only afterwards.
    InSync(String),
    /// So are all disks, and the storage cuts them at one moment.
    Group(String),
    /// Replication must be held.
    Hold,
}

/// Why a VM cannot be taken, as a clause.
pub(super) enum Obstacle {
    Wait(String),
    Never(&'static str),
}

/// How a VM is taken into a point. `may_group` is whether a VolumeGroupSnapshot may be used.
pub(super) fn method(
    resource: &DRBDResource,
    reason: PointReason,
    may_group: bool,
    now: Timestamp,
) -> Result<Method, Obstacle> {
    let spec = &resource.spec;
    let Some(status) = &resource.status else {
        return Err(Obstacle::Wait("its disks have no status".into()));
    };
    // The lock is left to the schedule: a failover may be waiting for the resync that this point precedes.
    let blocker = Activities::on_site(None, resource, now).blocker(Activity::Point);
    // Not even an agent's request gets a point of a mix of two states.
    if let Some(other) = &blocker
        && other.activity == Activity::HalfRestored
    {
        return Err(Obstacle::Wait(other.cause()));
    }
    let several = spec.volumes.len() > 1;
    // The loser of a split brain has written its disks itself.
    if several && spec.protocol == Protocol::A && reason != PointReason::BeforeDiscard {
        let cause = "protocol A does not keep the order of writes across its disks";
        return Err(Obstacle::Never(cause));
    }
    if let Some(due) = Due::of(resource).filter(|due| due.reason == reason) {
        return Ok(Method::AtRest(due.attempt()));
    }
    let needs_hold = several && !may_group;
    if needs_hold && resource.spec.options.strict {
        let cause = "it has several disks in strict mode, so holding its replication would freeze it. It needs a VolumeGroupSnapshotClass";
        return Err(Obstacle::Never(cause));
    }
    if let Some(other) = blocker {
        return Err(Obstacle::Wait(other.cause()));
    }
    let in_sync = status.phase == Some(DRBDResourcePhase::Ready);
    if needs_hold && (in_sync || spec.held_until.as_ref().is_some_and(|until| until.0 > now)) {
        return Ok(Method::Hold);
    }
    if !in_sync {
        return Err(Obstacle::Wait("its replicas are not in sync".into()));
    }
    let since = [condition::CONNECTED, condition::UP_TO_DATE]
        .map(|type_| conditions::get(&status.conditions, type_).map(|c| c.last_transition_time.0));
    let attempt = digest::of(&json!([resource.metadata.uid, spec.role_epoch, since]));
    Ok(if several {
        Method::Group(attempt)
    } else {
        Method::InSync(attempt)
    })
}

/// How far an attempt is.
pub(crate) enum Cut<'a> {
    /// `spec.heldUntil` is to be set, which begins a new attempt.
    Hold(Time),
    /// The agent has not confirmed the hold.
    NotHeld,
    /// These snapshots are to be created.
    Create(Vec<(String, &'a DRBDVolumeSpec)>),
    /// The storage has not cut this one.
    Pending(&'a Value),
    /// All were cut within the attempt. They are in the order of the volumes.
    Done(Vec<&'a Value>),
}

/// The snapshots of an attempt. `name` begins the names of a volume's snapshots, and `find` looks one up.
pub(super) fn cut<'a>(
    resource: &'a DRBDResource,
    attempt: &str,
    name: impl Fn(&DRBDVolumeSpec) -> String,
    find: impl Fn(&str) -> Option<&'a Value>,
) -> Cut<'a> {
    let (mut found, mut missing) = (Vec::new(), Vec::new());
    for volume in &resource.spec.volumes {
        let name = format!("{}-{attempt}", name(volume));
        match find(&name) {
            Some(snapshot) => found.push(snapshot),
            None => missing.push((name, volume)),
        }
    }
    if !missing.is_empty() {
        return Cut::Create(missing);
    }
    let pending = found
        .iter()
        .copied()
        .find(|s| !s["status"]["creationTime"].is_string() || is_deleted(*s));
    pending.map_or(Cut::Done(found), Cut::Pending)
}

/// As [`cut`], while replication to all disks is held, for at most `length`. The VM does not wait: what it writes meanwhile
/// is copied afterwards. The hold ends by itself, whoever dies.
pub(crate) fn cut_held<'a>(
    resource: &'a DRBDResource,
    length: SignedDuration,
    now: Timestamp,
    name: impl Fn(&DRBDVolumeSpec) -> String,
    find: impl Fn(&str) -> Option<&'a Value>,
) -> Cut<'a> {
    let until = whole_second(now) + length;
    let Some(asked) = resource.spec.held_until.as_ref().filter(|t| t.0 > now) else {
        return Cut::Hold(Time(until));
    };
    let attempt = asked.0.as_second().to_string();
    let held = resource.status.as_ref().and_then(|s| s.held_until.as_ref()) == Some(asked);
    // Without the hold, they may be cut at any time.
    let is_torn = resource.spec.volumes.iter().any(|volume| {
        find(&format!("{}-{attempt}", name(volume))).is_some_and(|s| !held || is_deleted(s))
    });
    match (is_torn, held) {
        (true, _) => Cut::Hold(Time(until.max(asked.0 + SignedDuration::from_secs(1)))),
        (false, false) => Cut::NotHeld,
        (false, true) => cut(resource, &attempt, name, find),
    }
}

/// The VolumeSnapshotClass for volumes of a storage class.
pub(crate) fn class(storage: &[StorageClass], snapshots: &[Value], of: &str) -> Option<String> {
    snapshot::class(snapshots, &meta::named(storage, of)?.provisioner).map(Into::into)
}

/// The VolumeSnapshot of a volume's backing claim.
pub(crate) fn manifest(metadata: Value, class: Option<String>, volume: &DRBDVolumeSpec) -> Value {
    json!({
        "apiVersion": SNAPSHOT.api_version, "kind": SNAPSHOT.kind, "metadata": metadata,
        "spec": {"volumeSnapshotClassName": class, "source": {"persistentVolumeClaimName": volume.pvc_name}},
    })
}
