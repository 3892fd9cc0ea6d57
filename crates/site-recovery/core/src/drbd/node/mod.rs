//! One DRBDResource on its node: what the node agent does with the kernel there (S1).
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

use std::collections::BTreeMap;
use std::time::Duration;

pub use config::{Claimed, config, problems};
use farshore_common::Note;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, ReplicationState, Role};
use farshore_site_recovery_api::drbd_resource::{DRBDResourceStatus, DRBDVolumeSpec};
use farshore_site_recovery_api::meta::{annotations, finalizers, labels};
use farshore_site_recovery_api::{DRBDResource, names};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::{Deserialize, Serialize};
use snapshot_hold::SnapshotHold;

use super::model::{ResourceConfig, ResourceState, Secret, Series};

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
    names::kernel_resource(
        resource.metadata.name.as_deref().unwrap_or_default(),
        volume.index,
    )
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
    let all = resource.metadata.finalizers.iter().flatten();
    all.into_iter().any(|f| f == finalizers::DRBD_TEARDOWN)
}

/// `namespace/name` for messages.
fn label(resource: &DRBDResource) -> String {
    let meta = &resource.metadata;
    format!(
        "{}/{}",
        meta.namespace.as_deref().unwrap_or_default(),
        meta.name.as_deref().unwrap_or_default()
    )
}

fn bring_up(seen: &Observed, now: Timestamp, plan: &mut Plan) {
    let resource = &seen.resource;
    let spec = &resource.spec;
    if let Some(error) = &seen.kernel_error {
        return plan.fail(
            "KernelUnreadable",
            format!(
                "The DRBD state of this node cannot be read: {error}. It is tried again every 10 s"
            ),
        );
    }
    // Giving way never waits for anything else to be right.
    roles::demote(seen, plan);
    let found = problems(resource, seen.secret.as_ref(), &seen.others);
    if !found.is_empty() {
        return plan.fail(
            "ConfigInvalid",
            format!("DRBD is not configured for DRBDResource {}: {}. It goes on as soon as the spec is right", label(resource), found.join("; ")),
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

/// A disk that was added to a VM whose others replicate already. What it waits for holds up none of them.
///
/// The side that runs the VM is the source of its first copy, and says so before it meets the other. Metadata of which
/// nothing was reported yet is of another disk that had the place before, and would pass its blocks off as copied.
fn join(seen: &Observed, volume: &DRBDVolumeSpec, now: Timestamp, plan: &mut Plan) {
    let resource = &seen.resource;
    let name = kernel_name(resource, volume);
    let mut told = resource.status.iter().flat_map(|s| &s.joining);
    let is_told = told.any(|v| v.index == volume.index);
    let Some(state) = seen.kernel.get(&name) else {
        plan.again(WAITING);
        let Some(wanted) = config(seen, volume) else {
            return;
        };
        if is_told {
            let mut own = Plan::default();
            attach(seen, volume, &mut own);
            return plan.steps.extend(own.steps);
        }
        plan.steps.push(Step::RenewMetadata {
            config: wanted.clone(),
            first: spec_is_primary(resource),
        });
        return plan.steps.push(Step::Adjust(wanted));
    };
    let mut own = Plan::default();
    set_up(seen, volume, now, &mut own);
    plan.steps.extend(own.steps);
    plan.requeue = plan.requeue.into_iter().chain(own.requeue).min();
    let is_primary = |v: &DRBDVolumeSpec| {
        let state = seen.kernel.get(&kernel_name(resource, v));
        state.is_some_and(|s| s.role == Role::Primary)
    };
    let takes_over = spec_is_primary(resource) && resource.spec.volumes.iter().all(is_primary);
    let is_whole = [state.disk_state, state.peer_disk_state].contains(&DiskState::UpToDate);
    if takes_over && is_whole && state.role != Role::Primary {
        return plan.steps.push(Step::Primary {
            resource: name,
            force: false,
        });
    }
    // A VM that opened it earlier would be refused; and what a VM writes is on a volume that was reported.
    let is_ready = !spec_is_primary(resource) || state.role == Role::Primary;
    if is_ready && is_told && config::known(seen, volume).is_some_and(|v| !v.frontend) {
        plan.steps.push(Step::EnsureFrontend(volume.index));
    }
}

/// Metadata, configuration and connection of one volume.
fn set_up(seen: &Observed, volume: &DRBDVolumeSpec, now: Timestamp, plan: &mut Plan) {
    let resource = &seen.resource;
    let name = kernel_name(resource, volume);
    let state = seen.kernel.get(&name);
    let wanted = config(seen, volume);
    let Some(state) = state else {
        return attach(seen, volume, plan);
    };
    let is_detached = state.disk_state == DiskState::Diskless;
    if is_detached {
        plan.hold(DISK_DETACHED, detached(resource, volume, state));
    }
    let is_below = |bytes| !is_detached && (1..bytes).contains(&state.size_bytes);
    // A disk that was grown keeps its old size until both sides have room for the new one.
    let is_short = is_below(volume.size_bytes);
    let needed = needed_bytes(resource, volume, state);
    if is_below(needed) && !was_up_to_date(resource) {
        return plan.fail(
            "DeviceClipped",
            format!(
                "Device /dev/drbd{} of volume {} has {} bytes, the VM's disk needs {needed}: the metadata PVC or a data PVC of either side is too small. Let PVC {} ask for that much, and protect the VM anew",
                state.minor, volume.index, state.size_bytes, volume.pvc_name
            ),
        );
    }
    if resource.spec.paused {
        if state.connection_state != ConnectionState::StandAlone {
            plan.steps.push(Step::Disconnect(name));
        }
        return;
    }
    if state.split_brain {
        return split_brain(seen, volume, state, plan);
    }
    // What is up goes on as it was configured while its devices cannot be seen, for instance when
    // the anchor pod is made again.
    let Some(wanted) = wanted else { return };
    let applied = seen.applied.get(&name);
    let changed = applied.is_none_or(|a| a.config != wanted);
    let given_up = state.connection_state == ConnectionState::StandAlone;
    let wait = SLOW.as_secs() as i64 - applied.map_or(0, |a| now.as_second() - a.at.as_second());
    if is_detached {
        if applied.is_none() || wait <= 0 && state.role != Role::Primary {
            attach(seen, volume, plan);
        }
    } else if changed || given_up && seen.held.is_some() {
        // After a hold, the connection was not given up but taken back.
        plan.steps.push(Step::Adjust(wanted));
    } else if given_up || is_short {
        // A wrong secret or unrelated data ends here too: trying at once again would never rest.
        if wait <= 0 {
            plan.steps.push(Step::Adjust(wanted));
        }
        plan.again(Duration::from_secs(
            u64::try_from(wait).unwrap_or(0).clamp(1, SLOW.as_secs()),
        ));
    } else {
        stalled::reconnect(seen, wanted, now, plan);
    }
}

/// Attaches a volume to its disk, when its metadata is known to be its own.
fn attach(seen: &Observed, volume: &DRBDVolumeSpec, plan: &mut Plan) {
    let resource = &seen.resource;
    if let Some(error) = config::known(seen, volume).and_then(|v| v.error.as_ref()) {
        return plan.hold(
                "DeviceUnreadable",
                format!("DRBD volume {} of DRBDResource {} is not configured: {error}. It is tried again every 5 s", volume.index, label(resource)),
            );
    }
    let Some(wanted) = config(seen, volume) else {
        let waits = waits_for(seen, volume);
        return plan.hold(
            "Waiting",
            format!(
                "DRBD volume {} of DRBDResource {} is not configured: {waits}",
                volume.index,
                label(resource)
            ),
        );
    };
    match has_metadata(seen, volume) {
            None => return plan.hold("Waiting", format!("The metadata device {} of volume {} cannot be read yet. It is tried again every 5 s", wanted.meta_disk, volume.index)),
            Some(false) if was_up_to_date(resource) && spec_is_primary(resource) => {
                return plan.fail(
                    "MetadataLost",
                    format!(
                        "Volume {} of DRBDResource {} has lost its DRBD metadata (PVC {}), so this side can no longer prove that it holds the newest data. Fail the group over to cluster {}, or restore the PVC",
                        volume.index, label(resource), names::metadata_pvc(resource.metadata.name.as_deref().unwrap_or_default(), volume.index), resource.spec.peer_cluster
                    ),
                );
            }
            Some(false) => plan.steps.push(Step::CreateMetadata(wanted.clone())),
            Some(true) => {}
        }
    plan.steps.push(Step::Adjust(wanted));
}

/// The size that a device must have before its first copy. A disk may be larger than its PVC says, and the VM has had all
/// of it, while DRBD silently takes what the smaller side and the metadata have room for.
fn needed_bytes(resource: &DRBDResource, volume: &DRBDVolumeSpec, state: &ResourceState) -> i64 {
    let own = state.backing_bytes.filter(|_| resource.spec.initial_source);
    // DRBD counts in blocks of 4 KiB.
    volume.size_bytes.max(own.unwrap_or(0) / 4096 * 4096)
}

/// A device without its disk: attaching it failed, or DRBD gave it up after an I/O error. Attaching to a Primary can
/// hang, and the VM with it, so that is left to a person.
fn detached(resource: &DRBDResource, volume: &DRBDVolumeSpec, state: &ResourceState) -> String {
    let next = match state.role {
        Role::Primary => {
            "The VM has the other side's copy alone, and stands still without it. Mend the storage, then delete the agent's pod on this node: the next one attaches the disk"
        }
        _ => "It is attached again every 10 s; the node's kernel log says why it was given up",
    };
    format!(
        "Volume {} of DRBDResource {} is not attached to its disk (PVC {}). {next}",
        volume.index,
        label(resource),
        volume.pvc_name
    )
}

/// Name of the request that the resource was made for.
fn protection_request(resource: &DRBDResource) -> &str {
    let labels = resource.metadata.labels.as_ref();
    let name = labels.and_then(|l| l.get(labels::PROTECTION_REQUEST));
    name.map_or("<protectionrequest>", String::as_str)
}

fn split_brain(seen: &Observed, volume: &DRBDVolumeSpec, state: &ResourceState, plan: &mut Plan) {
    let resource = &seen.resource;
    let spec = &resource.spec;
    let all = resource.metadata.annotations.as_ref();
    match all.and_then(|a| a.get(annotations::RESOLVE_SPLIT_BRAIN)).map(String::as_str) {
        Some(keep) if keep == spec.cluster => plan.steps.push(Step::Connect {
            resource: state.name.clone(),
            discard_my_data: false,
        }),
        Some(keep) if keep == spec.peer_cluster => {
            plan.steps.push(Step::Secondary(state.name.clone()));
            plan.steps.push(Step::Connect {
                resource: state.name.clone(),
                discard_my_data: true,
            });
        }
        _ => plan.fail(
            "SplitBrain",
            format!(
                "Volume {} of DRBDResource {} is in split brain: both clusters wrote while apart, so replication stays off. Choose whose data is kept, {} or {}; what the other side wrote since is given up. On the hub: kubectl annotate --overwrite protectionrequest -n {} {} {}=<cluster>",
                volume.index, label(resource), spec.cluster, spec.peer_cluster,
                names::zone_namespace(&spec.zone),
                protection_request(resource),
                annotations::RESOLVE_SPLIT_BRAIN
            ),
        ),
    }
}

/// What a volume's configuration waits for.
fn waits_for(seen: &Observed, volume: &DRBDVolumeSpec) -> String {
    let resource = &seen.resource;
    let namespace = resource.metadata.namespace.as_deref().unwrap_or_default();
    let name = resource.metadata.name.as_deref().unwrap_or_default();
    let spec = &resource.spec;
    match &seen.anchor {
        _ if spec.local.is_none() => "this node's replication address is not known yet. Placement fills spec.local; look at condition NodeBound".into(),
        _ if spec.peer.is_none() => format!("the node in cluster {} is not known yet. It goes on when that side is bound; look at DRBDResource {namespace}/{name} there", spec.peer_cluster),
        None => format!("pod {namespace}/{} does not exist yet. Placement creates it; look at condition BackingReady", names::anchor_pod(name)),
        Some(anchor) if !anchor.running => format!("pod {namespace}/{} does not run on this node yet. Look with: kubectl describe pod -n {namespace} {}", anchor.name, anchor.name),
        _ if seen.secret.is_none() => format!("Secret {namespace}/{} with key secret does not exist. The manager creates it on both clusters", names::shared_secret(name)),
        _ => format!("the devices of PVC {namespace}/{} and {namespace}/{} are not attached to this node yet", volume.pvc_name, names::metadata_pvc(name, volume.index)),
    }
}

fn has_metadata(seen: &Observed, volume: &DRBDVolumeSpec) -> Option<bool> {
    config::known(seen, volume)?.has_metadata
}

fn spec_is_primary(resource: &DRBDResource) -> bool {
    resource.spec.role == Role::Primary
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
            format!(
                "The DRBD state of this node cannot be read: {error}. It is tried again every 10 s"
            ),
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
