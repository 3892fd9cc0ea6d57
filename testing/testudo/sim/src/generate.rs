//! Generates a schedule from a seed. Faults are triggered by states, not by times: most steps take no virtual time.

use std::time::Duration;

use farshore_lab::fence::CrashPoint;
use farshore_lab::profile::Profile;
use farshore_lab::rng::Rng;
use farshore_simulation::faults::random_wire_fault;
use farshore_simulation::simulation::profile_of;
use farshore_testudo_api::operation::OperationType::{
    self, Failover, Reprotect, SyncData, SyncOnce, Undo,
};
use farshore_testudo_api::operation::StepName::UndoPoint;
use farshore_testudo_core::operation::plan;

use super::SYNC_STATES;
use super::schedule::Action::{
    self, Damage, Drill, Force, ForeignClaim, Intrude, Lossless, Operate, Protect, Prune, Recover,
    Restore, StartStandby,
};
use super::schedule::Place::{Hub, Primary, Secondary, Store};
use super::schedule::{Checkpoint, Fault, FaultKind, Schedule, Step, VeleroFault};

/// So many seeds in a row share a checkpoint.
const SEEDS_PER_CHECKPOINT: u64 = 10;

/// One of so many seeds in a row ends with a restore. It is not drawn, so that a short range of seeds has one too.
const RESTORE_EVERY: u64 = 7;

const VELERO_FAULTS: [VeleroFault; 11] = [
    VeleroFault::BackupFails,
    VeleroFault::BackupFailsSilently,
    VeleroFault::RestoreFails,
    VeleroFault::RestoreFailsSilently,
    VeleroFault::RestoreStalls,
    VeleroFault::VolumeBackupsLate,
    VeleroFault::VolumeBackupLost,
    VeleroFault::BackupSyncPaused,
    VeleroFault::DoneFileLost,
    VeleroFault::QueueFull,
    VeleroFault::LocationsUnavailable,
];

/// The schedule of a seed.
pub fn schedule(seed: u64) -> Schedule {
    let checkpoint = checkpoint(seed / SEEDS_PER_CHECKPOINT, profile_of(seed));
    let rng = &mut Rng::new(seed, "actions");
    let mut steps: Vec<Step> = Vec::new();
    if checkpoint.actions.is_empty() {
        steps.push(Protect.into());
    } else if !checkpoint.scheduled && rng.chance(10) {
        // Only while no run can be under way: the operator polls for a standby that starts during one.
        steps.extend([StartStandby.into(), Recover.into()]);
    }
    steps.extend(episode(rng));
    if rng.chance(30) {
        steps.extend(rng.chance(50).then(|| Recover.into()));
        steps.extend(episode(rng));
    }
    vary(&mut steps, &mut Rng::new(seed, "variants"));
    if seed % RESTORE_EVERY == RESTORE_EVERY - 1 {
        steps.extend([Damage.into(), restore(&mut Rng::new(seed, "restore"))]);
    }
    let rng = &mut Rng::new(seed, "faults");
    for step in &mut steps {
        let states = states(step.action);
        if !states.is_empty() {
            step.faults
                .extend((0..rng.between(0, 2)).map(|_| fault(rng, &states)));
        }
    }
    threaten_last_copy(&mut steps, &mut Rng::new(seed, "last copy"));
    // Only without a schedule: a sync would recreate the standby's PVC before the other application does.
    let has_restored = steps.iter().any(|step| step.action == Damage);
    if !checkpoint.scheduled && !has_restored && Rng::new(seed, "foreign claim").chance(15) {
        steps.push(ForeignClaim.into());
    }
    Schedule {
        checkpoint,
        seed,
        enumerated: false,
        steps,
    }
}

/// Adds faults to undo points, and prunes some instances while a site is lost.
fn threaten_last_copy(steps: &mut Vec<Step>, rng: &mut Rng) {
    for step in steps.iter_mut() {
        if step.action == Operate(Reprotect) && rng.chance(30) {
            step.faults.push(fault(rng, &[UndoPoint.to_string()]));
        }
    }
    if rng.chance(10) {
        steps.push(Prune(*rng.one_of(&[Primary, Secondary])).into());
    }
}

/// A restore with at least one fault.
fn restore(rng: &mut Rng) -> Step {
    let force = rng.chance(25);
    let action = Restore { force };
    let first = if force {
        Fault::new(None, 0, FaultKind::Lost(Primary))
    } else {
        fault(rng, &states(action))
    };
    Step {
        action,
        faults: vec![first],
    }
}

/// Makes some failovers lossless, and puts obstacles on the standby.
fn vary(steps: &mut Vec<Step>, rng: &mut Rng) {
    // Only while no restore can be under way, which would overwrite the other tool's ConfigMap with the application's.
    if steps[0].action == Operate(SyncOnce) && rng.chance(50) {
        steps.insert(0, Intrude.into());
    }
    for step in steps {
        if step.action == Operate(Failover) && rng.chance(35) {
            step.action = Lossless;
        }
        let moments = match step.action {
            Operate(Failover) | Lossless => &[
                None,
                Some("FinalSync"),
                Some("Restore Completed"),
                Some("ScaleUpTarget"),
            ][..],
            Operate(SyncOnce) => &[None],
            _ => continue,
        };
        if rng.chance(20) {
            let at = *rng.one_of(moments);
            step.faults.push(Fault::new(at, 0, FaultKind::ClassMissing));
        }
    }
}

fn checkpoint(seed: u64, profile: Profile) -> Checkpoint {
    let rng = &mut Rng::new(seed, "world");
    Checkpoint {
        seed,
        profile,
        old_velero: rng.chance(25),
        database: rng.chance(50),
        scheduled: rng.chance(30),
        cluster_resources: rng.chance(50),
        actions: match seed % 6 {
            // The roles are no longer those of the config.
            1 | 3 => vec![Protect, Operate(Failover), Operate(Reprotect)],
            5 => vec![],
            _ => vec![Protect],
        },
    }
}

/// Actions that lead from a protected application to a protected one, if all goes well.
fn episode(rng: &mut Rng) -> Vec<Step> {
    let with = |action, fault| Step {
        action,
        faults: vec![fault],
    };
    let lasting = |what| Fault::new(None, 60_000, what);
    let back = Operate(*rng.one_of(&[Reprotect, Undo])).into();
    let disaster = with(
        Force(Failover),
        Fault::new(None, 0, FaultKind::Lost(Primary)),
    );
    match rng.between(0, 99) {
        0..=24 => vec![with(
            Operate(SyncOnce),
            lasting(FaultKind::Velero(*rng.one_of(&VELERO_FAULTS))),
        )],
        25..=49 => vec![Operate(Failover).into(), back],
        50..=59 => {
            let step = rng.one_of(plan(Failover)).to_string();
            vec![with(
                Operate(Failover),
                Fault::new(Some(&step), 0, FaultKind::Cancel),
            )]
        }
        60..=69 => vec![disaster, back],
        // The source runs on where nobody can stop it.
        70..=77 => vec![
            with(Force(Failover), lasting(FaultKind::Api(Primary))),
            back,
        ],
        // The disaster meets a torn standby.
        78..=85 => {
            let fault =
                *rng.one_of(&[VeleroFault::RestoreFails, VeleroFault::RestoreFailsSilently]);
            vec![
                with(Operate(SyncData), lasting(FaultKind::Velero(fault))),
                disaster,
            ]
        }
        _ => vec![Drill.into()],
    }
}

/// The states that an action goes through; none if it is left alone.
fn states(action: Action) -> Vec<String> {
    let (steps, sync): (_, &[&str]) = match action {
        StartStandby | Intrude | ForeignClaim | Recover | Damage | Prune(_) => return Vec::new(),
        Protect => (&[][..], &SYNC_STATES),
        // It takes no backup.
        Drill => (plan(OperationType::Drill), &SYNC_STATES[3..]),
        Operate(kind @ Undo) | Force(kind) => (plan(kind), &[]),
        Operate(kind) => (plan(kind), &SYNC_STATES),
        Restore { .. } => {
            let mut all = states(Lossless);
            all.retain(|state| state != "FinalSync");
            all.extend(["RestoreResource".into(), "RestoreData".into()]);
            return all;
        }
        Lossless => return [states(Operate(Failover)), vec!["Sync".into()]].concat(),
    };
    // Its faults come from another stream, so that known seeds keep their meaning.
    let steps = steps.iter().filter(|step| **step != UndoPoint);
    let steps = steps.map(ToString::to_string);
    steps.chain(sync.iter().map(ToString::to_string)).collect()
}

fn fault(rng: &mut Rng, states: &[String]) -> Fault {
    let lasts = rng
        .duration(Duration::from_secs(1), Duration::from_secs(200))
        .as_millis() as u64;
    let place = *rng.one_of(&[Primary, Secondary, Store]);
    let (what, for_ms) = match rng.between(0, 99) {
        0..=14 => {
            let moment = *rng.one_of(&[CrashPoint::BeforeSent, CrashPoint::AfterApplied]);
            (FaultKind::KillAtWrite(rng.between(1, 8) as u32, moment), 0)
        }
        15..=26 => {
            let process = *rng.one_of(&["testudo-operator", "velero", "node-agent"]);
            (FaultKind::Restart(process.into()), 0)
        }
        27..=41 => (FaultKind::Down(place), lasts),
        42..=45 => (FaultKind::Lost(place), 0),
        46..=55 => (
            FaultKind::Api(*rng.one_of(&[Hub, Primary, Secondary])),
            lasts,
        ),
        56..=84 => (
            FaultKind::Wire(*rng.one_of(&[Hub, place]), random_wire_fault(rng)),
            lasts,
        ),
        85..=97 => (FaultKind::Velero(*rng.one_of(&VELERO_FAULTS)), lasts),
        _ => (FaultKind::Cancel, 0),
    };
    Fault {
        at: rng.chance(85).then(|| rng.one_of(states).clone()),
        after_ms: if rng.chance(30) {
            rng.between(1, 3_000)
        } else {
            0
        },
        for_ms,
        what,
    }
}
