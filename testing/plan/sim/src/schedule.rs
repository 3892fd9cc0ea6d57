//! What varies in the story, as data.

use farshore_lab::profile::Profile;
use farshore_simulation::schedule::AnySchedule;
use serde::{Deserialize, Serialize};

use crate::network::Connection;

/// Everything that a run is a function of.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Schedule {
    /// The beginning of the run, without faults.
    pub checkpoint: Checkpoint,
    /// The number of the run. Unless it is enumerated, also the seed of all randomness after the checkpoint.
    pub seed: u64,
    /// Whether it repeats a flow with one crash point.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub enumerated: bool,
    /// Milliseconds from the checkpoint to the disaster.
    pub calm_ms: u64,
    /// What is lost beside the connections to west. A hub or site that keeps its power keeps running.
    pub lost: Vec<Connection>,
    /// Whether the user removes the old hub before the failback, as the manual does, or after it.
    pub retires_first: bool,
    /// Whether the user reprotects the instance, as the manual does, or leaves that to the failback.
    pub reprotects: bool,
    /// Whether GitOps recreates what the user removes from the old hub.
    #[serde(default)]
    pub refills: bool,
    /// Those of a phase happen one after the other, beside what the user does in it.
    pub events: Vec<Event>,
}

/// The protected shop with its plan.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Checkpoint {
    /// Seed of names and of the order of things.
    pub seed: u64,
    /// Whether Testudo syncs the data every minute.
    pub scheduled: bool,
    /// The sizes and rates of the lab.
    #[serde(default, skip_serializing_if = "Profile::is_quick")]
    pub profile: Profile,
}

/// A part of the story.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Phase {
    /// The shop is being protected, or runs.
    #[default]
    Calm,
    /// The hub and east are lost.
    Lost,
    /// `pgctl recover --from west`.
    Recover,
    /// An unplanned run.
    Failover,
    /// The user waits, and some of what was lost returns.
    Return,
    /// East is back: `pgctl recover --from east west`.
    Rejoin,
    /// The user resolves a split brain, and makes east the standby.
    Resync,
    /// A run of the mode Failback.
    Failback,
    /// The old hub is back, and the user removes it.
    Retire,
}

/// Something that happens beside the user's procedure.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Event {
    /// Its phase.
    pub during: Phase,
    /// Milliseconds after the phase's previous event, or its beginning.
    pub after_ms: u64,
    /// Its kind.
    pub what: EventKind,
}

/// What can happen.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum EventKind {
    /// `pgctl recover` is interrupted after its n-th write, and is run again after the event's delay.
    Interrupt(u32),
    /// The process of this image on west is killed, and starts again.
    Kill(String),
    /// The same, after its n-th write from now.
    KillAtWrite(String, u32),
    /// Something that was lost is back.
    Restore(Connection),
    /// A user of the old hub requests a failover there.
    OldHub(Request),
    /// A planned run on the old hub is aborted when this action runs, while the plan operator gets API errors.
    Abort(String, ApiErrors),
    /// A planned run on the old hub goes on until this action runs. As the last event of the calm, it meets the disaster.
    RunUntil(String),
    /// GitOps installs the operators on west and applies the old hub's manifests, before `pgctl recover`.
    FillNewHub,
    /// The user deletes the plan on the old hub, and GitOps recreates it.
    RecreatePlan,
}

/// Responses 500 and 503.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ApiErrors {
    /// The cluster that sends them.
    pub from: String,
    /// Their share of its responses.
    pub percent: u64,
    /// For how many milliseconds.
    pub for_ms: u64,
}

/// A failover that is requested on the old hub.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum Request {
    /// A FailoverRequest.
    Group {
        /// Its target.
        to: String,
        /// Its type.
        planned: bool,
    },
    /// A DisasterOperation.
    Instance {
        /// Whether it goes on without the source.
        force: bool,
    },
    /// The DRPC's action Failover, to west.
    Application,
    /// An unplanned RecoveryRun.
    Plan,
}

impl Schedule {
    /// The events of a phase.
    pub fn during(&self, phase: Phase) -> impl Iterator<Item = &Event> {
        self.events.iter().filter(move |e| e.during == phase)
    }
}

impl AnySchedule for Schedule {
    type Checkpoint = Checkpoint;

    fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    fn checkpoint_seed(&self) -> u64 {
        self.checkpoint.seed
    }

    fn seed(&self) -> u64 {
        self.seed
    }

    fn set_seed(&mut self, seed: u64) {
        self.seed = seed;
    }

    fn fork_seed(&self) -> u64 {
        if self.enumerated { u64::MAX } else { self.seed }
    }

    fn size(&self) -> usize {
        self.events.len()
    }

    fn without(&self, at: usize) -> Self {
        let mut shorter = self.clone();
        shorter.events.remove(at);
        shorter
    }
}
