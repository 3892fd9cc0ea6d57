//! A protection, a failover or a test of one, and everything that can go wrong at a moment of it: each process dies at each
//! of its writes, and the link and each API server go away in each state. Enumerated, not drawn.

use std::collections::BTreeMap;

use farshore_lab::fence::Moment;

use crate::schedule::{Event, Group, Part, Schedule, Stem, What};

/// When the failover is asked for, in milliseconds.
const BEGINS: u64 = 1_000;
/// How long something stays away, in milliseconds: longer than an operator's Lease.
const AWAY: u64 = 45_000;
/// What the log says when a world has come about.
const PROTECTED: &str = "everything is protected";

/// Stories that nothing disturbs, by name.
pub fn stories() -> Vec<(&'static str, Schedule)> {
    let lost = What::Site {
        cluster: "east".into(),
        for_ms: 60_000,
    };
    let test = What::Rehearse {
        name: "test".into(),
        group: "shop".into(),
        for_ms: 20_000,
    };
    vec![
        ("a protection", story(vec![], None)),
        ("a planned failover", story(vec![], Some(moves(false)))),
        (
            "an unplanned failover",
            story(vec![lost], Some(moves(true))),
        ),
        ("a test failover", story(vec![], Some(test))),
    ]
}

fn moves(unplanned: bool) -> What {
    What::FailOver {
        name: "move".into(),
        group: "shop".into(),
        target: "west".into(),
        timeout: None,
        queue: false,
        unplanned,
        force: false,
        hooks: vec![],
    }
}

fn story(before: Vec<What>, asked: Option<What>) -> Schedule {
    let event = |at_ms| move |what| Event { at_ms, what };
    let mut events: Vec<Event> = before.into_iter().map(event(0)).collect();
    events.extend(asked.map(event(BEGINS)));
    Schedule {
        stem: Stem {
            seed: 0,
            nodes: 1,
            webhooks: false,
            groups: vec![Group {
                name: "shop".into(),
                home: "east".into(),
                vms: vec![1],
                offline: false,
            }],
            setup: Part::default(),
        },
        seed: 0,
        drill: Part {
            events,
            faults: vec![],
        },
        proof: false,
        farewell: None,
    }
}

/// The story again, once for each thing that can go wrong at a moment of it, as the log of the undisturbed one
/// tells them. A story in which nothing happens is that of the protection that goes before.
pub fn disturbed(story: &Schedule, log: &[String]) -> Vec<Schedule> {
    let log: Vec<(u64, &str)> = log.iter().filter_map(|line| split(line)).collect();
    let first = |marks: &[&str]| {
        let told = log
            .iter()
            .find(|(_, l)| marks.iter().any(|m| l.contains(m)));
        told.map(|(at, _)| *at)
    };
    let protects = story.drill.is_empty();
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
            for moment in [Moment::BeforeSent, Moment::AfterApplied] {
                let (process, cluster) = (process.clone(), Some(cluster.clone()));
                let what = What::KillAtWrite {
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
        all.push((at, What::Link { for_ms: AWAY }));
        for cluster in ["hub", "east", "west"] {
            let cluster = cluster.into();
            all.push((
                at,
                What::Api {
                    cluster,
                    for_ms: AWAY,
                },
            ));
        }
    }
    let number = |(n, (at_ms, what)): (usize, (u64, What))| {
        let mut one = story.clone();
        one.seed = n as u64 + 1;
        let part = if protects {
            &mut one.stem.setup
        } else {
            &mut one.drill
        };
        part.events.push(Event { at_ms, what });
        one
    };
    all.into_iter().enumerate().map(number).collect()
}

/// Time of a line in milliseconds, and the rest.
pub(crate) fn split(line: &str) -> Option<(u64, &str)> {
    let (time, what) = line.trim_start().split_once(' ')?;
    let seconds: f64 = time.parse().ok()?;
    Some(((seconds * 1000.0) as u64, what))
}

/// The process that a line tells of a write of, and its cluster: `tsr-manager@hub -> east PATCH …`.
pub(crate) fn writer(line: &str) -> Option<(String, String)> {
    let (from, asked) = line.trim_start().split_once(" -> ")?;
    let (process, cluster) = from.split_once('@')?;
    let method = asked.split(' ').nth(1)?;
    let reads = ["GET", "HEAD", "OPTIONS"].contains(&method);
    (!reads).then(|| (process.into(), cluster.into()))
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
