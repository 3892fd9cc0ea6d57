//! The simulation of Site Recovery: users protect and fail over groups of VMs while faults are injected.

pub mod checker;
mod crash_points;
pub mod generate;
mod run;
pub mod schedule;

use farshore_simulation::forks::Forks;
use farshore_simulation::outcome::Outcome;
use farshore_simulation::simulation::Simulation;

use schedule::{Checkpoint, Schedule};

/// The simulation of Site Recovery.
pub struct SiteRecovery;

impl Simulation for SiteRecovery {
    const STORY: &str = "site-recovery";
    const KEY_CHANGES: &[&str] = &[
        "FailoverRequest",
        "RestoreRequest",
        "ProtectionGroup",
        "ProtectionRequest",
        "DRBDResource",
        "VirtualMachine",
        "Node ",
        "Lease dr-metro/failover",
    ];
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
