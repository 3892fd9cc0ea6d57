//! Adds to a schedule what puts a foreign volume or a last copy at risk.

use farshore_lab::rng::Rng;
use farshore_lab::topology::SITES;

use crate::schedule::{Event, EventKind, Incident, Schedule, Variant};

pub(super) fn add_threats(mut schedule: Schedule) -> Schedule {
    let rng = &mut Rng::new(schedule.seed, "volumes");
    let mut groups = schedule.checkpoint.groups.iter();
    // Their guests would wait for the deleted standby.
    let needs_standby = schedule.witness || groups.any(|group| group.is(Variant::Strict));
    if rng.chance(4) && !needs_standby {
        schedule.incident.get_or_insert(Incident::ForeignClaim);
    }
    if let Some(unprotection) = &mut schedule.unprotection
        && rng.chance(40)
    {
        let what = EventKind::Site {
            cluster: (*rng.one_of(&SITES)).into(),
            for_ms: rng.between(20_000, 120_000),
        };
        let (at_ms, events) = (rng.between(0, 5_000), &mut unprotection.meanwhile.events);
        events.push(Event { at_ms, what });
        events.sort_by_key(|event| event.at_ms);
    }
    schedule
}
