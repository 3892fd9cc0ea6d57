//! The simulation of Testudo: a user syncs, fails over and drills an application while faults are injected.

pub mod checker;
mod crash_points;
pub mod generate;
mod run;
pub mod schedule;

use farshore_simulation::forks::Forks;
use farshore_simulation::outcome::Outcome;
use farshore_simulation::simulation::Simulation;

use schedule::{Checkpoint, Schedule};

/// The simulation of Testudo.
pub struct Testudo;

impl Simulation for Testudo {
    const STORY: &str = "testudo";
    const KEY_CHANGES: &[&str] = &[" Disaster", "Sync ", "Restore ", " Backup ", "Node "];
    type Schedule = Schedule;

    fn generate(seed: u64) -> Schedule {
        generate::schedule(seed)
    }

    fn flows() -> Vec<(String, Schedule)> {
        crash_points::flows()
    }

    fn crash_points(flow: &Schedule, log: &[String]) -> Vec<Schedule> {
        crash_points::crash_points(flow, log)
    }

    async fn run(checkpoint: &Checkpoint, forks: &mut Forks<Schedule>) -> Option<Outcome> {
        run::run(checkpoint, forks).await
    }
}

/// The protected namespace, and its instance.
const SHOP: &str = "shop";
/// The namespace of drills.
const DRILL_NAMESPACE: &str = "copy";
/// The PriorityClass of the application's pods.
const CLASS: &str = "critical";
/// The label of what another tool has put on the standby. Its value is the cluster.
const FOREIGN: &str = "example.com/foreign";
/// The instance's syncs, by kind and name.
const SYNCS: [(&str, &str); 2] = [("DataSync", "dr-ds-shop"), ("ResourceSync", "dr-rs-shop")];
/// What a run of a DataSync goes through, as states at which a fault can strike.
const SYNC_STATES: [&str; 9] = [
    "Backup InProgress",
    "PodVolumeBackup InProgress",
    "Backup Finalizing",
    "AppRestore Pending",
    "AppRestore Initiating",
    "Restore InProgress",
    "PodVolumeRestore InProgress",
    "Restore Finalizing",
    "Restore Completed",
];
