//! What a user of Testudo does and what goes wrong meanwhile, as data.

use farshore_lab::faults::FaultKind as Wire;
use farshore_lab::fence::CrashPoint;
use farshore_lab::profile::Profile;
use farshore_simulation::steps::{self, StepSchedule};
use farshore_testudo_api::operation::OperationType;
use serde::{Deserialize, Serialize};

/// Everything that a run is a function of.
pub type Schedule = StepSchedule<Step>;
/// Something that goes wrong in a step.
pub type Fault = steps::Fault<FaultKind>;

/// The beginning of a run, which nothing disturbs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Checkpoint {
    /// Seed of names and of the order of things.
    pub seed: u64,
    /// The lab's sizes and rates.
    #[serde(default, skip_serializing_if = "Profile::is_quick")]
    pub profile: Profile,
    /// Whether Velero is 1.17, which has no backup queue.
    pub old_velero: bool,
    /// Whether the application has a StatefulSet beside its Deployment; each has one volume.
    pub database: bool,
    /// Whether the data is synced every minute.
    pub scheduled: bool,
    /// Whether the syncs carry cluster-scoped objects, and the application has a ClusterRoleBinding.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cluster_resources: bool,
    /// What is done once the application runs on east.
    pub actions: Vec<Action>,
}

/// One action, awaited to its end. Its faults end before the next.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Step {
    /// What the user does.
    pub action: Action,
    /// What goes wrong meanwhile.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<Fault>,
}

/// What a user does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Action {
    /// Creates the instance and waits for its first syncs.
    Protect,
    /// Runs an operation; a failover with `lossless: false`.
    Operate(OperationType),
    /// Runs an operation with `force`.
    Force(OperationType),
    /// Runs a failover with `lossless`.
    Lossless,
    /// Runs a drill in a mapped namespace, and deletes it.
    Drill,
    /// Starts the standby by hand, asks for a sync, and stops the standby again.
    StartStandby,
    /// Deletes a ConfigMap of the application, while another tool puts its own of that name, and a label of the namespace, on
    /// the standby.
    Intrude,
    /// Replaces a PVC of the standby by another application's, asks for a sync, and deletes that PVC again.
    ForeignClaim,
    /// Takes a recovery point, and then damages every volume on both sites.
    Damage,
    /// Restores that point.
    Restore {
        /// Whether the source may be lost.
        force: bool,
    },
    /// Deletes the instance while this site is lost, and creates it again before the site returns.
    Prune(Place),
    /// Follows the runbook until the application is protected.
    Recover,
}

/// What can go wrong.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum FaultKind {
    /// The operator dies at its n-th write from now, counted from 1.
    KillAtWrite(u32, CrashPoint),
    /// `testudo-operator`, `velero` or `node-agent` is killed and starts again.
    Restart(String),
    /// A site or the store has no power.
    Down(Place),
    /// The same, until the action has ended and the user has moved the application to a site that is left.
    Lost(Place),
    /// An API server is down; the nodes go on.
    Api(Place),
    /// The operator's requests to a place suffer.
    Wire(Place, Wire),
    /// Velero misbehaves on both sites.
    Velero(VeleroFault),
    /// The secondary loses the application's PriorityClass, until the action has ended and the instance has reported it.
    ClassMissing,
    /// Somebody asks for a cancel.
    Cancel,
}

/// Where a fault strikes. Roles are those at the beginning of the step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Place {
    /// The operator's cluster.
    Hub,
    /// The application's cluster.
    Primary,
    /// The standby's cluster.
    Secondary,
    /// The object store.
    Store,
}

/// Switches of the simulated Velero. Those about one volume hit the Deployment's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum VeleroFault {
    /// The backup of a volume fails.
    BackupFails,
    /// The same, and the Backup says Completed.
    BackupFailsSilently,
    /// The restore of a volume fails halfway.
    RestoreFails,
    /// The same, and the Restore says Completed.
    RestoreFailsSilently,
    /// The restore of a volume stands still halfway.
    RestoreStalls,
    /// PodVolumeBackups reach the target after their Backup.
    VolumeBackupsLate,
    /// One of them never does.
    VolumeBackupLost,
    /// No Backup reaches the target.
    BackupSyncPaused,
    /// `restore-wait` never ends.
    DoneFileLost,
    /// The node agents take up no copy.
    QueueFull,
    /// No location is valid.
    LocationsUnavailable,
}

impl From<Action> for Step {
    fn from(action: Action) -> Self {
        Self {
            action,
            faults: Vec::new(),
        }
    }
}

impl steps::Step for Step {
    type Checkpoint = Checkpoint;

    fn checkpoint_seed(checkpoint: &Checkpoint) -> u64 {
        checkpoint.seed
    }

    fn fault_count(&self) -> usize {
        self.faults.len()
    }

    fn remove_fault(&mut self, at: usize) {
        self.faults.remove(at);
    }
}
