//! Makes a schedule shorter while it still breaks the same promise.

use crate::script::Script;

/// Drops one thing after the other, as long as `breaks` still finds what is left guilty and has been asked at most
/// `tries` times. Returns what is left, and what `breaks` said of it.
///
/// # Errors
/// Those of `breaks`.
pub fn shrink<S: Script, T>(
    schedule: &S,
    tries: usize,
    mut breaks: impl FnMut(&S) -> anyhow::Result<Option<T>>,
) -> anyhow::Result<(S, Option<T>)> {
    let (mut best, mut ended) = (schedule.clone(), None);
    let mut left = tries;
    loop {
        let before = best.size();
        // From the end: what came last is least likely to be what the rest hangs on.
        let mut at = best.size();
        while at > 0 && left > 0 {
            at -= 1;
            left -= 1;
            let shorter = best.without(at);
            if let Some(guilty) = breaks(&shorter)? {
                (best, ended) = (shorter, Some(guilty));
            }
        }
        if best.size() == before || left == 0 {
            return Ok((best, ended));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::draw;
    use crate::schedule::{Event, Schedule};

    /// A promise that is broken by a schedule with both of these.
    fn breaks_with(both: [&Event; 2]) -> impl Fn(&Schedule) -> anyhow::Result<Option<usize>> {
        move |schedule| {
            let events = &schedule.drill.events;
            let guilty = both.iter().all(|event| events.contains(event));
            Ok(guilty.then_some(schedule.size()))
        }
    }

    #[test]
    fn only_what_breaks_the_promise_is_left() {
        let many = |s: &Schedule| s.drill.events.len() > 5;
        let schedule = (0..).map(draw::schedule).find(many).unwrap();
        let events = &schedule.drill.events;
        let both = [&events[1], &events[4]];
        let (short, said) = shrink(&schedule, 1000, breaks_with(both)).unwrap();
        assert_eq!(short.drill.events.iter().collect::<Vec<_>>(), both);
        assert_eq!((short.size(), said), (2, Some(2)));
    }

    #[test]
    fn it_ends_with_its_tries_and_keeps_what_it_could_not_make_shorter() {
        let schedule = draw::schedule(1);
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
}
