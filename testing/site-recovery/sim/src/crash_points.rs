//! The crash points of a protection, a failover and a test failover: each process dies at each of its writes, and the
//! link and each API server go down in each state. They are enumerated, not random.

use std::collections::BTreeMap;

use farshore_lab::fence::CrashPoint;
use farshore_simulation::trace::{split, writer};

use crate::schedule::{Checkpoint, Event, EventKind, Group, Phase, Schedule};

/// When the failover is asked for, in milliseconds.
const BEGINS: u64 = 1_000;
/// How long something stays away, in milliseconds: longer than an operator's Lease.
const OUTAGE_MS: u64 = 45_000;
/// In the log, at the checkpoint.
const PROTECTED: &str = "everything is protected";

/// The flows without faults, by name.
pub fn flows() -> Vec<(String, Schedule)> {
    let lost = EventKind::Site {
        cluster: "east".into(),
        for_ms: 60_000,
    };
    let test = EventKind::Rehearse {
        name: "test".into(),
        group: "shop".into(),
        for_ms: 20_000,
    };
    let flows = [
        ("a protection", flow(vec![], None)),
        ("a planned failover", flow(vec![], Some(moves(false)))),
        ("an unplanned failover", flow(vec![lost], Some(moves(true)))),
        ("a test failover", flow(vec![], Some(test))),
    ];
    flows.map(|(name, flow)| (name.into(), flow)).into()
}

fn moves(unplanned: bool) -> EventKind {
    EventKind::FailOver {
        name: "move".into(),
        group: "shop".into(),
        target: "west".into(),
        timeout: None,
        queue: false,
        unplanned,
        force: false,
        hooks: vec![],
        first_vm_only: false,
    }
}

fn flow(before: Vec<EventKind>, asked: Option<EventKind>) -> Schedule {
    let event = |at_ms| move |what| Event { at_ms, what };
    let mut events: Vec<Event> = before.into_iter().map(event(0)).collect();
    events.extend(asked.map(event(BEGINS)));
    Schedule {
        checkpoint: Checkpoint {
            profile: Default::default(),
            platform: Default::default(),
            seed: 0,
            nodes: 1,
            webhooks: false,
            groups: vec![Group {
                name: "shop".into(),
                home: "east".into(),
                vms: vec![1],
                offline: false,
                variant: None,
                disk_mib: None,
                waits_for_guests: false,
            }],
            setup: Phase::default(),
        },
        seed: 0,
        witness: false,
        drill: Phase {
            events,
            faults: vec![],
        },
        restore: None,
        incident: None,
        proof: false,
        unprotection: None,
    }
}

/// The flow again, once for each crash point in its log.
pub fn crash_points(flow: &Schedule, log: &[String]) -> Vec<Schedule> {
    let log: Vec<(u64, &str)> = log.iter().filter_map(|line| split(line)).collect();
    let first = |marks: &[&str]| {
        let told = log
            .iter()
            .find(|(_, l)| marks.iter().any(|m| l.contains(m)));
        told.map(|(at, _)| *at)
    };
    let protects = flow.drill.is_empty();
    let (begun, from, to) = if protects {
        let asked = first(&["created ProtectionRequest "]);
        (first(&["setting up"]), asked, first(&[PROTECTED]))
    } else {
        let begun = first(&[PROTECTED]);
        let ended = first(&["[west, Completed", " deleted TestFailover "]);
        (begun, begun.map(|at| at + BEGINS), ended)
    };
    let kinds: &[(&str, usize)] = match protects {
        true => &[("ProtectionRequest", 1)],
        false => &[("FailoverRequest", 1), ("TestFailover", 0)],
    };
    let (Some(begun), Some(from), Some(to)) = (begun, from, to) else {
        return vec![];
    };
    let mut writes: BTreeMap<(String, String), u32> = BTreeMap::new();
    let mut states: Vec<(String, u64)> = Vec::new();
    for (at, what) in log.iter().filter(|(at, _)| (from..=to).contains(at)) {
        if let Some(writer) = writer(what) {
            *writes.entry(writer).or_default() += 1;
        }
        if let Some(state) = state(what, kinds)
            && states.last().is_none_or(|(last, _)| *last != state)
        {
            states.push((state, at - begun));
        }
    }
    let mut all = Vec::new();
    for ((process, cluster), count) in writes {
        for write in 1..=count {
            for moment in [CrashPoint::BeforeSent, CrashPoint::AfterApplied] {
                let (process, cluster) = (process.clone(), Some(cluster.clone()));
                let what = EventKind::KillAtWrite {
                    process,
                    cluster,
                    write,
                    moment,
                };
                all.push((from - begun, what));
            }
        }
    }
    for (_, at) in states {
        all.push((at, EventKind::Link { for_ms: OUTAGE_MS }));
        for cluster in ["hub", "east", "west"] {
            let cluster = cluster.into();
            all.push((
                at,
                EventKind::Api {
                    cluster,
                    for_ms: OUTAGE_MS,
                },
            ));
        }
    }
    let with = |(at_ms, what)| {
        let mut one = flow.clone();
        let part = if protects {
            &mut one.checkpoint.setup
        } else {
            &mut one.drill
        };
        part.events.push(Event { at_ms, what });
        one
    };
    all.into_iter().map(with).collect()
}

/// The state that a line tells a request of one of these kinds to have entered, each with the place where it is told.
fn state(line: &str, kinds: &[(&str, usize)]) -> Option<String> {
    let (kind, place) = kinds
        .iter()
        .find(|(kind, _)| line.contains(&format!(" changed {kind} ")))?;
    let (_, told) = line.split_once(kind)?;
    let (_, fields) = told.split_once('[')?;
    Some(fields.split(", ").nth(*place)?.trim_end_matches(']').into())
}
