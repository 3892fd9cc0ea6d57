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
    /// If no change has come for this long, the rest of the interval is not waited for: the batch is complete. It doubles
    /// with each such reconcile in a row, so that a trickle of changes is still taken in batches.
    pub quiet: Option<Duration>,
    /// Higher goes first. Finishing what was begun keeps each object's time short.
    pub priority: u8,
}

impl Pace {
    /// At least so long between two reconciles.
    pub const fn every(interval: Duration) -> Self {
        Self::bursts(0, interval)
    }

    /// The same, after so many reconciles in a row.
    pub const fn bursts(burst: u32, interval: Duration) -> Self {
        Self {
            interval,
            burst,
            quiet: None,
            priority: 0,
        }
    }

    /// Of a group whose reconcile reads all its members. A small one waits for nothing. The changes of a large one are taken
    /// in batches, at an interval that grows with it: otherwise the work would grow with the square of its size. The last
    /// batch, which the next step waits for, is taken almost at once.
    pub fn of_group(members: usize) -> Self {
        let size = u32::try_from(members).unwrap_or(u32::MAX).clamp(250, 2000);
        let millis = size.max(500);
        Self {
            quiet: Some(Duration::from_millis(millis.into()) / 10),
            ..Self::bursts(10_000 / millis, Duration::from_millis(2) * size)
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
    /// It has asked to run again then.
    Due(Instant),
    /// It has changed, and its pace lets it run then.
    Batching(Instant),
    Waiting(Position),
    Running {
        woken: bool,
    },
}

/// How often [`Pace::quiet`] doubles at most.
const MOST_EARLY: u8 = 8;

/// What an object has used up of its pace.
struct Rest {
    /// When its last reconcile began.
    began: Instant,
    /// When it has its whole burst again.
    until: Instant,
    /// How many reconciles in a row have come before their time, by [`Pace::quiet`].
    early: u8,
}

impl Rest {
    fn allows(&self, pace: Pace) -> Option<Instant> {
        let by_burst = self.until.checked_sub(pace.interval * pace.burst)?;
        // Its pace may have been slower until now.
        Some(by_burst.min(self.began + pace.interval))
    }
}

pub(super) struct Queue<'a> {
    /// None for an object that is gone.
    pace: &'a (dyn Fn(&Reader) -> Option<Pace> + Sync),
    states: BTreeMap<Reader, State>,
    /// Each with the pace that its run counts against.
    waiting: BTreeMap<Position, (Reader, Pace)>,
    timers: BTreeSet<(Instant, Reader)>,
    rested: BTreeMap<Reader, Rest>,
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
        self.wake(reader, false);
    }

    /// `is_batch_over` when the timer of [`State::Batching`] has fired, which every change sets again.
    fn wake(&mut self, reader: Reader, is_batch_over: bool) {
        if let Some(State::Running { woken }) = self.states.get_mut(&reader) {
            *woken = true;
            return;
        }
        let mut pace = (self.pace)(&reader).unwrap_or_else(|| {
            self.rested.remove(&reader);
            Pace::default()
        });
        if is_batch_over {
            pace.quiet = pace.quiet.and(Some(Duration::ZERO));
        }
        self.schedule(reader, pace);
    }

    fn schedule(&mut self, reader: Reader, pace: Pace) {
        let now = Instant::now();
        let rest = (self.rested.get(&reader)).filter(|_| !pace.interval.is_zero());
        let allowed = rest.and_then(|rest| rest.allows(pace));
        let quiet = (rest.zip(pace.quiet)).map(|(rest, quiet)| now + quiet * (1 << rest.early));
        let mut later = allowed.map(|at| at.min(quiet.unwrap_or(at)));
        self.arrivals += 1;
        let behind = HEAD_START * (u8::MAX - pace.priority).into();
        let position = (now + behind, self.arrivals);
        match self.states.get(&reader) {
            Some(State::Waiting(own)) if *own < position => return,
            Some(State::Waiting(position)) => {
                self.waiting.remove(position);
                later = None;
            }
            Some(State::Due(at) | State::Batching(at)) => {
                self.timers.remove(&(*at, reader.clone()));
            }
            Some(State::Running { .. }) | None => {}
        }
        if let Some(at) = later.filter(|at| *at > now) {
            return self.set_timer(reader, at, State::Batching);
        }
        self.states.insert(reader.clone(), State::Waiting(position));
        self.waiting.insert(position, (reader, pace));
    }

    fn set_timer(&mut self, reader: Reader, at: Instant, state: fn(Instant) -> State) {
        self.states.insert(reader.clone(), state(at));
        self.timers.insert((at, reader));
    }

    /// The next object to reconcile. It counts as running until [`Self::done`].
    pub fn take(&mut self) -> Option<Reader> {
        let now = Instant::now();
        while let Some((_, reader)) = self.timers.first().filter(|(at, _)| *at <= now) {
            let is_batch_over = matches!(self.states.get(reader), Some(State::Batching(_)));
            self.wake(reader.clone(), is_batch_over);
        }
        let (_, (reader, pace)) = self.waiting.pop_first()?;
        if !pace.interval.is_zero() {
            let rest = self.rested.entry(reader.clone()).or_insert(Rest {
                began: now,
                until: now,
                early: 0,
            });
            rest.early = match rest.allows(pace) {
                Some(at) if now < at => (rest.early + 1).min(MOST_EARLY),
                _ => 0,
            };
            (rest.began, rest.until) = (now, now.max(rest.until) + pace.interval);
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
            self.set_timer(reader, at, State::Due);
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

    /// The tenths of a second at which a large group is reconciled, with a change in each of these.
    async fn runs(changes: impl Iterator<Item = u32> + Clone) -> Vec<u32> {
        let group = Reader {
            kind: String::new(),
            namespace: String::new(),
            name: "large".into(),
        };
        let pace = |_: &Reader| Some(Pace::of_group(2000));
        let (mut queue, mut runs) = (Queue::new(&pace), Vec::new());
        for tick in 0..1000 {
            if changes.clone().any(|at| at == tick) {
                queue.add(group.clone());
            }
            if let Some(group) = queue.take() {
                runs.push(tick);
                queue.done(group, None);
            }
            tokio::time::advance(Duration::from_millis(100)).await;
        }
        runs
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_of_changes_is_taken_in_batches_and_its_end_at_once() {
        assert_eq!(runs(0..=45).await, [0, 1, 2, 3, 4, 5, 40, 47]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_trickle_of_changes_costs_about_two_reconciles_in_an_interval() {
        for gap in [3, 5, 9] {
            let count = runs((0..1000).step_by(gap)).await.len();
            assert!(count <= 105, "{count} with a gap of {gap}");
        }
    }
}
