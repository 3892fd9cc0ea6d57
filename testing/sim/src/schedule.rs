//! What the runner, the forks and the shrinking need of a schedule.

use std::fmt::Debug;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Everything that a run is a function of.
pub trait AnySchedule: Clone + Serialize + DeserializeOwned + Send + 'static {
    /// The beginning of a run. Runs with the same checkpoint share it: it is simulated once.
    type Checkpoint: Clone + Debug + PartialEq;

    /// Its checkpoint.
    fn checkpoint(&self) -> &Self::Checkpoint;
    /// The seed of all randomness up to the checkpoint.
    fn checkpoint_seed(&self) -> u64;
    /// The number by which the run is reported.
    fn seed(&self) -> u64;
    /// Changes that number.
    fn set_seed(&mut self, seed: u64);
    /// The seed of all randomness after the checkpoint.
    fn fork_seed(&self) -> u64 {
        self.seed()
    }
    /// A worker gets the schedules of its checkpoint in this order.
    fn position(&self) -> usize {
        0
    }
    /// The number of its actions and faults.
    fn size(&self) -> usize;
    /// The same without one of them.
    fn without(&self, at: usize) -> Self;
}
