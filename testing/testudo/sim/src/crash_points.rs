//! The crash points of each flow: the operator dies at each write, and each site and the object store go down in each
//! state. They are enumerated, not random.

use farshore_lab::fence::CrashPoint;
use farshore_simulation::steps::{REACHED, first_step};
use farshore_simulation::trace::writer;
use farshore_testudo_api::operation::OperationType::{Failover, Reprotect, SyncOnce, Undo};

use super::SYNC_STATES;
use super::schedule::Action::{self, Drill, Force, Lossless, Operate, Protect};
use super::schedule::{Checkpoint, Fault, FaultKind, Place, Schedule, Step};

/// How long a short outage lasts, in milliseconds.
const OUTAGE_MS: u64 = 45_000;

/// The flows without faults, by name.
pub fn flows() -> Vec<(String, Schedule)> {
    let flow = |before: &[Action], action, faults| Schedule {
        checkpoint: Checkpoint {
            database: true,
            actions: before.into(),
            ..Checkpoint::default()
        },
        seed: 0,
        enumerated: true,
        steps: vec![Step { action, faults }],
    };
    let active = [Protect, Operate(Failover)];
    let lost = Fault::new(None, 0, FaultKind::Lost(Place::Primary));
    let flows = [
        ("a first sync", flow(&[], Protect, vec![])),
        ("a later sync", flow(&[Protect], Operate(SyncOnce), vec![])),
        (
            "a planned failover",
            flow(&[Protect], Operate(Failover), vec![]),
        ),
        (
            "a forced failover",
            flow(&[Protect], Force(Failover), vec![lost]),
        ),
        ("a lossless failover", flow(&[Protect], Lossless, vec![])),
        ("a reprotect", flow(&active, Operate(Reprotect), vec![])),
        ("an undo", flow(&active, Operate(Undo), vec![])),
        ("a drill", flow(&[Protect], Drill, vec![])),
    ];
    flows.map(|(name, flow)| (name.into(), flow)).into()
}

/// The flow again, once for each crash point in its log.
pub fn crash_points(flow: &Schedule, log: &[String]) -> Vec<Schedule> {
    let step = first_step(log);
    // To die before a write leaves what dying after the one before it leaves.
    let mut faults: Vec<Fault> = (1..=step.clone().filter_map(writer).count() as u32)
        .map(|n| Fault::new(None, 0, FaultKind::KillAtWrite(n, CrashPoint::AfterApplied)))
        .collect();
    let given = &flow.steps[0].faults;
    for (_, state) in step.filter_map(|line| line.split_once(REACHED)) {
        for place in [Place::Primary, Place::Secondary, Place::Store] {
            if given
                .iter()
                .any(|fault| fault.what == FaultKind::Lost(place))
            {
                continue;
            }
            faults.push(Fault::new(Some(state), OUTAGE_MS, FaultKind::Down(place)));
            // A loss takes minutes. Within a sync it is tried where that has a half-written volume to leave.
            if given.is_empty() && (!SYNC_STATES.contains(&state) || state.starts_with("PodVolume"))
            {
                faults.push(Fault::new(Some(state), 0, FaultKind::Lost(place)));
            }
        }
    }
    let with = |fault| {
        let mut one = flow.clone();
        one.steps[0].faults.push(fault);
        one
    };
    faults.into_iter().map(with).collect()
}
