//! What the node agent does with one DRBDResource in its node's kernel.
//!
//! The order is fixed: finalizer, metadata, configuration, connection, role, frontend. Data is never
//! put at risk to make progress: fresh metadata is written only where none is, a role of an older
//! epoch is never carried out, and force is used in two cases alone (see [`roles`]).
//!
//! A staged resource stops before the metadata: it is checked and built, and DRBD attaches nothing.

mod anchor;
mod config;
mod events;
mod holders;
mod images;
pub mod leftovers;
mod observed;
mod origin;
mod point_wait;
mod report;
pub mod restore;
pub mod roles;
mod snapshot_hold;
mod staging;
pub mod stalled;
mod strict;
pub mod taint;
#[cfg(test)]
mod tests;
mod tls;
mod together;
mod verify;
mod volume;
mod watch;
pub mod witness;

use std::time::Duration;

pub use config::{config, problems};
use farshore_common::conditions::Truth;
use farshore_common::{Note, meta};
use farshore_site_recovery_api::drbd::{ReplicationState, Role};
use farshore_site_recovery_api::drbd_resource::{DRBDResourceStatus, DRBDVolumeSpec, Verification};
use farshore_site_recovery_api::meta::{finalizers, labels};
use farshore_site_recovery_api::{DRBDResource, names};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
pub use observed::{
    Anchor, Applied, Claimed, Failure, Found, Left, Observed, StateCopy, VolumeSeen,
};
use serde::Serialize;
use snapshot_hold::SnapshotHold;

use super::model::{Disk, ResourceConfig, VerifyStep};
use super::node_move;
use crate::migrate::resource::Record;
pub use report::SLOW_SYNC_WRITES;
use volume::{join, set_up};
pub use watch::Watch;

/// How long until a wait is looked at again; most changes trigger it before.
const WAITING: Duration = Duration::from_secs(5);
/// How long until a resource that is as wanted is looked at again.
const SETTLED: Duration = Duration::from_secs(300);
/// How often a connection that the kernel has given up is tried again, and how often the bytes out
/// of sync are read while the peer is away.
const SLOW: Duration = Duration::from_secs(10);

/// How often storage that does not answer is tried again below a device that is up. Each try occupies a worker.
const UNREADABLE: Duration = Duration::from_secs(30);

/// Reason of a device that is not attached to its disk.
const DISK_DETACHED: &str = "DiskDetached";

/// One thing to do. Volumes are named by index.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Step {
    /// Keep the object until the kernel has let go.
    AddFinalizer,
    /// Create or grow the image in a Filesystem volume, and the loop device over it.
    EnsureImage {
        /// Where the volume is mounted.
        folder: String,
        /// The least size of the image.
        bytes: i64,
    },
    /// Put a loop device over the image in a Filesystem volume.
    AttachImage {
        /// The kernel's resource that will use it.
        resource: String,
        /// Where the volume is mounted.
        folder: String,
    },
    /// Copy the next part of a read-only origin.
    Copy {
        /// The volume.
        index: i32,
        /// The origin.
        from: Disk,
        /// The volume's data.
        to: Disk,
        /// Where the part begins.
        offset: i64,
        /// Its length.
        bytes: i64,
    },
    /// Make a file system on a DRBD device, with the files of a folder in it.
    ImportState {
        /// Where the plain claim is mounted.
        folder: String,
        /// The device.
        minor: i32,
        /// Size of the file system.
        bytes: i64,
    },
    /// Replace the files of a folder with those on a DRBD device that is not mounted.
    ExportState {
        /// Where the plain claim is mounted.
        folder: String,
        /// The device.
        minor: i32,
    },
    /// Write fresh metadata, if there is none.
    CreateMetadata(ResourceConfig),
    /// Write fresh metadata, whatever is there.
    RenewMetadata {
        /// The configuration.
        config: ResourceConfig,
        /// Whether the data on this side is the first generation: no peer can put its own over it.
        first: bool,
    },
    /// Write the configuration, attach, connect.
    Adjust(ResourceConfig),
    /// Take over this configuration and connect, but attach no disk.
    AdjustNetwork(ResourceConfig),
    /// Drop the connection.
    Disconnect(String),
    /// Drop these connections together, without outdating a disk.
    DropConnections(Vec<String>),
    /// Stop looking for the peer, without outdating the disk.
    StandAlone(String),
    /// Stop replication to all volumes at one moment, or to none.
    StandStill {
        /// The kernel's resources.
        resources: Vec<String>,
        /// The `spec.heldUntil` that asks for it.
        until: Time,
    },
    /// The same before these resources are disconnected or taken down. If it fails, the next steps still follow.
    StopTogether(Vec<String>),
    /// Connect again after a split brain.
    Connect {
        /// The kernel's resource.
        resource: String,
        /// Give up this side's changes.
        discard_my_data: bool,
    },
    /// Become Primary.
    Primary {
        /// The kernel's resource.
        resource: String,
        /// Also without knowing that the data is UpToDate.
        force: bool,
    },
    /// Become Secondary.
    Secondary(String),
    /// Kill the processes that have one of these devices open for writing, by minor number.
    KillWriters(Vec<i32>),
    /// Become Secondary although the device is open, and stop looking for a peer that is away.
    ForceSecondary(String),
    /// Disconnect these resources without the consent of their peer.
    ForceDisconnect(Vec<String>),
    /// Turn quorum off until the next `Adjust`. Suspended I/O goes on.
    LiftQuorum(String),
    /// Let no new I/O begin.
    SuspendIo(String),
    /// End that, and have DRBD judge its quorum again by the present configuration.
    ResumeIo(String),
    /// Begin a new data generation, so that the next connection begins with a resync.
    NewGeneration(String),
    /// Detach the disk at once, until the next `Adjust`.
    Detach(String),
    /// Mark the disk as Outdated.
    Outdate(String),
    /// Delete the connection until the next `Adjust`. The peer then treats this side as one that has restarted.
    DeleteConnection(String),
    /// Begin a step of online verification.
    Verify(String, VerifyStep),
    /// Create the PV and PVC that the VM uses.
    EnsureFrontend(i32),
    /// Sets or clears `spec.nodeMove.upToDateAt`.
    RecordMove(Option<i64>),
    /// Detach and forget.
    Down(String),
    /// Let go of what a resource that is not up has on the node: loop devices and files.
    Release(String),
    /// Delete the PVC and PV that the VM used.
    DeleteFrontend(i32),
    /// Let the object go.
    RemoveFinalizer,
}

/// What to do and what to say.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Decision {
    /// What to do, in order.
    pub steps: Vec<Step>,
    /// The agent's part of the status: its own fields and its own conditions.
    pub status: DRBDResourceStatus,
    /// What a person should hear.
    pub notes: Vec<Note>,
    /// Why the steps disturb replication, if they do so unasked. It is told before them: status follows only after.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<Note>,
    /// When to look again.
    pub requeue: Option<Duration>,
}

/// The kernel's name of a volume's resource.
pub fn kernel_name(resource: &DRBDResource, volume: &DRBDVolumeSpec) -> String {
    names::kernel_resource(meta::name(&resource.metadata), volume.index)
}

/// Decides what the agent does with one resource that is bound to its node.
pub fn decide(seen: &Observed, now: Timestamp) -> Decision {
    let mut plan = Plan::default();
    if stalled::abort_attach(seen, now, &mut plan) {
        // Every other command would wait behind the attach.
    } else if leaves_node(&seen.resource) {
        tear_down(seen, &mut plan);
    } else if !has_finalizer(&seen.resource) {
        plan.steps.push(Step::AddFinalizer);
    } else {
        bring_up(seen, now, &mut plan);
    }
    report::conclude(seen, plan, now)
}

/// What is found out on the way.
#[derive(Default)]
struct Plan {
    steps: Vec<Step>,
    warning: Option<Note>,
    /// What it waits for or what is wrong: reason and sentence.
    hold: Option<Hold>,
    /// Whether the manager is asked if the role still holds.
    asks: bool,
    /// The hold that is in force.
    held: Option<Time>,
    /// A new result of online verification.
    verification: Option<Verification>,
    requeue: Option<Duration>,
}

struct Hold {
    reason: &'static str,
    message: String,
    /// Whether a person must do something.
    fatal: bool,
}

/// A condition without its type: whether it holds, the reason, the message.
type Finding = (Truth, &'static str, String);

impl Plan {
    fn hold(&mut self, reason: &'static str, message: String) {
        self.hold.get_or_insert(Hold {
            reason,
            message,
            fatal: false,
        });
        self.again(WAITING);
    }

    fn fail(&mut self, reason: &'static str, message: String) {
        self.hold.get_or_insert(Hold {
            reason,
            message,
            fatal: true,
        });
        self.again(SLOW);
    }

    fn again(&mut self, after: Duration) {
        self.requeue = Some(self.requeue.map_or(after, |r| r.min(after)));
    }
}

/// Whether nothing of a resource that is being deleted or moved is left on its node. Others may still hold the object.
pub fn is_torn_down(resource: &DRBDResource) -> bool {
    leaves_node(resource) && !has_finalizer(resource)
}

fn leaves_node(resource: &DRBDResource) -> bool {
    resource.metadata.deletion_timestamp.is_some() || node_move::destination(resource).is_some()
}

fn has_finalizer(resource: &DRBDResource) -> bool {
    crate::has_finalizer(&resource.metadata, finalizers::DRBD_TEARDOWN)
}

/// `namespace/name` for messages.
fn label(resource: &DRBDResource) -> String {
    meta::path(&resource.metadata)
}

/// Name of the request that the resource was made for.
fn protection_request(resource: &DRBDResource) -> &str {
    let labels = resource.metadata.labels.as_ref();
    let name = labels.and_then(|l| l.get(labels::PROTECTION_REQUEST));
    name.map_or("<protectionrequest>", String::as_str)
}

fn node(seen: &Observed) -> &str {
    seen.resource.spec.node_name.as_deref().unwrap_or("?")
}

fn bring_up(seen: &Observed, now: Timestamp, plan: &mut Plan) {
    let resource = &seen.resource;
    let spec = &resource.spec;
    if let Some(error) = &seen.kernel_error {
        return plan.fail(
            "KernelUnreadable",
            format!("Cannot read the DRBD state of this node: {error}. Retrying."),
        );
    }
    images::report_lost(seen, plan);
    // Giving way never waits for anything else to be right, and neither does a frozen guest.
    let power_off = strict::power_off(seen);
    if !power_off.is_empty() {
        // How to reconnect depends on what the demotion leaves in the bitmap.
        return plan.steps.extend(power_off);
    }
    roles::demote(seen, plan);
    // A guess could attach a disk that the VM still uses or that is being replaced, or end strict mode.
    let of_restore = Record::Restore.damage(resource);
    let is_mixed = super::restore::is_half_restored(resource);
    if let Some(damage) = Record::Options
        .damage(resource)
        .or(is_mixed.then_some(of_restore).flatten())
    {
        let message = format!(
            "DRBDResource {} is not changed, because its {damage}. Correct that annotation.",
            label(resource)
        );
        return plan.fail("ConfigInvalid", message);
    }
    strict::suspend_or_resume(seen, plan);
    tls::check_again(seen, plan);
    let found = problems(resource, seen.secret.as_ref(), &seen.others);
    if !found.is_empty() {
        return plan.fail(
            "ConfigInvalid",
            format!(
                "The spec of DRBDResource {} is invalid: {}.",
                label(resource),
                found.join("; ")
            ),
        );
    }
    if !seen.leftovers.is_empty() {
        return plan
            .steps
            .extend(seen.leftovers.iter().cloned().map(Step::Down));
    }
    if seen.options().staged {
        return staging::prepare(seen, plan);
    }
    if restore::keep_down(seen, now, plan)
        || anchor::take_down_standby(seen, plan)
        || anchor::release_primary(seen, plan)
    {
        return;
    }
    match snapshot_hold::of(seen, now) {
        SnapshotHold::None => {}
        SnapshotHold::Begin(until) => {
            let resources = spec
                .volumes
                .iter()
                .map(|v| kernel_name(resource, v))
                .collect();
            return plan.steps.push(Step::StandStill { resources, until });
        }
        SnapshotHold::Standing(until) => {
            let left = until.0.duration_since(now).unsigned_abs();
            plan.again(left.max(Duration::from_millis(10)));
            plan.held = Some(until);
            return;
        }
        // A status is written only by a look that finds nothing to do.
        SnapshotHold::End => return plan.again(Duration::from_millis(1)),
    }
    if point_wait::waits(seen, now, plan) {
        return;
    }
    if spec.paused {
        plan.steps.extend(together::stop(seen));
    }
    for volume in &spec.volumes {
        set_up(seen, volume, now, plan);
    }
    point_wait::attach_disconnected(seen, now, plan);
    if plan.hold.is_none() {
        roles::promote(seen, now, plan);
    }
    origin::copy_state(seen, plan);
    for (volume, known) in spec.volumes.iter().zip(&seen.volumes) {
        let up = seen.kernel.contains_key(&kernel_name(resource, volume));
        if up
            && (!known.frontend || known.frontend_unlabelled)
            && origin::may_be_mounted(seen, volume)
        {
            plan.steps.push(Step::EnsureFrontend(volume.index));
        }
    }
    match (&seen.left, &spec.joining) {
        // It goes when the VM is started the next time. There is nothing to do until then but to report.
        (Some(left), _) if left.open || left.going => plan.again(WAITING),
        (Some(left), _) => {
            // DRBD refuses this for an open device, also where its status does not tell that it is.
            plan.steps.extend(left.kernel.clone().map(Step::Secondary));
            plan.steps.push(Step::DeleteFrontend(left.index));
            plan.steps.extend(left.kernel.clone().map(Step::Down));
            plan.steps.extend(left.kernel.clone().map(Step::Release));
        }
        (None, Some(volume))
            if seen.staged_disk().is_some()
                && !seen.kernel.contains_key(&kernel_name(resource, volume)) =>
        {
            let own = staging::prepare_added(seen, volume);
            plan.again(own.requeue.unwrap_or(WAITING).min(WAITING));
            plan.steps.extend(own.steps);
        }
        (None, Some(volume)) => join(seen, volume, now, plan),
        (None, None) => {}
    }
    verify::advance(seen, now, plan);
}

/// Whether every volume of this side has been UpToDate before: the agent keeps it in the condition.
pub(crate) fn was_up_to_date(resource: &DRBDResource) -> bool {
    report::was_up_to_date(resource.status.as_ref())
}

/// Whether a sync of any volume runs.
fn syncing(seen: &Observed) -> bool {
    use ReplicationState as R;
    let running = |r: R| !matches!(r, R::Off | R::Established);
    seen.kernel
        .values()
        .any(|state| running(state.replication_state))
}

/// The device goes, the disks stay.
fn tear_down(seen: &Observed, plan: &mut Plan) {
    let resource = &seen.resource;
    if !has_finalizer(resource) {
        return;
    }
    // Only the status tells the next node of a standby that its disks are from one moment.
    if resource.metadata.deletion_timestamp.is_none() {
        if let Some(step) = together::stop(seen) {
            plan.steps.push(step);
            return plan
                .steps
                .extend(seen.kernel.keys().cloned().map(Step::Down));
        }
        if together::is_unreported(seen) {
            return plan.again(Duration::from_millis(1));
        }
    }
    plan.steps.extend(roles::hand_over(seen));
    // A guest that is frozen would never let go of the device.
    if resource.spec.role == Role::Primary {
        if seen.term().is_some() && seen.kernel.values().any(|s| s.is_frozen()) {
            let message =
                "The disks stay suspended until the witness has decided which site continues.";
            return plan.hold("NoQuorum", message.into());
        }
        let frozen = seen.kernel.values().filter(|s| s.is_frozen());
        plan.steps.extend(frozen.flat_map(strict::thaw));
    } else {
        plan.steps.extend(strict::kill_and_demote(seen));
    }
    let left = seen.left.iter().filter_map(|l| l.kernel.as_ref());
    for name in seen.kernel.keys().chain(left) {
        plan.steps.push(Step::Secondary(name.clone()));
        plan.steps.push(Step::Down(name.clone()));
    }
    // Also where the kernel cannot be read: the step fails only if something of this resource may be up.
    let volumes = resource.spec.all_volumes();
    plan.steps
        .extend(volumes.map(|v| Step::Release(kernel_name(resource, v))));
    let indices = resource.spec.all_volumes().map(|v| v.index);
    let left = seen.left.iter().map(|l| l.index);
    plan.steps
        .extend(indices.chain(left).map(Step::DeleteFrontend));
    plan.steps.push(Step::RemoveFinalizer);
}
