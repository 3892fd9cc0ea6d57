//! What an engine provides to be simulated.

use std::time::Duration;

use farshore_lab::lab::LabOptions;
use farshore_lab::profile::Profile;

use crate::forks::Forks;
use crate::outcome::Outcome;
use crate::schedule::AnySchedule;

/// The checkpoint of an engine's schedules.
pub type CheckpointOf<E> = <<E as Simulation>::Schedule as AnySchedule>::Checkpoint;

/// The simulation of one engine.
pub trait Simulation: 'static {
    /// Its value of `--story`.
    const STORY: &str;
    /// Parts of the log lines that are printed with a violation: the changes that matter.
    const KEY_CHANGES: &[&str];
    /// What users do and what goes wrong.
    type Schedule: AnySchedule;

    /// The schedule of a seed.
    fn generate(seed: u64) -> Self::Schedule;
    /// The flows whose crash points are enumerated, by name. They have no faults.
    fn flows() -> Vec<(String, Self::Schedule)>;
    /// A flow again, once for each crash point in its log.
    fn crash_points(flow: &Self::Schedule, log: &[String]) -> Vec<Self::Schedule>;
    /// Starts a lab in the current runtime, whose time is paused, brings it to the checkpoint, and calls
    /// [`Forks::fork`]. Returns the outcome in each child process, and `None` in the parent.
    fn run(
        checkpoint: &CheckpointOf<Self>,
        forks: &mut Forks<Self::Schedule>,
    ) -> impl Future<Output = Option<Outcome>>;
}

/// The profile of a run, from its own seed and not its checkpoint's. It belongs into the checkpoint.
pub fn profile_of(seed: u64) -> Profile {
    match seed % 4 {
        3 => Profile::Production,
        _ => Profile::Quick,
    }
}

/// The lab of a run.
pub fn lab_options(seed: u64, nodes: usize, profile: Profile) -> LabOptions {
    let mut options = LabOptions::virtual_time(seed).with_profile(profile);
    (options.nodes, options.webhooks) = (nodes, false);
    options.timings.guest_write = Duration::from_millis(500);
    // Heartbeats only cost time. The Leases of nodes last 40 s.
    options.timings.node_heartbeat = Duration::from_secs(20);
    options
}
