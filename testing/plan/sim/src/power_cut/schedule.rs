//! A flow, and when its power is cut.

use std::fmt;

use farshore_simulation::schedule::AnySchedule;
use serde::{Deserialize, Serialize};

use super::flows::Flow;
use super::states::START;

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

/// What the runs of one worker share. It plays the flow once, and forks at the state of each cut.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Checkpoint {
    pub(super) flow: String,
    /// A cut whose position in the flow is unknown shares its worker only with cuts at the same state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) only: Option<String>,
}

/// Everything that a run is a function of. All runs of a flow are the same up to their cut.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Schedule {
    pub(super) checkpoint: Checkpoint,
    pub(super) cut: Option<Cut>,
    /// How many states of the flow come before the cut's.
    #[serde(default)]
    pub(super) position: usize,
    /// Only the number by which it is reported.
    #[serde(default)]
    pub(super) seed: u64,
}

impl Schedule {
    pub(super) fn new(flow: &Flow, cut: Option<Cut>) -> Self {
        Self {
            checkpoint: Checkpoint {
                flow: flow.name.clone(),
                only: None,
            },
            cut,
            position: 0,
            seed: 0,
        }
    }

    /// The state at which it leaves the flow that its worker plays.
    pub(super) fn state(&self) -> &str {
        self.cut.as_ref().map_or(START, |cut| &cut.at)
    }

    /// Its value of `--case`.
    pub(super) fn case(&self) -> String {
        let cut = self.cut.as_ref().map(|cut| format!("/{cut}"));
        format!("{}{}", self.checkpoint.flow, cut.unwrap_or_default())
    }
}

impl AnySchedule for Schedule {
    type Checkpoint = Checkpoint;

    fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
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

    fn position(&self) -> usize {
        self.position
    }

    fn size(&self) -> usize {
        0
    }

    fn without(&self, _: usize) -> Self {
        self.clone()
    }
}
