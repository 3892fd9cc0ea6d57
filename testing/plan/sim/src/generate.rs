//! The schedule of a seed.

use farshore_lab::rng::Rng;
use farshore_simulation::simulation::profile_of;

use crate::PROCESSES;
use crate::network::Connection::{self, EastPower, HubPower, HubToEast, HubToWest};
use crate::schedule::Phase::{
    self, Calm, Failback, Failover, Lost, Recover, Rejoin, Resync, Return,
};
use crate::schedule::{ApiErrors, Checkpoint, Event, EventKind, Request, Schedule};

/// The actions of a planned run after which every workload can still return.
const ABORTABLE: [&str; 5] = [
    "job/notice",
    "job/notice",
    "stop/web",
    "stop/billing",
    "stop/db",
];
/// Those in which the disaster may strike.
const INTERRUPTIBLE: [&str; 5] = ["job/notice", "stop/web", "stop/db", "start/db", "start/web"];
/// So many seeds in a row share a checkpoint for each profile.
const SHARED: u64 = 8;

pub fn schedule(seed: u64) -> Schedule {
    let mut rng = Rng::new(seed, "worst night");
    let lost = [(HubPower, 50), (EastPower, 50), (HubToEast, 40)].into_iter();
    let lost = Vec::from_iter(lost.filter_map(|(one, odds)| rng.chance(odds).then_some(one)));
    let mut events = returns(&mut rng, &lost);
    for _ in 0..rng.between(0, 2) {
        let (during, writes) = *rng.one_of(&[(Recover, 260), (Recover, 260), (Rejoin, 160)]);
        let what = EventKind::Interrupt(rng.between(1, writes) as u32);
        events.push(event(&mut rng, &[during], 20, what));
    }
    for _ in 0..rng.between(0, 4) {
        let process = rng.one_of(&PROCESSES).to_string();
        let what = match rng.chance(50) {
            true => EventKind::Kill(process),
            false => EventKind::KillAtWrite(process, rng.between(1, 20) as u32),
        };
        let phases = [Recover, Failover, Failover, Rejoin, Resync, Failback];
        events.push(event(&mut rng, &phases, 8, what));
    }
    for _ in 0..rng.between(0, 3) {
        let what = EventKind::OldHub(request(&mut rng));
        let phases = [Lost, Failover, Return, Return, Resync, Failback];
        events.push(event(&mut rng, &phases, 15, what));
    }
    if rng.chance(35) {
        events.push(event(&mut rng, &[Lost], 5, EventKind::FillNewHub));
    }
    if rng.chance(35) {
        let phases = [Return, Resync, Failback];
        events.push(event(&mut rng, &phases, 15, EventKind::RecreatePlan));
    }
    events.sort_by_cached_key(|event| (event.during as u8, rng.number()));
    events.splice(..0, planned_runs(&mut rng));
    Schedule {
        checkpoint: Checkpoint {
            seed: seed / SHARED,
            scheduled: seed / SHARED % 2 == 1,
            profile: profile_of(seed),
        },
        seed,
        enumerated: false,
        calm_ms: rng.between(0, 60_000),
        lost,
        retires_first: rng.chance(40),
        reprotects: rng.chance(50),
        refills: rng.chance(50),
        events,
    }
}

/// The runs on the old hub before the disaster.
fn planned_runs(rng: &mut Rng) -> Vec<Event> {
    let mut events = Vec::new();
    if rng.chance(35) {
        let errors = ApiErrors {
            from: rng.one_of(&["west", "west", "hub"]).to_string(),
            percent: *rng.one_of(&[50, 100, 100]),
            for_ms: rng.between(1_000, 30_000),
        };
        let what = EventKind::Abort(rng.one_of(&ABORTABLE).to_string(), errors);
        events.push(event(rng, &[Calm], 5, what));
    }
    if rng.chance(35) {
        let what = EventKind::RunUntil(rng.one_of(&INTERRUPTIBLE).to_string());
        events.push(event(rng, &[Calm], 5, what));
    }
    events
}

fn event(rng: &mut Rng, phases: &[Phase], seconds: u64, what: EventKind) -> Event {
    Event {
        during: *rng.one_of(phases),
        after_ms: rng.between(0, seconds * 1000),
        what,
    }
}

/// What has no event returns when the user needs it.
fn returns(rng: &mut Rng, lost: &[Connection]) -> Vec<Event> {
    let mut events = Vec::new();
    for one in lost.iter().chain(&Connection::TO_WEST) {
        let phases: &[_] = match one {
            HubPower | HubToEast => &[Failover, Return, Return, Return, Failback],
            HubToWest => &[Failover, Return, Return, Rejoin, Failback],
            EastPower => &[Failover, Return, Return],
            // A site that is connected again needs no unplanned failover.
            _ => &[Return],
        };
        if rng.chance(80) {
            events.push(event(rng, phases, 40, EventKind::Restore(*one)));
        }
    }
    events
}

fn request(rng: &mut Rng) -> Request {
    match rng.between(0, 5) {
        0 | 1 => Request::Group {
            to: rng.one_of(&["west", "west", "east"]).to_string(),
            planned: rng.chance(40),
        },
        2 | 3 => Request::Instance {
            force: rng.chance(60),
        },
        4 => Request::Application,
        _ => Request::Plan,
    }
}
