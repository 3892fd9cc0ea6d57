//! The simulation of the worst night: the hub and east are lost, west becomes the hub and runs the recovery plan, and then
//! east and the old hub return. [`Ransomware`] and [`PowerCut`] are further stories.

pub mod checker;
mod crash_points;
mod generate;
pub mod network;
mod power_cut;
mod ransomware;
mod run;
pub mod schedule;

use farshore_simulation::forks::Forks;
use farshore_simulation::outcome::Outcome;
use farshore_simulation::simulation::Simulation;
use farshore_site_recovery_api::meta::images::{PROTECTIONZONE, TSR_MANAGER};

pub use power_cut::PowerCut;
pub use ransomware::Ransomware;
use schedule::{Checkpoint, Schedule};

/// The simulation of a lost hub, with two hubs and a recovery plan.
pub struct WorstNight;

impl Simulation for WorstNight {
    const STORY: &str = "worst-night";
    const KEY_CHANGES: &[&str] = &[
        " RecoveryRun ",
        " FailoverRequest ",
        " ProtectionRequest ",
        " Disaster",
        " DRPlacementControl ",
        " VirtualMachineInstance ",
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

/// The zone's namespace on a hub.
const ZONE_NAMESPACE: &str = "dr-metro";
/// The protected VM, by namespace and name.
const VM: &str = "database/db01";
/// The namespace of Ramen's application, on the hub and on the sites.
const BILLING: &str = "billing-ns";
/// The images of a hub's processes.
const PROCESSES: [&str; 5] = [
    PROTECTIONZONE,
    TSR_MANAGER,
    farshore_testudo_lab::OPERATOR,
    farshore_ramen_api::meta::HUB_IMAGE,
    farshore_plan_api::IMAGE,
];
/// In the log, before the name of a phase that begins.
const PHASE: &str = "phase ";
