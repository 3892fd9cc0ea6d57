//! A site loses its power during an activity, and the user does only what `kubectl dr status` prints. Every workload that
//! has a consistent copy must then run. What the status had promised to fail over by itself must run without a command.

mod activities;
mod flows;
mod lab;
mod run;
mod schedule;
mod states;
mod user;
mod workloads;

use anyhow::{Context, Result, ensure};
use farshore_lab::rng::Rng;
use farshore_lab::topology::SITES;
use farshore_simulation::forks::Forks;
use farshore_simulation::outcome::Outcome;
use farshore_simulation::simulation::Simulation;
use farshore_simulation::steps::REACHED;

use self::flows::Flow;
use self::schedule::{Checkpoint, Cut, Schedule};

/// The simulation of a power cut at each state of each activity.
pub struct PowerCut;

impl PowerCut {
    /// The schedule of a case, which is `FLOW/SITE/STATE`, and may end with `+MILLISECONDS`.
    pub fn case(name: &str) -> Result<Schedule> {
        let (rest, delay) = name.split_once('+').unwrap_or((name, "0"));
        let parts = Vec::from_iter(rest.split('/'));
        let [flow, site, at] = parts[..] else {
            anyhow::bail!("{name:?} is not FLOW/SITE/STATE, such as vms-pause/east/rest.1");
        };
        ensure!(SITES.contains(&site), "{site:?} is not east or west");
        let cut = Cut {
            site: site.into(),
            at: at.into(),
            after_ms: delay.parse().context("the delay is not a number")?,
        };
        let mut schedule = Schedule::new(&flows::named(flow)?, Some(cut));
        schedule.checkpoint.only = Some(at.into());
        Ok(schedule)
    }
}

impl Simulation for PowerCut {
    const STORY: &str = "power-cut";
    const KEY_CHANGES: &[&str] = &[
        " RecoveryRun ",
        " FailoverRequest ",
        " DisasterOperation ",
        " DisasterInstance ",
        " DRPlacementControl ",
        " VirtualMachineInstance ",
    ];
    type Schedule = Schedule;

    fn generate(seed: u64) -> Schedule {
        let (mut rng, all) = (Rng::new(seed, "power-cut"), flows::all());
        let flow = rng.one_of(&all);
        // Most activities are busy in their first seconds.
        let longest = 1_u64 << rng.between(7, 16);
        let cut = Cut {
            site: (*rng.one_of(&SITES)).into(),
            at: states::START.into(),
            after_ms: rng.between(0, longest),
        };
        Schedule {
            seed,
            ..Schedule::new(flow, Some(cut))
        }
    }

    fn flows() -> Vec<(String, Schedule)> {
        let uncut = |flow: &Flow| (flow.name.clone(), Schedule::new(flow, None));
        flows::all().iter().map(uncut).collect()
    }

    fn crash_points(flow: &Schedule, log: &[String]) -> Vec<Schedule> {
        let mut points = Vec::new();
        let has_plan = flows::named(&flow.checkpoint.flow).is_ok_and(|it| it.setup.has_plan());
        let states = log.iter().filter_map(|line| line.split_once(REACHED));
        for (position, (_, state)) in states.enumerate() {
            // A plan sees only the hub. What an engine does on the sites is cut in that engine's flows.
            if has_plan && SITES.iter().any(|site| state.starts_with(site)) {
                continue;
            }
            points.extend(SITES.map(|site| Schedule {
                cut: Some(Cut {
                    site: site.into(),
                    at: state.into(),
                    after_ms: 0,
                }),
                position,
                ..flow.clone()
            }));
        }
        points
    }

    async fn run(checkpoint: &Checkpoint, forks: &mut Forks<Schedule>) -> Option<Outcome> {
        run::run(&checkpoint.flow, forks).await
    }
}
