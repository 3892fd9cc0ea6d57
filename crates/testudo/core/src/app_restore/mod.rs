//! AppRestore: a Velero Restore whose result is verified.
//!
//! The [`Plan`] says what the stored backup holds. `prepare` waits until Velero on the target knows all of it and nothing
//! there is in the way; `binder` and `binding` prove each volume before it is written; `verify` compares each volume with the plan; `finish` stops Velero and removes the trafficless
//! pods before the outcome becomes the phase.

mod batch;
pub mod binder;
pub mod binding;
mod by_hand;
mod certificates;
mod claim_labels;
pub mod clones;
pub mod controllers;
mod differences;
mod drill_copy;
pub mod endpoints;
mod finish;
mod hand_starts;
mod held;
pub mod import;
mod in_use;
pub(crate) mod left_out;
mod monitor;
pub mod namespaces;
mod other_engines;
pub mod placement;
mod plan;
mod prepare;
mod proof;
pub mod prune;
pub mod queue;
pub mod recreate;
mod redirect;
mod refusal;
mod remapped;
mod route_hosts;
pub(crate) mod scan;
pub mod skeleton;
#[cfg(test)]
mod tests;
mod verify;
pub mod vm_routes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use farshore_common::progress::Timeout;
use farshore_common::projection::{Claim, Node, Pod};
use farshore_common::storage::Volume;
use farshore_common::{meta, words};
use farshore_velero::errors;

pub(crate) use batch::is_earlier;
pub use differences::is_restored_by;
use farshore_common::{Cause, Note, Problem, Seen, object};
use farshore_testudo_api::app_restore::{AppRestore, AppRestoreStatus, Part, RestorePhase, reason};
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::{names, velero};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
pub(crate) use plan::takes_kind;
pub use plan::{Contents, DATA, Plan, ROUTES, digest, takes, takes_namespace, takes_resource};
pub(crate) use plan::{fits, only_for, spare_from_hooks};
pub use proof::Record;
use serde_json::Value;

use super::copies::Backlog;
use super::kinds::Kind;
use super::readiness::{Fault, unavailable};
use super::settings::Settings;
use crate::application::{FurtherKinds, TrafficlessPod};
use crate::claim_marks::ClaimPatch;
use crate::served::{Served, Table};

/// The shortest and the longest time between looks while pods are waited for, which wake nobody.
const SOON: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(2));
/// Time between other looks at a restore that has not ended.
const LATER: Duration = Duration::from_secs(15);

/// What the decision needs.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The AppRestore.
    pub restore: AppRestore,
    /// The operator's limits.
    pub settings: Settings,
    /// Read only before the Velero Restore exists, and None until the target knows of the backup.
    pub plan: Result<Option<Plan>, Fault>,
    /// The target, or why it could not be read.
    pub target: Result<Target, Cause>,
    /// Velero's namespace there.
    pub velero_namespace: String,
    /// What its DataSync has recorded, if it has one. Read with the plan.
    pub record: Option<Record>,
}

/// The cluster that is restored on. Read in the order of the fields, so that what an ended Restore made is seen.
#[derive(Clone, Debug, Default)]
pub struct Target {
    /// The Velero Restore of this name.
    pub restore: Option<Value>,
    /// The Velero Restore that binds its new PVCs. Read before the other exists, and in the clean-up.
    pub binder: Option<Value>,
    /// Its PodVolumeRestores.
    pub volume_restores: Vec<Value>,
    /// Its DataDownloads, if the backup is from Velero's data mover.
    pub downloads: Vec<Value>,
    /// The Velero Backup.
    pub backup: Option<Value>,
    /// The backup in the object store. Read only before the Velero Restore exists.
    pub stored: Option<import::Import>,
    /// The PodVolumeBackups that Velero here knows of the backup.
    pub volume_backups: Vec<Value>,
    /// Those of the namespaces that are restored into that exist.
    pub namespaces: Vec<Value>,
    /// All namespaces. Read only if [`namespaces::needs_all`].
    pub all_namespaces: Vec<Value>,
    /// Whether the cluster is OpenShift. Read only if the backup has serving certificates.
    pub is_openshift: bool,
    /// Pods in the namespaces that are restored into.
    pub pods: Vec<Pod>,
    /// PVCs there.
    pub claims: Vec<Claim>,
    /// Workloads there.
    pub workloads: Vec<(Kind, Value)>,
    /// The kinds among them beyond the basic ones. Read for a standby.
    pub further_kinds: FurtherKinds,
    /// The table of kinds.
    pub table: Table,
    /// Read only if [`controllers::needs_kinds`]. None if that failed.
    pub served: Option<Arc<Served>>,
    /// The metadata of the objects of [`controllers::owners_to_read`], by resource.
    pub owners: BTreeMap<String, Vec<Value>>,
    /// The VMs there. Read with [`Self::served`].
    pub vms: Vec<Value>,
    /// The objects of [`vm_routes::to_read`], by resource.
    pub vm_routes: BTreeMap<String, Vec<Value>>,
    /// The resources among those that the credential may not list.
    pub vm_routes_forbidden: BTreeSet<String>,
    /// What earlier runs of the ResourceSync may have given an owner, as `resource/namespace/name`.
    pub linked: BTreeSet<String>,
    /// All PersistentVolumes if [`binding::needs_all_volumes`], else those of [`binding::volumes_to_read`] and
    /// [`placement::volumes_to_read`].
    pub volumes: Vec<Volume>,
    /// Services and Ingresses there. Read only before a restore of a standby's resources.
    pub routes: Vec<(Kind, Value)>,
    /// Whether the labels of PVCs follow the backup's. Read only before a DataSync's restore.
    pub labels_follow: bool,
    /// The StorageClasses. Read only before a restore of data.
    pub storage_classes: Vec<Value>,
    /// The image that its Cluster names for our pods. Read only before a restore by hand.
    pub helper_image: Option<String>,
    /// The nodes. Read only if there are [`placement::volumes_to_read`].
    pub nodes: Vec<Node>,
    /// Those of [`Plan::extensions`] that the API server does not serve, as `<plural>.<group>`.
    pub unserved: Vec<String>,
    /// The metadata of those of [`recreate::objects`] that exist. Read only before the Velero Restore does.
    pub outdated: Vec<(Kind, Value)>,
    /// What earlier runs of the ResourceSync have copied, as `resource/namespace/name`. Read only when [`recreate::needs_record`].
    pub copied: BTreeSet<String>,
    /// AppRestores that have trafficless pods there, and have ended or are gone.
    pub ended_runs: BTreeSet<String>,
    /// Velero's list of what it did to each object. Read only when [`has_warnings`].
    pub results: Option<Seen<Value>>,
    /// Velero's errors and warnings. Read only when [`has_errors`] or [`has_warnings`].
    pub messages: Option<Seen<Value>>,
    /// The Restores of other applications in Velero's queue. Counted only when [`queue::may_yield`], unless [`queue::has_priority`].
    pub waiting: usize,
    /// Whether Velero is older than 1.17, and cannot cancel the copy of a volume.
    pub lacks_cancel: bool,
    /// Whether Velero works for somebody else. Read only when [`is_overdue`].
    pub busy: bool,
    /// Read only if [`Decision::asks_for_backlog`].
    pub backlog: Option<Backlog>,
}

/// A write to the target.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Creates a namespace, unless it exists.
    CreateNamespace(Value),
    /// Writes the ConfigMap of modifiers.
    WriteModifiers(Value),
    /// Deletes it.
    DeleteModifiers,
    /// Creates the Velero Restore.
    CreateRestore(Value),
    /// Deletes it.
    DeleteRestore,
    /// Deletes the [`binder`] and its modifiers.
    DeleteBinder,
    /// Marks a PVC. The restore does not go on if that is refused.
    MarkClaim(ClaimPatch),
    /// Gives the PV of this name the reclaim policy `Retain`. The restore goes on if that is refused.
    RetainVolume(String),
    /// Deletes the target's Backup object, not the backup: Velero then reads it from the store again.
    ForgetBackup,
    /// Creates the Backup unless it exists, and these of its PodVolumeBackups.
    Import(Box<import::Import>),
    /// Leaves an imported Backup to Velero.
    ReleaseBackup,
    /// Cancels the PodVolumeRestore of this name.
    CancelVolume(String),
    /// Sends this patch to the PodVolumeRestore of this name, which fails it.
    FailVolume(String, Value),
    /// Asks for a larger PVC. The restore goes on if that is refused: the data may still fit.
    GrowClaim {
        /// Its namespace.
        namespace: String,
        /// Its name.
        name: String,
        /// The new request, as a quantity.
        size: String,
    },
    /// Changes the labels or annotations of a PVC, which Velero never updates. The restore goes on if that is refused.
    LabelClaim {
        /// Its namespace.
        namespace: String,
        /// Its name.
        name: String,
        /// A merge patch.
        patch: Value,
    },
    /// Deletes an object that the restore recreates. The restore goes on if that is refused.
    DeleteOutdated {
        kind: Kind,
        namespace: String,
        name: String,
        uid: String,
        /// Whether what it owns stays: a workload may own PVCs.
        orphan: bool,
    },
    /// Deletes a trafficless pod, and never one that took its name.
    DeletePod(TrafficlessPod),
}

/// What to do. The status is written before the steps.
#[derive(Clone, Debug, Default)]
pub struct Decision {
    /// The new status.
    pub status: AppRestoreStatus,
    /// Whether to decide again, with [`Target::backlog`].
    pub asks_for_backlog: bool,
    /// In order.
    pub steps: Vec<Step>,
    /// Events.
    pub notes: Vec<Note>,
    /// When to look again at the latest.
    pub requeue: Option<Duration>,
}

fn new_action(restore: &AppRestore) -> Option<String> {
    let followed = restore.status.as_ref().and_then(|s| s.last_action.as_ref());
    let action = restore
        .spec
        .action
        .as_ref()
        .filter(|action| Some(*action) != followed)?;
    Some(action.type_.to_lowercase())
}

/// Whether the restore has ended, left nothing to clean up and is asked for nothing.
pub fn is_at_rest(restore: &AppRestore) -> bool {
    let clean = restore.status.as_ref().is_some_and(|s| s.outcome.is_none());
    restore.phase().has_ended() && clean && new_action(restore).is_none()
}

/// Whether a Velero Restore shall be created, if there is none.
pub fn wants_to_start(restore: &AppRestore) -> bool {
    matches!(
        restore.phase(),
        RestorePhase::Pending | RestorePhase::Initiating
    ) && restore.status.as_ref().is_none_or(|s| s.outcome.is_none())
        && restore.metadata.deletion_timestamp.is_none()
        && match new_action(restore).as_deref() {
            Some("cancel") => false,
            Some("withdraw") => recreate::has_begun(restore),
            _ => true,
        }
}

/// Whether a restore has its outcome, and waits for one of its pods to end. It does not go by the workloads meanwhile.
pub fn awaits_own_pod(restore: &AppRestore, pods: &[Pod]) -> bool {
    restore.phase() != RestorePhase::Pending
        && (restore.status.as_ref()).is_some_and(|status| status.outcome.is_some())
        && pods.iter().any(|pod| owns(restore, pod))
}

fn owns(restore: &AppRestore, pod: &Pod) -> bool {
    object::label(pod, labels::TRAFFICLESS_RUN) == names::label(meta::name(&restore.metadata))
}

/// Whether nothing has moved for as long as that is allowed.
pub fn is_overdue(status: &AppRestoreStatus, settings: &Settings, now: Timestamp) -> bool {
    status
        .last_progress_time
        .as_ref()
        .is_some_and(|at| now >= at.0 + settings.volume_restore_max_wait)
}

/// Whether Velero has stored the results of a Restore.
fn has_results(restore: &Value) -> bool {
    let phase = object::phase(restore);
    velero::has_ended(phase) || phase.starts_with("Finalizing")
}

/// Whether Velero has stored errors of this Restore.
pub fn has_errors(restore: &Value) -> bool {
    has_results(restore) && restore["status"]["errors"].as_i64() > Some(0)
}

/// Whether Velero has stored warnings of this Restore, and no errors. A refused update is only a warning to Velero.
pub fn has_warnings(restore: &Value) -> bool {
    has_results(restore) && !has_errors(restore) && restore["status"]["warnings"].as_i64() > Some(0)
}

/// The next status and steps of an AppRestore.
pub fn decide(observed: &Observed, now: Timestamp) -> Decision {
    let restore = &observed.restore;
    let status = restore.status.clone().unwrap_or_default();
    let mut pass = Pass {
        observed,
        now: meta::time(now).0,
        out: Decision {
            status,
            requeue: Some(LATER),
            ..Decision::default()
        },
    };
    pass.out.status.obstacle = None;
    if pass.out.status.status.is_none() {
        pass.enter(RestorePhase::Pending);
    }
    let requested = pass.velero_restore().is_some();
    let running = !restore.phase().has_ended() && pass.out.status.outcome.is_none();
    if running && pass.is_cancelled() {
        pass.conclude(
            RestorePhase::Cancelled,
            Some(reason::CANCELLED),
            "The restore was cancelled.".into(),
        );
    } else if running && (requested || restore.phase() == RestorePhase::Restoring) {
        pass.monitor();
    } else if running && wants_to_start(restore) {
        pass.prepare();
    } else if running {
        // Withdrawn while the target does not say whether Velero has it.
        pass.monitor();
    }
    if pass.out.status.outcome.is_some() {
        pass.finish();
    } else if restore.phase().has_ended() {
        pass.retry();
    }
    pass.out
}

/// One look at an AppRestore.
struct Pass<'a> {
    observed: &'a Observed,
    now: Timestamp,
    out: Decision,
}

impl<'a> Pass<'a> {
    fn name(&self) -> &'a str {
        meta::name(&self.observed.restore.metadata)
    }

    fn cluster(&self) -> &'a str {
        &self.observed.restore.spec.cluster
    }

    fn is_data(&self) -> bool {
        self.observed.restore.spec.standby == Some(Part::Data)
    }

    /// The Velero Restore of this attempt. One that is there while Pending is of an earlier one.
    fn velero_restore(&self) -> Option<&'a Value> {
        let restore = self.observed.target.as_ref().ok()?.restore.as_ref();
        restore.filter(|_| self.observed.restore.phase() != RestorePhase::Pending)
    }

    fn owns(&self, pod: &Pod) -> bool {
        owns(&self.observed.restore, pod)
    }

    fn is_withdrawn(&self) -> bool {
        new_action(&self.observed.restore).as_deref() == Some("withdraw")
    }

    fn is_cancelled(&self) -> bool {
        let restore = &self.observed.restore;
        let not_begun = match self.velero_restore() {
            Some(velero) => is_queued(velero),
            None if self.observed.target.is_ok() => restore.phase() != RestorePhase::Restoring,
            None => restore.phase() == RestorePhase::Pending,
        };
        restore.metadata.deletion_timestamp.is_some()
            || new_action(restore).as_deref() == Some("cancel")
            || (self.is_withdrawn() && not_begun && !recreate::has_begun(restore))
    }

    fn retry(&mut self) {
        let restore = &self.observed.restore;
        let asked = matches!(new_action(restore).as_deref(), Some("retry" | "restore"));
        if asked && restore.spec.standby.is_some() {
            let why = "Cannot retry the restore of a sync or drill: its backup may be outdated. Start a new sync or drill.";
            self.out.notes.push(Note::warning("RetryRefused", why));
        } else if asked && restore.phase() != RestorePhase::Succeeded {
            self.out.status = AppRestoreStatus::default();
            self.enter(RestorePhase::Pending);
        }
        self.out.status.last_action.clone_from(&restore.spec.action);
    }

    fn enter(&mut self, phase: RestorePhase) {
        if self.out.status.status.replace(phase) != Some(phase) {
            self.out.status.since = Some(Time(self.now));
            self.out.status.last_progress_time = Some(Time(self.now));
        }
    }

    fn since(&self) -> Timestamp {
        meta::time_or(&self.out.status.since, self.now)
    }

    fn last_progress(&self) -> Timestamp {
        meta::time_or(&self.out.status.last_progress_time, self.now)
    }

    /// Looks again for pods, the later the longer they have been waited for.
    fn poll_pods(&mut self) {
        let waited = self
            .now
            .duration_since(self.since().max(self.last_progress()));
        self.out.requeue = Some((waited.unsigned_abs() / 10).clamp(SOON.0, SOON.1));
    }

    fn timeout(&self) -> Timeout {
        let own = self.observed.restore.spec.timeout.as_deref();
        self.observed.settings.restore_timeout(own)
    }

    fn total_bytes(&self) -> i64 {
        self.carried().map(|volume| volume.bytes).sum()
    }

    fn conclude(&mut self, outcome: RestorePhase, reason: Option<&str>, message: String) {
        let status = &mut self.out.status;
        (status.progress, status.bytes_ahead, status.obstacle) = (None, None, None);
        (status.outcome, status.reason, status.message) =
            (Some(outcome), reason.map(Into::into), Some(message));
        status.since = Some(Time(self.now));
    }

    fn problem(&self, state: &str, fault: Fault) -> Problem {
        let (backup, cluster) = (&self.observed.restore.spec.backup_source, self.cluster());
        let problem = Problem::new(
            format!("Restore of backup {backup} on {cluster} {state}"),
            fault.cause,
        );
        match (fault.command, &problem.command) {
            (Some(command), _) => problem.run(command),
            (None, Some(_)) => problem,
            (None, None) => problem.run(self.command(fault.reason)),
        }
    }

    fn fail(&mut self, fault: Fault) {
        let reason = Some(fault.reason);
        self.conclude(
            RestorePhase::Failed,
            reason,
            self.problem("failed", fault).into(),
        );
    }

    /// Reports what is waited for, and fails with it at the deadline.
    fn wait(&mut self, fault: Fault, since: Timestamp, limit: Duration) {
        if self.now >= since + limit {
            return self.fail(fault);
        }
        self.out.status.message = Some(match fault.reason {
            // Every healthy restore passes through these. They are faults only at the deadline.
            reason::BACKUP_SYNC_TIMEOUT
            | reason::POD_VOLUME_RESTORE_STALLED
            | reason::TIMEOUT_EXCEEDED => {
                format!("Restoring on {}: {}.", self.cluster(), fault.cause)
            }
            _ => {
                self.out.status.obstacle = Some(fault.cause.to_string());
                let timeout = format!(
                    "The restore fails after {} s without progress",
                    limit.as_secs()
                );
                self.problem("is waiting", fault).advise(timeout).into()
            }
        });
    }

    fn unreachable(&self, why: &Cause) -> Fault {
        Fault::new(
            reason::CLUSTER_UNREACHABLE,
            unavailable(self.cluster(), why),
        )
    }

    /// The command for a fault that names no object.
    fn command(&self, fault: &str) -> String {
        let (cluster, velero) = (self.cluster(), &*self.observed.velero_namespace);
        let namespace = self
            .out
            .status
            .target_namespaces
            .first()
            .map_or(velero, String::as_str);
        match fault {
            reason::BACKUP_UNAVAILABLE
            | reason::BACKUP_SYNC_TIMEOUT
            | reason::STORAGE_UNAVAILABLE => {
                words::kubectl(cluster, velero, "get backupstoragelocations,backups")
            }
            reason::TARGET_IN_USE | reason::TARGET_PVC_NOT_READY => {
                words::kubectl(cluster, namespace, "get all,pvc")
            }
            _ => errors::describe_command(cluster, velero, "restore", &names::restore(self.name())),
        }
    }

    fn delete_pod(&mut self, pod: &Pod) {
        self.poll_pods();
        if !object::is_deleted(pod) {
            let pod = TrafficlessPod::read(pod);
            self.out.steps.push(Step::DeletePod(pod));
        }
    }
}

/// Whether Velero has yet to take up a Restore or a PodVolumeRestore.
fn is_queued(object: &Value) -> bool {
    matches!(object::phase(object), "" | "New")
}

/// Whether Velero works on a Restore or on the copy of a volume.
pub fn is_active(object: &Value) -> bool {
    let phase = object::phase(object);
    // Finalizing writes to the object store, for as long as that is down, and no longer to the application.
    !is_queued(object) && !velero::has_ended(phase) && !phase.starts_with("Finalizing")
}
