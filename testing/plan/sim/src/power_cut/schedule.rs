//! A flow, and when its power is cut.

use std::fmt;

use farshore_simulation::schedule::AnySchedule;
use serde::{Deserialize, Serialize};

use super::flows::{Flow, Setup};

/// The loss of a site, which does not return.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Cut {
    pub site: String,
    /// The state that triggers it, as the log names it.
    pub at: String,
    #[serde(default)]
    pub after_ms: u64,
}

impl fmt::Display for Cut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.site, self.at)?;
        if self.after_ms > 0 {
            write!(f, "+{}", self.after_ms)?;
        }
        Ok(())
    }
}

/// Everything that a run is a function of. All runs of a flow are the same up to their cut.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Schedule {
    pub(super) setup: Setup,
    pub(super) flow: String,
    pub(super) cut: Option<Cut>,
    /// Only the number by which it is reported.
    #[serde(default)]
    pub(super) seed: u64,
}

impl Schedule {
    pub(super) fn new(flow: &Flow, cut: Option<Cut>) -> Self {
        Self {
            setup: flow.setup,
            flow: flow.name.clone(),
            cut,
            seed: 0,
        }
    }
}

impl AnySchedule for Schedule {
    type Checkpoint = Setup;

    fn checkpoint(&self) -> &Setup {
        &self.setup
    }

    fn checkpoint_seed(&self) -> u64 {
        0
    }

    fn seed(&self) -> u64 {
        self.seed
    }

    fn set_seed(&mut self, seed: u64) {
        self.seed = seed;
    }

    fn fork_seed(&self) -> u64 {
        0
    }

    fn size(&self) -> usize {
        0
    }

    fn without(&self, _: usize) -> Self {
        self.clone()
    }
}
