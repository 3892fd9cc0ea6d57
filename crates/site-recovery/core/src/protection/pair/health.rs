//! How well a pair replicates, read from the DRBDResources of both sides.

use farshore_common::words::{self, moment};
use farshore_common::{Cause, conditions, credential};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::conditions::{
    request as condition, resource as resource_condition,
};
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, ReplicationState, Role};
use farshore_site_recovery_api::drbd_resource::{DRBDResourcePhase, DRBDVolumeStatusEntry};
use farshore_site_recovery_api::protection_request::{DiskStates, ProtectedVolume};

use crate::drbd::{verification, volume_lost};
use crate::placement::reasons;
use crate::protection::context::RequestContext;
use crate::protection::{Side, roles};
use crate::{refs, replication};

/// Health of a pair.
#[derive(Clone, Debug, PartialEq)]
pub struct Health {
    /// The volumes with their progress.
    pub volumes: Vec<ProtectedVolume>,
    /// Least progress, 0 to 100; 100 only when all volumes are in sync on both sides.
    pub percent: i32,
    /// Whether every volume is connected, as far as known.
    pub connected: Option<bool>,
    /// Whether both sides answer and say that every volume is in sync.
    pub in_sync: bool,
    /// Whether a kernel reported split brain.
    pub split_brain: bool,
    /// Whether the VM bypassed DRBD, so that only a full resync makes the replica valid again.
    pub needs_resync: bool,
    /// What is wrong; `None` when in sync with the source Primary.
    pub trouble: Option<Degradation>,
}

/// What is wrong with a pair.
#[derive(Clone, Debug, PartialEq)]
pub struct Degradation {
    /// Reason of a condition.
    pub reason: &'static str,
    /// Why. Its object is the DRBDResource to inspect, if one exists.
    pub cause: Cause,
    /// What follows from it, and the way out. Empty where replication resumes by itself.
    pub advice: String,
}

/// The way out for a pair whose source is gone. The source is never recreated, because its data would be taken for the
/// newest. A replica that is UpToDate can take its place.
fn source_gone(target: &str, t: &Side) -> String {
    let status = t.status();
    let disk = status.and_then(|s| s.disk_state);
    if disk == Some(DiskState::UpToDate) && status.is_some_and(|s| s.split_brain != Some(true)) {
        format!(
            "{NEVER_RECREATED}. To run the VM from the UpToDate replica, set spec.sourceCluster to {target}. To keep its own disks, recreate this ProtectionRequest"
        )
    } else if disk.is_some_and(|d| d >= DiskState::Outdated) {
        format!(
            "It is never recreated automatically. An unplanned failover to {target} starts the group from the replica"
        )
    } else {
        format!(
            "{NEVER_RECREATED}. Delete this ProtectionRequest, which restores the VM's own disks, and create it again"
        )
    }
}

/// Reason of a pair of which somebody deletes one side.
pub(crate) const BEING_DELETED: &str = "ResourceBeingDeleted";
/// What follows for a pair that loses its standby.
const STANDBY_GONE: &str =
    "Failover is blocked until it is recreated and fully resynced, which is automatic";

/// What follows for a pair that loses its source.
const NEVER_RECREATED: &str = "Failover is blocked, and it is never recreated automatically";

impl Degradation {
    /// From a message of the side's DRBDResource.
    pub(crate) fn quoting(reason: &'static str, cluster: &str, side: &Side, message: &str) -> Self {
        let message = crate::message::without_command(message).trim_end_matches('.');
        Self::new(
            reason,
            format!("cluster {cluster} reports: {message}"),
            side,
            "",
        )
    }

    /// `side` has the DRBDResource to inspect.
    fn new(reason: &'static str, cause: String, side: &Side, advice: impl Into<String>) -> Self {
        let mut cause = Cause::from(cause);
        cause.object = side.resource.present().map(|r| refs::resource(r).into());
        Self {
            reason,
            cause,
            advice: advice.into(),
        }
    }
}

impl Health {
    /// The VM does not write to the pair: that its disks are equal says nothing of the VM.
    pub fn bypassed(&mut self, cause: Cause) {
        self.in_sync = false;
        self.percent = self.percent.min(99);
        self.trouble = Some(Degradation {
            reason: condition::UNREPLICATED_VOLUME,
            cause,
            advice: String::new(),
        });
    }
}

fn entry(resource: Option<&DRBDResource>, index: i32) -> Option<&DRBDVolumeStatusEntry> {
    let status = resource?.status.as_ref()?;
    // One that has joined just now is told of as one that joins until the agent has heard of it.
    let mut all = status.volumes.iter().chain(&status.joining);
    all.find(|v| v.index == index)
}

/// Whether one side says that a volume is the same on both.
pub(crate) fn established(entry: &DRBDVolumeStatusEntry) -> bool {
    entry.connection_state == ConnectionState::Connected
        && entry.replication_state == ReplicationState::Established
        && entry.disk_state == DiskState::UpToDate
        && entry.peer_disk_state == DiskState::UpToDate
        && entry.out_of_sync_bytes == 0
}

/// Looks at a pair: its source is Primary at `epoch` when all is well.
pub(crate) fn of(ctx: &RequestContext, volumes: &[ProtectedVolume], epoch: i64) -> Health {
    let (source, s, t) = (ctx.source, ctx.s, ctx.t);
    let (primary, standby) = (s.resource.present(), t.resource.present());
    let mut in_sync = !volumes.is_empty();
    let mut connected = Some(true);
    let mut percent = 100;
    let mut seen = Vec::new();
    for volume in volumes {
        let index = ctx.seen.request.index_of(volume);
        let (here, there) = (entry(primary, index), entry(standby, index));
        let volume_in_sync = here.is_some_and(established) && there.is_some_and(established);
        in_sync &= volume_in_sync;
        let either = here.or(there);
        // Both must say so: a node that died has reported nothing since.
        let connection = [here, there]
            .into_iter()
            .flatten()
            .map(|e| e.connection_state)
            .min();
        let up = connection.map(|c| c == ConnectionState::Connected);
        connected = match (connected, up) {
            (Some(all), Some(up)) => Some(all && up),
            (Some(false), None) => Some(false),
            _ => None,
        };
        let mut progress = either.map(|e| e.sync_percent.clamp(0, 100));
        if !volume_in_sync {
            progress = progress.map(|p| p.min(99));
        }
        percent = percent.min(progress.unwrap_or(0));
        seen.push(ProtectedVolume {
            sync_percent: progress,
            out_of_sync_bytes: match either.map(|e| e.out_of_sync_bytes) {
                // Only the primary counts what its peer misses. What it last reported is still missing.
                reported if (here.is_none() || is_agent_down(s)) && up != Some(true) => {
                    reported.max(volume.out_of_sync_bytes)
                }
                reported => reported,
            },
            connection_state: connection,
            disk_state: either.map(|_| DiskStates {
                source: here
                    .map(|e| e.disk_state)
                    .or(there.map(|e| e.peer_disk_state)),
                target: there
                    .map(|e| e.disk_state)
                    .or(here.map(|e| e.peer_disk_state)),
            }),
            ..volume.clone()
        });
    }
    let split_brain = s.is_split() || t.is_split();
    if verification::differing(ctx.resources()).is_some() {
        (in_sync, percent) = (false, percent.min(99));
    }
    let mut health = Health {
        volumes: seen,
        percent,
        connected,
        in_sync,
        split_brain,
        needs_resync: false,
        trouble: None,
    };
    // The VM would write to whatever has taken the name of its disk.
    let frontend = conditions::get(s.conditions(), resource_condition::FRONTEND_READY);
    let replaced = frontend.filter(|c| c.reason == resource_condition::FRONTEND_REPLACED);
    health.trouble = trouble(ctx, &health, epoch);
    if let Some(replaced) = replaced.filter(|_| health.in_sync) {
        health.bypassed(
            Degradation::quoting(condition::UNREPLICATED_VOLUME, source, s, &replaced.message)
                .cause,
        );
    }
    health
}

/// What a side has recorded of writes below DRBD. The record outlasts the writer, and the hub.
pub(crate) fn bypass(cluster: &str, side: &Side) -> Option<Cause> {
    let found = conditions::get(side.conditions(), resource_condition::BYPASSED)
        .filter(|c| c.status == "True")?;
    Some(Degradation::quoting("", cluster, side, &found.message).cause)
}

/// Whether the side's agent has stopped reporting, so that the status of its DRBDResource may be stale.
pub(crate) fn is_agent_down(side: &Side) -> bool {
    side.resource.present().is_some_and(replication::is_stale)
}

/// What is broken between a side's VM and its disks: the agent, a claim, the anchor. Steps in progress are no fault.
pub(crate) fn fault(cluster: &str, side: &Side) -> Option<Degradation> {
    const IN_PROGRESS: [&str; 5] = [
        reasons::VOLUME_GROWING,
        reasons::PROVISIONING,
        reasons::NODE_NOT_BOUND,
        resource_condition::EXCLUSIVE_CLAIM_IN_USE,
        "DeviceNotUp",
    ];
    let path = [
        (resource_condition::AGENT_READY, condition::AGENT_NOT_READY),
        (resource_condition::NODE_BOUND, condition::NODE_NOT_READY),
        (
            resource_condition::BACKING_READY,
            condition::VOLUME_NOT_READY,
        ),
        (
            resource_condition::METADATA_READY,
            condition::VOLUME_NOT_READY,
        ),
        (
            resource_condition::FRONTEND_READY,
            condition::VOLUME_NOT_READY,
        ),
    ];
    let broken = path.into_iter().find_map(|(type_, reason)| {
        let found = conditions::get(side.conditions(), type_)?;
        let broken = found.status == "False" && !IN_PROGRESS.contains(&found.reason.as_str());
        broken.then(|| Degradation::quoting(reason, cluster, side, &found.message))
    });
    broken.or_else(|| {
        let status = side.resource.present()?.status.as_ref()?;
        let message = status
            .message
            .as_ref()
            .filter(|_| status.phase == Some(DRBDResourcePhase::Failed))?;
        Some(Degradation::quoting(
            condition::VOLUME_NOT_READY,
            cluster,
            side,
            message,
        ))
    })
}

fn trouble(ctx: &RequestContext, health: &Health, epoch: i64) -> Option<Degradation> {
    let (source, s, target, t) = (ctx.source, ctx.s, ctx.target, ctx.t);
    for (cluster, side, other, alone) in [
        (source, s, target, is_disconnected(t)),
        (target, t, source, is_disconnected(s)),
    ] {
        if let Some(why) = side.resource.unknown() {
            // The other side knows whether it is still connected to its peer.
            let mut advice = match alone {
                true => format!(
                    "Replication has stopped: DRBD on {other} is disconnected, and resyncs when it reconnects"
                ),
                false => "Replication does not depend on the hub".into(),
            };
            if cluster == source && credential::rejection(why).is_none() {
                advice += &format!(
                    ". If the site of {source} is lost, an unplanned failover to {target} starts the group there"
                );
            }
            let cause = Cause::new(why.kind, words::unavailable(cluster, why));
            return Some(Degradation {
                reason: condition::CLUSTER_UNREACHABLE,
                cause,
                advice,
            });
        }
    }
    // What is gone cannot be inspected; the other side can.
    let gone = |cluster: &str| format!("the DRBDResource on {cluster} is gone");
    let missing = match (s.resource.is_absent(), t.resource.is_absent()) {
        (true, true) => Some((
            format!("the DRBDResources on {source} and {target} are gone"),
            s,
            format!(
                "Failover is blocked, and they are never recreated automatically. Set spec.sourceCluster to the cluster whose disks you keep (now {source}) and delete this ProtectionRequest. Then start the VM there and protect it again"
            ),
        )),
        (true, false) => Some((gone(source), t, source_gone(target, t))),
        (false, true) => Some((gone(target), s, STANDBY_GONE.into())),
        (false, false) => None,
    };
    if let Some((cause, other, advice)) = missing {
        let reason = condition::RESOURCE_MISSING;
        return Some(Degradation::new(reason, cause, other, advice));
    }
    if health.split_brain {
        return Some(Degradation::new(
            condition::SPLIT_BRAIN_DETECTED,
            "DRBD reports a split brain".into(),
            s,
            "",
        ));
    }
    if let Some(trouble) = leaving((source, s), (target, t)) {
        return Some(trouble);
    }
    if let Some(released) = s.resource.present().and_then(crate::drbd::released) {
        return Some(Degradation {
            advice: format!(
                "The VM cannot run on {source} meanwhile. A failover starts its group on {target}"
            ),
            ..Degradation::quoting(condition::NOT_PRIMARY, source, s, &released.message)
        });
    }
    if !roles::seen(&s.resource, Role::Primary, epoch) {
        let role = s.status().and_then(|s| s.role).unwrap_or(Role::Unknown);
        let cause = match role {
            Role::Primary => format!("DRBD on {source} has not confirmed role epoch {epoch}"),
            role => format!("DRBD on {source} is {role} instead of Primary"),
        };
        return Some(Degradation::new(condition::NOT_PRIMARY, cause, s, ""));
    }
    // Only the agent ends a hold.
    if let Some(until) = t.status().and_then(|s| s.held_until.as_ref())
        && !is_agent_down(t)
    {
        let cause = format!(
            "replication to {target} is held for the snapshots of a TestFailover or a recovery point"
        );
        return Some(Degradation::new(
            condition::HELD_FOR_SNAPSHOTS,
            cause,
            t,
            format!("It resumes by {}", moment(until.0)),
        ));
    }
    if health.connected != Some(true) {
        if says_connected(s) && !says_connected(t) {
            let cause = format!(
                "DRBD on {target} is not connected, although {source} still reports a connection"
            );
            let advice = format!(
                "If this lasts, Node {} on {source} may be down with the VM. Bring it back, or use an unplanned failover to {target}",
                node(s).unwrap_or_default()
            );
            return Some(Degradation::new(
                condition::PEER_DISCONNECTED,
                cause,
                t,
                advice,
            ));
        }
        let mut cause = format!("DRBD on {source} is not connected to its peer on {target}");
        if let Some(fault) = fault(target, t).or_else(|| fault(source, s)) {
            cause = format!("{cause}; {}", fault.cause);
        }
        let advice = if ctx.resources().any(verification::refuses_peer) {
            "It stays disconnected, because the replicas differ. See the condition ReplicasVerified"
        } else {
            "It resyncs when it reconnects"
        };
        return Some(Degradation::new(
            condition::PEER_DISCONNECTED,
            cause,
            s,
            advice,
        ));
    }
    if health.in_sync {
        return fault(source, s).or_else(|| fault(target, t));
    }
    Some(not_in_sync(ctx, health))
}

/// Why a connected pair is not in sync.
fn not_in_sync(ctx: &RequestContext, health: &Health) -> Degradation {
    let (source, s, target) = (ctx.source, ctx.s, ctx.target);
    let is_up_to_date =
        |side: &Side| side.status().and_then(|s| s.disk_state) == Some(DiskState::UpToDate);
    if let Some(cause) = verification::differing(ctx.resources())
        && is_up_to_date(s)
        && is_up_to_date(ctx.t)
    {
        let advice = "A planned failover is blocked. See the condition ReplicasVerified";
        return Degradation::new(condition::REPLICAS_DIFFER, cause, s, advice);
    }
    let volume = health.volumes.iter().find(|v| v.sync_percent != Some(100));
    let cause = volume.map_or("no volume is reported".into(), |v| {
        let states = v.disk_state.clone().unwrap_or_default();
        let state = |s: Option<DiskState>| s.map_or("not reported", DiskState::as_str);
        let what = match [states.source, states.target].contains(&Some(DiskState::Diskless)) {
            true => "has lost its disk",
            false => "is resyncing",
        };
        format!(
            "volume {} {what} ({} on {source}, {} on {target})",
            v.name,
            state(states.source),
            state(states.target)
        )
    });
    Degradation::new(condition::RESYNCING, cause, s, "")
}

/// Whether a side answers and says that it does not hear its peer.
fn is_disconnected(side: &Side) -> bool {
    let status = side.status();
    status.is_some_and(|s| !s.volumes.is_empty()) && !says_connected(side)
}

/// Whether a side reports all its volumes, and all as connected.
fn says_connected(side: &Side) -> bool {
    let status = side.status();
    let volumes = status.map(|s| s.volumes.as_slice()).unwrap_or_default();
    let connected = |v: &DRBDVolumeStatusEntry| v.connection_state == ConnectionState::Connected;
    !volumes.is_empty() && volumes.iter().all(connected)
}

/// A side that replicates now and will not for long: its object is being deleted, or the volume under
/// it is gone.
fn leaving((source, s): (&str, &Side), (target, t): (&str, &Side)) -> Option<Degradation> {
    for (cluster, side, is_source) in [(source, s, true), (target, t, false)] {
        let Some(resource) = side.resource.present() else {
            continue;
        };
        if resource.metadata.deletion_timestamp.is_some() {
            let advice = match is_source {
                true => format!(
                    "{NEVER_RECREATED}. The deletion completes when the VM stops. Delete this ProtectionRequest, which restores the VM's own disks, and create it again"
                ),
                false => STANDBY_GONE.into(),
            };
            return Some(Degradation::new(
                BEING_DELETED,
                format!("the DRBDResource on {cluster} is being deleted"),
                side,
                advice,
            ));
        }
        if let Some(lost) = volume_lost(resource) {
            let advice = format!(
                "A planned failover is blocked until it is replaced and fully resynced. {}",
                crate::message::without_command(&lost.message)
            );
            return Some(Degradation::new(
                reasons::VOLUME_LOST,
                format!("the DRBDResource on {cluster} has lost its volume"),
                side,
                advice,
            ));
        }
    }
    None
}

/// Whether the frontend PVCs of a side are ready for a VM.
pub fn frontend_ready(side: &Side) -> bool {
    conditions::is_true(side.conditions(), resource_condition::FRONTEND_READY)
}

/// Whether a side is bound to a node and knows its address.
pub fn bound(side: &Side) -> bool {
    side.resource
        .present()
        .is_some_and(|r| r.spec.node_name.is_some() && r.spec.local.is_some())
}

/// The label `kubernetes.io/hostname` of the node that a side is bound to: what pins a VM there.
pub fn hostname(side: &Side) -> Option<&str> {
    crate::placement::hostname(side.resource.present()?)
}

/// Node that a side is bound to.
pub fn node(side: &Side) -> Option<&str> {
    side.resource.present()?.spec.node_name.as_deref()
}
