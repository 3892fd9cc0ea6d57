//! Tests that need the program `farshore-sim`.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod regressions;
mod repeats;

use std::path::Path;

use farshore_simulation::schedule::AnySchedule;
use farshore_simulation::simulation::Simulation;
use farshore_simulation::worker::Worker;

fn program() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_farshore-sim"))
}

fn worker<E: Simulation>(schedule: &E::Schedule) -> Worker<E> {
    Worker::start(program(), schedule.checkpoint().clone(), "off").unwrap()
}
