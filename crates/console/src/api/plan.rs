//! What an operation would do, in one shape for all engines.

use super::Call;
use crate::board::operations::{Sort, last_good};
use crate::board::rows::sent;

sent! {
    /// What an operation would do if it began now. The operator checks everything again when it does.
    #[derive(Default)]
    pub struct Plan {
        /// Why it would not complete.
        pub blockers: Vec<String>,
        /// What it would wait for, and what could not be found out.
        pub cautions: Vec<String>,
        pub downtime: Option<String>,
        /// What would be lost, or may be; empty if nothing is said of that.
        pub data_at_risk: Vec<String>,
        /// Whether it can lose data, so that a person should type the name of what it is done to.
        pub destructive: bool,
        pub steps: Vec<String>,
        /// What happens to each VM or application.
        pub workloads: Vec<Planned>,
    }

    /// The part of one VM or application in a plan.
    pub struct Planned {
        /// `namespace/name`.
        pub name: String,
        pub steps: Vec<String>,
    }
}

/// What the last move of a subject tells of the next.
pub async fn downtime(call: &Call, subject: &str) -> String {
    let snapshot = call.snapshot().await.ok();
    let last = snapshot
        .as_ref()
        .and_then(|snapshot| last_good(&snapshot.board.operations, subject, Sort::Failover));
    match last.and_then(|last| last.seconds()) {
        Some(seconds) => format!("Its last move took {seconds} s from beginning to end."),
        None => "Not known, because no completed move is on record.".into(),
    }
}
