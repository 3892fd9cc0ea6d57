//! The simulation of Ramen: users protect, fail over and relocate applications while faults are injected.

pub mod checker;
mod crash_points;
pub mod generate;
mod run;
pub mod schedule;

use farshore_simulation::forks::Forks;
use farshore_simulation::outcome::Outcome;
use farshore_simulation::simulation::Simulation;

use schedule::{Checkpoint, Schedule};

/// The simulation of Ramen.
pub struct Ramen;

impl Simulation for Ramen {
    const STORY: &str = "ramen";
    const KEY_CHANGES: &[&str] = &[
        " DRPlacementControl ",
        " PlacementDecision ",
        "Replication ",
        " VolumeReplicationGroup ",
        "Node ",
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

/// The name of the n-th application, counted from 0.
fn app_name(n: usize) -> String {
    format!("app-{}", n + 1)
}

/// The operator that runs on a cluster.
fn operator(cluster: &str) -> &'static str {
    match cluster {
        "hub" => "ramen-hub",
        _ => "ramen-dr-cluster",
    }
}

/// Whether a request may change something. A Lease is renewed whatever happens, and a review stores nothing.
fn is_work(method: &str, target: &str) -> bool {
    let harmless = ["/leases", "/selfsubjectrulesreviews"];
    !["GET", "HEAD", "OPTIONS"].contains(&method) && !harmless.iter().any(|it| target.contains(it))
}
