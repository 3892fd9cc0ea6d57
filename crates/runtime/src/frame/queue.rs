//! A work queue: by priority and age, and never two reconciles of one object at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::readers::Reader;

/// When an object is reconciled after a change. Changes in between are seen by that reconcile.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pace {
    /// Time from one reconcile to the next, once the burst is used up.
    pub interval: Duration,
    /// Reconciles that may come early. One is regained in each `interval`. So a few changes wait for nothing, and a flood of
    /// them is taken in batches.
    pub burst: u32,
    /// If no change has come for this long, the rest of the interval is not waited for: the batch is complete.
    pub quiet: Option<Duration>,
    /// How long the first change waits in any case.
    pub delay: Duration,
    /// Higher goes first. Finishing what was begun keeps each object's time short.
    pub priority: u8,
}

impl Pace {
    /// At least so long between two reconciles.
    pub const fn every(interval: Duration) -> Self {
        Self::bursts(0, interval)
    }

    /// The same, and no sooner after the first change.
    pub const fn after(delay: Duration) -> Self {
        Self {
            delay,
            ..Self::every(delay)
        }
    }

    /// At least so long between two reconciles, after so many in a row.
    pub const fn bursts(burst: u32, interval: Duration) -> Self {
        Self {
            interval,
            burst,
            quiet: None,
            delay: Duration::ZERO,
            priority: 0,
        }
    }

    /// Of a group whose reconcile reads all its members. A small one waits for nothing. The changes of a large one are taken
    /// in batches, at an interval that grows with it: otherwise the work would grow with the square of its size. The last
    /// batch, which the next step waits for, is taken almost at once.
    pub fn of_group(members: usize) -> Self {
        let millis = u32::try_from(members).unwrap_or(u32::MAX).clamp(500, 2000);
        let interval = Duration::from_millis(millis.into());
        Self {
            quiet: Some(interval / 10),
            ..Self::bursts(10_000 / millis, interval)
        }
    }

    /// The same pace with this priority.
    #[must_use]
    pub const fn first(self, priority: u8) -> Self {
        Self { priority, ..self }
    }
}

/// An object that has waited so much longer goes before one of the next higher priority, so none waits for ever.
const HEAD_START: Duration = Duration::from_secs(30);

/// The arrival, less the head start of its priority; and the number of the arrival.
type Position = (Instant, u64);

#[derive(Clone, Copy)]
enum State {
    Due(Instant),
    Waiting(Position),
    Running { woken: bool },
}

pub(super) struct Queue<'a> {
    /// None for an object that is gone.
    pace: &'a (dyn Fn(&Reader) -> Option<Pace> + Sync),
    states: BTreeMap<Reader, State>,
    /// Each with the interval that its run uses up.
    waiting: BTreeMap<Position, (Reader, Duration)>,
    timers: BTreeSet<(Instant, Reader)>,
    /// When an object's last reconcile began, and when it has its whole burst again.
    rested: BTreeMap<Reader, (Instant, Instant)>,
    arrivals: u64,
}

impl<'a> Queue<'a> {
    pub fn new(pace: &'a (dyn Fn(&Reader) -> Option<Pace> + Sync)) -> Self {
        Self {
            pace,
            states: BTreeMap::new(),
            waiting: BTreeMap::new(),
            timers: BTreeSet::new(),
            rested: BTreeMap::new(),
            arrivals: 0,
        }
    }

    pub fn add(&mut self, reader: Reader) {
        self.wake(reader, true);
    }

    /// `has_changed` is false for a timer, which every change replaces.
    fn wake(&mut self, reader: Reader, has_changed: bool) {
        if let Some(State::Running { woken }) = self.states.get_mut(&reader) {
            *woken = true;
            return;
        }
        let mut pace = (self.pace)(&reader).unwrap_or_else(|| {
            self.rested.remove(&reader);
            Pace::default()
        });
        if !has_changed {
            pace.quiet = pace.quiet.and(Some(Duration::ZERO));
            pace.delay = Duration::ZERO;
        }
        self.schedule(reader, pace);
    }

    fn schedule(&mut self, reader: Reader, pace: Pace) {
        let rested = (self.rested.get(&reader)).filter(|_| !pace.interval.is_zero());
        // Its pace may have been slower until now.
        let allowed = rested.and_then(|(began, rested)| {
            let by_burst = rested.checked_sub(pace.interval * pace.burst)?;
            Some(by_burst.min(*began + pace.interval))
        });
        let now = Instant::now();
        let allowed = allowed.map(|at| pace.quiet.map_or(at, |quiet| at.min(now + quiet)));
        let delayed = match self.states.get(&reader) {
            Some(State::Due(at)) => (now + pace.delay).min(*at),
            _ => now + pace.delay,
        };
        let mut later = allowed.max(Some(delayed)).filter(|at| *at > now);
        self.arrivals += 1;
        let behind = HEAD_START * (u8::MAX - pace.priority).into();
        let position = (now + behind, self.arrivals);
        match self.states.get(&reader) {
            Some(State::Waiting(own)) if *own < position => return,
            Some(State::Waiting(position)) => {
                self.waiting.remove(position);
                later = None;
            }
            Some(State::Due(at)) => {
                self.timers.remove(&(*at, reader.clone()));
            }
            Some(State::Running { .. }) | None => {}
        }
        if let Some(at) = later {
            return self.set_timer(reader, at);
        }
        self.states.insert(reader.clone(), State::Waiting(position));
        self.waiting.insert(position, (reader, pace.interval));
    }

    fn set_timer(&mut self, reader: Reader, at: Instant) {
        self.states.insert(reader.clone(), State::Due(at));
        self.timers.insert((at, reader));
    }

    /// The next object to reconcile. It counts as running until [`Self::done`].
    pub fn take(&mut self) -> Option<Reader> {
        let now = Instant::now();
        while let Some((_, reader)) = self.timers.first().filter(|(at, _)| *at <= now) {
            self.wake(reader.clone(), false);
        }
        let (_, (reader, interval)) = self.waiting.pop_first()?;
        if !interval.is_zero() {
            let (began, rested) = self.rested.entry(reader.clone()).or_insert((now, now));
            (*began, *rested) = (now, now.max(*rested) + interval);
        }
        self.states
            .insert(reader.clone(), State::Running { woken: false });
        Some(reader)
    }

    /// An object that asks to run again at once has a next step of its own, which its pace does not delay.
    pub fn done(&mut self, reader: Reader, again: Option<Duration>) {
        let state = self.states.remove(&reader);
        if again == Some(Duration::ZERO) {
            let priority = (self.pace)(&reader).unwrap_or_default().priority;
            self.schedule(reader, Pace::default().first(priority));
        } else if matches!(state, Some(State::Running { woken: true })) {
            self.add(reader);
        } else if let Some(at) = again.and_then(|pause| Instant::now().checked_add(pause)) {
            self.set_timer(reader, at);
        }
    }

    pub fn next_timer(&self) -> Option<Instant> {
        self.timers.first().map(|(at, _)| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_higher_priority_goes_first_but_not_for_ever() {
        let reader = |name: &str| Reader {
            kind: String::new(),
            namespace: String::new(),
            name: name.into(),
        };
        let pace = |it: &Reader| Some(Pace::default().first((it.name == "high").into()));
        let (mut queue, began) = (Queue::new(&pace), Instant::now());
        queue.add(reader("low"));
        queue.add(reader("high"));
        while let Some(high) = queue.take().filter(|it| it.name == "high") {
            assert!(began.elapsed() < HEAD_START);
            tokio::time::advance(Duration::from_secs(1)).await;
            queue.done(high, Some(Duration::ZERO));
        }
        assert_eq!(began.elapsed(), HEAD_START);
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_of_changes_is_taken_in_batches_and_its_end_at_once() {
        const TICK: Duration = Duration::from_millis(100);
        let group = Reader {
            kind: String::new(),
            namespace: String::new(),
            name: "large".into(),
        };
        let pace = |_: &Reader| Some(Pace::of_group(2000));
        let (mut queue, mut runs) = (Queue::new(&pace), Vec::new());
        for tick in 0..100 {
            if tick <= 45 {
                queue.add(group.clone());
            }
            if let Some(group) = queue.take() {
                runs.push(tick);
                queue.done(group, None);
            }
            tokio::time::advance(TICK).await;
        }
        assert_eq!(runs, [0, 1, 2, 3, 4, 5, 20, 40, 47]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_delay_counts_from_the_first_change() {
        let member = Reader {
            kind: String::new(),
            namespace: String::new(),
            name: "member".into(),
        };
        let pace = |_: &Reader| Some(Pace::after(Duration::from_secs(15)));
        let (mut queue, began) = (Queue::new(&pace), Instant::now());
        while queue.take().is_none() {
            assert!(began.elapsed().as_secs() < 15);
            queue.add(member.clone());
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        assert_eq!(began.elapsed().as_secs(), 15);
    }
}
