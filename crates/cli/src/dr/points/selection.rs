//! The flags that select a point.

use farshore_workloads::points::Selection;
use farshore_workloads::propose::{BlockerKind, Proposal};
use jiff::Timestamp;

use crate::exit::Exit;
use crate::time;

#[derive(clap::Args)]
pub struct PointOptions {
    /// A recovery point, as `kubectl dr points` lists it
    #[arg(long, value_name = "POINT", conflicts_with = "before")]
    point: Option<String>,
    /// The newest recovery point before a time, such as 2026-03-01T09:30:00Z, or 2h for two hours ago
    #[arg(long, value_name = "TIME", value_parser = time::past)]
    before: Option<Timestamp>,
}

impl PointOptions {
    /// None without either flag.
    pub fn selection(&self) -> Option<Selection> {
        let named = self.point.clone().map(Selection::Named);
        named.or(self.before.map(Selection::Before))
    }

    /// The time for the run of a plan.
    pub fn for_plan(&self) -> anyhow::Result<Option<Timestamp>> {
        match self.point {
            Some(_) => Err(Exit::Usage
                .because("each workload of a plan has its own points; select them with --before")),
            None => Ok(self.before),
        }
    }
}

/// A point or a VM that a flag selects in vain has the exit code of a refusal.
pub fn refuse_missing(proposal: &mut Proposal) {
    for blocker in &mut proposal.blockers {
        if blocker.kind == BlockerKind::NotFound && blocker.field.is_some() {
            blocker.kind = BlockerKind::Conflict;
        }
    }
}
