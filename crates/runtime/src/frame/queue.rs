//! A work queue: first come, first served, and never two reconciles of one object at a time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use tokio::time::Instant;

use super::readers::Reader;

#[derive(Default)]
pub(super) struct Queue {
    waiting: VecDeque<Reader>,
    /// Those that wait, and those that were added while they ran.
    added: BTreeSet<Reader>,
    running: BTreeSet<Reader>,
    due: BTreeMap<Reader, Instant>,
    timers: BTreeSet<(Instant, Reader)>,
}

impl Queue {
    pub fn add(&mut self, reader: Reader) {
        if let Some(at) = self.due.remove(&reader) {
            self.timers.remove(&(at, reader.clone()));
        }
        if self.added.insert(reader.clone()) && !self.running.contains(&reader) {
            self.waiting.push_back(reader);
        }
    }

    /// The next object to reconcile. It counts as running until [`Self::done`].
    pub fn take(&mut self) -> Option<Reader> {
        while let Some((_, reader)) = self.timers.first().filter(|(at, _)| *at <= Instant::now()) {
            self.add(reader.clone());
        }
        let reader = self.waiting.pop_front()?;
        self.added.remove(&reader);
        self.running.insert(reader.clone());
        Some(reader)
    }

    pub fn done(&mut self, reader: Reader, again: Option<Duration>) {
        self.running.remove(&reader);
        if self.added.contains(&reader) {
            self.waiting.push_back(reader);
        } else if let Some(at) = again.and_then(|pause| Instant::now().checked_add(pause)) {
            self.due.insert(reader.clone(), at);
            self.timers.insert((at, reader));
        }
    }

    pub fn next_timer(&self) -> Option<Instant> {
        self.timers.first().map(|(at, _)| *at)
    }
}
