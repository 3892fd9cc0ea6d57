//! The failover state machine.
//!
//! A FailoverRequest moves the VMs of one ProtectionGroup from the cluster that runs them (the
//! *source*) to the other cluster of the zone (the *target*). It passes these states, and leaves
//! one only when what the state is about was **observed** in a fresh read:
//!
//! | state | what it does | it is left when |
//! | --- | --- | --- |
//! | `Pending` | takes the Lease `failover-lock-<group>` ([`lock`]) | the Lease names this request |
//! | `Validating` | nothing: it only looks ([`preflight`], [`safety`]) | both clusters answer, their agents are alive, the disks are in sync, the VMs can start on the target, nobody is in the way, the zone has room ([`turn`]) |
//! | `RunningPreHooks` | creates Jobs on the target ([`hooks`]); skipped without hooks | every Job has ended |
//! | `StoppingOnSource` | mirror on the source: `desiredState: stopped` | that mirror reports `stopped` |
//! | `RemovingTaints` | takes the quorum taints off the target's nodes | none is left, and the disks are still equal |
//! | `PromotingTarget` | **the role change**: every member's `sourceCluster` becomes the target; after the first promotion, the target's mirror is told to run | DRBD reports every member Primary on the target |
//! | `StartingOnTarget` | mirror on the target: `desiredState: running` | that mirror reports `running` |
//! | `RunningPostHooks` | creates Jobs on the target; skipped without hooks | every Job has ended |
//! | `Completed` | releases the Lease | never |
//!
//! The last state before `Completed` also waits, for a limited time, until the guests are Ready (`stages::guests`).
//!
//! What can go wrong, and where it leads ([`stages`]):
//!
//! - Before anything is stopped, the request just ends: `Failed`, or `Blocked` by another group.
//! - Once the source may have been stopped and until the role change, it goes through `RollingBack`: the
//!   source is started again, and that must end too, within [`ROLLBACK_LIMIT`].
//! - From `PromotingTarget` on it only goes forward: `Failed` with `resumable: true`, and a new
//!   request to the same target continues. But when it times out in `PromotingTarget`,
//!   the disks of the target do not let it be promoted, and it was seen that nothing was promoted or
//!   started there ([`stages::may_return`]), the roles go back and `RollingBack` starts the source.
//! - A planned failover that has stalled when it times out, in `PromotingTarget` or `StartingOnTarget`, is reversed by its
//!   own rules: the target is stopped, the disks are seen in sync, and then the roles go back ([`stages::may_reverse`]).
//! - A target whose DRBDResource was seen gone after the role change is not waited for: the roles go back at
//!   once where nothing was started and the source holds everything ([`stages::may_return_without`]),
//!   else it ends and names the way out.
//!
//! An unplanned failover passes the same states and does not wait for an unreachable source
//! ([`unplanned`]).
//!
//! Not every member has to take part ([`members`]). The states then see a group of only those that do.
//!
//! A request that names a recovery point is a restore. It passes the same states too, also where the group is on the target
//! already, and replaces the disks between the promotion and the start (`stages::restore`). A second request may then
//! return the VMs to the site that they came from ([`way_back`]).
//!
//! Four rules keep this true whatever dies on the way:
//!
//! 1. **A state acts only once it is known to the API server.** Steps belong to the state that the
//!    request's stored status names; a state that was just entered is stored first and acts in the
//!    next round. So a restarted process always knows the furthest that its predecessor can have
//!    gone.
//! 2. **No lock, no step.** If the Lease is not ours, or ours but expired, the only step is about
//!    the Lease itself.
//! 3. **Unknown is never good news.** An unreachable cluster has not stopped its VMs, has
//!    not lost its taints and is not Primary.
//! 4. **It ends.** The timeout runs from the moment the lock was taken; what still waits when it is
//!    over is given up. The default one runs from the last progress of a resync, and allows for slow guests (`timeout`).
//!
//! This reconciler never writes a VirtualMachine.

pub mod accepted;
pub mod context;
pub mod evidence;
pub mod forecast;
mod grace;
pub mod guest;
pub mod hooks;
pub mod journal;
pub mod lock;
pub mod members;
mod narrow;
pub mod observed;
pub mod overlap;
pub mod plan;
pub mod preflight;
mod readiness;
pub mod replica;
mod restore_scope;
pub mod restored;
pub mod safety;
pub mod scheduling;
pub mod stages;
pub mod step;
mod timeout;
pub mod turn;
pub mod unplanned;
pub mod vm_status;
pub mod way_back;
mod witness;

use std::borrow::Cow;
use std::time::Duration;

use context::FailoverContext;
use farshore_common::conditions::Truth;
use farshore_common::{Problem, words};
use farshore_site_recovery_api::conditions::failover as reason;
use farshore_site_recovery_api::failover_request::FailoverState;
use jiff::Timestamp;
use journal::{Failure, Journal};
use lock::LockState;
pub use observed::{
    Neighbour, Observed, Side, Unrenewed, arriving, first_ahead, first_queued, last_move,
    resolve_members,
};
use stages::{Next, Stage};
pub use step::{Decision, LockPurpose, Step};

/// Time for a rollback to be observed, after which the request fails and says so.
pub const ROLLBACK_LIMIT: Duration = Duration::from_secs(60);
/// Time for what is in the way before anything is stopped to go away: the lock keeps others waiting,
/// and the group cannot be changed. A resync is waited for while it makes progress.
pub const PREFLIGHT_LIMIT: Duration = Duration::from_secs(60);
/// How often an active failover looks again when no change woke it.
pub const LOOK_AGAIN: Duration = Duration::from_secs(2);
/// How often a request that waits for the lock looks again.
pub const LOCK_AGAIN: Duration = Duration::from_secs(5);
/// How long a request waits for its turn, even if the failover before it has a longer timeout. A failover that begins
/// hours after it was requested would stop the VMs at a time that you did not choose.
pub const PENDING_LIMIT: Duration = Duration::from_secs(3600);
/// How often a blocked request that queues checks again.
pub const QUEUE_AGAIN: Duration = Duration::from_secs(15);

/// Decides what a FailoverRequest does next.
pub fn decide(whole: &Observed, now: Timestamp) -> Decision {
    let part = members::choose(whole, now);
    let narrowed = narrow::to(whole, &part.vms);
    let seen = &FailoverContext::within(&narrowed, whole);
    let mut journal = Journal::open(seen, now);
    part.record(seen, &mut journal);
    way_back::choose(seen, &mut journal);
    let mut decision = advance(seen, journal, now);
    if matches!(narrowed, Cow::Owned(_)) {
        narrow::widen(whole, &part.vms, &mut decision.steps);
    }
    decision
}

/// Decides for the members that take part.
fn advance(seen: &FailoverContext, journal: Journal, now: Timestamp) -> Decision {
    let lock_state = lock::observed_state(seen, now);
    let stored = journal.state();
    if stored.is_terminal(seen.request.spec.queue) {
        return after_the_end(seen, &lock_state, journal, now);
    }
    if let Some(cause) = preflight::restored(seen, stored) {
        let mut journal = journal;
        journal.end(FailoverState::Failed, cause, None, None);
        return journal.close(vec![], Some(Duration::ZERO));
    }
    let held = match stored {
        FailoverState::Pending => take_the_lock(seen, &lock_state, journal, now),
        _ => keep_the_lock(seen, &lock_state, journal, now),
    };
    let mut journal = match held {
        Ok(journal) => journal,
        Err(decision) => return *decision,
    };
    let mut steps: Vec<Step> = lock::renew_if_due(seen, &lock_state, now)
        .into_iter()
        .collect();
    // Somebody may have taken it off by hand; without it a deletion would leave the lock behind.
    if !seen.has_finalizer() && seen.request.metadata.deletion_timestamp.is_none() {
        steps.push(Step::AddFinalizer);
    }
    let (of_this_state, again) = walk(seen, &mut journal, stored, now);
    if of_this_state.is_empty() {
        steps.extend(stages::restore::upkeep(seen, &journal, now));
    }
    steps.extend(of_this_state);
    vm_status::refresh(seen, &mut journal, now);
    journal.close(steps, Some(again))
}

/// Walks through the states as far as their ends can be observed. The steps are those of the
/// stored state alone: rule 1.
fn walk(
    seen: &FailoverContext,
    journal: &mut Journal,
    stored: FailoverState,
    now: Timestamp,
) -> (Vec<Step>, Duration) {
    let queue = seen.request.spec.queue;
    loop {
        let state = journal.state();
        match stages::look(&Stage::new(seen, journal, now), journal) {
            Next::Enter(FailoverState::Completed, because) => {
                complete(seen, journal, &because, now);
            }
            Next::Enter(next, because) => journal.enter(next, &because),
            Next::Wait(wait, steps) => {
                journal.wait(wait.obstacle.reason, &wait.message);
                return if state == stored {
                    (steps, wait.again)
                } else {
                    (vec![], Duration::ZERO)
                };
            }
            Next::RollBack(cause) => journal.roll_back(cause),
            Next::Block(cause, rolled_back) if queue => {
                journal.queue(cause, rolled_back);
                return (vec![], QUEUE_AGAIN);
            }
            Next::Block(cause, rolled_back) => {
                journal.end(FailoverState::Blocked, cause, rolled_back, None);
            }
            Next::Fail {
                cause,
                rolled_back,
                resumable,
            } => journal.end(FailoverState::Failed, cause, rolled_back, resumable),
        }
        if journal.state().is_terminal(queue) {
            return (vec![], Duration::ZERO);
        }
    }
}

/// Ends a failover that has done its work. `Completed` means that every member that it was for runs.
fn complete(seen: &FailoverContext, journal: &mut Journal, because: &str, now: Timestamp) {
    let Some(cause) = members::incomplete(seen, &journal.status().left_vms) else {
        journal.enter(FailoverState::Completed, because);
        return way_back::begin(journal);
    };
    // No VM counts as arrived once the state is Failed.
    vm_status::refresh(seen, journal, now);
    journal.end_in_part(because, cause);
}

/// `Pending`: everything before the lock is ours. Ok when it is, and then validation begins.
fn take_the_lock(
    seen: &FailoverContext,
    lock_state: &LockState,
    mut journal: Journal,
    now: Timestamp,
) -> Result<Journal, Box<Decision>> {
    if seen.request.metadata.deletion_timestamp.is_some() {
        // Nothing was begun: let go of everything.
        return Err(Box::new(after_the_end(seen, lock_state, journal, now)));
    }
    if let Some(cause) = preflight::input_error(seen) {
        journal.end(FailoverState::Failed, cause, None, None);
        return Err(Box::new(journal.close(vec![], Some(Duration::ZERO))));
    }
    match lock_state {
        LockState::Ours { acquired, .. } => {
            journal.locked(seen, *acquired);
            journal.enter(FailoverState::Validating, "the group is locked");
            keep_the_lock(seen, lock_state, journal, now)
        }
        LockState::Held { holder, .. } if journal.began_at_target() && !unplanned::is(seen) => {
            let cause = preflight::overtaken(seen, Some(&seen.holder_name(holder)));
            journal.end(FailoverState::Failed, cause, None, None);
            Err(Box::new(journal.close(vec![], Some(Duration::ZERO))))
        }
        _ if journal.began_at_target() && !seen.all_flipped() => {
            let cause = preflight::overtaken(seen, None);
            journal.end(FailoverState::Failed, cause, None, None);
            Err(Box::new(after_the_end(seen, lock_state, journal, now)))
        }
        LockState::Held { .. } => Err(Box::new(wait_for_the_turn(seen, lock_state, journal, now))),
        LockState::Free | LockState::Expired { .. } if seen.ahead.is_some() => {
            Err(Box::new(wait_for_the_turn(seen, lock_state, journal, now)))
        }
        LockState::Free | LockState::Expired { .. } => {
            journal.wait(reason::IN_PROGRESS, "Locking the group.");
            let step = if seen.has_finalizer() {
                lock::take(seen, now)
            } else {
                Step::AddFinalizer
            };
            Err(Box::new(journal.close(vec![step], Some(Duration::ZERO))))
        }
    }
}

/// Stays pending behind the requests before it, but not for ever.
fn wait_for_the_turn(
    seen: &FailoverContext,
    lock_state: &LockState,
    mut journal: Journal,
    now: Timestamp,
) -> Decision {
    let since = journal.since();
    let until = since + PENDING_LIMIT;
    let (limit, cause) = (PENDING_LIMIT.as_secs(), lock::waits_for(seen, lock_state));
    let command = seen.hub_command("get failoverrequests");
    if now >= until {
        let problem = Problem::new(
            format!("Timed out after {limit} s waiting for another failover"),
            cause,
        )
        .advise("Nothing was changed. Create a new FailoverRequest when the other has ended")
        .run(command);
        let cause = Failure::new(reason::PENDING_TOO_LONG, problem);
        journal.end(FailoverState::Failed, cause, None, None);
        return journal.close(vec![], Some(Duration::ZERO));
    }
    let mut problem = Problem::new("Waiting for another failover", cause).run(command);
    if let LockState::Held { until, .. } = lock_state {
        problem = problem.advise(format!(
            "The lock expires at {} unless it is renewed",
            words::moment(*until)
        ));
    }
    journal.not_locked(
        &problem
            .advise(format!("This request waits up to {limit} s"))
            .to_string(),
    );
    let left = until.duration_since(now).unsigned_abs();
    journal.close(vec![], Some(LOCK_AGAIN.min(left)))
}

/// Rule 2 for a failover that runs: Ok while the lock is ours, else a decision about the lock alone.
fn keep_the_lock(
    seen: &FailoverContext,
    lock_state: &LockState,
    mut journal: Journal,
    now: Timestamp,
) -> Result<Journal, Box<Decision>> {
    let step = match lock_state {
        LockState::Ours { expired: false, .. } => return Ok(journal),
        // The lock went with its group: it is not taken again for nothing.
        LockState::Free if seen.group.is_none() => {
            let cause = stages::group_is_gone(seen, journal.state());
            journal.end(FailoverState::Failed, cause, Some(false), None);
            vm_status::refresh(seen, &mut journal, now);
            return Err(Box::new(journal.close(vec![], Some(Duration::ZERO))));
        }
        LockState::Ours { expired: true, .. } => lock::renew(seen, now),
        LockState::Free => lock::take(seen, now),
        LockState::Held { holder, .. } | LockState::Expired { holder } => {
            let past = stages::may_have_flipped(seen, journal.state());
            let message = format!(
                "Lost the lock: {} took Lease {}/{} after it expired. That request now controls the group; this one does nothing more.",
                seen.holder_name(holder),
                seen.namespace(),
                seen.lease_name(),
            );
            journal.fact(reason::LOCKED, Truth::False, reason::LOCK_LOST, &message);
            let cause = Failure::new(reason::LOCK_LOST, message);
            journal.end(FailoverState::Failed, cause, Some(false), Some(past));
            vm_status::refresh(seen, &mut journal, now);
            return Err(Box::new(journal.close(vec![], Some(Duration::ZERO))));
        }
    };
    Err(Box::new(journal.close(vec![step], Some(Duration::ZERO))))
}

/// A request that has ended lets go of the lock, then of its finalizer. One that holds neither has
/// nothing to do, but to report its failback.
fn after_the_end(
    seen: &FailoverContext,
    lock_state: &LockState,
    mut journal: Journal,
    now: Timestamp,
) -> Decision {
    let (failback, again) = way_back::follow(seen, &mut journal, now).unzip();
    let mut steps = Vec::from_iter(failback);
    let ended = journal.state().is_terminal(seen.request.spec.queue);
    // What was said on the way, that it goes on, holds no longer.
    let answered = journal.reason_of(reason::ABORTED) == Some(reason::ABORTED);
    if ended && seen.request.spec.abort && !answered && !way_back::takes_abort(&journal) {
        journal.ignore_abort(&format!(
            "Abort ignored: the failover has already ended as {}. To fail over again, create a new FailoverRequest.",
            journal.state()
        ));
    }
    if let LockState::Ours { .. } = lock_state {
        steps.extend(stages::restore::keep_stopped::stop_group(&journal));
        steps.extend(lock::release(seen, now));
    } else {
        journal.released();
    }
    if seen.has_finalizer() {
        steps.push(Step::RemoveFinalizer);
    }
    journal.close(steps, again)
}

/// What a look must take in so that [`decide`] can go as far as the world allows. Nothing is looked
/// at in vain; what is left out counts as unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Needs {
    /// Anything on the workload clusters.
    pub clusters: bool,
    /// Nodes of the target and other groups there.
    pub way_clear: bool,
    /// What counts before anything is stopped: the members' VirtualMachines on the target, and other failovers.
    pub begins: bool,
    /// The Leases of the workload managers and agents: the stop may come next.
    pub liveness: bool,
    /// Jobs of these hooks.
    pub hooks: Option<hooks::When>,
}

/// The needs of a request in this stored state.
pub fn needs(state: Option<FailoverState>, queue: bool) -> Needs {
    use FailoverState as S;
    let state = state.unwrap_or(S::Pending);
    let begins = matches!(state, S::Pending | S::Validating | S::Blocked);
    Needs {
        clusters: !state.is_terminal(queue),
        way_clear: begins
            || matches!(
                state,
                S::RunningPreHooks | S::StoppingOnSource | S::RemovingTaints
            ),
        begins,
        liveness: begins || state == S::RunningPreHooks,
        hooks: match state {
            S::RunningPreHooks => Some(hooks::When::Pre),
            S::RunningPostHooks => Some(hooks::When::Post),
            _ => None,
        },
    }
}
