//! The engine that scenarios run on, and its time.

use std::time::Duration;

use farshore_lab::bench::quiet_options;
use farshore_lab::engine::Engine;
use farshore_lab::lab::LabOptions;
use farshore_runtime::Clock;

/// Seconds after which a real lab has seen every periodic task at least once: probes and monitors
/// look every 15 s.
const TASTE: u64 = 35;

/// The API servers that the scenarios run on.
pub(crate) fn engine() -> Engine {
    match std::env::var("FARSHORE_ENGINE").as_deref() {
        Err(_) | Ok("" | "embedded") => Engine::Embedded,
        Ok("kube") => Engine::Kube,
        Ok(other) => panic!("FARSHORE_ENGINE is {other:?}; it can be embedded or kube"),
    }
}

/// Options of a lab on the chosen engine. For real servers, time goes on from here.
pub(crate) fn options() -> LabOptions {
    let mut options = quiet_options(1);
    options.engine = engine();
    if !options.engine.is_virtual() {
        if is_paused() {
            tokio::time::resume();
        }
        options.clock = Clock::system();
    }
    options
}

/// Whether time stands still; it goes on by nanoseconds otherwise.
fn is_paused() -> bool {
    let now = tokio::time::Instant::now();
    (0..1000).all(|_| tokio::time::Instant::now() == now)
}

/// Lets time pass: as much as is said in virtual time, a taste of it on real servers.
pub(crate) async fn pass(seconds: u64) {
    let seconds = if engine().is_virtual() {
        seconds
    } else {
        seconds.min(TASTE)
    };
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}
