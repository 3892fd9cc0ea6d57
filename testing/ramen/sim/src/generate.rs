//! Draws a schedule from a seed. Faults are tied to states, not to times: most steps take no time at all.

use std::time::Duration;

use farshore_lab::draw::Draw;
use farshore_lab::ramen::classes::{GLOBAL, GLOBAL_2, OFFLOADED, REGIONAL};

use super::app_name;
use super::schedule::Action::{self, Disable, DisableAll, Disaster, Enable, Move};
use super::schedule::How::{Failover, Relocate};
use super::schedule::Place::{self, Primary, Secondary};
use super::schedule::{App, Fault, Pitfall, Scene, Schedule, Stem, What};
use crate::draw::on_the_wire;

/// So many seeds in a row share a stem.
const SEEDS_OF_A_STEM: u64 = 10;

const PITFALLS: [Pitfall; 7] = [
    Pitfall::Paused,
    Pitfall::Slow,
    Pitfall::PromotionFails,
    Pitfall::DemotionFails,
    Pitfall::Invalid,
    Pitfall::OnePrimary,
    Pitfall::NoMaintenance,
];

/// The schedule of a seed.
pub fn schedule(seed: u64) -> Schedule {
    let stem = stem(seed / SEEDS_OF_A_STEM);
    let (draw, apps) = (&mut Draw::new(seed, "actions"), stem.apps.len());
    let mut actions = Vec::from_iter(stem.actions.is_empty().then_some(Enable(apps)));
    for _ in 0..draw.between(1, 2) {
        actions.push(match draw.between(0, 99) {
            0..=34 => Move(Relocate),
            35..=59 => Move(Failover),
            60..=79 => Disaster,
            80..=89 => Enable(apps),
            _ => Disable(one_of(draw, apps)),
        });
    }
    actions.extend(draw.chance(15).then_some(DisableAll));
    let draw = &mut Draw::new(seed, "faults");
    let scene = |action| Scene {
        action,
        apart_ms: millis(draw, 1, 10_000),
        faults: (0..draw.between(0, 3))
            .map(|_| fault(draw, action, apps))
            .collect(),
    };
    let mut scenes: Vec<Scene> = actions.into_iter().map(scene).collect();
    for scene in &mut scenes {
        // People want to go back before the source is cleaned up.
        if scene.action == Move(Failover) && draw.chance(20) {
            let back = What::Ask(Relocate, Primary);
            scene
                .faults
                .push(Fault::new(Some("app-1 Cleaning Up"), 0, back));
        }
    }
    Schedule {
        scenes,
        stem,
        seed,
        enumerated: false,
    }
}

fn stem(seed: u64) -> Stem {
    let draw = &mut Draw::new(seed, "world");
    let count = *draw.one_of(&[1, 2, 2, 2, 3, 3, 4]);
    let (mixed, unscheduled) = (draw.chance(35), draw.chance(65));
    let app = |_| {
        let class = *draw.one_of(if mixed { &REGIONAL[..] } else { &[GLOBAL] });
        let policy = match class {
            GLOBAL | GLOBAL_2 | OFFLOADED if unscheduled => "policy-0m",
            _ => "policy-5m",
        };
        App {
            claims: 1 + usize::from(draw.chance(20)),
            rule: draw.chance(10),
            ..App::new(class, policy)
        }
    };
    let apps: Vec<App> = (0..count).map(app).collect();
    let first = Enable(count - usize::from(count > 2));
    Stem {
        seed,
        direct: seed % 2 == 1,
        // A state alone counts only in a global group.
        talkative: draw.chance(30) || apps.iter().any(|app| app.class == OFFLOADED),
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

fn one_of(draw: &mut Draw, apps: usize) -> usize {
    draw.between(0, apps as u64 - 1) as usize
}

fn millis(draw: &mut Draw, low: u64, high: u64) -> u64 {
    draw.duration(Duration::from_millis(low), Duration::from_millis(high))
        .as_millis() as u64
}

/// The progressions that an action goes through.
fn progressions(action: Action) -> &'static [&'static str] {
    match action {
        Enable(_) => &["CreatingMW", "WaitForReadiness", "Completed"],
        Disable(_) | DisableAll => &["Deleting"],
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

fn fault(draw: &mut Draw, action: Action, apps: usize) -> Fault {
    let (app, how) = (one_of(draw, apps), *draw.one_of(&[Failover, Relocate]));
    let (cluster, site) = (
        *draw.one_of(&Place::ALL),
        *draw.one_of(&[Primary, Secondary]),
    );
    let moves = matches!(action, Move(_) | Disaster);
    let lasts = millis(draw, 2_000, 100_000);
    let (what, for_ms) = match draw.between(0, 99) {
        0..=7 if moves => (What::Ask(how, Primary), 0),
        8..=9 if moves => (What::Ask(how, Secondary), 0),
        10..=12 if moves => (What::AskOne(app, how, site), 0),
        13..=15 if moves => (What::Enable(apps), 0),
        16..=18 if moves => (What::Disable(app), 0),
        0..=27 => (What::KillAtWrite(cluster, draw.between(1, 12) as u32), 0),
        28..=39 => (What::Down(cluster), lasts),
        40..=46 => (What::Api(cluster), lasts),
        47..=52 => (What::Store(site), lasts),
        53..=55 => (What::Link, lasts),
        56..=70 => {
            let to = draw.chance(85).then_some(cluster);
            (What::Wire(to, on_the_wire(draw)), lasts)
        }
        71..=79 => (What::Vendor(site, *draw.one_of(&PITFALLS)), lasts),
        80..=82 => (What::SlowWorks(millis(draw, 500, 20_000)), lasts),
        83..=86 => (What::SlowViews(millis(draw, 500, 30_000)), lasts),
        87..=93 => (What::SlowGitOps(app), lasts),
        94..=96 => (What::StatusLost, 0),
        _ => (What::OldBackup(draw.chance(50)), 0),
    };
    let state = format!(
        "{} {}",
        app_name(one_of(draw, apps.min(2))),
        draw.one_of(progressions(action))
    );
    // What takes no time comes in the middle of the action; what lasts may have begun before.
    let cued = for_ms == 0 || (draw.chance(70) && !matches!(what, What::SlowGitOps(_)));
    Fault {
        at: cued.then_some(state),
        after_ms: if draw.chance(30) {
            millis(draw, 10, 3_000)
        } else {
            0
        },
        for_ms,
        what,
    }
}
