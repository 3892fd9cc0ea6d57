//! Draws a schedule from a seed. Most disasters are drawn close to a failover: that is where they
//! hurt.

use std::time::Duration;

use farshore_lab::draw::Draw;
use farshore_lab::faults::{Fault, What as Wire, Whom};
use farshore_lab::fence::Moment;

use crate::schedule::{Event, Farewell, Group, Hook, Part, Schedule, Stem, Then, What, other};

const PROCESSES: [&str; 4] = [
    "tsr-manager",
    "workload-manager",
    "drbd-node-agent",
    "protectionzone",
];
const CLUSTERS: [&str; 3] = ["hub", "east", "west"];
const SITES: [&str; 2] = ["east", "west"];
/// Names of the groups, for at most two.
const GROUPS: [&str; 2] = ["shop", "bank"];

/// So many seeds in a row share the seed of their stems: a stem takes nearly as long as the rest of a
/// history, and no two stems see the same order of things.
const SEEDS_OF_A_STEM: u64 = 1000;
/// The same of worlds that are hurt while they come about: each is like no other, and one seed in ten has such a one.
const SEEDS_OF_A_HURT_STEM: u64 = 40;

/// The schedule of a seed.
pub fn schedule(seed: u64) -> Schedule {
    if Draw::new(seed, "lost sites").chance(12) {
        with_a_lost_site(seed)
    } else {
        without_a_lost_site(seed)
    }
}

fn without_a_lost_site(seed: u64) -> Schedule {
    let hurt = Draw::new(seed, "hurt").chance(10);
    let stem_seed = seed
        / if hurt {
            SEEDS_OF_A_HURT_STEM
        } else {
            SEEDS_OF_A_STEM
        };
    let draw = &mut Draw::new(if hurt { stem_seed } else { seed }, "world");
    let nodes = if draw.chance(15) { 2 } else { 1 };
    let mut groups = vec![Group {
        name: GROUPS[0].into(),
        home: "east".into(),
        vms: vec![1],
        offline: false,
    }];
    // Most worlds are small: what can go wrong with two of a thing goes wrong in few of them.
    if draw.chance(20) {
        groups.push(Group {
            name: GROUPS[1].into(),
            home: (*draw.one_of(&SITES)).into(),
            vms: vec![1],
            offline: false,
        });
    }
    if draw.chance(25) {
        let disks = draw.between(1, 2) as usize;
        groups[0].vms.push(disks);
    }
    let mut setup = Part::default();
    if hurt {
        let draw = &mut Draw::new(stem_seed, "setup");
        for _ in 0..draw.between(1, 3) {
            let at = draw.between(0, 25_000);
            disaster(draw, nodes, at, Duration::from_secs(45), &mut setup);
        }
    }
    let drill = drill(seed, nodes, &groups);
    // Drawn for the stem, so that there are no more stems than without it.
    let shape = format!("{nodes} {groups:?}");
    let webhooks = Draw::new(stem_seed, &format!("webhooks {shape}")).chance(20);
    for group in &mut groups {
        let label = format!("offline {} {shape}", group.name);
        group.offline = Draw::new(stem_seed, &label).chance(25);
    }
    Schedule {
        stem: Stem {
            seed: stem_seed,
            nodes,
            webhooks,
            groups,
            setup,
        },
        seed,
        drill,
        proof: Draw::new(seed, "proof").chance(10),
        farewell: farewell(seed, nodes),
    }
}

fn farewell(seed: u64, nodes: usize) -> Option<Farewell> {
    let draw = &mut Draw::new(seed, "farewell");
    let then = match draw.between(0, 99) {
        0..=4 => Then::ProtectAgain,
        5..=7 => Then::ReuseCopies,
        8..=10 => Then::RemoveZone,
        _ => return None,
    };
    let mut meanwhile = Part::default();
    for _ in 0..draw.between(0, 3) {
        let at = draw.between(0, 15_000);
        disaster(draw, nodes, at, Duration::from_secs(45), &mut meanwhile);
    }
    meanwhile.events.sort_by_key(|e| e.at_ms);
    Some(Farewell { meanwhile, then })
}

fn drill(seed: u64, nodes: usize, groups: &[Group]) -> Part {
    let mut part = Part::default();
    let draw = &mut Draw::new(seed, "failovers");
    let mut moments = Vec::new();
    let mut active: Vec<String> = groups.iter().map(|g| g.home.clone()).collect();
    let mut at = draw.between(500, 8_000);
    // What one failover leaves behind, the next one meets. A third is rare: each takes as long as the others.
    let most = if draw.chance(25) { 3 } else { 2 };
    for n in 1..=draw.between(1, most) {
        let which = draw.between(0, groups.len() as u64 - 1) as usize;
        let target = other(&active[which]);
        active[which] = target.into();
        let name = format!("move-{n}");
        moments.push(at);
        part.events
            .push(failover(draw, at, &name, &groups[which].name, target));
        odd_users(draw, at, &name, &groups[which], target, &mut part);
        at += if draw.chance(30) {
            draw.between(0, 6_000)
        } else {
            draw.between(15_000, 60_000)
        };
    }
    let draw = &mut Draw::new(seed, "disasters");
    for _ in 0..draw.between(1, 5) {
        let near = *draw.one_of(&moments);
        let at = if draw.chance(75) {
            (near + draw.between(0, 10_000)).saturating_sub(1_000)
        } else {
            draw.between(0, near + 60_000)
        };
        disaster(draw, nodes, at, Duration::from_secs(90), &mut part);
    }
    let draw = &mut Draw::new(seed, "rehearsals");
    if draw.chance(12) {
        // On the eve of a move, or in the midst of it.
        let at_ms = (*draw.one_of(&moments) + draw.between(0, 20_000)).saturating_sub(15_000);
        let what = What::Rehearse {
            name: "rehearsal".into(),
            group: draw.one_of(groups).name.clone(),
            for_ms: draw.between(2_000, 60_000),
        };
        part.events.push(Event { at_ms, what });
    }
    let draw = &mut Draw::new(seed, "disks");
    let group = draw.one_of(groups).name.clone();
    let at_ms = (*draw.one_of(&moments) + draw.between(0, 20_000)).saturating_sub(15_000);
    match draw.between(0, 99) {
        0..=4 => {
            let for_ms = draw.between(2_000, 90_000);
            let what = What::Plug { group, for_ms };
            part.events.push(Event { at_ms, what });
        }
        5..=7 => {
            let what = What::Grow { group };
            part.events.push(Event { at_ms, what });
        }
        _ => {}
    }
    let draw = &mut Draw::new(seed, "replication");
    let group = draw.one_of(groups).name.clone();
    let at_ms = (*draw.one_of(&moments) + draw.between(0, 20_000)).saturating_sub(15_000);
    match draw.between(0, 99) {
        0..=3 => {
            let for_ms = draw.between(1_000, 60_000);
            let what = What::Suspend { group, for_ms };
            part.events.push(Event { at_ms, what });
        }
        4..=7 => {
            let what = What::Refer { group };
            part.events.push(Event { at_ms, what });
        }
        _ => {}
    }
    let draw = &mut Draw::new(seed, "nodes");
    if nodes > 1 && draw.chance(25) {
        let cluster: String = (*draw.one_of(&SITES)).into();
        let what = What::GiveUp {
            node: format!("{cluster}-{}", draw.between(1, nodes as u64)),
            cluster,
            for_ms: draw.between(60_000, 150_000),
        };
        let at_ms = draw.between(0, 60_000);
        part.events.push(Event { at_ms, what });
    }
    let draw = &mut Draw::new(seed, "hooks");
    for event in &mut part.events {
        if let What::FailOver { hooks, .. } = &mut event.what
            && draw.chance(20)
        {
            *hooks = (0..draw.between(1, 2)).map(|_| hook(draw)).collect();
        }
    }
    part.events.sort_by_key(|e| e.at_ms);
    part
}

/// The schedule of a seed in which somebody takes the site of a group for lost, after the last move or in the middle of it:
/// it has no power; or it is merely cut off, and its VMs run on; or only its API server or the link is gone.
pub fn with_a_lost_site(seed: u64) -> Schedule {
    let mut schedule = without_a_lost_site(seed);
    let draw = &mut Draw::new(seed, "lost site");
    let group = &schedule.stem.groups[0];
    let mut moves = schedule.drill.events.iter().filter_map(|e| match &e.what {
        What::FailOver {
            group: of, target, ..
        } if *of == group.name => Some((e.at_ms, target.clone())),
        _ => None,
    });
    let (last, site) = moves.next_back().unwrap_or((0, group.home.clone()));
    let site = site.as_str();
    let at_ms = last + draw.between(0, 60_000);
    let for_ms = draw.between(5_000, 150_000);
    let cluster: String = site.into();
    let lost = match Draw::new(seed, "what is lost").between(0, 99) {
        0..=59 => vec![What::Site { cluster, for_ms }],
        60..=79 => vec![What::Api { cluster, for_ms }, What::Link { for_ms }],
        80..=89 => vec![What::Api { cluster, for_ms }],
        _ => vec![What::Link { for_ms }],
    };
    let lost = lost.into_iter().map(|what| Event { at_ms, what });
    let asked = at_ms + draw.between(500, 20_000);
    let mut event = failover(draw, asked, "leave", &group.name, other(site));
    if let What::FailOver { unplanned, .. } = &mut event.what {
        *unplanned = true;
    }
    let events = &mut schedule.drill.events;
    events.extend(lost.chain([event]));
    events.sort_by_key(|e| e.at_ms);
    schedule
}

fn hook(draw: &mut Draw) -> Hook {
    Hook {
        after: draw.chance(50),
        seconds: draw.between(1, 40),
        fails: draw.chance(35),
        matters: draw.chance(50),
    }
}

fn failover(draw: &mut Draw, at_ms: u64, name: &str, group: &str, target: &str) -> Event {
    let timeout = draw.chance(35).then(|| draw.between(60, 120) as u32);
    let what = What::FailOver {
        name: name.into(),
        group: group.into(),
        target: target.into(),
        timeout,
        queue: draw.chance(15),
        unplanned: false,
        force: draw.chance(10),
        hooks: Vec::new(),
    };
    Event { at_ms, what }
}

/// What people do around a failover that they should not, or need not.
fn odd_users(
    draw: &mut Draw,
    at: u64,
    name: &str,
    group: &Group,
    target: &'static str,
    part: &mut Part,
) {
    let mut push = |at_ms, what| part.events.push(Event { at_ms, what });
    let soon = |draw: &mut Draw| at + draw.between(0, 9_000);
    let name: String = name.into();
    if draw.chance(15) {
        let at = soon(draw);
        let target = if draw.chance(50) {
            target
        } else {
            other(target)
        };
        push(
            at,
            failover(draw, at, &format!("{name}-again"), &group.name, target).what,
        );
    }
    if draw.chance(12) {
        push(soon(draw), What::Abort { name: name.clone() });
    }
    if draw.chance(12) {
        push(soon(draw), What::Delete { name });
    }
    if draw.chance(8) {
        let for_ms = draw.between(500, 20_000);
        let group = group.name.clone();
        push(soon(draw), What::Pause { group, for_ms });
    }
    if draw.chance(6) {
        push(soon(draw), What::RivalZone);
    }
    if draw.chance(15) {
        let cluster = target.into();
        push(at.saturating_sub(500), What::Taint { cluster });
    }
}

/// One thing that goes wrong at `at`, for at most `longest`.
fn disaster(draw: &mut Draw, nodes: usize, at: u64, longest: Duration, part: &mut Part) {
    let for_ms = draw
        .duration(Duration::from_millis(300), longest)
        .as_millis() as u64;
    let process: String = (*draw.one_of(&PROCESSES[..3])).into();
    let process = if draw.chance(8) {
        PROCESSES[3].into()
    } else {
        process
    };
    let cluster: String = (*draw.one_of(&CLUSTERS)).into();
    let site: String = (*draw.one_of(&SITES)).into();
    let alone = draw.chance(50).then(|| site.clone());
    let on_sites = matches!(process.as_str(), "workload-manager" | "drbd-node-agent");
    let only = alone.filter(|_| on_sites);
    let what = match draw.between(0, 99) {
        0..=14 => What::Kill {
            process,
            cluster: only,
        },
        15..=36 => What::KillAtWrite {
            process,
            cluster: only,
            write: draw.between(1, 8) as u32,
            moment: *draw.one_of(&[Moment::BeforeSent, Moment::AfterApplied]),
        },
        37..=49 => What::Link { for_ms },
        50..=59 => What::Api { cluster, for_ms },
        60..=64 => What::Site {
            cluster: site,
            for_ms,
        },
        65..=71 => {
            let number = draw.between(1, nodes as u64);
            What::Node {
                node: format!("{site}-{number}"),
                cluster: site,
                for_ms,
            }
        }
        72..=74 => What::Slow {
            cluster,
            ms: draw.between(20, 3_000),
            for_ms,
        },
        _ => {
            part.faults.push(wire_fault(draw, at, for_ms));
            return;
        }
    };
    part.events.push(Event { at_ms: at, what });
}

fn wire_fault(draw: &mut Draw, from_ms: u64, for_ms: u64) -> Fault {
    let pick = |draw: &mut Draw, all: &[&str], percent| {
        draw.chance(percent).then(|| (*draw.one_of(all)).to_owned())
    };
    let whom = Whom {
        process: pick(draw, &PROCESSES[..3], 60),
        on: None,
        to: pick(draw, &CLUSTERS, 60),
    };
    let what = on_the_wire(draw);
    Fault {
        from_ms,
        to_ms: from_ms + for_ms,
        whom,
        what,
    }
}

/// One thing that can happen to requests.
pub(crate) fn on_the_wire(draw: &mut Draw) -> Wire {
    let percent = draw.between(10, 90);
    match draw.between(0, 9) {
        0 => Wire::Latency {
            min_ms: 1,
            max_ms: draw.between(2, 4_000),
        },
        1 => Wire::ServerError { percent },
        2 => Wire::TooManyRequests {
            percent,
            retry_after_seconds: draw.between(1, 5),
        },
        3 => Wire::Dropped { percent },
        4 => Wire::AnswerLost { percent },
        5 => Wire::Partition,
        6 => Wire::StaleWatch,
        7 => Wire::SilentWatch,
        8 => Wire::ExpiredWatch { percent },
        _ => Wire::Conflict { percent },
    }
}
