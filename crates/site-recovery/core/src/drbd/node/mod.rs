//! What the node agent does with one DRBDResource in its node's kernel.
//!
//! The order is fixed: finalizer, metadata, configuration, connection, role, frontend. Data is never
//! put at risk to make progress: fresh metadata is written only where none is, a role of an older
//! epoch is never carried out, and force is used in two cases alone (see [`roles`]).

mod config;
pub mod leftovers;
mod report;
pub mod roles;
mod snapshot_hold;
pub mod stalled;
pub mod taint;
#[cfg(test)]
mod tests;
mod volume;

use std::collections::BTreeMap;
use std::time::Duration;

pub use config::{Claimed, config, problems};
use farshore_common::{Note, meta};
use farshore_site_recovery_api::drbd::ReplicationState;
use farshore_site_recovery_api::drbd_resource::{DRBDResourceStatus, DRBDVolumeSpec};
use farshore_site_recovery_api::meta::finalizers;
use farshore_site_recovery_api::{DRBDResource, names};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::{Deserialize, Serialize};
use snapshot_hold::SnapshotHold;

use super::model::{ResourceConfig, ResourceState, Secret, Series};
use volume::{join, set_up};

/// How long until a wait is looked at again; most changes trigger it before.
const WAITING: Duration = Duration::from_secs(5);
/// How long until a resource that is as wanted is looked at again.
const SETTLED: Duration = Duration::from_secs(300);
/// How often a connection that the kernel has given up is tried again, and how often the bytes out
/// of sync are read while the peer is away.
const SLOW: Duration = Duration::from_secs(10);

/// Reason of a device that is not attached to its disk.
const DISK_DETACHED: &str = "DiskDetached";

/// What the agent looks at.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Observed {
    /// The resource, as it is now.
    pub resource: DRBDResource,
    /// The pod that keeps the volumes attached to this node.
    #[serde(default)]
    pub anchor: Option<Anchor>,
    /// The shared secret of the peers.
    #[serde(default)]
    pub secret: Option<Secret>,
    /// What is known of each volume, in the order of `spec.volumes` and `spec.joining`.
    #[serde(default)]
    pub volumes: Vec<VolumeSeen>,
    /// The kernel's resources of this DRBDResource, by name.
    #[serde(default)]
    pub kernel: BTreeMap<String, ResourceState>,
    /// What is on this node of a disk that has left it.
    #[serde(default)]
    pub left: Option<Left>,
    /// The kernel's resources that are in the way of these and that nobody asks for any more: see [`leftovers`].
    #[serde(default)]
    pub leftovers: Vec<String>,
    /// Which DRBD the node runs.
    #[serde(default)]
    pub series: Series,
    /// Why the kernel's state could not be read.
    #[serde(default)]
    pub kernel_error: Option<String>,
    /// What this process has configured before, by the kernel's name.
    #[serde(default)]
    pub applied: BTreeMap<String, Applied>,
    /// Since when each of the kernel's resources has been [`stalled::is_drained`] at every look.
    #[serde(default)]
    pub drained_since: BTreeMap<String, Timestamp>,
    /// How this process found the resource.
    #[serde(default)]
    pub found: Found,
    /// What the other DRBDResources of this node take.
    #[serde(default)]
    pub others: Vec<Claimed>,
    /// The `spec.heldUntil` for which this process has stopped all volumes at once.
    #[serde(default)]
    pub held: Option<Time>,
    /// The step that failed just now.
    #[serde(default)]
    pub failure: Option<Failure>,
    /// When this process last wrote the status.
    #[serde(default)]
    pub last_write: Option<Timestamp>,
}

/// How a process found a resource when it first saw it. What was asked of the node before may hold no
/// longer; what is asked since is new.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Found {
    /// The role epoch that was asked for then; 0 when none was.
    pub epoch: i64,
    /// When that was.
    pub at: Timestamp,
}

/// What is left of a disk that was taken out, or was left behind by a failover, before it had joined the others.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Left {
    /// Its index.
    pub index: i32,
    /// The kernel's resource, if it is up.
    pub kernel: Option<String>,
    /// Whether a VM has it open.
    pub open: bool,
    /// Whether what the VM used is being deleted, which lasts as long as a pod names it.
    pub going: bool,
}

/// The anchor pod.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Anchor {
    /// Its name.
    pub name: String,
    /// Whether it runs on this node.
    pub running: bool,
}

/// What is known of a volume's devices and of what the VM uses.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct VolumeSeen {
    /// Device of the data on this node.
    pub data: Option<String>,
    /// Device of the metadata on this node.
    pub meta: Option<String>,
    /// Whether the metadata device carries DRBD metadata; `None` while it cannot be read.
    pub has_metadata: Option<bool>,
    /// Why its devices or its metadata could not be read.
    pub error: Option<String>,
    /// Whether the frontend PVC and PV are there and as they shall be.
    pub frontend: bool,
}

/// A configuration that was given to the kernel.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Applied {
    /// The configuration.
    pub config: ResourceConfig,
    /// When it was given last.
    pub at: Timestamp,
}

/// A step that failed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Failure {
    /// Why, as a clause.
    pub why: String,
    /// Whether somebody has the device open.
    #[serde(default)]
    pub held_open: bool,
    /// Whether a command did not end within its deadline.
    #[serde(default)]
    pub timed_out: bool,
}

/// One thing to do. Volumes are named by index.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Step {
    /// Keep the object until the kernel has let go.
    AddFinalizer,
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
    /// Drop the connection.
    Disconnect(String),
    /// Stop replication to all volumes at one moment, or to none.
    StandStill {
        /// The kernel's resources.
        resources: Vec<String>,
        /// The `spec.heldUntil` that asks for it.
        until: Time,
    },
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
    /// Create the PV and PVC that the VM uses.
    EnsureFrontend(i32),
    /// Detach and forget.
    Down(String),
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
    if seen.resource.metadata.deletion_timestamp.is_some() {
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
    requeue: Option<Duration>,
}

struct Hold {
    reason: &'static str,
    message: String,
    /// Whether a person must do something.
    fatal: bool,
}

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

/// Whether nothing of a resource that is being deleted is left on its node. Others may still hold the object.
pub fn is_torn_down(resource: &DRBDResource) -> bool {
    resource.metadata.deletion_timestamp.is_some() && !has_finalizer(resource)
}

fn has_finalizer(resource: &DRBDResource) -> bool {
    crate::has_finalizer(&resource.metadata, finalizers::DRBD_TEARDOWN)
}

/// `namespace/name` for messages.
fn label(resource: &DRBDResource) -> String {
    meta::path(&resource.metadata)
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
    // Giving way never waits for anything else to be right.
    roles::demote(seen, plan);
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
    for volume in &spec.volumes {
        set_up(seen, volume, now, plan);
    }
    if plan.hold.is_none() {
        roles::promote(seen, now, plan);
    }
    for (volume, known) in spec.volumes.iter().zip(&seen.volumes) {
        let up = seen.kernel.contains_key(&kernel_name(resource, volume));
        if up && !known.frontend {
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
        }
        (None, Some(volume)) => join(seen, volume, now, plan),
        (None, None) => {}
    }
}

/// Whether every volume of this side has been UpToDate before: the agent keeps it in the condition.
pub(crate) fn was_up_to_date(resource: &DRBDResource) -> bool {
    report::was_up_to_date(resource.status.as_ref())
}

/// Whether a sync of any volume runs.
fn syncing(seen: &Observed) -> bool {
    use ReplicationState as R;
    let running = |r: R| !matches!(r, R::Off | R::Established | R::VerifyS | R::VerifyT);
    seen.kernel
        .values()
        .any(|state| running(state.replication_state))
}

/// Unprotect: the device goes, the disks stay.
fn tear_down(seen: &Observed, plan: &mut Plan) {
    let resource = &seen.resource;
    if !has_finalizer(resource) {
        return;
    }
    if let Some(error) = &seen.kernel_error {
        return plan.fail(
            "KernelUnreadable",
            format!("Cannot read the DRBD state of this node: {error}. Retrying."),
        );
    }
    let left = seen.left.iter().filter_map(|l| l.kernel.as_ref());
    for name in seen.kernel.keys().chain(left) {
        plan.steps.push(Step::Secondary(name.clone()));
        plan.steps.push(Step::Down(name.clone()));
    }
    let indices = resource.spec.all_volumes().map(|v| v.index);
    let left = seen.left.iter().map(|l| l.index);
    plan.steps
        .extend(indices.chain(left).map(Step::DeleteFrontend));
    plan.steps.push(Step::RemoveFinalizer);
}
