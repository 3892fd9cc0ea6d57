//! Forks the process at a checkpoint, once for each schedule, so that all their runs continue from the same state.

use std::hash::RandomState;
use std::io::Write;

use farshore_detshim::fork::{self, Ended};

use crate::outcome::Outcome;
use crate::schedule::AnySchedule;

/// Real seconds after which a checkpoint or a run counts as hung.
pub const WALL_LIMIT: u32 = 600;

/// From now on all that is random in this thread is a function of `seed`.
pub fn reseed(seed: u64) {
    farshore_detshim::seed_thread(Some(seed));
    fastrand::seed(seed);
}

/// Moves the keys of the maps that are made from now on. `std` draws them once in the life of a thread and
/// counts up from there, so that otherwise all runs of a checkpoint would see one order of things.
fn shuffle(seed: u64) {
    for _ in 0..seed % 4096 {
        std::hint::black_box(RandomState::new());
    }
}

/// The schedules that continue from one checkpoint.
pub struct Forks<S> {
    /// It has been read, and has not run.
    next: Option<S>,
}

impl<S: AnySchedule> Forks<S> {
    /// Begins with the schedule that the checkpoint was taken from.
    pub fn of(first: S) -> Self {
        Self { next: Some(first) }
    }

    /// Hands the remaining schedules to another owner, such as a task.
    pub fn take(&mut self) -> Self {
        Self {
            next: self.next.take(),
        }
    }

    /// As [`Self::fork`], for a lab that did not start: every schedule fails.
    pub fn fail_to_start(&mut self, error: &anyhow::Error) -> Option<Outcome> {
        self.fork()?;
        Some(Outcome::broken("starts", format!("{error:#}")))
    }

    /// Waits for schedules and returns once for each, each time in a child of this process; in this
    /// process itself, returns nothing when there are no more.
    pub fn fork(&mut self) -> Option<S> {
        let schedule = self.fork_while(|_| true)?;
        reseed(schedule.fork_seed());
        shuffle(schedule.fork_seed());
        Some(schedule)
    }

    /// As [`Self::fork`], but only up to the first schedule that is not due. This process can then go on, and fork for that one
    /// later. A child keeps this process's randomness.
    pub fn fork_while(&mut self, is_due: impl Fn(&S) -> bool) -> Option<S> {
        // Waiting for a schedule has no time limit.
        fork::end_within(0);
        loop {
            let schedule = self.next.take().or_else(read)?;
            if !is_due(&schedule) {
                fork::end_within(WALL_LIMIT);
                self.next = Some(schedule);
                return None;
            }
            let broken =
                match fork::fork().and_then(|child| child.map(fork::Child::wait).transpose()) {
                    Ok(None) => {
                        fork::end_within(WALL_LIMIT);
                        return Some(schedule);
                    }
                    Ok(Some(Ended::Code(0))) => continue,
                    Ok(Some(Ended::TimedOut)) => Outcome::broken(
                        "hangs",
                        format!("timed out after {WALL_LIMIT} s of real time"),
                    ),
                    Ok(Some(ended)) => Outcome::broken("dies", format!("{ended:?}")),
                    Err(error) => Outcome::broken("starts", format!("cannot fork: {error}")),
                };
            answer(&broken);
        }
    }
}

/// The next schedule on stdin, if there is one.
pub fn read<S: AnySchedule>() -> Option<S> {
    let mut line = String::new();
    std::io::stdin().read_line(&mut line).ok()?;
    serde_json::from_str(&line).ok()
}

/// Writes an outcome to stdout.
pub fn answer(outcome: &Outcome) {
    let mut out = std::io::stdout().lock();
    let written = serde_json::to_writer(&mut out, outcome)
        .map_err(std::io::Error::from)
        .and_then(|()| out.write_all(b"\n"))
        .and_then(|()| out.flush());
    if written.is_err() {
        // The runner has ended.
        fork::leave(1);
    }
}
