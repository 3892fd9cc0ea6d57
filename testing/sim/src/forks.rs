//! How one world goes on in many ways: its process is forked for each schedule that it is given, so that each
//! goes on from the same moment.

use std::hash::RandomState;
use std::io::Write;

use farshore_detshim::fork::{self, Ended};

use crate::outcome::Outcome;
use crate::script::Script;

/// How long a stem or a branch may take on the clock on the wall, in seconds, before it counts as hung.
pub const WALL_LIMIT: u32 = 600;

/// From now on all that is random in this thread is a function of `seed`.
pub fn reseed(seed: u64) {
    farshore_detshim::seed_thread(Some(seed));
    fastrand::seed(seed);
}

/// Moves the keys of the maps that are made from now on. `std` draws them once in the life of a thread and
/// counts up from there, so that otherwise all branches of a stem would see one order of things.
fn shuffle(seed: u64) {
    for _ in 0..seed % 4096 {
        std::hint::black_box(RandomState::new());
    }
}

/// How a world goes on once it has come about.
pub struct Branches<S> {
    first: Option<S>,
}

impl<S: Script> Branches<S> {
    /// Those of a world that comes about for a first schedule.
    pub fn of(first: S) -> Self {
        Self { first: Some(first) }
    }

    /// Waits for schedules and returns once for each, each time in a child of this process; in this
    /// process itself, returns nothing when there are no more.
    pub fn branch(&mut self) -> Option<S> {
        // While nobody asks for anything, nothing hangs.
        fork::end_within(0);
        loop {
            let schedule = self.first.take().or_else(read)?;
            let broken =
                match fork::fork().and_then(|child| child.map(fork::Child::wait).transpose()) {
                    Ok(None) => {
                        fork::end_within(WALL_LIMIT);
                        reseed(schedule.branch_seed());
                        shuffle(schedule.branch_seed());
                        return Some(schedule);
                    }
                    Ok(Some(Ended::Code(0))) => continue,
                    Ok(Some(Ended::TimedOut)) => {
                        Outcome::broken("hangs", format!("no end within {WALL_LIMIT} s"))
                    }
                    Ok(Some(ended)) => Outcome::broken("dies", format!("{ended:?}")),
                    Err(error) => Outcome::broken("starts", format!("forking the world: {error}")),
                };
            answer(&broken);
        }
    }
}

/// The next schedule; none when nobody will ask for any more.
pub fn read<S: Script>() -> Option<S> {
    let mut line = String::new();
    std::io::stdin().read_line(&mut line).ok()?;
    serde_json::from_str(&line).ok()
}

/// Tells whoever asked.
pub fn answer(outcome: &Outcome) {
    let mut out = std::io::stdout().lock();
    let written = serde_json::to_writer(&mut out, outcome)
        .map_err(std::io::Error::from)
        .and_then(|()| out.write_all(b"\n"))
        .and_then(|()| out.flush());
    if written.is_err() {
        // Who asked is gone.
        fork::leave(1);
    }
}
