//! The main function of a worker process: it reaches a checkpoint once, and forks there for each run.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;

use farshore_detshim::fork;

use crate::forks::{Forks, WALL_LIMIT, answer, read, reseed};
use crate::outcome::Outcome;
use crate::schedule::AnySchedule;
use crate::simulation::Simulation;

/// Reads schedules, one a line, all of the same checkpoint; writes an outcome for each, one a line.
#[expect(
    clippy::disallowed_methods,
    reason = "a run has no threads; this one starts it"
)]
pub fn serve<E: Simulation>() -> ExitCode {
    farshore_apiserver::warm_up();
    let Some(first) = read() else {
        return ExitCode::SUCCESS;
    };
    // `std` draws the keys of its maps once for each thread: a run needs a thread without a past.
    let _ = std::thread::spawn(move || simulate::<E>(first)).join();
    ExitCode::FAILURE
}

fn simulate<E: Simulation>(first: E::Schedule) {
    fork::end_within(WALL_LIMIT);
    reseed(first.checkpoint_seed());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime without sockets needs nothing from the machine");
    let checkpoint = first.checkpoint().clone();
    let mut forks = Forks::of(first);
    let ended = catch_unwind(AssertUnwindSafe(|| {
        runtime.block_on(E::run(&checkpoint, &mut forks))
    }));
    // Writing the outcome has no time limit.
    fork::end_within(0);
    match ended {
        Ok(None) => fork::leave(0),
        Ok(Some(outcome)) => answer(&outcome),
        Err(panic) => answer(&Outcome::broken("panics", panic_message(&*panic))),
    }
    // Dropping the lab would take time and show nothing.
    fork::leave(0)
}

fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    let text = text.or_else(|| panic.downcast_ref::<&str>().map(|s| (*s).to_owned()));
    text.unwrap_or_else(|| "no message".into())
}
