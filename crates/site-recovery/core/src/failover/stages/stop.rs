//! The source is stopped and the way is cleared: `StoppingOnSource` and `RemovingTaints`. Until here
//! everything can be taken back.

use farshore_common::conditions::Truth;
use farshore_common::words::{self, moment};
use farshore_site_recovery_api::conditions::failover as reason;
use farshore_site_recovery_api::failover_request::FailoverState as State;
use farshore_site_recovery_api::protection_group::DesiredState;
use jiff::SignedDuration;

use super::{Next, Stage, mirror_command, set_desired_state, target_silent};
use crate::failover::evidence::source_stopped;
use crate::failover::journal::Journal;
use crate::failover::preflight::{self, Obstacle};
use crate::failover::safety::{self, Verdict};
use crate::failover::unplanned;

/// Tells the source's mirror to stop, and waits until it says that it has.
pub(super) fn stopping_on_source(stage: &Stage, journal: &mut Journal) -> Next {
    let seen = stage.seen;
    let Err(fact) = source_stopped(seen) else {
        let sentence = format!(
            "{} on cluster {} reports stopped.",
            seen.group_title(),
            seen.source.cluster
        );
        journal.fact(reason::SOURCE_STOPPED, Truth::True, "Stopped", &sentence);
        return Next::Enter(
            State::RemovingTaints,
            format!("cluster {} reports the group stopped", seen.source.cluster),
        );
    };
    if unplanned::is_over(seen) {
        let sentence = format!(
            "No VM of the group has disks on cluster {} any more.",
            seen.source.cluster
        );
        journal.fact(reason::SOURCE_STOPPED, Truth::True, "DisksGone", &sentence);
        return Next::Enter(State::RemovingTaints, sentence);
    }
    if let Some(why) = unplanned::unreachable(seen) {
        return without_the_source(stage, journal, &why);
    }
    journal.fact(reason::SOURCE_STOPPED, Truth::Unknown, "Stopping", &fact);
    let own = seen.group.as_ref().and_then(|g| g.spec.failover.as_ref());
    let mut limit = own.map_or(120, |f| i64::from(f.vm_stop_timeout_seconds));
    let mut advice = String::new();
    if unplanned::is(seen) {
        limit = limit.min(unplanned::STOP_LIMIT.as_secs().cast_signed());
        advice = format!(
            " Cluster {0} answers, so its VMs are not started elsewhere while they run there. Stop them or cut the power of their nodes, and create a new FailoverRequest.",
            seen.source.cluster
        );
    }
    let until = stage.since + SignedDuration::from_secs(limit);
    if stage.now >= until {
        return stage.fail_or_roll_back(
            reason::VM_STOP_TIMEOUT,
            format!("The VMs did not stop within {limit} s: {fact}.{advice}"),
        );
    }
    let obstacle = Obstacle {
        reason: reason::IN_PROGRESS,
        fact,
        command: mirror_command(stage, &seen.source),
    };
    let next = format!(
        "It goes on as soon as the group is seen stopped, and rolls back at {}",
        moment(until.min(stage.deadline))
    );
    stage.wait(
        obstacle,
        &next,
        set_desired_state(&seen.source, DesiredState::Stopped),
    )
}

/// Goes on without a source that has been silent for long enough.
fn without_the_source(stage: &Stage, journal: &mut Journal, why: &str) -> Next {
    let (source, target) = (&stage.seen.source.cluster, &stage.seen.target.cluster);
    let sentence = format!(
        "Nobody on cluster {source} answers for the VMs ({why}): whether they run there is not known. If the group is moved without them, they are told to stop as soon as somebody does, and DRBD there becomes Secondary before anything else."
    );
    let how = reason::CLUSTER_UNREACHABLE;
    journal.fact(reason::SOURCE_STOPPED, Truth::Unknown, how, &sentence);
    let alive = unplanned::alive(stage.seen);
    let patience = match alive {
        Some(_) => SignedDuration::from_secs(unplanned::STOP_LIMIT.as_secs().cast_signed()),
        None => unplanned::UNREACHABLE_TIMEOUT,
    };
    let until = stage.since + patience;
    if let Some(alive) = alive.as_ref().filter(|_| stage.now >= until) {
        return stage.fail_or_roll_back(
            reason::CLUSTER_UNREACHABLE,
            format!(
                "Nobody on cluster {source} answers for the VMs ({why}), but {alive}. Stop the VMs there, or cut the power of their nodes, and create a new FailoverRequest."
            ),
        );
    }
    if stage.now >= until {
        let because = format!("cluster {source} is silent and is not waited for");
        return Next::Enter(State::RemovingTaints, because);
    }
    let obstacle = Obstacle {
        reason: reason::CLUSTER_UNREACHABLE,
        fact: match &alive {
            Some(alive) => {
                format!("nobody on cluster {source} answers for the VMs ({why}), but {alive}")
            }
            None => format!("nobody on cluster {source} answers for the VMs ({why})"),
        },
        command: format!(
            "kubectl get protectionzone -n {} -o yaml",
            stage.seen.namespace()
        ),
    };
    let next = match alive {
        Some(_) => format!(
            "It goes on when that connection ends, or when the VMs there were stopped, and gives up at {}",
            moment(until)
        ),
        None => format!(
            "It goes on to cluster {target} without it at {}, or stops the VMs there first if it answers",
            moment(until)
        ),
    };
    // Its API server may answer though its nodes do not.
    let steps = set_desired_state(&stage.seen.source, DesiredState::Stopped);
    stage.wait(obstacle, &next, steps)
}

/// Checks, with the source stopped, that nothing can be lost and nobody is hurt; takes the taints off.
pub(super) fn removing_taints(stage: &Stage, journal: &mut Journal) -> Next {
    let seen = stage.seen;
    if let Err(fact) = unplanned::source_released(seen) {
        let obstacle = Obstacle {
            reason: reason::IN_PROGRESS,
            fact,
            command: mirror_command(stage, &seen.source),
        };
        return stage.wait(
            obstacle,
            &stage.or_gives_up(),
            set_desired_state(&seen.source, DesiredState::Stopped),
        );
    }
    // To wait would keep the VMs down for what may never change back.
    if let Some(lost) = preflight::protection_lost(seen) {
        return stage.fail_or_roll_back(
            reason::MEMBERS_NOT_PROTECTED,
            format!("{lost}: what it has written would not be on the target."),
        );
    }
    // Only now, with no writer left, equal disks mean that every acknowledged write is there.
    if let Some(obstacle) = preflight::disks(seen) {
        return stage.wait(obstacle, &stage.or_gives_up(), vec![]);
    }
    let verdict = safety::check(seen);
    safety::record(seen, &verdict, journal, stage.now);
    match verdict {
        Verdict::NothingToRemove => Next::Enter(
            State::PromotingTarget,
            "no quorum taint is left on the target's nodes".into(),
        ),
        Verdict::Clear { tainted, .. } => {
            let obstacle = Obstacle {
                reason: reason::IN_PROGRESS,
                fact: format!(
                    "quorum taints are on Node {} (cluster {})",
                    words::list(&tainted),
                    seen.target.cluster
                ),
                command: stage.command(
                    &seen.target.cluster,
                    "get node -o custom-columns=NAME:.metadata.name,TAINTS:.spec.taints[*].key",
                ),
            };
            stage.wait(obstacle, &stage.or_gives_up(), safety::removals(seen))
        }
        Verdict::Conflicts(conflicts) => stage.fail_or_roll_back(
            reason::CONFLICTING_GROUPS,
            safety::blocked(seen, &conflicts).message,
        ),
        Verdict::CannotTell(fact) => {
            stage.wait(target_silent(stage, fact), &stage.or_gives_up(), vec![])
        }
    }
}
