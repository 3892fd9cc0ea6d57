//! Each story, disturbed at each of its moments: the operator dies at each write, and either site and the object store go
//! away in each state. Enumerated, not drawn.

use farshore_api::testudo::operation::OperationType::{Failover, Reprotect, SyncOnce, Undo};
use farshore_lab::fence::Moment;

use super::SYNC_STATES;
use super::schedule::Action::{self, Drill, Force, Operate, Protect};
use super::schedule::{Fault, Place, Scene, Schedule, Stem, What};
use crate::moments::writer;
use crate::stage::{REACHED, first_scene};

/// How long a short outage lasts, in milliseconds.
const AWAY: u64 = 45_000;

/// Stories of one scene that nothing disturbs, by name.
pub fn stories() -> Vec<(&'static str, Schedule)> {
    let story = |before: &[Action], action, faults| Schedule {
        stem: Stem {
            database: true,
            actions: before.into(),
            ..Stem::default()
        },
        seed: 0,
        enumerated: true,
        scenes: vec![Scene { action, faults }],
    };
    let active = [Protect, Operate(Failover)];
    let lost = Fault::new(None, What::Lost(Place::Primary));
    vec![
        ("a first sync", story(&[], Protect, vec![])),
        ("a later sync", story(&[Protect], Operate(SyncOnce), vec![])),
        (
            "a planned failover",
            story(&[Protect], Operate(Failover), vec![]),
        ),
        (
            "a forced failover",
            story(&[Protect], Force(Failover), vec![lost]),
        ),
        ("a reprotect", story(&active, Operate(Reprotect), vec![])),
        ("an undo", story(&active, Operate(Undo), vec![])),
        ("a drill", story(&[Protect], Drill, vec![])),
    ]
}

/// The story again, once for each thing that can go wrong at a moment of it, as the log of the undisturbed one tells them.
pub fn disturbed(story: &Schedule, log: &[String]) -> Vec<Schedule> {
    let scene = first_scene(log);
    // To die before a write leaves what dying after the one before it leaves.
    let mut faults: Vec<Fault> = (1..=scene.clone().filter_map(writer).count() as u32)
        .map(|n| Fault::new(None, What::KillAtWrite(n, Moment::AfterApplied)))
        .collect();
    let given = &story.scenes[0].faults;
    for (_, state) in scene.filter_map(|line| line.split_once(REACHED)) {
        for place in [Place::Primary, Place::Secondary, Place::Store] {
            if given.iter().any(|fault| fault.what == What::Lost(place)) {
                continue;
            }
            faults.push(Fault {
                for_ms: AWAY,
                ..Fault::new(Some(state), What::Down(place))
            });
            // A loss takes minutes. Within a sync it is tried where that has a half-written volume to leave.
            if given.is_empty() && (!SYNC_STATES.contains(&state) || state.starts_with("PodVolume"))
            {
                faults.push(Fault::new(Some(state), What::Lost(place)));
            }
        }
    }
    let with = |fault| {
        let mut one = story.clone();
        one.scenes[0].faults.push(fault);
        one
    };
    faults.into_iter().map(with).collect()
}
