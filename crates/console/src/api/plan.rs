//! What an operation would do, in one shape for all engines.

use std::sync::Arc;
use std::time::Duration;

use super::Call;
use crate::board::operations::{Sort, last_good};
use crate::board::rows::sent;
use crate::board::{Board, Health};
use crate::live::Snapshot;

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

/// What the board adds to a plan.
pub struct Outlook {
    /// By the subject's last move.
    pub downtime: String,
    /// Those of its clusters that do not answer.
    pub lost: Vec<String>,
}

/// The board if it can be had soon. No plan waits for it, or fails for want of it.
pub async fn glance(call: &Call) -> Option<Arc<Snapshot>> {
    tokio::time::timeout(Duration::from_secs(2), call.snapshot())
        .await
        .ok()?
        .ok()
}

impl Outlook {
    pub async fn of(call: &Call, subject: &str) -> Self {
        let (snapshot, empty) = (glance(call).await, Board::default());
        let board = snapshot.as_ref().map_or(&empty, |snapshot| &snapshot.board);
        let own = board.subjects().into_iter().find(|row| row.id == subject);
        let pairs = board
            .pairs
            .iter()
            .filter(|pair| own.is_some_and(|own| own.pair == pair.id));
        let lost = pairs
            .flat_map(|pair| &pair.sites)
            .filter(|site| site.verdict.health == Health::Critical);
        Self {
            downtime: match last_good(&board.operations, subject, Sort::Failover)
                .and_then(|last| last.seconds())
            {
                Some(seconds) => format!("Its last move took {seconds} s from beginning to end."),
                None => "Not known, because no completed move is on record.".into(),
            },
            lost: lost.map(|site| site.name.clone()).collect(),
        }
    }
}
