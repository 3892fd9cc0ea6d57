//! The one layer for operations: an [`Intent`] becomes a [`Proposal`], which the CLI and the console show and send.
//!
//! Nothing here does I/O. What the board does not tell is asked of [`Answers`]; the client answers, and proposes again.

mod answers;
pub mod clean_up;
mod context;
pub mod failover;
pub mod offered;
pub mod outage;
mod points;
mod proposal;
pub mod protect;
pub mod request;
pub mod restore;
pub mod run;
pub mod schedule;
pub mod site;
pub mod take_point;
pub mod test;
pub mod workload;

pub use answers::{Answers, Question};
pub use context::Context;
pub use proposal::{Blocker, BlockerKind, Proposal, WorkloadSteps, Write};

/// What a user wants.
#[derive(Clone, Debug)]
pub enum Intent {
    ProtectNamespaces(protect::namespaces::ProtectNamespaces),
    ProtectPlacement(protect::placement::ProtectPlacement),
    /// The instance or application with this id.
    Unprotect(String),
    Failover(failover::Failover),
    Operate(workload::instance::Operate),
    Run(run::NewRun),
    Test(test::Test),
    CleanUp(clean_up::CleanUp),
    Restore(restore::NewRestore),
    TakePoint(take_point::TakePoint),
    SetSchedule(schedule::SetSchedule),
}

/// What it would do now, and the writes that ask for it.
pub fn propose(cx: &Context, intent: &Intent) -> Proposal {
    match intent {
        Intent::ProtectNamespaces(asked) => protect::namespaces::propose(cx, asked),
        Intent::ProtectPlacement(asked) => protect::placement::propose(cx, asked),
        Intent::Unprotect(id) => protect::unprotect::propose(cx, id),
        Intent::Failover(asked) => failover::propose(cx, asked),
        Intent::Operate(asked) => failover::operate(cx, asked),
        Intent::Run(asked) => run::propose(cx, asked),
        Intent::Test(asked) => test::propose(cx, asked),
        Intent::CleanUp(asked) => clean_up::propose(cx, asked),
        Intent::Restore(asked) => restore::propose(cx, asked),
        Intent::TakePoint(asked) => take_point::propose(cx, asked),
        Intent::SetSchedule(asked) => schedule::propose(cx, asked),
    }
}
