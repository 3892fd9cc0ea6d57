//! What a volume holds.

use std::ops::Range;

/// Numbered records in rising order. They are kept as runs, so an hour of writing costs as little as a second.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Records(Vec<Range<u64>>);

impl Records {
    /// How many there are.
    pub fn count(&self) -> u64 {
        self.0.iter().map(|run| run.end - run.start).sum()
    }

    /// How many of them `other` lacks.
    pub fn missing_in(&self, other: &Self) -> u64 {
        let shared =
            |a: &Range<u64>, b: &Range<u64>| a.end.min(b.end).saturating_sub(a.start.max(b.start));
        let pairs = self
            .0
            .iter()
            .flat_map(|a| other.0.iter().map(move |b| shared(a, b)));
        self.count() - pairs.sum::<u64>()
    }

    /// Adds one whose number is higher than all.
    pub(super) fn push(&mut self, number: u64) {
        match self.0.last_mut() {
            Some(run) if run.end == number => run.end += 1,
            _ => self.0.push(number..number + 1),
        }
    }
}
