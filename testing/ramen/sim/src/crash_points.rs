//! Each flow of a global group, disturbed at each of its moments: each operator dies at each of its writes, and each cluster
//! loses its power at each step. Enumerated, not drawn.

use farshore_lab::ramen::classes::GLOBAL;

use super::is_work;
use super::schedule::Action::{DisableAll, Disaster, Enable, Move};
use super::schedule::How::{Failover, Relocate};
use super::schedule::{App, Fault, Place, Scene, Schedule, Stem, What};
use crate::moments::writer;
use crate::stage::{REACHED, first_scene};

/// How long an outage lasts, in milliseconds: until a Lease has run out and a ManagedCluster is Unknown.
const AWAY: u64 = 45_000;

/// Stories of one scene that nothing disturbs, by name. Each begins on east.
pub fn stories() -> Vec<(String, Schedule)> {
    let flows = [
        ("enabling", Enable(2)),
        ("a failover from a lost site, and its return", Disaster),
        ("a failover from a live site", Move(Failover)),
        ("a relocation", Move(Relocate)),
        ("a third application", Enable(3)),
        ("disabling one, then all", DisableAll),
    ];
    let story = |direct, action| Schedule {
        stem: Stem {
            direct,
            apps: vec![App::new(GLOBAL, "policy-0m"); 3],
            actions: Vec::from_iter((action != Enable(2)).then_some(Enable(2))),
            ..Stem::default()
        },
        seed: 0,
        enumerated: true,
        scenes: vec![Scene {
            action,
            apart_ms: 500,
            faults: Vec::new(),
        }],
    };
    [("ocm", false), ("direct", true)]
        .into_iter()
        .flat_map(|(transport, direct)| {
            flows.map(|(name, action)| (format!("{name} ({transport})"), story(direct, action)))
        })
        .collect()
}

/// The story again, once for each thing that can go wrong at a moment of it, as the log of the undisturbed one tells them.
pub fn disturbed(story: &Schedule, log: &[String]) -> Vec<Schedule> {
    let mut faults = Vec::new();
    for place in Place::ALL {
        // To die before a write leaves what dying after the one before it leaves.
        let writes = first_scene(log)
            .filter(|line| writer(line).is_some_and(|(_, on)| on == place.cluster("east")))
            .filter(|line| is_work("", line));
        let kill = |n| Fault::new(None, 0, What::KillAtWrite(place, n));
        faults.extend((1..=writes.count() as u32).map(kill));
        let steps = first_scene(log).filter_map(|line| line.split_once(REACHED));
        faults.extend(steps.map(|(_, state)| Fault::new(Some(state), AWAY, What::Down(place))));
    }
    let with = |fault| {
        let mut one = story.clone();
        one.scenes[0].faults.push(fault);
        one
    };
    faults.into_iter().map(with).collect()
}
