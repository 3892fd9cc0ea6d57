//! Before anything is stopped: `Validating`, `RunningPreHooks`, and `Blocked` for a request that queues.

use std::time::Duration;

use farshore_common::{Cause, ObjectRef, Problem, words};
use farshore_site_recovery_api::conditions::failover as reason;
use farshore_site_recovery_api::failover_request::FailoverState as State;
use farshore_site_recovery_witness::hub::Clearance;

use super::{Next, Stage, Wait, passed_hooks, restore, safety_unknown};
use crate::activity::{Activity, Lock};
use crate::failover::hooks::{self, Progress, When};
use crate::failover::journal::Failure;
use crate::failover::journal::Journal;
use crate::failover::preflight::{self, Obstacle};
use crate::failover::safety::{self, Verdict};
use crate::failover::{
    PREFLIGHT_LIMIT, QUEUE_AGAIN, grace, overlap, readiness, timeout, turn, way_back, witness,
};

/// How often Leases are read while a sign of life is awaited. They wake nobody.
const LEASES_AGAIN: Duration = Duration::from_secs(1);
/// Attaching volumes alone can outlast [`PREFLIGHT_LIMIT`]. It gets half of the failover's timeout, and at most this.
const REATTACH_LIMIT: Duration = Duration::from_secs(300);

/// Looks before anything is touched. Does nothing itself.
pub(super) fn validating(stage: &Stage, journal: &mut Journal) -> Next {
    let seen = stage.seen;
    // While it waits, the checks go on.
    let mut checked = journal.clone();
    turn::leave(seen, &mut checked, stage.now);
    let mut anew = Stage::new(seen, &checked, stage.now);
    anew.since = stage
        .since
        .max(checked.waited_until().unwrap_or(stage.since));
    let takes_turns = turn::takes_turns(seen);
    // A resync can take hours, and a second unplanned request may have force.
    let yields = Lock::held_by(&seen.request).yields_to(Activity::UnplannedFailover)
        || checked.resync().is_some()
        || turn::lacks_force(&seen.request)
        || way_back::waits(&seen.request);
    let next = match &seen.urgent {
        Some(urgent) if yields => give_way(&anew, urgent),
        _ => checks(&anew, &mut checked),
    };
    match (&next, seen.full_at.filter(|_| takes_turns)) {
        (Next::Enter(..), Some(limit)) => wait_for_room(stage, journal, limit),
        _ => {
            *journal = checked;
            next
        }
    }
}

/// Ends, so that a more urgent request gets the group's lock.
fn give_way(stage: &Stage, urgent: &str) -> Next {
    let urgent = ObjectRef::new("FailoverRequest", stage.seen.namespace(), urgent);
    let cause = if stage.seen.request.follows_restore() {
        Cause::of(urgent, "goes first")
    } else {
        Cause::of(urgent, "is unplanned, and goes first")
    };
    stage.fail_or_roll_back(
        reason::ABORTED,
        Problem::new("Ended before its turn", cause),
    )
}

fn wait_for_room(stage: &Stage, journal: &mut Journal, limit: usize) -> Next {
    let (seen, seconds) = (stage.seen, turn::TURN_LIMIT.as_secs());
    let cause = format!(
        "the zone fails over at most {} at a time (spec.maxFailingOverVMs)",
        words::count(limit, "VM")
    );
    if seen.progress().is_some() {
        journal.observe_resync(seen);
    }
    // The hours of a resync were no wait for room.
    let resynced = journal
        .resync()
        .map_or(stage.since, |it| it.last_progress());
    let (command, until) = (
        seen.hub_command("get failoverrequests"),
        turn::deadline(seen, stage.since.max(resynced)),
    );
    if stage.now >= until {
        turn::leave(seen, journal, stage.now);
        let fact = format!("Timed out after {seconds} s waiting for other failovers");
        let problem = Problem::new(fact, cause).run(command);
        return stage.fail_or_roll_back(reason::PENDING_TOO_LONG, problem);
    }
    let problem = Problem::new("Waiting for other failovers", cause)
        .advise(format!(
            "The group keeps running, and waits up to {seconds} s for the queue to advance"
        ))
        .run(command);
    let message = problem.to_string();
    turn::wait(seen, journal, until, &message);
    let wait = Wait {
        message,
        obstacle: Obstacle::new(reason::WAITING_FOR_TURN, problem),
        again: QUEUE_AGAIN,
    };
    Next::Wait(wait, vec![])
}

fn checks(stage: &Stage, journal: &mut Journal) -> Next {
    let seen = stage.seen;
    if let Some(cause) = preflight::no_member(seen).or_else(|| preflight::already_active(seen)) {
        return Next::Fail {
            cause,
            rolled_back: None,
            resumable: None,
        };
    }
    if witness::clearance(seen) == Clearance::Refuse {
        return super::stop::called_off(stage);
    }
    let overlap = overlap::find(seen, stage.now);
    let refusal = overlap
        .as_ref()
        .filter(|it| it.is_refused)
        .map(|it| it.problem.clone());
    let obstacle = preflight::obstacle(seen, overlap);
    if let Some(found) = &obstacle
        && refusal.as_ref() == Some(&found.problem)
    {
        return stage.fail_or_roll_back(found.reason, found.problem.clone());
    }
    let syncs = obstacle
        .as_ref()
        .is_some_and(|it| preflight::ends_with_resync(seen, it));
    if syncs || seen.progress().is_some() && !preflight::resync_runs(seen) {
        journal.observe_resync(seen);
    }
    // What follows a resync has its own time.
    let resynced = journal
        .resync()
        .map_or(stage.since, |it| it.last_progress());
    let stage = &Stage {
        since: stage.since.max(resynced),
        ..Stage::new(seen, journal, stage.now)
    };
    match obstacle {
        Some(obstacle) if syncs => return wait_for_resync(stage, journal, obstacle),
        Some(obstacle) => return wait_for_preflight(stage, obstacle),
        None => {}
    }
    let verdict = safety::check(seen);
    safety::record(seen, &verdict, journal, stage.now);
    match verdict {
        Verdict::Conflicts(conflicts) => {
            return Next::Block(
                Failure::new(
                    reason::CONFLICTING_GROUPS,
                    safety::blocked(seen, &conflicts),
                ),
                None,
            );
        }
        Verdict::CannotTell(cause) => {
            return wait_for_preflight(
                stage,
                Obstacle::new(reason::CLUSTER_UNREACHABLE, safety_unknown(stage, cause)),
            );
        }
        Verdict::NothingToRemove | Verdict::Clear { .. } => {}
    }
    if let Some(next) =
        restore::clone_point(stage, journal).or_else(|| wait_for_signs_of_life(stage))
    {
        return next;
    }
    journal.allow_for_guests(seen, timeout::while_stopped(seen), None);
    let left = Stage::new(seen, journal, stage.now).seconds_left(stage.now);
    grace::warn(seen, left, journal);
    readiness::warn_of_outside(seen, journal);
    if hooks::of(seen, When::Pre).is_empty() {
        return Next::Enter(State::StoppingOnSource, "preflight checks passed".into());
    }
    if seen.any_flipped() && seen.request.point().is_none() {
        // The failover that this one continues has run them, before it stopped the source.
        return Next::Enter(
            State::StoppingOnSource,
            "preflight checks passed; the pre-failover hooks ran in the failover that this one continues".into(),
        );
    }
    Next::Enter(State::RunningPreHooks, "preflight checks passed".into())
}

/// Stays until the workload managers and agents have renewed their Leases. A status says nothing of whether its writer
/// still lives, and after the role change neither side could start the VMs without them.
fn wait_for_signs_of_life(stage: &Stage) -> Option<Next> {
    let (problem, is_down) = readiness::no_sign_of_life(stage.seen)?;
    if is_down {
        let problem = problem.advise("To retry, create a new FailoverRequest");
        return Some(stage.fail_or_roll_back(reason::COMPONENT_DOWN, problem));
    }
    let line = "Checking that the agents and workload managers are alive";
    let next = stage.progress(line.into(), problem, vec![]);
    Some(next.within(LEASES_AGAIN))
}

/// Waits for a resync, which takes hours for large disks. The VMs keep running.
fn wait_for_resync(stage: &Stage, journal: &Journal, obstacle: Obstacle) -> Next {
    let Obstacle {
        reason,
        mut problem,
    } = obstacle;
    let timeout = stage.seen.timeout();
    let limit = match (timeout.limit().as_secs(), timeout.is_chosen()) {
        (seconds, true) => format!("{seconds} s"),
        (seconds, false) => format!("{seconds} s without progress"),
    };
    if stage.now >= stage.deadline {
        let advice = format!(
            "The wait for the resync timed out after {limit}. To retry, create a new FailoverRequest"
        );
        return stage.fail_or_roll_back(reason, problem.advise(advice));
    }
    if let Some(progress) = journal.resync() {
        problem = problem.advise(format!("In sync: {progress}"));
    }
    let advice =
        format!("The failover waits for the resync and stops nothing. It times out after {limit}");
    stage.wait(reason, problem.advise(advice), vec![])
}

/// Waits for what may go away by itself, but not for long: nothing was stopped yet, and the lock
/// keeps others waiting.
fn wait_for_preflight(stage: &Stage, obstacle: Obstacle) -> Next {
    let half = stage.deadline.duration_since(stage.since).unsigned_abs() / 2;
    // The resync after a restore may wait a minute for a point of the disks that it overwrites.
    let is_slow = readiness::reattaches(stage.seen) || stage.seen.request.follows_restore();
    let limit = match is_slow {
        true => half.clamp(PREFLIGHT_LIMIT, REATTACH_LIMIT),
        false => PREFLIGHT_LIMIT,
    };
    // A short fault must not discard hours of cloning, whose progress has moved the deadline.
    let since = match stage.seen.request.point() {
        Some(_) => stage
            .since
            .max(stage.deadline - stage.seen.timeout().limit()),
        None => stage.since,
    };
    let until = stage.deadline.min(since + limit);
    let Obstacle { reason, problem } = obstacle;
    if stage.now >= until {
        return stage.fail_or_roll_back(
            reason,
            problem.advise("To retry, create a new FailoverRequest"),
        );
    }
    let seconds = until.duration_since(since).as_secs();
    stage.wait(
        reason,
        problem.advise(format!(
            "The failover waits up to {seconds} s for this and stops nothing"
        )),
        vec![],
    )
}

/// Runs the group's Jobs on the target, while the source still runs.
pub(super) fn running_pre_hooks(stage: &Stage, journal: &mut Journal) -> Next {
    let seen = stage.seen;
    hooks::remember(seen, When::Pre, journal);
    match hooks::follow(seen, When::Pre, stage.since, stage.now) {
        Progress::Ended { passed_over } => {
            // The hooks may have taken minutes.
            if let Some(obstacle) = preflight::equipped(seen).or_else(|| preflight::disks(seen)) {
                return stage.wait(obstacle.reason, obstacle.problem, vec![]);
            }
            if let Some(next) = wait_for_signs_of_life(stage) {
                return next;
            }
            passed_hooks(&passed_over, journal);
            Next::Enter(
                State::StoppingOnSource,
                "the pre-failover hooks finished".into(),
            )
        }
        Progress::Running {
            hook, cause, step, ..
        } => stage.wait_for_hook(When::Pre, &hook, cause, step),
        Progress::Aborted { failure } => {
            journal.hooks_failed(&failure);
            stage.fail_or_roll_back(
                reason::HOOK_FAILED,
                Problem::new("A pre-failover hook failed", failure),
            )
        }
    }
}

/// A request that queues checks again whether the others are gone, and then begins anew when it is its turn: those for
/// one cluster go in the order in which they were made.
pub(super) fn blocked(stage: &Stage, journal: &mut Journal) -> Next {
    let seen = stage.seen;
    let verdict = safety::check(seen);
    safety::record(seen, &verdict, journal, stage.now);
    let problem = match (verdict, &seen.queued_ahead) {
        (Verdict::NothingToRemove | Verdict::Clear { .. }, Some(first)) => {
            let first = ObjectRef::new("FailoverRequest", seen.namespace(), first);
            Problem::new(
                format!("Queued for {}", seen.target.cluster),
                Cause::of(first, "was created earlier and goes first"),
            )
        }
        (Verdict::NothingToRemove | Verdict::Clear { .. }, None) => {
            return Next::Enter(State::Validating, "no other group blocks it".into());
        }
        (Verdict::Conflicts(conflicts), _) => safety::blocked(seen, &conflicts),
        (Verdict::CannotTell(cause), _) => safety_unknown(stage, cause),
    };
    let until_deadline = stage.deadline.duration_since(stage.now).unsigned_abs();
    let wait = Wait {
        message: problem.to_string(),
        obstacle: Obstacle::new(reason::CONFLICTING_GROUPS, problem),
        again: QUEUE_AGAIN.min(until_deadline),
    };
    Next::Wait(wait, vec![])
}
