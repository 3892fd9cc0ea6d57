//! `StoppingOnSource` and `RemovingTaints`. Up to here, everything can be rolled back.

use std::time::Duration;

use farshore_common::conditions::Truth;
use farshore_common::hold::{self, HELD, Hold};
use farshore_common::words::{self};
use farshore_common::{Cause, Problem};
use farshore_site_recovery_api::VmRef;
use farshore_site_recovery_api::conditions::failover as reason;
use farshore_site_recovery_api::failover_request::FailoverState as State;
use farshore_site_recovery_api::protection_group::{CurrentState, DesiredState};
use farshore_site_recovery_witness::hub::Clearance;
use jiff::SignedDuration;

use super::{Next, Stage, restore, safety_unknown, set_desired_state};
use crate::drbd::skew::Skew;
use crate::failover::evidence::{skewed, source_stopped};
use crate::failover::journal::{Failure, Journal};
use crate::failover::preflight::{self};
use crate::failover::safety::{self, Verdict};
use crate::failover::step::Step;
use crate::failover::{PREFLIGHT_LIMIT, grace, unplanned, witness};
use crate::{refs, remedy};

/// Stays until the witness has ruled out a release of the source, or ends an automatic failover that it calls off.
pub(super) fn wait_for_witness(stage: &Stage) -> Option<Next> {
    let seen = stage.seen;
    match witness::clearance(seen) {
        Clearance::Go(_) => None,
        Clearance::Wait => {
            let problem = Problem::new("The term has not ended", "the witness has not decided")
                .run(seen.hub_command(&format!("describe protectiongroup {}", seen.group_name())));
            Some(stage.progress("Waiting for the witness".into(), problem, vec![]))
        }
        Clearance::Refuse => Some(called_off(stage)),
    }
}

pub(super) fn called_off(stage: &Stage) -> Next {
    Next::Fail {
        cause: Failure::new(reason::WITNESS_RELEASED, witness::refusal(stage.seen)),
        rolled_back: None,
        resumable: None,
    }
}

/// Tells the source's mirror to stop, and waits until it says that it has.
pub(super) fn stopping_on_source(stage: &Stage, journal: &mut Journal) -> Next {
    if let Some(next) = wait_for_witness(stage).or_else(|| restore::stop_target(stage)) {
        return next;
    }
    let seen = stage.seen;
    let source = &seen.source.cluster;
    let Err(mut problem) = source_stopped(seen) else {
        journal.fact(
            reason::SOURCE_STOPPED,
            Truth::True,
            "Stopped",
            &format!("The VMs on {source} have stopped."),
        );
        return Next::Enter(
            State::RemovingTaints,
            format!("the VMs on {source} have stopped"),
        );
    };
    if unplanned::is_over(seen) && seen.request.point().is_some() {
        let because = format!("the VMs on {source} have stopped or were deleted");
        let sentence = format!("No VM of the group runs on {source}.");
        journal.fact(reason::SOURCE_STOPPED, Truth::True, "Stopped", &sentence);
        return Next::Enter(State::RemovingTaints, because);
    }
    if unplanned::is_over(seen) {
        let sentence = format!("No VM of the group has disks left on {source}.");
        journal.fact(reason::SOURCE_STOPPED, Truth::True, "DisksGone", &sentence);
        return Next::Enter(
            State::RemovingTaints,
            format!("no VM has disks left on {source}"),
        );
    }
    if let Some(why) = unplanned::unreachable(seen) {
        return without_the_source(stage, journal, &why);
    }
    let mut steps = set_desired_state(&seen.source, DesiredState::Stopped);
    // The wait for the witness may have been long.
    if unplanned::is(seen)
        && !steps.is_empty()
        && let Some(obstacle) = preflight::reachable(seen)
    {
        // Outside a takeover the source would write alone meanwhile, and the failover would then lose those writes.
        if witness::takeover(seen).is_none() {
            return stage.fail_or_roll_back(obstacle.reason, obstacle.problem);
        }
        return stage.wait(obstacle.reason, obstacle.problem, vec![]);
    }
    journal.fact(
        reason::SOURCE_STOPPED,
        Truth::Unknown,
        "Stopping",
        &format!("Stopping VMs on {source}."),
    );
    let grace::StopTimeouts { limit, power_off } =
        grace::timeouts(seen, stage.seconds_left(stage.since));
    if stage.now >= stage.since + SignedDuration::from_secs(limit) {
        problem.fact = format!("The VMs did not stop within {limit} s. {}", problem.fact);
        if unplanned::is(seen) {
            problem = problem.advise(format!(
                "Cluster {source} is reachable, so its running VMs are not started elsewhere. Stop them or power off their nodes, then create a new FailoverRequest"
            ));
        }
        return stage.fail_or_roll_back(reason::VM_STOP_TIMEOUT, problem);
    }
    let problem = problem.advise(match power_off {
        Some(after) => format!("Guests that still run after {after} s are powered off"),
        None => format!(
            "The failover waits up to {} s for the VMs to stop, then rolls back",
            limit.min(stage.seconds_left(stage.since))
        ),
    });
    if let Some((each, mirror)) = power_off.zip(seen.source.mirror.present()) {
        let stopping = mirror
            .status
            .iter()
            .flat_map(|s| &s.vms)
            .filter(|vm| vm.state == CurrentState::Mixed);
        for status in stopping {
            let vm = VmRef::new(&status.namespace, &status.name);
            let mut members = seen.source.members().iter();
            let member = members.find(|m| m.vm_ref.as_ref() == Some(&vm));
            let place = member.map_or(1, |m| grace::place_in_stop(seen, m.start_order));
            if stage.now >= stage.since + SignedDuration::from_secs(each * place) {
                let cluster = source.clone();
                steps.push(Step::PowerOff { cluster, vm });
            }
        }
    }
    stage.wait_for_vms(&seen.source, CurrentState::Stopped, problem, steps)
}

/// Continues without a source that has been unreachable for long enough.
fn without_the_source(stage: &Stage, journal: &mut Journal, why: &Cause) -> Next {
    let seen = stage.seen;
    let source = &seen.source.cluster;
    let reason = reason::CLUSTER_UNREACHABLE;
    let mut problem = Problem::new(
        format!("Cannot confirm that the VMs on {source} have stopped"),
        why,
    );
    let warning = format!(
        "They may still be running. If the failover continues without {source}, they are stopped and their disks are demoted when it is back"
    );
    journal.fact(
        reason::SOURCE_STOPPED,
        Truth::Unknown,
        reason,
        &problem.clone().advise(warning).to_string(),
    );
    problem
        .command
        .get_or_insert_with(|| remedy::for_cluster(source, why));
    let waited = stage.now.duration_since(stage.since).as_secs();
    let mut left = Duration::MAX;
    // The link of any member shows that an unreachable site is alive.
    let by_others =
        || unplanned::alive(seen.whole).filter(|_| seen.source.mirror.unknown().is_some());
    let problem = match unplanned::alive(seen).or_else(by_others) {
        Some(alive) => {
            let limit = unplanned::STOP_LIMIT.as_secs().cast_signed();
            let problem = problem.advise(alive);
            if waited >= limit {
                return stage.fail_or_roll_back(
                    reason,
                    problem.advise("Stop the VMs there or power off their nodes, then create a new FailoverRequest"),
                );
            }
            problem.advise(format!(
                "The failover waits up to {limit} s for that connection to end or the VMs to stop"
            ))
        }
        None => {
            let limit = unplanned::UNREACHABLE_TIMEOUT.as_secs();
            let since = unplanned::lost_since(seen).map_or(stage.since, |at| at.min(stage.since));
            if stage.now.duration_since(since).as_secs() >= limit {
                return Next::Enter(
                    State::RemovingTaints,
                    format!("continuing without {source}, which is unreachable"),
                );
            }
            let until = since + unplanned::UNREACHABLE_TIMEOUT;
            left = until.duration_since(stage.now).unsigned_abs();
            problem.advise(format!(
                "The failover continues without {source} after {limit} s"
            ))
        }
    };
    // Its API server may be reachable although its nodes are not.
    let steps = set_desired_state(&seen.source, DesiredState::Stopped);
    stage.wait(reason, problem, steps).within(left)
}

/// Checks, with the source stopped, that nothing can be lost and nobody is hurt; takes the taints off.
pub(super) fn removing_taints(stage: &Stage, journal: &mut Journal) -> Next {
    let seen = stage.seen;
    // Before any wait: until the release is noted, the deadline counts from the end of the hold, which may be never.
    if stage.hold() == Hold::Released && journal.reason_of(HELD) == Some(HELD) {
        journal.restart_timeout(seen, stage.now);
        journal.allow_for_guests(
            seen,
            crate::failover::timeout::while_stopped(seen),
            Some(stage.now),
        );
        journal.fact(HELD, Truth::False, "Released", "The hold is released.");
    }
    if let Err(problem) = unplanned::source_released(seen) {
        return stage.wait(
            reason::IN_PROGRESS,
            problem,
            set_desired_state(&seen.source, DesiredState::Stopped),
        );
    }
    // To wait would keep the VMs down for what may never change back.
    if let Some(lost) = preflight::protection_lost(seen) {
        return stage.fail_or_roll_back(
            reason::MEMBERS_NOT_PROTECTED,
            Problem::new("The failover would lose data", lost)
                .run(seen.hub_command("get protectionrequests")),
        );
    }
    if let Some(why) = seen.with_new_disks.unknown() {
        let problem = Problem::new("Cannot tell whether a VM got a disk during the stop", why);
        return stage.wait(reason::CLUSTER_UNREACHABLE, problem, vec![]);
    }
    // Only now, with no writer left, equal disks mean that every acknowledged write is there.
    if let Some(obstacle) = preflight::disks(seen) {
        // Without a source nothing ends a skew, and a request with `force` needs the lock.
        let is_final = obstacle.reason == reason::TARGET_INCONSISTENT
            && !seen.request.spec.force
            && (skewed(seen).iter()).any(|(_, skew)| *skew != Skew::Disconnecting)
            && !preflight::resync_runs(seen)
            && stage.now >= stage.since + PREFLIGHT_LIMIT;
        if is_final {
            return stage.fail_or_roll_back(obstacle.reason, obstacle.problem);
        }
        return stage.wait(obstacle.reason, obstacle.problem, vec![]);
    }
    if let Hold::Until(until) = stage.hold() {
        journal.restart_timeout(seen, until);
        journal.fact(HELD, Truth::True, HELD, "The start waits for its release.");
        return stage.wait(HELD, hold::waiting(), vec![]);
    }
    let verdict = safety::check(seen);
    safety::record(seen, &verdict, journal, stage.now);
    match verdict {
        Verdict::NothingToRemove => Next::Enter(
            State::PromotingTarget,
            "the target's nodes have no quorum taint".into(),
        ),
        Verdict::Clear { tainted, .. } => {
            let target = &seen.target.cluster;
            let mut cause = Cause::from(format!("Node {}", words::list(&tainted)));
            cause.object = tainted.first().map(|node| refs::node(target, node).into());
            let problem = Problem::new("These nodes are still tainted", cause);
            stage.progress(
                format!("Removing quorum taints on {target}"),
                problem,
                safety::removals(seen),
            )
        }
        Verdict::Conflicts(conflicts) => stage.fail_or_roll_back(
            reason::CONFLICTING_GROUPS,
            safety::blocked(seen, &conflicts),
        ),
        Verdict::CannotTell(cause) => stage.wait(
            reason::CLUSTER_UNREACHABLE,
            safety_unknown(stage, cause),
            vec![],
        ),
    }
}
