//! A schedule shrinks to the events that cause a violation.

use farshore_simulation::schedule::AnySchedule;
use farshore_simulation::shrink::shrink;
use farshore_site_recovery_sim::generate;
use farshore_site_recovery_sim::schedule::{Event, Schedule};

/// An invariant that is broken by a schedule with both of these.
fn breaks_with(both: [&Event; 2]) -> impl Fn(&Schedule) -> anyhow::Result<Option<usize>> {
    move |schedule| {
        let events = &schedule.drill.events;
        let guilty = both.iter().all(|event| events.contains(event));
        Ok(guilty.then_some(schedule.size()))
    }
}

#[test]
fn only_what_violates_the_invariant_is_left() {
    let many = |s: &Schedule| s.drill.events.len() > 5;
    let schedule = (0..).map(generate::schedule).find(many).unwrap();
    let events = &schedule.drill.events;
    let both = [&events[1], &events[4]];
    let (short, said) = shrink(&schedule, 1000, breaks_with(both)).unwrap();
    assert_eq!(short.drill.events.iter().collect::<Vec<_>>(), both);
    assert_eq!((short.size(), said), (2, Some(2)));
}

#[test]
fn it_ends_with_its_tries_and_keeps_what_it_could_not_make_shorter() {
    let schedule = generate::schedule(1);
    let (same, said) = shrink(&schedule, 1000, |_| Ok(None::<()>)).unwrap();
    assert_eq!((&same, said), (&schedule, None));
    let mut asked = 0;
    let count = |_: &Schedule| {
        asked += 1;
        Ok(Some(()))
    };
    shrink(&schedule, 3, count).unwrap();
    assert_eq!(asked, 3);
}
