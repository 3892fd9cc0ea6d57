//! The crash points of the story: `pgctl recover` is interrupted, and the plan operator dies, after each of their writes.

use farshore_plan_api::{IMAGE, OPERATOR};
use farshore_plan_lab::pgctl::PGCTL;
use farshore_simulation::trace::{split, writer};

use crate::PHASE;
use crate::network::Connection::{EastPower, HubPower};
use crate::schedule::{Event, EventKind, Phase, Schedule};

/// The story without further events.
pub fn flows() -> Vec<(String, Schedule)> {
    let flow = |lost| Schedule {
        enumerated: true,
        lost,
        retires_first: true,
        ..Schedule::default()
    };
    vec![
        ("a loss of power".into(), flow(vec![HubPower, EastPower])),
        ("a partition".into(), flow(Vec::new())),
    ]
}

/// The writes of a process on a cluster in one phase of a log, each with its number.
pub fn writes<'a>(log: &'a [String], phase: &str, process: &str, on: &str) -> Vec<(u32, &'a str)> {
    let begin = format!("*** {PHASE}{phase}");
    let lines = log.iter().filter_map(|line| Some(split(line)?.1));
    let lines = lines.skip_while(|line| *line != begin).skip(1);
    let lines = lines.take_while(|line| !line.starts_with(&format!("*** {PHASE}")));
    let own = Some((process.to_owned(), on.to_owned()));
    let writes = (1..).zip(lines.filter(|line| writer(line) == own));
    // A review of permissions counts as a write, but changes nothing.
    writes
        .filter(|(_, line)| !line.contains("accessreviews"))
        .collect()
}

/// The flow again, once for each crash point in its log.
pub fn crash_points(flow: &Schedule, log: &[String]) -> Vec<Schedule> {
    let mut points = Vec::new();
    let mut add = |during: Phase, process: &str, what: fn(u32) -> EventKind| {
        for (n, _) in writes(log, &format!("{during:?}"), process, "west") {
            let mut one = flow.clone();
            one.events.push(Event {
                during,
                after_ms: 0,
                what: what(n),
            });
            points.push(one);
        }
    };
    let kill = |n| EventKind::KillAtWrite(IMAGE.into(), n);
    add(Phase::Recover, PGCTL, EventKind::Interrupt);
    add(Phase::Rejoin, PGCTL, EventKind::Interrupt);
    add(Phase::Failover, OPERATOR, kill);
    add(Phase::Failback, OPERATOR, kill);
    points
}
