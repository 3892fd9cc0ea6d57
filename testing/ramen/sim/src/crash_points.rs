//! The crash points of each flow of a global group: each operator dies at each of its writes, and each cluster loses
//! power in each state. They are enumerated, not random.

use farshore_ramen_lab::classes::GLOBAL;
use farshore_simulation::steps::{REACHED, first_step};
use farshore_simulation::trace::writer;

use super::is_work;
use super::schedule::Action::{DisableAll, Disaster, Enable, Move};
use super::schedule::DrAction::{Failover, Relocate};
use super::schedule::{App, Checkpoint, Fault, FaultKind, Place, Schedule, Step};

/// How long an outage lasts, in milliseconds: until a Lease has run out and a ManagedCluster is Unknown.
const OUTAGE_MS: u64 = 45_000;

/// The flows without faults, by name. Each begins on east.
pub fn flows() -> Vec<(String, Schedule)> {
    let flows = [
        ("enabling", Enable(2)),
        ("a failover from a lost site, and its return", Disaster),
        ("a failover from a live site", Move(Failover)),
        ("a relocation", Move(Relocate)),
        ("a third application", Enable(3)),
        ("disabling one, then all", DisableAll),
    ];
    let flow = |direct, action| Schedule {
        checkpoint: Checkpoint {
            direct,
            apps: vec![App::new(GLOBAL, "policy-0m"); 3],
            actions: Vec::from_iter((action != Enable(2)).then_some(Enable(2))),
            ..Checkpoint::default()
        },
        seed: 0,
        enumerated: true,
        steps: vec![Step {
            action,
            apart_ms: 500,
            after_ms: 0,
            faults: Vec::new(),
        }],
    };
    [("ocm", false), ("direct", true)]
        .into_iter()
        .flat_map(|(transport, direct)| {
            flows.map(|(name, action)| (format!("{name} ({transport})"), flow(direct, action)))
        })
        .collect()
}

/// The flow again, once for each crash point in its log.
pub fn crash_points(flow: &Schedule, log: &[String]) -> Vec<Schedule> {
    let mut faults = Vec::new();
    for place in Place::ALL {
        // To die before a write leaves what dying after the one before it leaves.
        let writes = first_step(log)
            .filter(|line| writer(line).is_some_and(|(_, on)| on == place.cluster("east")))
            .filter(|line| is_work("", line));
        let kill = |n| Fault::new(None, 0, FaultKind::KillAtWrite(place, n));
        faults.extend((1..=writes.count() as u32).map(kill));
        let steps = first_step(log).filter_map(|line| line.split_once(REACHED));
        faults.extend(
            steps.map(|(_, state)| Fault::new(Some(state), OUTAGE_MS, FaultKind::Down(place))),
        );
    }
    let with = |fault| {
        let mut one = flow.clone();
        one.steps[0].faults.push(fault);
        one
    };
    faults.into_iter().map(with).collect()
}
