//! Draws a schedule from a seed. Faults are tied to states, not to times: most steps take no time at all.

use std::time::Duration;

use farshore_api::testudo::operation::OperationType::{
    self, Failover, Reprotect, SyncData, SyncOnce, Undo,
};
use farshore_lab::draw::Draw;
use farshore_lab::fence::Moment;
use farshore_testudo_core::operation::plan;

use super::SYNC_STATES;
use super::schedule::Action::{self, Drill, Force, Operate, Protect, Recover, StartStandby};
use super::schedule::Place::{Hub, Primary, Secondary, Store};
use super::schedule::{Fault, Pitfall, Scene, Schedule, Stem, What};
use crate::draw::on_the_wire;

/// So many seeds in a row share a stem.
const SEEDS_OF_A_STEM: u64 = 10;

const PITFALLS: [Pitfall; 11] = [
    Pitfall::BackupFails,
    Pitfall::BackupFailsSilently,
    Pitfall::RestoreFails,
    Pitfall::RestoreFailsSilently,
    Pitfall::RestoreStalls,
    Pitfall::VolumeBackupsLate,
    Pitfall::VolumeBackupLost,
    Pitfall::BackupSyncPaused,
    Pitfall::DoneFileLost,
    Pitfall::QueueFull,
    Pitfall::LocationsUnavailable,
];

/// The schedule of a seed.
pub fn schedule(seed: u64) -> Schedule {
    let stem = stem(seed / SEEDS_OF_A_STEM);
    let draw = &mut Draw::new(seed, "actions");
    let mut scenes: Vec<Scene> = Vec::new();
    if stem.actions.is_empty() {
        scenes.push(Protect.into());
    } else if !stem.scheduled && draw.chance(10) {
        // Only while no run can be under way: the operator polls for a standby that starts during one.
        scenes.extend([StartStandby.into(), Recover.into()]);
    }
    scenes.extend(episode(draw));
    if draw.chance(30) {
        scenes.extend(draw.chance(50).then(|| Recover.into()));
        scenes.extend(episode(draw));
    }
    let draw = &mut Draw::new(seed, "faults");
    for scene in &mut scenes {
        let states = states(scene.action);
        if !states.is_empty() {
            scene
                .faults
                .extend((0..draw.between(0, 2)).map(|_| fault(draw, &states)));
        }
    }
    Schedule {
        stem,
        seed,
        enumerated: false,
        scenes,
    }
}

fn stem(seed: u64) -> Stem {
    let draw = &mut Draw::new(seed, "world");
    Stem {
        seed,
        old_velero: draw.chance(25),
        database: draw.chance(50),
        scheduled: draw.chance(30),
        actions: match seed % 6 {
            // The roles are no longer those of the config.
            1 | 3 => vec![Protect, Operate(Failover), Operate(Reprotect)],
            5 => vec![],
            _ => vec![Protect],
        },
    }
}

/// Actions that lead from a protected application to a protected one, if all goes well.
fn episode(draw: &mut Draw) -> Vec<Scene> {
    let with = |action, fault| Scene {
        action,
        faults: vec![fault],
    };
    let lasting = |what| Fault {
        for_ms: 60_000,
        ..Fault::new(None, what)
    };
    let back = Operate(*draw.one_of(&[Reprotect, Undo])).into();
    let disaster = with(Force(Failover), Fault::new(None, What::Lost(Primary)));
    match draw.between(0, 99) {
        0..=24 => vec![with(
            Operate(SyncOnce),
            lasting(What::Velero(*draw.one_of(&PITFALLS))),
        )],
        25..=49 => vec![Operate(Failover).into(), back],
        50..=59 => {
            let step = draw.one_of(plan(Failover)).to_string();
            vec![with(
                Operate(Failover),
                Fault::new(Some(&step), What::Cancel),
            )]
        }
        60..=69 => vec![disaster, back],
        // The source runs on where nobody can stop it.
        70..=77 => vec![with(Force(Failover), lasting(What::Api(Primary))), back],
        // The disaster meets a torn standby.
        78..=85 => {
            let pitfall = *draw.one_of(&[Pitfall::RestoreFails, Pitfall::RestoreFailsSilently]);
            vec![
                with(Operate(SyncData), lasting(What::Velero(pitfall))),
                disaster,
            ]
        }
        _ => vec![Drill.into()],
    }
}

/// The states that an action goes through; none if it is left alone.
fn states(action: Action) -> Vec<String> {
    let (steps, sync): (_, &[&str]) = match action {
        StartStandby | Recover => return Vec::new(),
        Protect => (&[][..], &SYNC_STATES),
        // It takes no backup.
        Drill => (plan(OperationType::Drill), &SYNC_STATES[3..]),
        Operate(kind @ Undo) | Force(kind) => (plan(kind), &[]),
        Operate(kind) => (plan(kind), &SYNC_STATES),
    };
    let steps = steps.iter().map(ToString::to_string);
    steps.chain(sync.iter().map(ToString::to_string)).collect()
}

fn fault(draw: &mut Draw, states: &[String]) -> Fault {
    let lasts = draw
        .duration(Duration::from_secs(1), Duration::from_secs(200))
        .as_millis() as u64;
    let place = *draw.one_of(&[Primary, Secondary, Store]);
    let (what, for_ms) = match draw.between(0, 99) {
        0..=14 => {
            let moment = *draw.one_of(&[Moment::BeforeSent, Moment::AfterApplied]);
            (What::KillAtWrite(draw.between(1, 8) as u32, moment), 0)
        }
        15..=26 => {
            let process = *draw.one_of(&["testudo-operator", "velero", "node-agent"]);
            (What::Restart(process.into()), 0)
        }
        27..=41 => (What::Down(place), lasts),
        42..=45 => (What::Lost(place), 0),
        46..=55 => (What::Api(*draw.one_of(&[Hub, Primary, Secondary])), lasts),
        56..=84 => (
            What::Wire(*draw.one_of(&[Hub, place]), on_the_wire(draw)),
            lasts,
        ),
        85..=97 => (What::Velero(*draw.one_of(&PITFALLS)), lasts),
        _ => (What::Cancel, 0),
    };
    Fault {
        at: draw.chance(85).then(|| draw.one_of(states).clone()),
        after_ms: if draw.chance(30) {
            draw.between(1, 3_000)
        } else {
            0
        },
        for_ms,
        what,
    }
}
