//! What the court, the forks and the shrinking need of a schedule, whichever product it is about.

use std::fmt::Debug;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Everything that a history is a function of.
pub trait Script: Clone + Serialize + DeserializeOwned + Send + 'static {
    /// Its value of `--story`.
    const STORY: &str;
    /// The beginning that histories can share.
    type Stem: Clone + Debug + PartialEq;

    /// Its beginning.
    fn stem(&self) -> &Self::Stem;
    /// Seed of all that is random in the stem.
    fn stem_seed(&self) -> u64;
    /// The number by which the history is reported.
    fn seed(&self) -> u64;
    /// Seed of all that is random after the stem.
    fn branch_seed(&self) -> u64 {
        self.seed()
    }
    /// How many things happen.
    fn size(&self) -> usize;
    /// The same without the `at`-th thing that happens.
    fn without(&self, at: usize) -> Self;
}
