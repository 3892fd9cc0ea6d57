//! What an operation would do, in one shape for all engines.

use std::sync::Arc;
use std::time::Duration;

use super::Call;
use crate::live::Snapshot;
use farshore_workloads::action::Next;
use farshore_workloads::propose::{Blocker, Proposal, WorkloadSteps};
use farshore_workloads::response_types;

response_types! {
    /// What an operation would do if it started now. The operator checks everything again when it starts.
    #[derive(Default)]
    pub struct Plan {
        /// Why it would not complete.
        pub blockers: Vec<String>,
        /// What it would wait for, and what could not be checked.
        pub cautions: Vec<String>,
        pub downtime: Option<String>,
        /// The data that would or might be lost; empty if the preview does not cover that.
        pub data_at_risk: Vec<String>,
        /// Whether it can lose data. The console then asks you to type the workload's name.
        pub destructive: bool,
        pub steps: Vec<String>,
        /// What happens to each VM or application.
        pub workloads: Vec<WorkloadSteps>,
        /// Such as `Fail over di/shop from east to west`.
        pub title: String,
        /// The blockers, each with the input that it is about and the action that helps.
        pub problems: Vec<Blocker>,
        /// What else depends on the workload, and is affected.
        pub dependents: Vec<String>,
        /// What you have to do afterwards.
        pub next: Option<Next>,
    }
}

impl From<Proposal> for Plan {
    fn from(proposal: Proposal) -> Self {
        let blockers = proposal.blockers.iter();
        Self {
            blockers: blockers.map(|blocker| blocker.message.clone()).collect(),
            cautions: proposal.warnings,
            downtime: proposal.downtime,
            data_at_risk: proposal.data_at_risk,
            destructive: proposal.destructive,
            steps: proposal.steps,
            workloads: proposal.workloads,
            title: proposal.title,
            problems: proposal.blockers,
            dependents: proposal.dependents,
            next: proposal.next,
        }
    }
}

/// The board if it can be had soon. No plan waits for it, or fails for want of it.
pub async fn snapshot_if_ready(call: &Call) -> Option<Arc<Snapshot>> {
    tokio::time::timeout(Duration::from_secs(2), call.snapshot())
        .await
        .ok()?
        .ok()
}
