//! Limits how many labs run at once, and starts the longest tests first. The test harness would go by name, and end with
//! one long test on an idle machine.

use std::collections::BTreeSet;
use std::sync::{Condvar, Mutex};

/// A lab on embedded API servers and its commands use about a sixth of a core.
const EMBEDDED_LABS_PER_CORE: usize = 6;

/// How the names of the tests of about half a minute or more begin, the longest first. The order affects only the duration of a run.
const LONGEST: [&str; 25] = [
    "night::",
    "tools::pgctl::",
    "runbook::",
    "plans::the_commands_of_the_plans_page",
    "points::",
    "setup::the_",
    "testudo::",
    "witness::",
    "ramen::the_commands_",
    "dr::",
    "tools::install::the_installation_page",
    "tools::wrong_input::",
    "lost_hub::testudos_",
    "quickstart::",
    "lost_hub::",
    "ramen::",
    "testudo_defaults::",
    "link::",
    "tools::tsrctl::",
    "whatif::whatif_predicts_the_losses_of_a_zone",
    "five_commands::",
    "plans::",
    "tools::gather::a_bundle_",
    "installed::",
    "tools::kubeconfigs::kubeconfigs_",
];

struct Queue {
    /// The rank and the name of each test.
    waiting: BTreeSet<(usize, String)>,
    running: usize,
    /// A start takes a whole core, so at most one lab starts on each.
    starting: usize,
}

static QUEUE: Mutex<Queue> = Mutex::new(Queue {
    waiting: BTreeSet::new(),
    running: 0,
    starting: 0,
});
static CHANGED: Condvar = Condvar::new();

fn update(change: impl FnOnce(&mut Queue)) {
    change(&mut QUEUE.lock().unwrap());
    CHANGED.notify_all();
}

/// Held while a lab runs. A test holds one at a time.
pub struct Slot(());

/// Held until the lab is ready.
pub struct Starting(());

impl Drop for Slot {
    fn drop(&mut self) {
        update(|queue| queue.running -= 1);
    }
}

impl Drop for Starting {
    fn drop(&mut self) {
        update(|queue| queue.starting -= 1);
    }
}

/// Waits until the calling test may start a lab with this `--engine`.
pub fn wait_for_turn(engine: &str) -> (Slot, Starting) {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let limit = match engine {
        "embedded" => cores * EMBEDDED_LABS_PER_CORE,
        _ => cores,
    };
    // The harness names each thread after its test.
    let name = std::thread::current().name().unwrap().to_owned();
    let rank = LONGEST.iter().position(|start| name.starts_with(start));
    let ticket = (rank.unwrap_or(LONGEST.len()), name);

    let mut queue = QUEUE.lock().unwrap();
    queue.waiting.insert(ticket.clone());
    while queue.starting >= cores
        || queue.running >= limit
        || queue.waiting.first() != Some(&ticket)
    {
        queue = CHANGED.wait(queue).unwrap();
    }
    queue.waiting.remove(&ticket);
    queue.running += 1;
    queue.starting += 1;
    // The next in line may start too.
    CHANGED.notify_all();
    (Slot(()), Starting(()))
}
