//! The one layer for operations: an [`Intent`] becomes a [`Proposal`], which the CLI and the console show and send.
//!
//! Nothing here does I/O. What the board does not tell is asked of [`Answers`]; the client answers, and proposes again.

mod answers;
mod context;
mod proposal;
pub mod request;

pub use answers::{Answers, Question};
pub use context::Context;
pub use proposal::{Blocker, BlockerKind, Proposal, WorkloadSteps, Write};

/// What a user wants.
#[derive(Clone, Debug)]
pub enum Intent {}

/// What it would do now, and the writes that ask for it.
pub fn propose(_cx: &Context, intent: &Intent) -> Proposal {
    match *intent {}
}
