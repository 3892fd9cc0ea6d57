//! Executes many runs on all threads: each once, and then a second time, since the same seed must give the same log.
//! The second round comes last, so that a time limit cuts the comparison first.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::outcome::{self, Outcome, Violation};
use crate::schedule::AnySchedule;
use crate::simulation::Simulation;
use crate::trace;
use crate::worker::Worker;

/// The most runs of one checkpoint that go to one thread.
const BATCH: usize = 64;

/// How often progress is printed.
const PROGRESS: Duration = Duration::from_secs(60);

/// The settings of a set of runs.
pub struct Runner<'a, E: Simulation> {
    /// `farshore-sim`.
    pub program: &'a Path,
    /// Runs at a time.
    pub threads: usize,
    /// 1, or 2 with the comparison.
    pub rounds: usize,
    /// Time after which no more runs begin.
    pub within: Option<Duration>,
    /// Whether to stop at the first violation.
    pub first: bool,
    /// What the processes log, as in RUST_LOG.
    pub log: &'a str,
    /// Called with the outcome of each run.
    pub on_outcome: &'a (dyn Fn(&E::Schedule, &Outcome) + Sync),
}

/// The result of a set of runs.
pub struct Report<S> {
    /// The schedules with a violation, by seed.
    pub failed: Vec<S>,
    /// Seeds that were not run, in order.
    pub late: Vec<u64>,
    /// Seeds that were not run a second time, in order.
    pub once: Vec<u64>,
    /// Runs that were made, repetitions included.
    pub runs: usize,
    simulated: f64,
    wall: f64,
}

impl<S> Report<S> {
    /// How fast it was.
    pub fn throughput(&self, threads: usize) -> String {
        let Self {
            runs,
            simulated,
            wall,
            ..
        } = self;
        format!(
            "{runs} runs in {wall:.0} s on {threads} threads: {:.0} runs and {:.1} simulated hours per minute, {:.0} times real time per thread",
            *runs as f64 * 60.0 / wall,
            simulated / wall / 60.0,
            simulated / wall / threads as f64
        )
    }
}

/// Runs that share a checkpoint and one worker.
struct Batch<S> {
    schedules: Vec<S>,
    again: bool,
}

/// Groups schedules into batches.
fn batches<S: AnySchedule>(
    schedules: impl IntoIterator<Item = S>,
    rounds: usize,
) -> VecDeque<Batch<S>> {
    let mut batches: Vec<Vec<S>> = Vec::new();
    for schedule in schedules {
        let same = |batch: &&mut Vec<S>| {
            batch.len() < BATCH
                && batch
                    .first()
                    .is_some_and(|s| s.checkpoint() == schedule.checkpoint())
        };
        match batches.iter_mut().rev().find(same) {
            Some(batch) => batch.push(schedule),
            None => batches.push(vec![schedule]),
        }
    }
    for batch in &mut batches {
        batch.sort_by_key(S::position);
    }
    (0..rounds)
        .flat_map(|round| {
            batches.iter().map(move |r| Batch {
                schedules: r.clone(),
                again: round > 0,
            })
        })
        .collect()
}

/// What all threads share.
struct Shared<S> {
    left: VecDeque<Batch<S>>,
    /// Runs in all rounds.
    all: usize,
    /// When progress was last printed.
    reported: Instant,
    /// Hashes of the logs, by seed.
    logs: BTreeMap<u64, u64>,
    report: Report<S>,
}

impl<S: AnySchedule, E: Simulation<Schedule = S>> Runner<'_, E> {
    /// Executes the runs of these schedules.
    ///
    /// # Errors
    /// The program does not start.
    #[expect(clippy::disallowed_methods, reason = "this is outside of all runs")]
    pub fn run_all(&self, schedules: impl IntoIterator<Item = S>) -> anyhow::Result<Report<S>> {
        let begun = Instant::now();
        let over = || self.within.is_some_and(|limit| begun.elapsed() >= limit);
        let left = batches(schedules, self.rounds);
        let shared = Mutex::new(Shared {
            all: left.iter().map(|batch| batch.schedules.len()).sum(),
            reported: begun,
            left,
            logs: BTreeMap::new(),
            report: Report {
                failed: Vec::new(),
                late: Vec::new(),
                once: Vec::new(),
                runs: 0,
                simulated: 0.0,
                wall: 0.0,
            },
        });
        let work = || -> anyhow::Result<()> {
            loop {
                let Some(batch) = lock(&shared).left.pop_front() else {
                    return Ok(());
                };
                self.run_batch(&batch, &over, &shared)?;
            }
        };
        std::thread::scope(|scope| {
            let all: Vec<_> = (0..self.threads).map(|_| scope.spawn(work)).collect();
            all.into_iter()
                .try_for_each(|thread| thread.join().unwrap_or_else(|_| anyhow::bail!("panicked")))
        })?;
        let mut report = shared
            .into_inner()
            .unwrap_or_else(PoisonError::into_inner)
            .report;
        report.wall = begun.elapsed().as_secs_f64();
        report.failed.sort_by_key(S::seed);
        report.failed.dedup_by_key(|s| s.seed());
        report.late.sort_unstable();
        report
            .once
            .retain(|seed| report.late.binary_search(seed).is_err());
        report.once.sort_unstable();
        Ok(report)
    }

    /// Runs a batch, or as much of it as there is time for.
    fn run_batch(
        &self,
        batch: &Batch<S>,
        over: &dyn Fn() -> bool,
        shared: &Mutex<Shared<S>>,
    ) -> anyhow::Result<()> {
        let mut worker = None;
        for schedule in &batch.schedules {
            let mut now = lock(shared);
            if over() || self.first && !now.report.failed.is_empty() {
                let late = if batch.again {
                    &mut now.report.once
                } else {
                    &mut now.report.late
                };
                late.push(schedule.seed());
                continue;
            }
            drop(now);
            let first = worker.is_none();
            let worker = match &mut worker {
                Some(worker) => worker,
                none => none.insert(Worker::<E>::start(
                    self.program,
                    schedule.checkpoint().clone(),
                    self.log,
                )?),
            };
            let mut outcome = worker.run(schedule);
            let log = trace::hash(&outcome.lines);
            // Whichever round ends later compares: the last runs of the first may still run in the second.
            let before = lock(shared).logs.insert(schedule.seed(), log);
            if before.is_some_and(|before| before != log) {
                outcome
                    .violations
                    .extend(compare::<E>(self.program, schedule, &outcome)?.or_else(|| {
                        let text =
                        "the log of the first run differs from that of the second and the third"
                            .to_owned();
                        Some(Violation {
                            invariant: REPEATABLE.into(),
                            text,
                        })
                    }));
            }
            if !batch.again || !outcome.violations.is_empty() {
                (self.on_outcome)(schedule, &outcome);
            }
            let mut shared = lock(shared);
            shared.report.runs += 1;
            if shared.reported.elapsed() >= PROGRESS {
                shared.reported += PROGRESS;
                eprintln!("{} of {} runs", shared.report.runs, shared.all);
            }
            shared.report.simulated += outcome.seconds
                - if first {
                    0.0
                } else {
                    outcome.checkpoint_seconds
                };
            if !outcome.violations.is_empty() {
                shared.report.failed.push(schedule.clone());
            }
        }
        Ok(())
    }
}

/// The invariant that one seed always gives the same log.
const REPEATABLE: &str = "repeatable";

/// Repeats a run, and reports where the two logs differ.
///
/// # Errors
/// `program` does not start.
pub fn compare<E: Simulation>(
    program: &Path,
    schedule: &E::Schedule,
    one: &Outcome,
) -> anyhow::Result<Option<Violation>> {
    let other = Worker::<E>::start(program, schedule.checkpoint().clone(), "off")?.run(schedule);
    let difference = outcome::difference(&one.lines, &other.lines);
    Ok(difference.map(|(line, one, other)| Violation {
        invariant: REPEATABLE.into(),
        text: format!("line {line}\n    first:  {one}\n    second: {other}"),
    }))
}

fn lock<S>(shared: &Mutex<Shared<S>>) -> MutexGuard<'_, Shared<S>> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
