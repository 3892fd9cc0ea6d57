//! `RollingBack`: restarts the source after a failover that ended before the role change, whose target could not be
//! promoted, or whose VMs did not start there.

use farshore_common::conditions::{self, Truth};
use farshore_common::{Problem, words};
use farshore_site_recovery_api::conditions::failover as reason;
use farshore_site_recovery_api::failover_request::FailoverState as State;
use farshore_site_recovery_api::protection_group::{CurrentState, DesiredState};
use jiff::SignedDuration;

use super::{Next, Stage, may_have_flipped, set_desired_state, wanted};
use crate::failover::evidence::{all_primary, group_reports, is_in_sync};
use crate::failover::journal::{Failure, Journal};
use crate::failover::step::Step;
use crate::failover::{ROLLBACK_LIMIT, grace, timeout};

/// Reason of `RolesFlipped` when the roles go back.
pub(super) const RETURNED: &str = "Returned";

/// Starts the source again, as the hub wants the group. Ends within its limit, with the truth.
pub(super) fn rolling_back(stage: &Stage, journal: &mut Journal) -> Next {
    let seen = stage.seen;
    let (cause, why) = (known_reason(&stage.cause.0), stage.cause.1.clone());
    let source = &seen.source;
    let flipped = may_have_flipped(seen, stage.state);
    if flipped && !(stage.has_flipped && stage.flipped_all) {
        // Never start a source whose role is gone.
        let message = format!(
            "Cannot roll back: some disks are already assigned to {0}. Create a new FailoverRequest to {0} to continue. {why}",
            seen.target.cluster
        );
        return Next::fail_in_place(Failure::new(cause, message), Some(true));
    }
    // The target was told to start, so its guests have to shut down first.
    let mut passed = journal.status().steps.iter();
    let was_started = stage.has_started || passed.any(|step| step.name == State::StartingOnTarget);
    let guests = if was_started { grace::seconds(seen) } else { 0 };
    let limit = ROLLBACK_LIMIT.as_secs().cast_signed() + guests;
    let timed_out = stage.now >= stage.since + SignedDuration::from_secs(limit);
    if was_started && flipped {
        if let Err(problem) = target_released(stage) {
            return wait_for_target(stage, cause, problem, timed_out);
        }
        let sentence = format!("The VMs on {} were stopped again.", seen.target.cluster);
        journal.fact(
            reason::TARGET_RUNNING,
            Truth::False,
            "StoppedAgain",
            &sentence,
        );
    }
    if stage.has_flipped {
        let sentence = format!("Setting sourceCluster back to {}.", source.cluster);
        journal.fact(reason::ROLES_FLIPPED, Truth::False, RETURNED, &sentence);
    }
    // The way back has its own time, however long the target took to stop: a group must not be left half way.
    let returned = conditions::get(&journal.status().conditions, reason::ROLES_FLIPPED)
        .filter(|_| was_started);
    let restart = timeout::rollback_seconds(seen);
    let limit = restart + guests;
    let timed_out = stage.now >= stage.since + SignedDuration::from_secs(limit)
        && returned.is_none_or(|c| {
            stage.now >= c.last_transition_time.0 + SignedDuration::from_secs(restart)
        });
    let (wanted, reached) = wanted(seen);
    // The source's roles come back before anything is started.
    let not_primary = match all_primary(seen, source) {
        Err(fact) if stage.has_flipped => Some(fact),
        _ if flipped => Some(
            Problem::new(
                "The role change is not undone",
                format!("sourceCluster is not {}", source.cluster),
            )
            .run(seen.hub_command("get protectionrequests")),
        ),
        _ => None,
    };
    let waits_for_role = not_primary.is_some();
    let Some(problem) = not_primary.or(group_reports(seen, source, wanted, reached).err()) else {
        started_again(stage, journal);
        let cause = Failure::new(
            cause,
            format!(
                "Rolled back: {} is {reached} on {}. {why}",
                seen.subject(),
                source.cluster
            ),
        );
        if cause.reason == reason::CONFLICTING_GROUPS {
            return Next::Block(cause, Some(true));
        }
        return Next::Fail {
            cause,
            rolled_back: Some(true),
            resumable: None,
        };
    };
    if timed_out {
        let fact = format!(
            "The rollback after {cause} did not finish within {limit} s. {}",
            problem.fact
        );
        let mut problem = Problem { fact, ..problem }.advise(format!(
            "The group is set to {wanted} on {} and may still get there",
            source.cluster
        ));
        if stage.has_flipped && waits_for_role {
            problem = problem.advise(format!(
                "Its disks are promoted when the agents on {} confirm Secondary",
                seen.target.cluster
            ));
        }
        // A message ends in one command, and that must be the rollback's.
        let original = why.split(" Run: ").next().unwrap_or_default();
        let problem = problem.advise(format!("The failover had failed with: {original}"));
        return Next::fail_in_place(Failure::new(cause, problem), None);
    }
    let steps = if waits_for_role {
        return_roles(stage)
    } else {
        set_desired_state(source, wanted)
    };
    stage.progress(
        format!("Rolling back to {} ({cause})", source.cluster),
        problem,
        steps,
    )
}

/// Whether the roles may leave a target that was told to start: it has stopped, and the source has all that it wrote.
fn target_released(stage: &Stage) -> Result<(), Problem> {
    let seen = stage.seen;
    group_reports(
        seen,
        &seen.target,
        DesiredState::Stopped,
        CurrentState::Stopped,
    )?;
    let there = seen
        .vms
        .iter()
        .filter(|m| m.request.is_some_and(|r| seen.flipped(r)));
    let behind: Vec<_> = there.filter(|m| !is_in_sync(seen, &m.vm)).collect();
    if behind.is_empty() {
        return Ok(());
    }
    let cause = format!("VM {}", words::list_by(&behind, |m| m.vm.to_string()));
    Err(Problem::new("The disks are not in sync", cause)
        .run(seen.hub_command("get protectionrequests")))
}

/// Stops the target. On timeout the group stays there, and is started again when the lock is released.
fn wait_for_target(stage: &Stage, cause: &'static str, problem: Problem, timed_out: bool) -> Next {
    let (source, target) = (&stage.seen.source.cluster, &stage.seen.target);
    if !timed_out {
        let steps = set_desired_state(target, DesiredState::Stopped);
        return stage.progress(
            format!("Rolling back to {source} ({cause})"),
            problem,
            steps,
        );
    }
    let fact = format!("Cannot roll back to {source}. {}", problem.fact);
    let problem = Problem { fact, ..problem }
        .advise(format!(
            "The group stays on {0}. Create a new FailoverRequest to {0} to continue, or to {source} to fail back",
            target.cluster
        ))
        .advise(format!(
            "The failover had failed with: {}",
            crate::message::without_command(&stage.cause.1)
        ));
    Next::fail_in_place(Failure::new(cause, problem), Some(true))
}

/// The source runs again: that it had stopped is no longer true. A group that shall be stopped stays so.
fn started_again(stage: &Stage, journal: &mut Journal) {
    let seen = stage.seen;
    let had_stopped = journal.reason_of(reason::SOURCE_STOPPED).is_some();
    if had_stopped && wanted(seen).0 == DesiredState::Running {
        let sentence = format!("The VMs are running on {} again.", seen.source.cluster);
        journal.fact(
            reason::SOURCE_STOPPED,
            Truth::False,
            "StartedAgain",
            &sentence,
        );
    }
}

/// Every role that this request has changed, back to the source.
fn return_roles(stage: &Stage) -> Vec<Step> {
    let seen = stage.seen;
    let requests = seen.vms.iter().filter_map(|m| m.request);
    requests
        .filter(|r| seen.flipped(r))
        .filter_map(|r| {
            Some(Step::SetSourceCluster {
                protection_request: r.metadata.name.clone()?,
                to: seen.source.cluster.clone(),
                answers_for: None,
                consistent_only: false,
                takeover: None,
            })
        })
        .collect()
}

/// The constant of a reason that was read back from the status.
fn known_reason(read: &str) -> &'static str {
    let all = [
        reason::BUDGET_EXCEEDED,
        reason::ABORTED,
        reason::DELETED,
        reason::CLUSTER_UNREACHABLE,
        reason::VM_STOP_TIMEOUT,
        reason::CONFLICTING_GROUPS,
        reason::HOOK_FAILED,
        reason::MEMBERS_NOT_PROTECTED,
        reason::RESOURCE_MISSING,
    ];
    all.into_iter()
        .find(|r| *r == read)
        .unwrap_or(reason::IN_PROGRESS)
}
