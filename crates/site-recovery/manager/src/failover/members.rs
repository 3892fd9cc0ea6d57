//! Tells the reconciler of ProtectionRequests what a failover is doing with them, so that their reports do not delay it.

use std::convert::Infallible;
use std::time::Duration;

use farshore_common::conditions;
use farshore_site_recovery_api::conditions::failover::TARGET_RUNNING;
use farshore_site_recovery_api::failover_request::FailoverState::{
    PromotingTarget, StartingOnTarget, StoppingOnSource,
};
use farshore_site_recovery_api::failover_request::{FailoverRequestStatus, FailoverState};
use farshore_site_recovery_core::failover::{Observed, unplanned};
use kube::ResourceExt;
use tokio::time::{Instant, sleep};

use crate::hub::{Hub, ROUND_VALID};

/// With more members than are reconciled at a time, the reports of their role changes would delay the starts of the others.
const LARGE_GROUP: usize = 16;
/// After so long without progress, the members of a large group report what they wait for.
const STALLED: Duration = Duration::from_secs(10);

/// The members of a failover in one round.
pub(super) struct Members {
    names: Vec<String>,
    state: Option<FailoverState>,
    is_large_stop: bool,
    is_large_start: bool,
}

impl Members {
    /// `status` is the one that the round has decided on.
    pub fn of(
        seen: &Observed,
        status: &FailoverRequestStatus,
        progressed: Option<Instant>,
    ) -> Self {
        // A restore takes its members out of sync, which they must report at once.
        let members = (seen.members.iter()).filter(|_| seen.request.point().is_none());
        let names = Vec::from_iter(members.map(|member| member.name_any()));
        let (state, is_large) = (status.state, names.len() > LARGE_GROUP);
        let is_starting = matches!(state, Some(PromotingTarget | StartingOnTarget))
            && !conditions::is_true(&status.conditions, TARGET_RUNNING);
        // An unplanned failover waits for a lost site there, which is no lack of progress.
        let awaits_source = state == Some(StoppingOnSource) && unplanned::is(seen);
        let progresses = progressed.is_some_and(|at| at.elapsed() < STALLED);
        Self {
            names,
            state,
            is_large_stop: is_large && state == Some(StoppingOnSource) && !unplanned::is(seen),
            is_large_start: is_large && (awaits_source || is_starting && progresses),
        }
    }

    /// Notes the round, which follows the state `before`.
    pub fn note_begin(&self, hub: &Hub, before: Option<FailoverState>) {
        if self.is_large_stop && before != self.state {
            hub.note_large_stop(self.names.iter().cloned());
        }
        self.note(hub);
    }

    /// Renews the notes while the round's steps run. With one write for each member, those can outlast them.
    pub async fn keep_noted(&self, hub: &Hub) -> Infallible {
        loop {
            sleep(ROUND_VALID / 3).await;
            self.note(hub);
        }
    }

    fn note(&self, hub: &Hub) {
        if let Some(StoppingOnSource | PromotingTarget | StartingOnTarget) = self.state {
            hub.note_failover(self.names.iter().cloned());
        }
        hub.note_large_start(self.names.iter().cloned(), self.is_large_start);
    }
}
