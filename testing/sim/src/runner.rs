//! Runs many histories on all threads and judges them: once each, and then once more, since the same seed must give the
//! same log. The second round comes after the first, so that what there is no time for is the comparison.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::histories::Histories;
use crate::outcome::{self, Outcome, Violation};
use crate::script::Script;
use crate::trace;

/// Longest run of histories of one stem: so that no thread is left with all of them.
const RUN: usize = 64;

/// How often it is told how far all is.
const PROGRESS: Duration = Duration::from_secs(60);

/// How histories are judged.
pub struct Court<'a, S> {
    /// `farshore-sim`.
    pub program: &'a Path,
    /// Histories at a time.
    pub threads: usize,
    /// 1, or 2 with the comparison.
    pub rounds: usize,
    /// Time after which no more histories begin.
    pub within: Option<Duration>,
    /// Whether the first broken promise ends it.
    pub first: bool,
    /// What the processes log, as in RUST_LOG.
    pub log: &'a str,
    /// Hears of each history.
    pub tell: &'a (dyn Fn(&S, &Outcome) + Sync),
}

/// What came out.
pub struct Verdict<S> {
    /// Those that broke a promise, by seed.
    pub failed: Vec<S>,
    /// Seeds that were not run, in order.
    pub late: Vec<u64>,
    /// Seeds that were not run a second time, in order.
    pub once: Vec<u64>,
    /// Histories that were run, repetitions included.
    pub histories: usize,
    simulated: f64,
    wall: f64,
}

impl<S> Verdict<S> {
    /// How fast it was.
    pub fn figures(&self, threads: usize) -> String {
        let Self {
            histories,
            simulated,
            wall,
            ..
        } = self;
        format!(
            "{histories} histories in {wall:.0} s on {threads} threads: {:.0} histories and {:.1} simulated hours per minute, {:.0} simulated seconds per second and thread",
            *histories as f64 * 60.0 / wall,
            simulated / wall / 60.0,
            simulated / wall / threads as f64
        )
    }
}

/// Histories that share a stem and are run one after the other; in the second round, too.
struct Run<S> {
    schedules: Vec<S>,
    again: bool,
}

/// The runs of these schedules, each of one stem.
fn runs<S: Script>(schedules: impl IntoIterator<Item = S>, rounds: usize) -> VecDeque<Run<S>> {
    let mut runs: Vec<Vec<S>> = Vec::new();
    for schedule in schedules {
        let same = |run: &&mut Vec<S>| {
            run.len() < RUN && run.first().is_some_and(|s| s.stem() == schedule.stem())
        };
        match runs.iter_mut().rev().find(same) {
            Some(run) => run.push(schedule),
            None => runs.push(vec![schedule]),
        }
    }
    (0..rounds)
        .flat_map(|round| {
            runs.iter().map(move |r| Run {
                schedules: r.clone(),
                again: round > 0,
            })
        })
        .collect()
}

/// What all threads share.
struct Shared<S> {
    left: VecDeque<Run<S>>,
    /// Histories in all rounds.
    all: usize,
    /// When it was told last how far all is.
    told: Instant,
    /// Hashes of the logs, by seed.
    logs: BTreeMap<u64, u64>,
    verdict: Verdict<S>,
}

impl<S: Script> Court<'_, S> {
    /// Judges histories.
    ///
    /// # Errors
    /// The program does not start.
    #[expect(
        clippy::disallowed_methods,
        reason = "this is outside of all histories"
    )]
    pub fn judge(&self, schedules: impl IntoIterator<Item = S>) -> anyhow::Result<Verdict<S>> {
        let begun = Instant::now();
        let over = || self.within.is_some_and(|limit| begun.elapsed() >= limit);
        let left = runs(schedules, self.rounds);
        let shared = Mutex::new(Shared {
            all: left.iter().map(|run| run.schedules.len()).sum(),
            told: begun,
            left,
            logs: BTreeMap::new(),
            verdict: Verdict {
                failed: Vec::new(),
                late: Vec::new(),
                once: Vec::new(),
                histories: 0,
                simulated: 0.0,
                wall: 0.0,
            },
        });
        let work = || -> anyhow::Result<()> {
            loop {
                let Some(run) = lock(&shared).left.pop_front() else {
                    return Ok(());
                };
                self.follow(&run, &over, &shared)?;
            }
        };
        std::thread::scope(|scope| {
            let all: Vec<_> = (0..self.threads).map(|_| scope.spawn(work)).collect();
            all.into_iter()
                .try_for_each(|thread| thread.join().unwrap_or_else(|_| anyhow::bail!("panicked")))
        })?;
        let mut verdict = shared
            .into_inner()
            .unwrap_or_else(PoisonError::into_inner)
            .verdict;
        verdict.wall = begun.elapsed().as_secs_f64();
        verdict.failed.sort_by_key(S::seed);
        verdict.failed.dedup_by_key(|s| s.seed());
        verdict.late.sort_unstable();
        verdict
            .once
            .retain(|seed| verdict.late.binary_search(seed).is_err());
        verdict.once.sort_unstable();
        Ok(verdict)
    }

    /// Runs a run, or as much of it as there is time for.
    fn follow(
        &self,
        run: &Run<S>,
        over: &dyn Fn() -> bool,
        shared: &Mutex<Shared<S>>,
    ) -> anyhow::Result<()> {
        let mut histories = None;
        for schedule in &run.schedules {
            let mut now = lock(shared);
            if over() || self.first && !now.verdict.failed.is_empty() {
                let late = if run.again {
                    &mut now.verdict.once
                } else {
                    &mut now.verdict.late
                };
                late.push(schedule.seed());
                continue;
            }
            drop(now);
            let first = histories.is_none();
            let histories = match &mut histories {
                Some(histories) => histories,
                none => none.insert(Histories::logging(
                    self.program,
                    schedule.stem().clone(),
                    self.log,
                )?),
            };
            let mut outcome = histories.run(schedule);
            let log = trace::hash(&outcome.lines);
            // Whichever round ends later compares: the last histories of the first may still run in the second.
            let before = lock(shared).logs.insert(schedule.seed(), log);
            if before.is_some_and(|before| before != log) {
                outcome
                    .violations
                    .extend(compare(self.program, schedule, &outcome)?.or_else(|| {
                        let text =
                            "the first run had another log than the second and a third".to_owned();
                        Some(Violation {
                            invariant: ONE_HISTORY.into(),
                            text,
                        })
                    }));
            }
            if !run.again || !outcome.violations.is_empty() {
                (self.tell)(schedule, &outcome);
            }
            let mut shared = lock(shared);
            shared.verdict.histories += 1;
            if shared.told.elapsed() >= PROGRESS {
                shared.told += PROGRESS;
                eprintln!("{} of {} histories", shared.verdict.histories, shared.all);
            }
            shared.verdict.simulated +=
                outcome.seconds - if first { 0.0 } else { outcome.stem_seconds };
            if !outcome.violations.is_empty() {
                shared.verdict.failed.push(schedule.clone());
            }
        }
        Ok(())
    }
}

/// The invariant that one seed has one history.
const ONE_HISTORY: &str = "one-history";

/// Runs a history once more, and says where its log differs from this one.
///
/// # Errors
/// `program` does not start.
pub fn compare<S: Script>(
    program: &Path,
    schedule: &S,
    one: &Outcome,
) -> anyhow::Result<Option<Violation>> {
    let other = Histories::of(program, schedule.stem().clone())?.run(schedule);
    let difference = outcome::difference(&one.lines, &other.lines);
    Ok(difference.map(|(line, one, other)| Violation {
        invariant: ONE_HISTORY.into(),
        text: format!("line {line}\n    first:  {one}\n    second: {other}"),
    }))
}

fn lock<S>(shared: &Mutex<Shared<S>>) -> MutexGuard<'_, Shared<S>> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
