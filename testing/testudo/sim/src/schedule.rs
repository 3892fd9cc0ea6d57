//! What a user of Testudo does and what goes wrong meanwhile, as data.

use farshore_api::testudo::operation::OperationType;
use farshore_lab::faults::What as Wire;
use farshore_lab::fence::Moment;
use serde::{Deserialize, Serialize};

use crate::script::Script;
use crate::stage::leave_out;

/// Everything that a history is a function of.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Schedule {
    /// How the world comes about.
    pub stem: Stem,
    /// Number of the history and, unless it is enumerated, seed of all that is random after the stem.
    pub seed: u64,
    /// It repeats an undisturbed history up to its fault, and fails if the moment of that never comes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub enumerated: bool,
    /// One after the other. [`Action::Recover`] follows the last.
    pub scenes: Vec<Scene>,
}

/// The beginning of a history, which nothing disturbs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Stem {
    /// Seed of names and of the order of things.
    pub seed: u64,
    /// Whether Velero is 1.17, which has no backup queue.
    pub old_velero: bool,
    /// Whether the application has a StatefulSet beside its Deployment; each has one volume.
    pub database: bool,
    /// Whether the data is synced every minute.
    pub scheduled: bool,
    /// What is done once the application runs on east.
    pub actions: Vec<Action>,
}

/// One action, awaited to its end. Its faults are mended before the next.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scene {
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
    /// Runs an operation.
    Operate(OperationType),
    /// Runs an operation with `force`.
    Force(OperationType),
    /// Runs a drill in a mapped namespace, and deletes it.
    Drill,
    /// Starts the standby by hand, asks for a sync, and stops the standby again.
    StartStandby,
    /// Follows the runbook until the application is protected.
    Recover,
}

/// Something that goes wrong.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Fault {
    /// The step of an operation, or `<kind> <state>`, at which it strikes; without one, before the action.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
    /// Milliseconds after that.
    pub after_ms: u64,
    /// Milliseconds until it is mended.
    pub for_ms: u64,
    /// What.
    pub what: What,
}

/// What can go wrong.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum What {
    /// The operator dies at its n-th write from now, counted from 1.
    KillAtWrite(u32, Moment),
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
    Velero(Pitfall),
    /// Somebody asks for a cancel.
    Cancel,
}

/// Where a fault strikes. Roles are those at the beginning of the scene.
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
pub enum Pitfall {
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

impl From<Action> for Scene {
    fn from(action: Action) -> Self {
        Self {
            action,
            faults: Vec::new(),
        }
    }
}

impl Fault {
    /// One without delay or duration.
    pub fn new(at: Option<&str>, what: What) -> Self {
        Self {
            at: at.map(Into::into),
            after_ms: 0,
            for_ms: 0,
            what,
        }
    }
}

impl Script for Schedule {
    const STORY: &str = "testudo";
    type Stem = Stem;

    fn stem(&self) -> &Stem {
        &self.stem
    }

    fn stem_seed(&self) -> u64 {
        self.stem.seed
    }

    fn seed(&self) -> u64 {
        self.seed
    }

    fn branch_seed(&self) -> u64 {
        if self.enumerated { u64::MAX } else { self.seed }
    }

    fn size(&self) -> usize {
        self.scenes.iter().map(|s| s.faults.len() + 1).sum()
    }

    fn without(&self, at: usize) -> Self {
        let mut shorter = self.clone();
        leave_out(&mut shorter.scenes, at, |scene| &mut scene.faults);
        shorter
    }
}
