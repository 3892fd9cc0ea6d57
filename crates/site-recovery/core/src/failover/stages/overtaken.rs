//! A request that waits for a lost site ends when an unplanned one needs its lock. It could only time out, and the VMs would
//! be down until then.

use farshore_common::{Cause, ObjectRef, Problem};
use farshore_site_recovery_api::conditions::failover as reason;
use farshore_site_recovery_api::failover_request::FailoverState as State;

use super::{Next, Stage, restore};
use crate::failover::journal::{Failure, Journal};
use crate::failover::observed::Side;
use crate::failover::unplanned;
use crate::replication::is_stale;

/// The end of a request that has passed its checks, if it is overtaken.
pub(super) fn end(stage: &Stage, journal: &Journal) -> Option<Next> {
    let seen = stage.seen;
    let urgent = ObjectRef::new("FailoverRequest", seen.namespace(), seen.urgent.as_ref()?);
    let cause = Cause::of(urgent, "is unplanned, and goes first");
    let (is_planned, has_flipped) = (!unplanned::is(seen), seen.any_flipped());
    let (needs_source, needs_target) = match stage.state {
        // It queues, and has stopped nothing.
        State::Blocked if is_planned => {
            let problem = Problem::new("Ended before its turn", cause);
            return Some(stage.fail_or_roll_back(reason::ABORTED, problem));
        }
        State::RunningPreHooks
        | State::StoppingOnSource
        | State::RemovingTaints
        | State::PromotingTarget => (is_planned, true),
        State::RollingBack => (true, has_flipped),
        // A restore and the wait for the guests have their own ways to make room.
        State::StartingOnTarget => (
            false,
            !restore::is_pending(journal) && journal.reason_of(reason::GUESTS_READY).is_none(),
        ),
        State::RunningPostHooks => (false, true),
        State::Pending | State::Validating | State::Blocked | State::Completed | State::Failed => {
            return None;
        }
    };
    let is_source_lost = needs_source && is_lost(&seen.source);
    let lost = if is_source_lost {
        &seen.source
    } else if needs_target && is_lost(&seen.target) {
        &seen.target
    } else {
        return None;
    };
    let fact = format!("Ended in {} without {}", stage.state, lost.cluster);
    let problem = Problem::new(fact, cause);
    if !is_source_lost && !has_flipped && !stage.state.is_past_flip() {
        return Some(stage.fail_or_roll_back(reason::ABORTED, problem));
    }
    let cause = Failure::new(reason::ABORTED, problem.advise("Nothing is rolled back"));
    Some(Next::fail_in_place(cause, has_flipped.then_some(true)))
}

/// Whether a cluster is unreachable, or the agent of a member's node is down.
fn is_lost(side: &Side) -> bool {
    let mut resources = side.resources.present().into_iter().flatten();
    side.mirror.unknown().is_some()
        || side.resources.unknown().is_some()
        || resources.any(|(_, resource)| is_stale(resource))
}
