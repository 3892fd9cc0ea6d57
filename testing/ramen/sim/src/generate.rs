//! Generates a schedule from a seed. Faults are triggered by states, not by times: most steps take no virtual time.

use std::time::Duration;

use farshore_lab::profile::Profile;
use farshore_lab::rng::Rng;
use farshore_ramen_lab::Oracle;
use farshore_ramen_lab::classes::{
    GLOBAL, GLOBAL_2, OFFLOADED, REGIONAL, SNAPSHOTS, SNAPSHOTS_LOCAL,
};
use farshore_simulation::faults::random_wire_fault;
use farshore_simulation::simulation::profile_of;

use super::app_name;
use super::schedule::Action::{
    self, Disable, DisableAll, DisableWhileLost, Disaster, Enable, ForeignVolume, Move,
};
use super::schedule::DrAction::{Failover, Relocate};
use super::schedule::Place::{self, Primary, Secondary};
use super::schedule::{App, Checkpoint, Fault, FaultKind, Refused, Schedule, Step, VendorFault};

/// So many seeds in a row share a checkpoint.
const SEEDS_PER_CHECKPOINT: u64 = 10;

const VENDOR_FAULTS: [VendorFault; 7] = [
    VendorFault::Paused,
    VendorFault::Slow,
    VendorFault::PromotionFails,
    VendorFault::DemotionFails,
    VendorFault::Invalid,
    VendorFault::OnePrimary,
    VendorFault::NoMaintenance,
];

/// The schedule of a seed.
pub fn schedule(seed: u64) -> Schedule {
    let checkpoint = checkpoint(seed / SEEDS_PER_CHECKPOINT, profile_of(seed));
    let (rng, apps) = (&mut Rng::new(seed, "actions"), checkpoint.apps.len());
    let mut actions = Vec::from_iter(checkpoint.actions.is_empty().then_some(Enable(apps)));
    for _ in 0..rng.between(1, 2) {
        actions.push(match rng.between(0, 99) {
            0..=34 => Move(Relocate),
            35..=59 => Move(Failover),
            60..=79 => Disaster,
            80..=89 => Enable(apps),
            _ => Disable(one_of(rng, apps)),
        });
    }
    actions.extend(rng.chance(15).then_some(DisableAll));
    let rng = &mut Rng::new(seed, "faults");
    let step = |action| Step {
        action,
        apart_ms: millis(rng, 1, 10_000),
        after_ms: 0,
        faults: (0..rng.between(0, 3))
            .map(|_| fault(rng, action, apps))
            .collect(),
    };
    let mut steps: Vec<Step> = actions.into_iter().map(step).collect();
    for step in &mut steps {
        // Users want to go back before the source is cleaned up.
        if step.action == Move(Failover) && rng.chance(20) {
            let back = FaultKind::Ask(Relocate, Primary);
            step.faults
                .push(Fault::new(Some("app-1 Cleaning Up"), 0, back));
        }
    }
    add_obstacles(&mut Rng::new(seed, "obstacles"), &checkpoint, &mut steps);
    steps.extend(threats(&mut Rng::new(seed, "threats"), &checkpoint));
    Schedule {
        steps,
        checkpoint,
        seed,
        enumerated: false,
    }
}

/// Adds what other people do to the clusters and the stores.
fn add_obstacles(rng: &mut Rng, checkpoint: &Checkpoint, steps: &mut [Step]) {
    for step in &mut *steps {
        let state = format!("app-1 {}", rng.one_of(progressions(step.action)));
        if step.action == Move(Relocate) && rng.chance(15) {
            step.faults
                .push(Fault::new(Some(&state), 0, FaultKind::Withdraw));
        } else if rng.chance(10) {
            let site = *rng.one_of(&[Primary, Secondary]);
            let what = FaultKind::Refuses(site, *rng.one_of(&[Refused::Vrgs, Refused::Claims]));
            step.faults
                .push(Fault::new(Some(&state), millis(rng, 2_000, 100_000), what));
        }
    }
    // It comes first, because the deadlines hold only until a fault has hindered the operators.
    if matches!(steps[0].action, Move(_) | Disaster) && rng.chance(35) {
        steps[0] = incident(rng, checkpoint.apps[0].discovered);
    }
    steps[0]
        .faults
        .push(Fault::new(None, 0, FaultKind::ForeignKeys));
}

/// Last steps that put a foreign volume or a last copy at risk. Only VolSync deletes and writes volumes by itself.
fn threats(rng: &mut Rng, checkpoint: &Checkpoint) -> Vec<Step> {
    let last = checkpoint.apps.len() - 1;
    let uses_volsync = [SNAPSHOTS, SNAPSHOTS_LOCAL].contains(&&*checkpoint.apps[last].class);
    let mut actions = Vec::new();
    if uses_volsync && rng.chance(30) {
        actions.push(ForeignVolume(last));
    }
    if rng.chance(if uses_volsync { 40 } else { 8 }) {
        actions.push(DisableWhileLost(last));
    }
    let step = |action| Step {
        action,
        apart_ms: 0,
        after_ms: 0,
        faults: Vec::new(),
    };
    actions.into_iter().map(step).collect()
}

/// A move that meets one obstacle, and no other fault.
fn incident(rng: &mut Rng, discovered: bool) -> Step {
    let noticed_ms = Oracle::NOTICE.as_millis() as u64 + 10_000;
    let standing = |what| (Fault::new(None, noticed_ms + 20_000, what), noticed_ms);
    let refuses = |what| {
        (
            Fault::new(None, 45_000, FaultKind::Refuses(Secondary, what)),
            0,
        )
    };
    let mut how = *rng.one_of(&[Relocate, Relocate, Failover]);
    let (fault, after_ms) = match rng.between(0, 10) {
        0..=4 if discovered => (Fault::new(None, 0, FaultKind::NewNamespace(0)), noticed_ms),
        0..=2 => standing(FaultKind::Link),
        3..=5 => standing(FaultKind::ForeignClaim(0)),
        6 => refuses(Refused::Vrgs),
        7 => refuses(Refused::Claims),
        8 => {
            how = Relocate;
            let fails = FaultKind::Vendor(Secondary, VendorFault::PromotionFails);
            let lasts = Oracle::OUTAGE.as_millis() as u64 + 30_000;
            (Fault::new(None, lasts, fails), 0)
        }
        _ => {
            how = Relocate;
            let state = format!("app-1 {}", rng.one_of(progressions(Move(how))));
            (Fault::new(Some(&state), 0, FaultKind::Withdraw), 0)
        }
    };
    Step {
        action: Move(how),
        apart_ms: millis(rng, 1, 2_000),
        after_ms,
        faults: vec![fault],
    }
}

fn checkpoint(seed: u64, profile: Profile) -> Checkpoint {
    let rng = &mut Rng::new(seed, "world");
    let count = *rng.one_of(&[1, 2, 2, 2, 3, 3, 4]);
    let (mixed, unscheduled) = (rng.chance(35), rng.chance(65));
    let app = |_| {
        let class = *rng.one_of(if mixed { &REGIONAL[..] } else { &[GLOBAL] });
        let policy = match class {
            GLOBAL | GLOBAL_2 | OFFLOADED if unscheduled => "policy-0m",
            _ => "policy-5m",
        };
        App {
            claims: 1 + usize::from(rng.chance(20)),
            rule: rng.chance(10),
            ..App::new(class, policy)
        }
    };
    let mut apps: Vec<App> = (0..count).map(app).collect();
    apps[0].discovered = seed % 5 == 3;
    if seed % 11 == 7 {
        let last = &mut apps[count - 1];
        // No pod mounts the PVC in a namespace that is added, so that PVC must bind by itself.
        let is_local = seed.is_multiple_of(3) && !last.discovered;
        last.class = if is_local { SNAPSHOTS_LOCAL } else { SNAPSHOTS }.into();
        last.policy = "policy-5m".into();
    }
    let first = Enable(count - usize::from(count > 2));
    Checkpoint {
        seed,
        profile,
        direct: seed % 2 == 1,
        // A state alone counts only in a global group.
        talkative: rng.chance(30) || apps.iter().any(|app| app.class == OFFLOADED),
        apps,
        actions: match seed % 7 {
            // Both sites have been primary, and have a VGR.
            2 => vec![first, Move(Failover)],
            4 => vec![first, Move(Relocate)],
            6 => vec![],
            _ => vec![first],
        },
    }
}

fn one_of(rng: &mut Rng, apps: usize) -> usize {
    rng.between(0, apps as u64 - 1) as usize
}

fn millis(rng: &mut Rng, low: u64, high: u64) -> u64 {
    rng.duration(Duration::from_millis(low), Duration::from_millis(high))
        .as_millis() as u64
}

/// The progressions that an action goes through.
fn progressions(action: Action) -> &'static [&'static str] {
    match action {
        Enable(_) => &["CreatingMW", "WaitForReadiness", "Completed"],
        Disable(_) | DisableAll | DisableWhileLost(_) => &["Deleting"],
        ForeignVolume(_) => &["Completed"],
        Move(Failover) | Disaster => &[
            "FailingOverToCluster",
            "WaitingForResourceRestore",
            "WaitForReadiness",
            "UpdatingPlRule",
            "Cleaning Up",
        ],
        Move(Relocate) => &[
            "PreparingFinalSync",
            "ClearingPlacement",
            "RunningFinalSync",
            "EnsuringVolumesAreSecondary",
            "WaitingForResourceRestore",
            "WaitForReadiness",
            "UpdatingPlRule",
        ],
    }
}

fn fault(rng: &mut Rng, action: Action, apps: usize) -> Fault {
    let (app, how) = (one_of(rng, apps), *rng.one_of(&[Failover, Relocate]));
    let (cluster, site) = (*rng.one_of(&Place::ALL), *rng.one_of(&[Primary, Secondary]));
    let moves = matches!(action, Move(_) | Disaster);
    let lasts = millis(rng, 2_000, 100_000);
    let (what, for_ms) = match rng.between(0, 99) {
        0..=7 if moves => (FaultKind::Ask(how, Primary), 0),
        8..=9 if moves => (FaultKind::Ask(how, Secondary), 0),
        10..=12 if moves => (FaultKind::AskOne(app, how, site), 0),
        13..=15 if moves => (FaultKind::Enable(apps), 0),
        16..=18 if moves => (FaultKind::Disable(app), 0),
        0..=27 => (
            FaultKind::KillAtWrite(cluster, rng.between(1, 12) as u32),
            0,
        ),
        28..=39 => (FaultKind::Down(cluster), lasts),
        40..=46 => (FaultKind::Api(cluster), lasts),
        47..=52 => (FaultKind::Store(site), lasts),
        53..=55 => (FaultKind::Link, lasts),
        56..=70 => {
            let to = rng.chance(85).then_some(cluster);
            (FaultKind::Wire(to, random_wire_fault(rng)), lasts)
        }
        71..=79 => (FaultKind::Vendor(site, *rng.one_of(&VENDOR_FAULTS)), lasts),
        80..=82 => (FaultKind::SlowWorks(millis(rng, 500, 20_000)), lasts),
        83..=86 => (FaultKind::SlowViews(millis(rng, 500, 30_000)), lasts),
        87..=93 => (FaultKind::SlowGitOps(app), lasts),
        94..=96 => (FaultKind::StatusLost, 0),
        _ => (FaultKind::OldBackup(rng.chance(50)), 0),
    };
    let state = format!(
        "{} {}",
        app_name(one_of(rng, apps.min(2))),
        rng.one_of(progressions(action))
    );
    // What takes no time comes in the middle of the action; what lasts may have begun before.
    let triggered = for_ms == 0 || (rng.chance(70) && !matches!(what, FaultKind::SlowGitOps(_)));
    Fault {
        at: triggered.then_some(state),
        after_ms: if rng.chance(30) {
            millis(rng, 10, 3_000)
        } else {
            0
        },
        for_ms,
        what,
    }
}
