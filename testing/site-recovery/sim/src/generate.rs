//! Generates a schedule from a seed. Most faults are placed close to a failover, where they matter most.

mod everyday;
mod profile;
mod volumes;

use std::time::Duration;

use farshore_lab::faults::{Fault, Selector};
use farshore_lab::fence::CrashPoint;
use farshore_lab::platform::Platform;
use farshore_lab::rng::Rng;
use farshore_lab::topology::{CLUSTERS, SITES, peer_of};
use farshore_simulation::faults::random_wire_fault;

use crate::schedule::{
    AfterUnprotection, Checkpoint, Event, EventKind, Group, Hook, Incident, Obstacle, Phase,
    RESTORE_REQUEST, Restore, Schedule, Unprotection, Variant,
};

const PROCESSES: [&str; 4] = [
    "tsr-manager",
    "workload-manager",
    "drbd-node-agent",
    "protectionzone",
];
/// Names of the groups, for at most two.
const GROUPS: [&str; 2] = ["shop", "bank"];

const VARIANTS: [Variant; 8] = [
    Variant::Filesystem,
    Variant::PersistentState,
    Variant::Manual,
    Variant::MostlyOff,
    Variant::Strict,
    Variant::Obstructed(Obstacle::NoModule),
    Variant::Obstructed(Obstacle::DeadAgents),
    Variant::Obstructed(Obstacle::Quota),
];
const INCIDENTS: [Incident; 6] = [
    Incident::FailOverInto(Obstacle::DeadAgents),
    Incident::FailOverInto(Obstacle::Quota),
    Incident::ReplacedFrontend,
    Incident::Drain,
    Incident::RestoredHub,
    Incident::OwnerStops,
];

/// So many seeds in a row share the seed of their checkpoints: a checkpoint takes nearly as long as the rest of a
/// run, and no two checkpoints see the same order of things.
const SEEDS_PER_CHECKPOINT: u64 = 1000;
/// The same for checkpoints that are reached with faults. One seed in ten has such a checkpoint.
const SEEDS_PER_FAULTY_CHECKPOINT: u64 = 40;

/// One of so many seeds in a row has a restore. It is not drawn, so that a short range of seeds has one too.
const RESTORE_EVERY: u64 = 7;
/// How long an undisturbed restore takes until its guests boot.
const RESTORE_MS: u64 = 1_500;

/// One of so many seeds in a row has witnesses.
const WITNESS_EVERY: u64 = 8;

fn has_witness(seed: u64) -> bool {
    seed % WITNESS_EVERY == 3
}

/// Every second thousand of seeds runs on OpenShift, which adds no checkpoint.
fn platform_of(seed: u64) -> Platform {
    match (seed / SEEDS_PER_CHECKPOINT) % 2 {
        0 => Platform::Kubernetes,
        _ => Platform::OpenShift,
    }
}

/// The schedule of a seed.
pub fn schedule(seed: u64) -> Schedule {
    if Rng::new(seed, "lost sites").chance(if has_witness(seed) { 60 } else { 12 }) {
        with_a_lost_site(seed)
    } else {
        let schedule = everyday::add_tasks(without_a_lost_site(seed));
        profile::apply(volumes::add_threats(schedule))
    }
}

fn without_a_lost_site(seed: u64) -> Schedule {
    let faulty = Rng::new(seed, "hurt").chance(10);
    let checkpoint_seed = seed
        / if faulty {
            SEEDS_PER_FAULTY_CHECKPOINT
        } else {
            SEEDS_PER_CHECKPOINT
        };
    let rng = &mut Rng::new(seed, "variant");
    // A variant has one group of one size, so that it adds few checkpoints.
    let variant = (!faulty && rng.chance(25)).then(|| *rng.one_of(&VARIANTS));
    // Few zones would have both webhooks and a spare node by chance.
    let rng = &mut Rng::new(seed, "everyday");
    let is_equipped = rng.chance(25) && !faulty && !matches!(variant, Some(Variant::Obstructed(_)));
    let variant = variant.or((is_equipped && rng.chance(30)).then_some(Variant::LocalStorage));
    let rng = &mut Rng::new(if faulty { checkpoint_seed } else { seed }, "world");
    let nodes = if (rng.chance(15) && variant.is_none()) || is_equipped {
        2
    } else {
        1
    };
    let mut groups = vec![Group {
        name: GROUPS[0].into(),
        home: "east".into(),
        vms: vec![1],
        offline: false,
        variant: None,
        disk_mib: None,
        waits_for_guests: false,
    }];
    // Most zones are small: what can go wrong with two of a thing goes wrong in few of them.
    if rng.chance(20) {
        groups.push(Group {
            name: GROUPS[1].into(),
            home: (*rng.one_of(&SITES)).into(),
            vms: vec![1],
            offline: false,
            variant: None,
            disk_mib: None,
            waits_for_guests: false,
        });
    }
    if rng.chance(25) {
        let disks = rng.between(1, 2) as usize;
        groups[0].vms.push(disks);
    }
    if let Some(variant) = variant {
        groups.truncate(1);
        groups[0].vms = vec![1; if variant == Variant::MostlyOff { 2 } else { 1 }];
        groups[0].variant = Some(variant);
    }
    let mut setup = Phase::default();
    if faulty {
        let rng = &mut Rng::new(checkpoint_seed, "setup");
        for _ in 0..rng.between(1, 3) {
            let at = rng.between(0, 25_000);
            add_fault(rng, nodes, at, Duration::from_secs(45), &mut setup);
        }
    }
    let drill = drill(seed, nodes, &groups);
    // Drawn for the checkpoint, so that there are no more checkpoints than without it.
    let shape = format!("{nodes} {groups:?}");
    let webhooks =
        is_equipped || Rng::new(checkpoint_seed, &format!("webhooks {shape}")).chance(20);
    for group in &mut groups {
        let label = format!("offline {} {shape}", group.name);
        group.offline = Rng::new(checkpoint_seed, &label).chance(25);
    }
    let rng = &mut Rng::new(seed, "incident");
    Schedule {
        incident: rng.chance(15).then(|| *rng.one_of(&INCIDENTS)),
        checkpoint: Checkpoint {
            profile: Default::default(),
            platform: platform_of(seed),
            seed: checkpoint_seed,
            nodes,
            webhooks,
            groups,
            setup,
        },
        seed,
        witness: has_witness(seed),
        drill,
        restore: (seed % RESTORE_EVERY == 1).then(|| restore(seed, nodes)),
        proof: Rng::new(seed, "proof").chance(10),
        unprotection: unprotection(seed, nodes),
    }
}

fn restore(seed: u64, nodes: usize) -> Restore {
    let rng = &mut Rng::new(seed, "restore");
    let mut meanwhile = Phase::default();
    for _ in 0..rng.between(1, 4) {
        let at = rng.between(0, RESTORE_MS);
        add_fault(rng, nodes, at, Duration::from_secs(90), &mut meanwhile);
    }
    // The disks are replaced in one instant of virtual time, with many more writes than a step of a failover has.
    for event in &mut meanwhile.events {
        if let EventKind::KillAtWrite { write, .. } = &mut event.what {
            *write = rng.between(1, 30) as u32;
        }
    }
    if rng.chance(20) {
        let name = RESTORE_REQUEST.into();
        let what = if rng.chance(50) {
            EventKind::Abort { name }
        } else {
            EventKind::Delete { name }
        };
        meanwhile.events.push(Event {
            at_ms: rng.between(0, RESTORE_MS),
            what,
        });
    }
    meanwhile.events.sort_by_key(|e| e.at_ms);
    let namespace_deleted = (seed / RESTORE_EVERY) % 3 == 1;
    Restore {
        namespace_deleted,
        standby_first: namespace_deleted && (seed / RESTORE_EVERY).is_multiple_of(2),
        in_place: rng.chance(30),
        first_vm_only: rng.chance(40) && !namespace_deleted,
        skip_undo_point: rng.chance(30),
        fail_back: Rng::new(seed, "failback").chance(50) && !namespace_deleted,
        other_site_lost_ms: rng.chance(20).then(|| rng.between(30_000, 150_000)),
        meanwhile,
    }
}

fn unprotection(seed: u64, nodes: usize) -> Option<Unprotection> {
    let rng = &mut Rng::new(seed, "farewell");
    let then = match rng.between(0, 99) {
        0..=4 => AfterUnprotection::ProtectAgain,
        5..=7 => AfterUnprotection::ReuseCopies,
        8..=10 => AfterUnprotection::RemoveZone,
        _ => return None,
    };
    let mut meanwhile = Phase::default();
    for _ in 0..rng.between(0, 3) {
        let at = rng.between(0, 15_000);
        add_fault(rng, nodes, at, Duration::from_secs(45), &mut meanwhile);
    }
    meanwhile.events.sort_by_key(|e| e.at_ms);
    Some(Unprotection {
        meanwhile,
        at_ms: None,
        then,
    })
}

fn drill(seed: u64, nodes: usize, groups: &[Group]) -> Phase {
    let mut part = Phase::default();
    let rng = &mut Rng::new(seed, "failovers");
    let mut failover_times = Vec::new();
    let mut active: Vec<String> = groups.iter().map(|g| g.home.clone()).collect();
    let mut at = rng.between(500, 8_000);
    // What one failover leaves behind, the next one meets. A third is rare: each takes as long as the others.
    let most = if rng.chance(25) { 3 } else { 2 };
    for n in 1..=rng.between(1, most) {
        let which = rng.between(0, groups.len() as u64 - 1) as usize;
        let target = peer_of(&active[which]);
        active[which] = target.into();
        let name = format!("move-{n}");
        failover_times.push(at);
        part.events
            .push(failover(rng, at, &name, &groups[which].name, target));
        user_mistakes(rng, at, &name, &groups[which], target, &mut part);
        at += if rng.chance(30) {
            rng.between(0, 6_000)
        } else {
            rng.between(15_000, 60_000)
        };
    }
    let rng = &mut Rng::new(seed, "disasters");
    for _ in 0..rng.between(1, 5) {
        let near = *rng.one_of(&failover_times);
        let at = if rng.chance(75) {
            (near + rng.between(0, 10_000)).saturating_sub(1_000)
        } else {
            rng.between(0, near + 60_000)
        };
        add_fault(rng, nodes, at, Duration::from_secs(90), &mut part);
    }
    let rng = &mut Rng::new(seed, "rehearsals");
    if rng.chance(12) {
        // On the eve of a move, or in the midst of it.
        let at_ms = (*rng.one_of(&failover_times) + rng.between(0, 20_000)).saturating_sub(15_000);
        let what = EventKind::Rehearse {
            name: "rehearsal".into(),
            group: rng.one_of(groups).name.clone(),
            for_ms: rng.between(2_000, 60_000),
        };
        part.events.push(Event { at_ms, what });
    }
    let rng = &mut Rng::new(seed, "replication");
    let group = rng.one_of(groups).name.clone();
    let at_ms = (*rng.one_of(&failover_times) + rng.between(0, 20_000)).saturating_sub(15_000);
    match rng.between(0, 99) {
        0..=3 => {
            let for_ms = rng.between(1_000, 60_000);
            let what = EventKind::Suspend { group, for_ms };
            part.events.push(Event { at_ms, what });
        }
        4..=7 => {
            let what = EventKind::Refer { group };
            part.events.push(Event { at_ms, what });
        }
        _ => {}
    }
    let rng = &mut Rng::new(seed, "nodes");
    if nodes > 1 && rng.chance(25) {
        let cluster: String = (*rng.one_of(&SITES)).into();
        let what = EventKind::GiveUp {
            node: format!("{cluster}-{}", rng.between(1, nodes as u64)),
            cluster,
            for_ms: rng.between(60_000, 150_000),
        };
        let at_ms = rng.between(0, 60_000);
        part.events.push(Event { at_ms, what });
    }
    let rng = &mut Rng::new(seed, "maintenance");
    let cluster: String = (*rng.one_of(&SITES)).into();
    let at_ms = (*rng.one_of(&failover_times) + rng.between(0, 30_000)).saturating_sub(15_000);
    let for_ms = rng.between(2_000, 90_000);
    if rng.chance(4) {
        let group = rng.one_of(groups).name.clone();
        let what = EventKind::Quota {
            cluster,
            group,
            for_ms,
        };
        part.events.push(Event { at_ms, what });
    }
    let rng = &mut Rng::new(seed, "hooks");
    for event in &mut part.events {
        if let EventKind::FailOver { hooks, .. } = &mut event.what
            && rng.chance(20)
        {
            *hooks = (0..rng.between(1, 2)).map(|_| hook(rng)).collect();
        }
    }
    let rng = &mut Rng::new(seed, "one VM");
    for event in &mut part.events {
        if let EventKind::FailOver {
            group,
            first_vm_only,
            ..
        } = &mut event.what
            && groups
                .iter()
                .any(|it| it.name == *group && it.vms.len() > 1 && it.variant.is_none())
        {
            *first_vm_only = rng.chance(20);
        }
    }
    part.events.sort_by_key(|e| e.at_ms);
    part
}

/// The schedule of a seed in which somebody takes the site of a group for lost, after the last move or in the middle of it:
/// it has no power; or it is merely cut off, and its VMs run on; or only its API server or the link is gone.
pub fn with_a_lost_site(seed: u64) -> Schedule {
    let mut schedule = without_a_lost_site(seed);
    let rng = &mut Rng::new(seed, "lost site");
    let group = &schedule.checkpoint.groups[0];
    let mut moves = schedule.drill.events.iter().filter_map(|e| match &e.what {
        EventKind::FailOver {
            group: of, target, ..
        } if *of == group.name => Some((e.at_ms, target.clone())),
        _ => None,
    });
    let (last, site) = moves.next_back().unwrap_or((0, group.home.clone()));
    let site = site.as_str();
    // A witness is armed again about 40 s after a failover.
    let at_ms = last + rng.between(0, if schedule.witness { 180_000 } else { 60_000 });
    let for_ms = rng.between(5_000, 150_000);
    let cluster: String = site.into();
    let lost = match Rng::new(seed, "what is lost").between(0, 99) {
        0..=59 => vec![EventKind::Site { cluster, for_ms }],
        60..=79 => vec![
            EventKind::Api { cluster, for_ms },
            EventKind::Link { for_ms },
        ],
        80..=89 => vec![EventKind::Api { cluster, for_ms }],
        _ => vec![EventKind::Link { for_ms }],
    };
    let lost = lost.into_iter().map(|what| Event { at_ms, what });
    let asked = at_ms + rng.between(500, 20_000);
    let mut event = failover(rng, asked, "leave", &group.name, peer_of(site));
    if let EventKind::FailOver { unplanned, .. } = &mut event.what {
        *unplanned = true;
    }
    let has_several =
        group.vms.iter().any(|disks| *disks > 1) || group.is(Variant::PersistentState);
    let rng = &mut Rng::new(seed, "connections");
    let early = rng.between(2_000, 40_000).min(at_ms);
    let what = match rng.chance(50) {
        true => EventKind::Port {
            for_ms: early + rng.between(0, for_ms),
        },
        false => EventKind::Stagger {
            ms: rng.between(100, 3_000),
        },
    };
    let events = &mut schedule.drill.events;
    events.extend(has_several.then(|| Event {
        at_ms: at_ms - early,
        what,
    }));
    let is_attended = !schedule.witness || Rng::new(seed, "attended").chance(30);
    events.extend(lost.chain(is_attended.then_some(event)));
    profile::apply(everyday::add_tasks(schedule))
}

fn hook(rng: &mut Rng) -> Hook {
    Hook {
        after: rng.chance(50),
        seconds: rng.between(1, 40),
        fails: rng.chance(35),
        matters: rng.chance(50),
    }
}

fn failover(rng: &mut Rng, at_ms: u64, name: &str, group: &str, target: &str) -> Event {
    let timeout = rng.chance(35).then(|| rng.between(60, 120) as u32);
    let what = EventKind::FailOver {
        name: name.into(),
        group: group.into(),
        target: target.into(),
        timeout,
        queue: rng.chance(15),
        unplanned: false,
        force: rng.chance(10),
        hooks: Vec::new(),
        first_vm_only: false,
    };
    Event { at_ms, what }
}

/// What users do around a failover that they should not, or need not.
fn user_mistakes(
    rng: &mut Rng,
    at: u64,
    name: &str,
    group: &Group,
    target: &'static str,
    part: &mut Phase,
) {
    let mut push = |at_ms, what| part.events.push(Event { at_ms, what });
    let soon = |rng: &mut Rng| at + rng.between(0, 9_000);
    let name: String = name.into();
    if rng.chance(15) {
        let at = soon(rng);
        let target = if rng.chance(50) {
            target
        } else {
            peer_of(target)
        };
        push(
            at,
            failover(rng, at, &format!("{name}-again"), &group.name, target).what,
        );
    }
    if rng.chance(12) {
        push(soon(rng), EventKind::Abort { name: name.clone() });
    }
    if rng.chance(12) {
        push(soon(rng), EventKind::Delete { name });
    }
    if rng.chance(8) {
        let for_ms = rng.between(500, 20_000);
        let group = group.name.clone();
        push(soon(rng), EventKind::Pause { group, for_ms });
    }
    if rng.chance(6) {
        push(soon(rng), EventKind::RivalZone);
    }
    if rng.chance(15) {
        let cluster = target.into();
        push(at.saturating_sub(500), EventKind::Taint { cluster });
    }
}

/// One thing that goes wrong at `at`, for at most `longest`.
fn add_fault(rng: &mut Rng, nodes: usize, at: u64, longest: Duration, part: &mut Phase) {
    let for_ms = rng
        .duration(Duration::from_millis(300), longest)
        .as_millis() as u64;
    let process: String = (*rng.one_of(&PROCESSES[..3])).into();
    let process = if rng.chance(8) {
        PROCESSES[3].into()
    } else {
        process
    };
    let cluster: String = (*rng.one_of(&CLUSTERS)).into();
    let site: String = (*rng.one_of(&SITES)).into();
    let alone = rng.chance(50).then(|| site.clone());
    let on_sites = matches!(process.as_str(), "workload-manager" | "drbd-node-agent");
    let only = alone.filter(|_| on_sites);
    let what = match rng.between(0, 99) {
        0..=14 => EventKind::Kill {
            process,
            cluster: only,
        },
        15..=36 => EventKind::KillAtWrite {
            process,
            cluster: only,
            write: rng.between(1, 8) as u32,
            moment: *rng.one_of(&[CrashPoint::BeforeSent, CrashPoint::AfterApplied]),
        },
        37..=49 => EventKind::Link { for_ms },
        50..=59 => EventKind::Api { cluster, for_ms },
        60..=64 => EventKind::Site {
            cluster: site,
            for_ms,
        },
        65..=71 => {
            let number = rng.between(1, nodes as u64);
            EventKind::Node {
                node: format!("{site}-{number}"),
                cluster: site,
                for_ms,
            }
        }
        72..=74 => EventKind::Slow {
            cluster,
            ms: rng.between(20, 3_000),
            for_ms,
        },
        _ => {
            part.faults.push(wire_fault(rng, at, for_ms));
            return;
        }
    };
    part.events.push(Event { at_ms: at, what });
}

fn wire_fault(rng: &mut Rng, from_ms: u64, for_ms: u64) -> Fault {
    let pick = |rng: &mut Rng, all: &[&str], percent| {
        rng.chance(percent).then(|| (*rng.one_of(all)).to_owned())
    };
    let selector = Selector {
        process: pick(rng, &PROCESSES[..3], 60),
        on: None,
        to: pick(rng, &CLUSTERS, 60),
    };
    let what = random_wire_fault(rng);
    Fault {
        from_ms,
        to_ms: from_ms + for_ms,
        selector,
        what,
    }
}
