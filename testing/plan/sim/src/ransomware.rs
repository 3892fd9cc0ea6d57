//! The simulation of [the story of ransomware](farshore_plan_lab::ransomware), in which processes die or are slow.

use farshore_lab::faults::{Fault, FaultKind, Selector, short};
use farshore_lab::fence::CrashPoint;
use farshore_lab::rng::Rng;
use farshore_plan_lab::ransomware::{ENGINES, Part, Story, protect};
use farshore_plan_lab::{CombinedLab, Options};
use farshore_runtime::CancellationToken;
use farshore_simulation::forks::Forks;
use farshore_simulation::outcome::{Broken, Outcome};
use farshore_simulation::simulation::{Simulation, lab_options};
use farshore_simulation::steps::{self, CHECKPOINT_REACHED, FirstViolation, Step, StepSchedule};
use farshore_simulation::trace::Trace;
use farshore_site_recovery_api::meta::images::{DRBD_NODE_AGENT, TSR_MANAGER, WORKLOAD_MANAGER};
use serde::{Deserialize, Serialize};

use crate::PHASE;
use crate::crash_points::writes;
use crate::run::{FIELDS, refused};

/// The image and the cluster of each process that takes part.
const PROCESSES: [(&str, &str); 7] = [
    (farshore_plan_api::IMAGE, "hub"),
    (farshore_testudo_lab::OPERATOR, "hub"),
    (TSR_MANAGER, "hub"),
    (WORKLOAD_MANAGER, "east"),
    (WORKLOAD_MANAGER, "west"),
    (DRBD_NODE_AGENT, "east"),
    (DRBD_NODE_AGENT, "west"),
];
/// A probe's timeout, which must outlast a restart of the plan operator.
const PROBE_SECONDS: u32 = 60;
/// How long west's workload manager is slow.
const SLOW_MS: u64 = 60_000;
/// So many seeds in a row share a checkpoint.
const SHARED: u64 = 8;

type Schedule = StepSchedule<Event>;

/// A fault that begins with a part of the story.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Event {
    during: Part,
    what: EventKind,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum EventKind {
    /// The process of this image on this cluster dies after its n-th write.
    KillAtWrite(String, String, u32),
    /// Each request of west's workload manager takes up to so many milliseconds, so the VM writes between two snapshots.
    SlowSnapshots(u64),
}

impl Event {
    fn kill(during: Part, (image, on): (&str, &str), write: u32) -> Self {
        let what = EventKind::KillAtWrite(image.into(), on.into(), write);
        Self { during, what }
    }
}

impl Step for Event {
    type Checkpoint = u64;

    fn checkpoint_seed(checkpoint: &u64) -> u64 {
        *checkpoint
    }

    fn fault_count(&self) -> usize {
        0
    }

    fn remove_fault(&mut self, _: usize) {}
}

/// The simulation of recovery points: taken, tested and restored by a plan.
pub struct Ransomware;

impl Simulation for Ransomware {
    const STORY: &str = "ransomware";
    const KEY_CHANGES: &[&str] = &[
        " RecoveryRun ",
        " FailoverRequest ",
        " TestFailover ",
        " VolumeSnapshot ",
        " Disaster",
        " VirtualMachineInstance ",
    ];
    type Schedule = Schedule;

    fn generate(seed: u64) -> Schedule {
        let (mut rng, mut steps) = (Rng::new(seed, "ransomware"), Vec::new());
        if rng.chance(60) {
            steps.push(Event {
                during: Part::Keep,
                what: EventKind::SlowSnapshots(rng.between(1_500, 3_000)),
            });
        }
        for during in Part::ALL {
            for _ in 0..rng.between(0, 2) {
                let process = *rng.one_of(&PROCESSES);
                steps.push(Event::kill(during, process, rng.between(1, 40) as u32));
            }
        }
        Schedule {
            checkpoint: seed / SHARED,
            seed,
            enumerated: false,
            steps,
        }
    }

    fn flows() -> Vec<(String, Schedule)> {
        let flow = Schedule {
            checkpoint: 0,
            seed: 0,
            enumerated: true,
            steps: Vec::new(),
        };
        vec![("a point, its test and its restore".into(), flow)]
    }

    fn crash_points(flow: &Schedule, log: &[String]) -> Vec<Schedule> {
        let mut points = Vec::new();
        // The other two parts repeat these writes.
        for during in [Part::Keep, Part::TestEarlier, Part::Restore] {
            for (image, on) in PROCESSES {
                let mut all = writes(log, &format!("{during:?}"), short(image), on);
                all.retain(|(_, line)| !line.contains("/leases/") && !line.contains("/events"));
                points.extend(all.into_iter().map(|(n, _)| Schedule {
                    steps: vec![Event::kill(during, (image, on), n)],
                    ..flow.clone()
                }));
            }
        }
        points
    }

    async fn run(checkpoint: &u64, forks: &mut Forks<Schedule>) -> Option<Outcome> {
        steps::run(
            Box::pin(Run::start(*checkpoint)).await,
            forks,
            |run| &run.violation,
            async |run| {
                let protected = Box::pin(protect(&run.engines, PROBE_SECONDS)).await;
                run.trace.event(CHECKPOINT_REACHED);
                protected.map_err(|error| ("starts", format!("{error:#}")))
            },
            async |run, schedule| Box::pin(run.story(schedule)).await,
        )
        .await
    }
}

/// A run under way.
struct Run {
    engines: CombinedLab,
    trace: Trace,
    violation: FirstViolation,
}

impl Run {
    async fn start(seed: u64) -> anyhow::Result<Self> {
        let (trace, mut lab) = (Trace::new(FIELDS), lab_options(seed, 1, Default::default()));
        // A run gets its user from a webhook.
        lab.webhooks = true;
        let options = Options {
            plans: true,
            ..Options::default()
        };
        let engines = CombinedLab::start(lab, ENGINES, options, CancellationToken::new()).await?;
        trace.observe(&engines.lab, |_, _| {});
        Ok(Self {
            engines,
            violation: FirstViolation::new(trace.clone()),
            trace,
        })
    }

    async fn story(&self, schedule: &Schedule) -> Result<(), Broken> {
        let print = |line: &str| self.trace.event(line);
        let mut story = Story::new(&self.engines, &print);
        for part in Part::ALL {
            self.trace.event(&format!("{PHASE}{part:?}"));
            for event in schedule.steps.iter().filter(|event| event.during == part) {
                self.inject(&event.what, schedule.seed);
            }
            let played = story.play(part).await;
            if let Some(check) = story.checks.iter().find(|check| !check.holds) {
                return Err((check.rule, format!("not true: {}", check.text)));
            }
            let oracles = self.engines.check_invariants();
            oracles.map_err(|error| ("oracle", error.to_string()))?;
            played.map_err(refused)?;
        }
        Ok(())
    }

    fn inject(&self, what: &EventKind, seed: u64) {
        let lab = &self.engines.lab;
        self.trace.event(&format!("{what:?}"));
        match what {
            EventKind::KillAtWrite(image, on, n) => {
                lab.processes
                    .kill_at_write(image, Some(on.as_str()), *n, CrashPoint::AfterApplied);
            }
            EventKind::SlowSnapshots(max_ms) => {
                let fault = Fault {
                    from_ms: 0,
                    to_ms: SLOW_MS,
                    selector: Selector {
                        process: Some(short(WORKLOAD_MANAGER).into()),
                        on: Some("west".into()),
                        to: None,
                    },
                    what: FaultKind::Latency {
                        min_ms: 1,
                        max_ms: *max_ms,
                    },
                };
                lab.faults().add(seed, &[fault]);
            }
        }
    }
}
