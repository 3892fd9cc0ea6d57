//! The process in which the histories of one stem run: it lets the world come about once, and branches there.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;

use farshore_detshim::fork;

use crate::branches::{Branches, WALL_LIMIT, answer, read, reseed};
use crate::outcome::Outcome;
use crate::script::Script;

/// Reads schedules, one a line, all of the same stem; writes an outcome for each, one a line.
#[expect(
    clippy::disallowed_methods,
    reason = "within the history there is no thread; this is the way into it"
)]
pub fn serve<S: Script>(
    history: impl AsyncFnOnce(&S::Stem, &mut Branches<S>) -> Option<Outcome> + Send + 'static,
) -> ExitCode {
    farshore_apiserver::warm_up();
    let Some(first) = read() else {
        return ExitCode::SUCCESS;
    };
    // `std` draws the keys of its maps once for each thread: a history needs a thread without a past.
    let _ = std::thread::spawn(move || live(first, history)).join();
    ExitCode::FAILURE
}

/// The history of a stem and, in children of this process, of its branches.
fn live<S: Script>(
    first: S,
    history: impl AsyncFnOnce(&S::Stem, &mut Branches<S>) -> Option<Outcome>,
) {
    fork::end_within(WALL_LIMIT);
    reseed(first.stem_seed());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime without sockets needs nothing from the machine");
    let stem = first.stem().clone();
    let mut branches = Branches::of(first);
    let history = AssertUnwindSafe(|| runtime.block_on(history(&stem, &mut branches)));
    let ended = catch_unwind(history);
    // What is told is told whole.
    fork::end_within(0);
    match ended {
        Ok(None) => fork::leave(0),
        Ok(Some(outcome)) => answer(&outcome),
        Err(panic) => answer(&Outcome::broken("panics", said(&*panic))),
    }
    // Dropping the world would take time and show nothing.
    fork::leave(0)
}

fn said(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    let text = text.or_else(|| panic.downcast_ref::<&str>().map(|s| (*s).to_owned()));
    text.unwrap_or_else(|| "without a word".into())
}
