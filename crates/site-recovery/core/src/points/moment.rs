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
use farshore_site_recovery_api::conditions::{group, resource as condition};
use farshore_site_recovery_api::drbd::{DiskState, Protocol, Role};
use farshore_site_recovery_api::drbd_resource::{DRBDResourcePhase, DRBDVolumeSpec};
use farshore_site_recovery_api::protection_group::{CurrentState, DesiredState};
use farshore_site_recovery_api::{DRBDResource, ProtectionGroup};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};

use crate::activity::{Activities, Activity};
use crate::digest;
use crate::drbd::options::Options;
use crate::drbd::point_due::Due;

/// What makes the snapshots of a VM consistent.
#[derive(Debug, PartialEq)]
pub(super) enum Method {
    /// Nothing writes to the disks during this attempt.
    AtRest(String),
    /// The only disk is in sync during this attempt. Its agent reports the end only afterwards.
    InSync(String),
    /// Replication must be held.
    Hold,
    /// Nothing yet, for this cause.
    Wait(String),
    /// Nothing, with the reason and the cause.
    Never(&'static str, String),
}

/// How a VM is taken into a point.
pub(super) fn method(
    resource: &DRBDResource,
    mirror: &ProtectionGroup,
    reason: PointReason,
    now: Timestamp,
) -> Method {
    let spec = &resource.spec;
    let Some(status) = &resource.status else {
        return Method::Wait("its disks have no status".into());
    };
    let attempt =
        |state: Value| digest::of(&json!([resource.metadata.uid, spec.role_epoch, state]));
    if reason == PointReason::BeforeRestore && spec.role == Role::Primary {
        return match is_stopped(mirror) && status.disk_state == Some(DiskState::UpToDate) {
            true => Method::AtRest(attempt(json!(mirror.metadata.generation))),
            false => Method::Wait("the group is not stopped, or its disks are not UpToDate".into()),
        };
    }
    // The lock is left to the schedule: a failover may be waiting for the resync that this point precedes.
    let blocker = Activities::on_site(None, resource, now).blocker(Activity::Point);
    // Not even an agent's request gets a point of a mix of two states.
    if let Some(other) = &blocker
        && other.activity == Activity::HalfRestored
    {
        return Method::Wait(other.cause());
    }
    let several = spec.volumes.len() > 1;
    // The loser of a split brain has written its disks itself.
    if several && spec.protocol == Protocol::A && reason != PointReason::BeforeDiscard {
        let cause = "protocol A does not keep the order of writes across its disks";
        return Method::Never(group::POINT_NOT_SUPPORTED, cause.into());
    }
    if let Some(due) = Due::of(resource).filter(|due| due.reason == reason) {
        return Method::AtRest(due.attempt());
    }
    if several && Options::of(resource).strict {
        let cause =
            "it has several disks in strict mode, so holding its replication would freeze it";
        return Method::Never(group::POINT_NOT_SUPPORTED, cause.into());
    }
    if let Some(other) = blocker {
        return Method::Wait(other.cause());
    }
    let in_sync = status.phase == Some(DRBDResourcePhase::Ready);
    if several && (in_sync || spec.held_until.as_ref().is_some_and(|until| until.0 > now)) {
        return Method::Hold;
    }
    if !in_sync {
        return Method::Wait("its replicas are not in sync".into());
    }
    let since = [condition::CONNECTED, condition::UP_TO_DATE]
        .map(|type_| conditions::get(&status.conditions, type_).map(|c| c.last_transition_time.0));
    Method::InSync(attempt(json!(since)))
}

fn is_stopped(mirror: &ProtectionGroup) -> bool {
    mirror.spec.desired_state == DesiredState::Stopped
        && mirror.status.as_ref().is_some_and(|status| {
            status.current_state == Some(CurrentState::Stopped)
                && status.observed_generation == mirror.metadata.generation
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
