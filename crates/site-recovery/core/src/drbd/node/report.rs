//! The status and conditions of a DRBDResource, as its node agent writes them.

use std::time::Duration;

use farshore_common::conditions::{self, Truth, whole_second};
use farshore_common::{meta, status_differs};
use farshore_site_recovery_api::conditions::resource as condition;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, ReplicationState, Role};
use farshore_site_recovery_api::drbd_resource::{
    BackingDisk, DRBDResourcePhase, DRBDResourceStatus, DRBDVolumeSpec, DRBDVolumeStatusEntry,
};
use farshore_site_recovery_api::names;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::super::model::{ResourceConfig, ResourceState, Series};
use super::super::point_due::Due;
use super::super::skew::{Alignment, Interruption};
use super::super::verification;
use super::config::known;
use super::{
    DISK_DETACHED, Decision, Finding, Observed, Plan, SETTLED, SLOW, Step, WAITING, anchor, events,
    holders, kernel_name, label, node, origin, point_wait, staging, strict, syncing, tls, verify,
};

/// The conditions of which the agent is the writer.
const OWN: [&str; 5] = [
    condition::CONFIG_WRITTEN,
    condition::UP,
    condition::CONNECTED,
    condition::UP_TO_DATE,
    condition::FRONTEND_READY,
];
/// Those that it writes only while they apply.
const OPTIONAL: [&str; 12] = [
    condition::COMMAND_TIMED_OUT,
    condition::LEGACY_MODULE,
    condition::PREPARED,
    condition::ORIGIN_COPIED,
    condition::STATE_COPIED,
    condition::STRICT_MODE,
    condition::ANCHOR_LOST,
    condition::DISK_HELD,
    condition::POINT_DUE,
    condition::VERIFYING,
    condition::TLS_READY,
    condition::ENCRYPTED,
];
/// Those that hold an [`Interruption`].
const RECORDS: [&str; 2] = [condition::DISKS_ALIGNED, condition::PEER_DISKS_ALIGNED];
/// Reason of condition UpToDate until the first time that it holds.
const NEVER_YET: &str = "AwaitingFirstSync";
/// Numbers of a running sync are written at most this often.
const SYNC_WRITES: Duration = Duration::from_secs(1);
/// The same within one percent, which for a large disk on a shared link lasts longer than any timeout.
pub const SLOW_SYNC_WRITES: Duration = Duration::from_secs(30);

pub(super) fn was_up_to_date(status: Option<&DRBDResourceStatus>) -> bool {
    let conditions = status.map_or(&[][..], |s| &s.conditions);
    conditions::get(conditions, condition::UP_TO_DATE)
        .is_some_and(|c| c.status == "True" || c.reason != NEVER_YET)
}

pub(super) fn conclude(seen: &Observed, mut plan: Plan, now: Timestamp) -> Decision {
    let before = own_part(seen.resource.status.as_ref());
    let mut status = describe(seen, &plan, &before, now);
    status.role_asked_at = plan.asks.then(|| Time(whole_second(seen.found.at)));
    status.backing_disks = backing_disks(seen, &before);
    status.module_version.clone_from(&seen.module_version);
    status.verification = plan
        .verification
        .take()
        .or_else(|| before.verification.clone());
    pace(seen, &before, &mut status, &mut plan, now);
    status.last_change_time = if status_differs(&before, &status) {
        Some(Time(whole_second(now)))
    } else {
        before.last_change_time.clone()
    };
    // The answer to the witness is neither paced nor a change of the replication.
    status.witness.clone_from(&seen.witness);
    let notes = events::notes(seen, &before, &status);
    if seen
        .kernel
        .values()
        .any(|s| s.connection_state != ConnectionState::Connected && s.role == Role::Primary)
    {
        // The kernel does not tell of each block that the peer misses.
        plan.again(SLOW);
    }
    if seen
        .interruption
        .is_some_and(|i| i.disks == Alignment::Disconnecting)
    {
        // Nor does it tell of writes to the disks that are still connected.
        plan.again(WAITING);
    }
    let requeue = match plan.requeue {
        _ if seen.failure.is_some() => WAITING,
        Some(after) => after,
        None => SETTLED,
    };
    Decision {
        steps: plan.steps,
        warning: plan.warning,
        status,
        notes,
        requeue: Some(requeue),
    }
}

/// The storage of each volume, as it was last inspected.
fn backing_disks(seen: &Observed, before: &DRBDResourceStatus) -> Vec<BackingDisk> {
    let of = |volume: &DRBDVolumeSpec| {
        let last = before
            .backing_disks
            .iter()
            .find(|d| d.pvc_name == volume.pvc_name);
        let inspected = known(seen, volume).and_then(|v| v.backing.as_ref());
        let inspected = inspected.or(last).cloned();
        let error = known(seen, volume).and_then(|v| v.error.clone());
        let disk = match seen.staged_disk() == Some(volume) {
            true => staging::added_disk(seen, volume, inspected),
            // No condition covers a disk that joins.
            false if error.is_some() && seen.resource.spec.joining.as_ref() == Some(volume) => {
                BackingDisk {
                    pvc_name: volume.pvc_name.clone(),
                    not_ready: error,
                    ..inspected.unwrap_or_default()
                }
            }
            false => inspected?,
        };
        let held = holders::of(seen, volume).iter().any(|all| !all.is_empty());
        Some(BackingDisk { held, ..disk })
    };
    seen.resource.spec.all_volumes().filter_map(of).collect()
}

/// What the agent wrote about the replication.
fn own_part(status: Option<&DRBDResourceStatus>) -> DRBDResourceStatus {
    let mut own = status.cloned().unwrap_or_default();
    (own.anchor_pod, own.witness) = (None, None);
    own.backing_uids.clear();
    own.conditions.retain(|c| {
        OWN.iter()
            .chain(&OPTIONAL)
            .chain(&RECORDS)
            .any(|t| *t == c.type_)
    });
    own
}

fn describe(
    seen: &Observed,
    plan: &Plan,
    before: &DRBDResourceStatus,
    now: Timestamp,
) -> DRBDResourceStatus {
    let spec = &seen.resource.spec;
    if seen.kernel_error.is_some() {
        // Nothing is known; what was seen last would pass for what is.
        let mut status = DRBDResourceStatus {
            role: Some(Role::Unknown),
            role_epoch: before.role_epoch,
            conditions: before.conditions.clone(),
            ..DRBDResourceStatus::default()
        };
        finish(seen, plan, &mut status, now);
        return status;
    }
    let states: Vec<(i32, &ResourceState)> = spec
        .volumes
        .iter()
        .filter_map(|v| Some((v.index, seen.kernel.get(&kernel_name(&seen.resource, v))?)))
        .collect();
    let staged = seen.options().staged;
    let volumes = match staged && states.is_empty() {
        true => staging::entries(seen),
        false => spec.volumes.iter().filter_map(|v| entry(seen, v)).collect(),
    };
    // Once reported, a volume stays: what is on its metadata device is its own since then.
    let joining = spec.joining.as_ref().and_then(|v| {
        let left = before.joining.clone().filter(|b| b.index == v.index);
        entry(seen, v).or_else(|| left.map(not_up))
    });
    // Nothing takes its place before all of it is gone.
    let left = seen.left.as_ref().and_then(|left| {
        let mut reported = before.volumes.iter().chain(&before.joining);
        reported.find(|v| v.index == left.index).cloned()
    });
    let joining = joining.or_else(|| left.map(not_up));
    let complete = states.len() == spec.volumes.len();
    let role = match states
        .iter()
        .filter(|(_, s)| s.role == Role::Primary)
        .count()
    {
        // What is not up is not Primary either.
        0 => Role::Secondary,
        n if n == states.len() && complete => Role::Primary,
        _ => Role::Unknown,
    };
    let carried_out = role == spec.role && !super::observed::is_stale(seen) && !staged;
    let mut status = DRBDResourceStatus {
        role: Some(role),
        role_epoch: if carried_out {
            Some(spec.role_epoch)
        } else {
            before.role_epoch
        },
        connection_state: states.iter().map(|(_, s)| s.connection_state).min(),
        disk_state: states.iter().map(|(_, s)| s.disk_state).min(),
        out_of_sync_bytes: (!states.is_empty())
            .then(|| states.iter().map(|(_, s)| s.out_of_sync_bytes).sum()),
        split_brain: Some(states.iter().any(|(_, s)| s.split_brain)),
        held_until: plan.held.clone(),
        volumes,
        joining,
        conditions: before.conditions.clone(),
        ..DRBDResourceStatus::default()
    };
    finish(seen, plan, &mut status, now);
    status
}

/// A volume as the kernel shows it, if it is up.
fn entry(seen: &Observed, volume: &DRBDVolumeSpec) -> Option<DRBDVolumeStatusEntry> {
    let state = seen.kernel.get(&kernel_name(&seen.resource, volume))?;
    let frontend = known(seen, volume).is_some_and(|v| v.frontend);
    let name = meta::name(&seen.resource.metadata);
    Some(DRBDVolumeStatusEntry {
        index: volume.index,
        minor: state.minor,
        role: state.role,
        connection_state: state.connection_state,
        disk_state: state.disk_state,
        peer_disk_state: state.peer_disk_state,
        replication_state: state.replication_state,
        out_of_sync_bytes: state.out_of_sync_bytes,
        sync_percent: state.sync_percent,
        size_bytes: Some(state.size_bytes),
        frontend_pvc: frontend.then(|| names::frontend_pvc(&volume.pvc_name)),
        metadata_pvc: Some(names::metadata_pvc(name, volume.index)),
        backing_pvc: Some(volume.pvc_name.clone()),
    })
}

/// What is left of a report when the volume is not up any more.
fn not_up(entry: DRBDVolumeStatusEntry) -> DRBDVolumeStatusEntry {
    DRBDVolumeStatusEntry {
        role: Role::Secondary,
        connection_state: ConnectionState::StandAlone,
        replication_state: ReplicationState::Off,
        peer_disk_state: DiskState::DUnknown,
        ..entry
    }
}

/// Conditions, phase and message.
fn finish(seen: &Observed, plan: &Plan, status: &mut DRBDResourceStatus, now: Timestamp) {
    let spec = &seen.resource.spec;
    status.observed_generation = seen.resource.metadata.generation;
    let total = spec.volumes.len();
    let known = seen.kernel_error.is_none();
    let deleting = seen.resource.metadata.deletion_timestamp.is_some();
    let staged = seen.options().staged && !deleting;
    let up = spec.volumes.iter().filter_map(|v| entry(seen, v)).count();
    let hold = plan.hold.as_ref();
    let reason = match hold {
        _ if staged => condition::STAGED,
        Some(hold) => hold.reason,
        None => "Configuring",
    };
    let message = failure(seen).or_else(|| hold.map(|h| h.message.clone()));
    let told = message.clone().unwrap_or_else(|| {
        let is = if deleting {
            "Taking down"
        } else if staged {
            "Waiting for the VM to stop before bringing up"
        } else {
            "Bringing up"
        };
        format!(
            "{is} the DRBD devices of {} on node {}.",
            label(&seen.resource),
            node(seen)
        )
    });
    let generation = seen.resource.metadata.generation;
    let mut conditions = std::mem::take(&mut status.conditions);
    let mut set = |type_: &str, truth: Truth, reason: &str, message: String| {
        conditions::set(
            &mut conditions,
            type_,
            truth,
            reason,
            message,
            generation,
            now,
        );
    };
    if !known {
        for type_ in OWN
            .iter()
            .filter(|t| **t != condition::FRONTEND_READY && **t != condition::UP_TO_DATE)
        {
            set(
                type_,
                Truth::Unknown,
                condition::KERNEL_UNREADABLE,
                told.clone(),
            );
        }
        let never = !was_up_to_date(seen.resource.status.as_ref());
        set(
            condition::UP_TO_DATE,
            Truth::Unknown,
            if never {
                NEVER_YET
            } else {
                condition::KERNEL_UNREADABLE
            },
            told.clone(),
        );
    } else {
        let unfit = hold.is_some_and(|h| ["DeviceClipped", DISK_DETACHED].contains(&h.reason));
        let all_up = up == total && !unfit;
        let unwritten =
            |c: &ResourceConfig| seen.applied.get(&c.name).is_none_or(|a| a.config != *c);
        let waiting = reason == "ConfigInvalid"
            || plan
                .steps
                .iter()
                .any(|s| matches!(s, Step::Adjust(config) if unwritten(config)));
        set(
            condition::CONFIG_WRITTEN,
            Truth::from(up == total && !waiting),
            if up == total && !waiting {
                "Written"
            } else {
                reason
            },
            if up == total && !waiting {
                format!(
                    "The DRBD configuration on node {} matches the spec.",
                    node(seen)
                )
            } else {
                told.clone()
            },
        );
        // Replication goes on without the image, and is the way out.
        let is_up = all_up && reason != condition::DISK_IMAGE_LOST;
        set(
            condition::UP,
            Truth::from(is_up),
            if is_up { "Up" } else { reason },
            if is_up {
                format!("The DRBD devices are up on node {}.", node(seen))
            } else if let Some(lost) = hold.filter(|h| h.reason == condition::DISK_IMAGE_LOST) {
                // Not the step that has failed: this message is kept while the volumes cannot be seen.
                lost.message.clone()
            } else {
                told.clone()
            },
        );
        let connected = (all_up || reason == DISK_DETACHED && up == total)
            && status.connection_state == Some(ConnectionState::Connected);
        set(
            condition::CONNECTED,
            Truth::from(connected),
            connection_reason(seen, status, connected),
            connection_message(seen, status, connected),
        );
        let current = all_up && status.disk_state == Some(DiskState::UpToDate);
        let never = !current && !was_up_to_date(seen.resource.status.as_ref());
        let disk = status.disk_state.map_or("not attached", DiskState::as_str);
        set(
            condition::UP_TO_DATE,
            Truth::from(current),
            match (current, never) {
                (true, _) => "UpToDate",
                (false, true) => NEVER_YET,
                (false, false) => "NotUpToDate",
            },
            if current {
                format!("The data on node {} is UpToDate.", node(seen))
            } else {
                format!("The data on node {} is {disk}.", node(seen))
            },
        );
    }
    let (truth, reason, said) = frontends(seen, up == total);
    // What is known of the frontends does not depend on the kernel.
    if known || reason == condition::FRONTEND_REPLACED {
        set(condition::FRONTEND_READY, truth, reason, said);
    }
    let timed_out = seen.failure.as_ref().is_some_and(|f| f.timed_out);
    let legacy = (seen.series == Series::V84).then(|| {
        let message = format!(
            "Node {} runs DRBD 8.4. It replicates and fails over, but may report a false split brain after an unplanned failover. DRBD 9 is recommended.",
            node(seen)
        );
        (Truth::True, "DRBD84", message)
    });
    let findings = [
        timed_out.then(|| (Truth::True, "DeadlineExceeded", told.clone())),
        legacy,
        staging::finding(seen, plan, &told),
        origin::read_only_finding(seen),
        origin::state_finding(seen),
        strict::finding(seen),
        anchor::finding(seen),
        holders::finding(seen),
        point_wait::finding(seen, now),
        verify::finding(seen, now),
        tls::readiness(seen),
        tls::encryption(seen),
    ];
    for (type_, finding) in OPTIONAL.into_iter().zip(findings) {
        match finding {
            Some((truth, reason, message)) => conditions::set(
                &mut conditions,
                type_,
                truth,
                reason,
                message,
                generation,
                now,
            ),
            None => conditions::remove(&mut conditions, type_),
        }
    }
    Interruption::store(seen.interruption, &mut conditions, generation);
    status.conditions = conditions;
    status.phase = Some(phase(seen, plan, status, up == total && known));
    status.message = message;
}

/// The condition `FrontendReady`.
fn frontends(seen: &Observed, all_up: bool) -> Finding {
    let (resource, staged) = (&seen.resource, seen.options().staged);
    let not_up = |message: &str| (Truth::False, "DeviceNotUp", message.into());
    if resource.metadata.deletion_timestamp.is_some() {
        return not_up("The VM's PVCs are deleted with the DRBD devices.");
    }
    let volumes = resource.spec.volumes.iter();
    let lacking: Vec<&DRBDVolumeSpec> = volumes
        .filter(|v| !staged || origin::state_claim(seen, v).is_none())
        .filter(|v| !known(seen, v).is_some_and(|v| v.frontend))
        .collect();
    let namespace = meta::namespace(&resource.metadata);
    let problem = |reason, volume: &DRBDVolumeSpec, what: &str| {
        let message = format!(
            "PVC {namespace}/{0} {what}. Run: kubectl --context {1} -n {namespace} describe pvc {0}",
            names::frontend_pvc(&volume.pvc_name),
            resource.spec.cluster
        );
        (Truth::False, reason, message)
    };
    let is_replaced = |v: &&&DRBDVolumeSpec| known(seen, v).is_some_and(|v| v.frontend_replaced);
    // No VM uses a staged frontend, which leads to the old device after a change of its port.
    let replaced = lacking
        .iter()
        .find(is_replaced)
        .filter(|_| !seen.options().staged);
    match (replaced, lacking.first()) {
        (Some(volume), _) => problem(
            condition::FRONTEND_REPLACED,
            volume,
            "does not lead to the DRBD device, so what the VM writes to it is not replicated. It is recreated once you have deleted it",
        ),
        (_, Some(volume)) if all_up && seen.failure.is_some() => problem(
            condition::FRONTEND_MISSING,
            volume,
            "or its PV is missing or being deleted, so the VM cannot start",
        ),
        (_, Some(_)) => not_up("The VM's PVCs are created when the DRBD devices are up."),
        (_, None) => {
            let message = "The VM's PVCs are ready on the DRBD devices.".into();
            (Truth::True, "Provisioned", message)
        }
    }
}

fn phase(
    seen: &Observed,
    plan: &Plan,
    status: &DRBDResourceStatus,
    complete: bool,
) -> DRBDResourcePhase {
    use DRBDResourcePhase as P;
    if seen.resource.metadata.deletion_timestamp.is_some() {
        return P::Deleting;
    }
    let fatal = plan.hold.as_ref().is_some_and(|h| {
        h.fatal && !["StaleRole", "SplitBrain", condition::KERNEL_UNREADABLE].contains(&h.reason)
    });
    if fatal {
        return P::Failed;
    }
    if !complete {
        return match &seen.anchor {
            _ if was_up_to_date(Some(status)) => P::Degraded,
            Some(anchor) if anchor.running => P::Provisioning,
            _ => P::Bound,
        };
    }
    let healthy = |v: &DRBDVolumeStatusEntry| {
        v.replication_state == ReplicationState::Established
            && v.disk_state == DiskState::UpToDate
            && v.peer_disk_state == DiskState::UpToDate
    };
    if status.volumes.iter().all(healthy) {
        P::Ready
    } else if syncing(seen) {
        P::Syncing
    } else if was_up_to_date(Some(status)) {
        P::Degraded
    } else {
        P::Up
    }
}

fn failure(seen: &Observed) -> Option<String> {
    let failure = seen.failure.as_ref()?;
    let spec = &seen.resource.spec;
    let namespace = meta::namespace(&seen.resource.metadata);
    let vm = &spec.vm_ref.name;
    Some(if let Some((_, _, held)) = holders::finding(seen) {
        format!("{held} The last step failed: {}. Retrying.", failure.why)
    } else if failure.held_open {
        format!(
            "Cannot release the DRBD device of VM {namespace}/{vm} on node {}: {}. It is released when the VM stops. Run: kubectl --context {} -n {namespace} get vmi {vm}",
            node(seen),
            failure.why,
            spec.cluster
        )
    } else {
        format!(
            "DRBDResource {} failed a step on node {}: {}. Retrying.",
            label(&seen.resource),
            node(seen),
            failure.why
        )
    })
}

fn connection_reason(
    seen: &Observed,
    status: &DRBDResourceStatus,
    connected: bool,
) -> &'static str {
    match status.connection_state {
        _ if connected => "Connected",
        _ if status.split_brain == Some(true) => "SplitBrain",
        _ if seen.resource.spec.paused => "Paused",
        _ if status.held_until.is_some() => "HeldForSnapshots",
        None => "DeviceNotUp",
        Some(_) => condition::PEER_NOT_CONNECTED,
    }
}

fn connection_message(seen: &Observed, status: &DRBDResourceStatus, connected: bool) -> String {
    let spec = &seen.resource.spec;
    match (&spec.peer, status.connection_state) {
        (Some(peer), _) if connected => format!(
            "Connected to node {} ({}) on {}.",
            peer.node_name, peer.address, spec.peer_cluster
        ),
        _ if spec.paused => "Replication is paused by spec.paused.".into(),
        _ if status.held_until.is_some() => {
            "Replication is held for snapshots until spec.heldUntil at the latest.".into()
        }
        _ if verification::refuses_peer(&seen.resource) => {
            "The disks stay disconnected, because a resync would overwrite blocks that differ. See the condition ReplicasVerified of the ProtectionRequest.".into()
        }
        _ if Due::of(&seen.resource).is_some() => {
            "The disks stay disconnected for a recovery point.".into()
        }
        (Some(peer), Some(ConnectionState::StandAlone))
            if status.split_brain != Some(true) && seen.options().tls =>
        {
            format!(
                "The connection to node {} ({}) on {} is StandAlone. A TLS handshake may have failed: see the condition TLSReady on both sides, and the log of the container tlshd. The node's kernel log has the cause. Retrying.",
                peer.node_name, peer.address, spec.peer_cluster
            )
        }
        (Some(peer), Some(ConnectionState::StandAlone)) if status.split_brain != Some(true) => {
            format!(
                "The connection to node {} ({}) on {} is StandAlone. DRBD refuses a peer with a smaller disk (compare status.volumes[].sizeBytes), another shared secret or unrelated data. The node's kernel log has the cause. Retrying.",
                peer.node_name, peer.address, spec.peer_cluster
            )
        }
        (Some(peer), Some(state)) => format!(
            "The connection to node {} ({}) on {} is {state}.",
            peer.node_name, peer.address, spec.peer_cluster
        ),
        _ => "The DRBD devices are not up yet.".into(),
    }
}

/// Numbers alone are not worth a write each: those of a running sync are written once a second
/// with another percentage and otherwise every 30 s, those of an absent peer every 10 s.
fn pace(
    seen: &Observed,
    before: &DRBDResourceStatus,
    status: &mut DRBDResourceStatus,
    plan: &mut Plan,
    now: Timestamp,
) {
    // Most looks find nothing new, and need not serialize both statuses to know it.
    if *before == *status {
        return;
    }
    let mut as_before = status.clone();
    numbers(before, &mut as_before);
    if status_differs(before, &as_before) || !status_differs(before, status) {
        return;
    }
    let running = syncing(seen);
    let percents = |s: &DRBDResourceStatus| {
        let all = s.volumes.iter().chain(&s.joining);
        all.map(|v| v.sync_percent).collect::<Vec<_>>()
    };
    let pause = if running { SYNC_WRITES } else { SLOW };
    let passed = seen.last_write.map_or(pause, |at| {
        Duration::try_from(now.duration_since(at)).unwrap_or_default()
    });
    let is_recent = seen.last_write.is_some() && passed < SLOW_SYNC_WRITES;
    if running && is_recent && percents(before) == percents(status) {
        *status = as_before;
        plan.again(SLOW_SYNC_WRITES - passed);
    } else if passed < pause {
        *status = as_before;
        plan.again((pause - passed).max(Duration::from_millis(10)));
    }
}

/// Takes the numbers of `from`.
fn numbers(from: &DRBDResourceStatus, to: &mut DRBDResourceStatus) {
    to.out_of_sync_bytes = from.out_of_sync_bytes;
    for volume in to.volumes.iter_mut().chain(&mut to.joining) {
        let mut all = from.volumes.iter().chain(&from.joining);
        if let Some(old) = all.find(|v| v.index == volume.index) {
            volume.out_of_sync_bytes = old.out_of_sync_bytes;
            volume.sync_percent = old.sync_percent;
        }
    }
}
