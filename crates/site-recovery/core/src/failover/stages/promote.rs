//! The role change and what follows it: `PromotingTarget`, `StartingOnTarget`, `RunningPostHooks`. From here a failover
//! only goes forward, and another request can continue one that fails. The exceptions are a target that cannot be promoted
//! and was seen not to have been, and a planned failover that has stalled: these roll back.

use std::collections::BTreeSet;

use farshore_common::Problem;
use farshore_common::conditions::Truth;
use farshore_common::words::{self};
use farshore_site_recovery_api::ProtectionRequest;
use farshore_site_recovery_api::conditions::failover as reason;
use farshore_site_recovery_api::drbd::{ConnectionState, DiskState, Role};
use farshore_site_recovery_api::failover_request::FailoverState as State;
use farshore_site_recovery_api::protection_group::DesiredState;
use jiff::SignedDuration;

use super::{
    Next, Stage, guests, may_return, may_return_without, may_reverse, passed_hooks,
    set_desired_state, timed_out, wanted,
};
use crate::boot;
use crate::failover::context::{FailoverContext, Member};
use crate::failover::evidence::{all_primary, group_reports, is_in_sync, is_primary, kept_off};
use crate::failover::hooks::{self, Progress, When};
use crate::failover::journal::{Failure, Journal, VMS_POWERED_OFF};
use crate::failover::step::Step;
use crate::failover::{unplanned, witness};
use crate::protection::roles;

/// Reasons of `RolesFlipped`: this request changed every role itself, from equal disks, or continues
/// one that had changed some.
pub(super) const FLIPPING: &str = "Flipping";
pub(super) const FLIPPED: &str = "Flipped";
const CONTINUING: &str = "Continuing";
const CONTINUED: &str = "Continued";

/// The role flip.
pub(super) fn promoting_target(stage: &Stage, journal: &mut Journal) -> Next {
    let seen = stage.seen;
    let vms = &seen.vms;
    let forced = BTreeSet::from_iter(journal.status().forced_vms.clone());
    // A restore replaces the disks, so its `force` is for all of them.
    let is_forced = |m: &Member| {
        seen.request.spec.force && seen.request.point().is_some() || forced.contains(&m.vm)
    };
    let to_flip: Vec<_> = vms
        .iter()
        .filter(|m| m.request.is_none_or(|r| !has_role(seen, r, is_forced(m))))
        .collect();
    if !to_flip.is_empty() {
        if let Some(next) = super::stop::wait_for_witness(stage) {
            return next;
        }
        if let Err(problem) = unplanned::source_released(seen) {
            // The source was started again: no role changes until it is stopped.
            return wait_after_role_change(stage, problem, |problem| {
                stage.wait(
                    reason::IN_PROGRESS,
                    problem,
                    set_desired_state(&seen.source, DesiredState::Stopped),
                )
            });
        }
        unplanned::report_data_at_risk(seen, journal);
        if journal.reason_of(reason::ROLES_FLIPPED).is_none() {
            let how = if to_flip.len() == vms.len() {
                FLIPPING
            } else {
                CONTINUING
            };
            let sentence = format!("Setting sourceCluster to {}.", seen.target.cluster);
            journal.fact(reason::ROLES_FLIPPED, Truth::False, how, &sentence);
        }
        let to = &seen.target.cluster;
        let flip = |m: &&Member| {
            let request = m.request?;
            Some(Step::SetSourceCluster {
                protection_request: request.metadata.name.clone()?,
                to: to.clone(),
                answers_for: unplanned::answers_for(seen, request),
                consistent_only: unplanned::is(seen) && !is_forced(m),
                takeover: witness::takeover(seen),
            })
        };
        let steps = to_flip.iter().filter_map(flip).collect();
        let cause = format!(
            "sourceCluster of VM {} is not {to}",
            words::list_by(&to_flip, |m| m.vm.to_string())
        );
        let problem = Problem::new("The role change is incomplete", cause)
            .run(seen.hub_command("get protectionrequests"));
        return wait_for_promotion(stage, problem, steps);
    }
    let sentence = format!("sourceCluster of every member is {}.", seen.target.cluster);
    let how = match journal.reason_of(reason::ROLES_FLIPPED) {
        Some(FLIPPING | FLIPPED) => FLIPPED,
        _ => CONTINUED,
    };
    journal.fact(reason::ROLES_FLIPPED, Truth::True, how, &sentence);
    if let Some(lost) = lost_on_target(seen) {
        return without_resource(stage, &lost);
    }
    let stranded = stranded_on_target(seen);
    if !stranded.is_empty() && !unplanned::is(seen) {
        return without_peer(stage, &stranded);
    }
    match all_primary(seen, &seen.target) {
        Ok(()) => Next::Enter(
            State::StartingOnTarget,
            format!("the disks are Primary on {}", seen.target.cluster),
        ),
        Err(problem) => {
            let mut steps = fence(seen);
            if stage.now < stage.deadline && may_start_early(seen) {
                steps.extend(start(seen, journal));
            }
            wait_for_promotion(stage, problem, steps)
        }
    }
}

/// Whether the role of this member is on the target, with every consent that this failover gives for it.
fn has_role(seen: &FailoverContext, member: &ProtectionRequest, is_forced: bool) -> bool {
    let epoch = unplanned::answers_for(seen, member);
    let lacks_force = unplanned::is(seen) && is_forced && roles::is_consistent_only(member);
    seen.flipped(member) && epoch.is_none_or(|it| roles::is_forced(member, it)) && !lacks_force
}

/// Whether the target is told to run while some disks are still being promoted; it starts each VM when that has its own.
/// From the first promotion on, [`may_return`] no longer holds. While any disk is in doubt, all VMs wait for the last.
fn may_start_early(seen: &FailoverContext) -> bool {
    let is_sound = |m: &Member| match unplanned::is(seen) {
        true => (seen.target.resource(&m.vm).present())
            .is_some_and(|r| r.metadata.deletion_timestamp.is_none()),
        false => is_in_sync(seen, &m.vm),
    };
    // Until a VM of the first start order can start, nothing is gained.
    let members = || seen.target.members().iter();
    let first = members().map(|m| m.start_order).min();
    let mut first = members()
        .filter(|m| Some(m.start_order) == first)
        .flat_map(|m| &m.vm_ref);
    wanted(seen).0 == DesiredState::Running
        && seen.request.point().is_none()
        && first.any(|vm| is_primary(&seen.target, vm).is_ok())
        && seen.vms.iter().all(is_sound)
}

/// Records that the target is told what the hub's group says, and tells it.
fn start(seen: &FailoverContext, journal: &mut Journal) -> Vec<Step> {
    journal.fact(
        reason::TARGET_RUNNING,
        Truth::Unknown,
        "Starting",
        &format!("Starting VMs on {}.", seen.target.cluster),
    );
    set_desired_state(&seen.target, wanted(seen).0)
}

/// Tells a source that was silent, and answers again, to stop.
fn fence(seen: &FailoverContext) -> Vec<Step> {
    match unplanned::is(seen) {
        true => set_desired_state(&seen.source, DesiredState::Stopped),
        false => vec![],
    }
}

/// An unplanned failover cannot roll back from its start, so it goes on while one VM after the other starts.
pub(super) fn count_starts_as_progress(seen: &FailoverContext, journal: &mut Journal) {
    if !unplanned::is(seen) {
        return;
    }
    let status = journal.status();
    if let Some(last) = boot::last_progress(&status.conditions, &status.vm_statuses) {
        let delays = seen.target.members().iter().map(|m| m.start_delay_seconds);
        let delay = SignedDuration::from_secs(delays.max().unwrap_or(0).into());
        journal.progressed(seen, last + delay);
    }
}

/// Tells the target's mirror what the hub's group says, and waits until it says that it is so. A
/// group that shall be stopped stays stopped.
pub(super) fn starting_on_target(stage: &Stage, journal: &mut Journal) -> Next {
    let seen = stage.seen;
    let (wanted, reached) = wanted(seen);
    let arrived = group_reports(seen, &seen.target, wanted, reached);
    let Err(problem) = arrived else {
        if let Some(next) = super::restore::wait_for_reports(stage) {
            return next;
        }
        let sentence = format!("The VMs on {} are {reached}.", seen.target.cluster);
        let (truth, why) = match wanted {
            DesiredState::Running => (Truth::True, "Running"),
            DesiredState::Stopped => (Truth::False, reason::GROUP_STOPPED),
        };
        journal.fact(reason::TARGET_RUNNING, truth, why, &sentence);
        let off = Vec::from_iter(kept_off(&seen.target));
        if !off.is_empty() {
            let names = words::list_by(&off, ToString::to_string);
            let message = format!("Powered off by the owner: {names}.");
            journal.fact(VMS_POWERED_OFF, Truth::True, "OwnersChoice", &message);
        }
        let because = format!("the VMs on {} are {reached}", seen.target.cluster);
        if hooks::of(seen, When::Post).is_empty() {
            return guests::wait(stage, journal, fence(seen))
                .unwrap_or(Next::Enter(State::Completed, because));
        }
        return Next::Enter(State::RunningPostHooks, because);
    };
    // The VMs have run. What happens while their guests boot must not fail the failover, or hold up the next one.
    if journal.reason_of(reason::TARGET_RUNNING) == Some("Running") {
        let because = format!("the VMs on {} have started", seen.target.cluster);
        return guests::wait(stage, journal, fence(seen))
            .unwrap_or(Next::Enter(State::Completed, because));
    }
    if let Some(lost) = lost_on_target(seen) {
        return without_resource(stage, &lost);
    }
    // DRBD must be Primary at the moment of the start, not only when the state was entered.
    if let Err(problem) = all_primary(seen, &seen.target) {
        return wait_after_role_change(stage, problem, |problem| {
            stage.wait(reason::IN_PROGRESS, problem, vec![])
        });
    }
    let mut steps = fence(seen);
    steps.extend(start(seen, journal));
    wait_after_role_change(stage, problem, |problem| {
        stage.wait_for_vms(&seen.target, reached, problem, steps)
    })
}

/// Runs the group's Jobs on the target, now that it runs. What has no time left is passed over if
/// it may be: the VMs run, and that is what the failover is for.
pub(super) fn running_post_hooks(stage: &Stage, journal: &mut Journal) -> Next {
    let seen = stage.seen;
    hooks::remember(seen, When::Post, journal);
    let failure = match hooks::follow(seen, When::Post, stage.since, stage.now) {
        Progress::Ended { passed_over } => {
            if let Some(next) = guests::wait(stage, journal, fence(seen)) {
                return next;
            }
            passed_hooks(&passed_over, journal);
            return Next::Enter(State::Completed, "the post-failover hooks finished".into());
        }
        Progress::Aborted { failure } => failure,
        Progress::Running {
            mut passed_over, ..
        } if stage.now >= stage.deadline => match hooks::cut_off(seen, When::Post) {
            Ok(rest) => {
                // After the deadline, this only records the result.
                guests::wait(stage, journal, vec![]);
                passed_over.extend(rest);
                passed_hooks(&passed_over, journal);
                return Next::Enter(
                    State::Completed,
                    "the failover timed out, so unfinished post-failover hooks are skipped".into(),
                );
            }
            Err(failure) => failure,
        },
        Progress::Running {
            hook, cause, step, ..
        } => return stage.wait_for_hook(When::Post, &hook, cause, step),
    };
    journal.hooks_failed(&failure);
    let message = format!(
        "A post-failover hook failed: {failure}. The group is running on {}; only the work of the hook remains to be done.",
        seen.target.cluster
    );
    Next::fail_in_place(Failure::new(reason::HOOK_FAILED, message), Some(false))
}

/// The VMs whose DRBDResource on the target was seen gone, with their ProtectionRequests.
fn lost_on_target<'a>(seen: &'a FailoverContext) -> Option<Vec<&'a Member<'a>>> {
    let gone = |m: &&Member| seen.target.resource(&m.vm).is_absent();
    let lost: Vec<_> = seen.vms.iter().filter(gone).collect();
    (!lost.is_empty()).then_some(lost)
}

/// A VM cannot start where its DRBDResource is gone, and that is never recreated: its data would be taken for the newest.
/// Waiting would only keep the VMs down, so the failover rolls back, or ends with instructions.
fn without_resource(stage: &Stage, lost: &[&Member]) -> Next {
    let seen = stage.seen;
    let (source, target) = (&seen.source.cluster, &seen.target.cluster);
    let fact = format!(
        "VM {} cannot start on {target}",
        words::list_by(lost, |m| m.vm.to_string())
    );
    if stage.state == State::PromotingTarget && may_return_without(stage) {
        let problem =
            Problem::new(fact, "its DRBDResource there is gone").advise(no_data_lost(stage));
        return Next::RollBack(Failure::new(reason::RESOURCE_MISSING, problem));
    }
    let requests = requests_of(lost);
    let problem = if lost.iter().any(|m| seen.source.resource(&m.vm).is_absent()) {
        Problem::new(fact, "its DRBDResources on both clusters are gone")
    } else {
        Problem::new(fact, "its DRBDResource there is gone").advise(format!(
            "To run the VM from its disks on {source}, check that they hold the data you need, then set spec.sourceCluster to {source} in ProtectionRequest {requests} and in those of the other members"
        ))
    };
    fail_finally(
        problem
            .advise(format!(
                "To run the VM from its disks on {target}, delete ProtectionRequest {requests}, start the VM there and protect it again"
            ))
            .run(format!("kubectl --context {source} get drbdresource -A")),
    )
}

fn no_data_lost(stage: &Stage) -> String {
    format!(
        "Nothing was started on {}, and the disks on {} have all data",
        stage.seen.target.cluster, stage.seen.source.cluster
    )
}

/// The VMs whose DRBDResource on the source was seen gone while DRBD on the target does not call its copy
/// UpToDate: it was told of the last write by nobody, and does not become Primary alone.
fn stranded_on_target<'a>(seen: &'a FailoverContext) -> Vec<&'a Member<'a>> {
    let stranded = |m: &&Member| {
        let alone = seen.target.status(&m.vm).is_some_and(|s| {
            s.role == Some(Role::Secondary)
                && s.disk_state.is_some_and(|d| d != DiskState::UpToDate)
                && s.connection_state != Some(ConnectionState::Connected)
        });
        alone && seen.source.resource(&m.vm).is_absent()
    };
    seen.vms.iter().filter(stranded).collect()
}

/// The other side of a copy that is not called UpToDate is gone: nobody can confirm it. The VM's own
/// disks on the source hold everything.
fn without_peer(stage: &Stage, stranded: &[&Member]) -> Next {
    let seen = stage.seen;
    let (source, target) = (&seen.source.cluster, &seen.target.cluster);
    let vms = words::list_by(stranded, |m| m.vm.to_string());
    let requests = requests_of(stranded);
    let cause = format!(
        "its DRBDResource on {source} is gone, so DRBD cannot confirm that the replica is current"
    );
    let problem = Problem::new(format!("VM {vms} cannot start on {target}"), cause).advise(
        format!("The VM's own disks on {source} have all data. To run it there, set spec.sourceCluster of ProtectionRequest {requests} to {source} and delete that request. Then start the VM and protect it again"),
    );
    fail_finally(problem.run(format!("kubectl --context {target} get drbdresource -A")))
}

/// It ends where it stands, and no further request takes it up.
fn fail_finally(problem: Problem) -> Next {
    let message = problem.advise(
        "A new FailoverRequest cannot repair this. The other members continue to the target",
    );
    Next::fail_in_place(Failure::new(reason::RESOURCE_MISSING, message), Some(false))
}

/// Names of the ProtectionRequests of these VMs.
fn requests_of(members: &[&Member]) -> String {
    words::list_by(members, |m| {
        let name = m.request.and_then(|r| r.metadata.name.clone());
        name.unwrap_or_else(|| format!("of VM {}", m.vm))
    })
}

/// Stays while the disks are promoted.
fn wait_for_promotion(stage: &Stage, problem: Problem, steps: Vec<Step>) -> Next {
    let (vms, target) = (&stage.seen.vms, &stage.seen.target);
    let done = vms
        .iter()
        .filter(|m| is_primary(target, &m.vm).is_ok())
        .count();
    let line = format!(
        "Promoting disks on {} ({done} of {})",
        target.cluster,
        words::count(vms.len(), "VM")
    );
    wait_after_role_change(stage, problem, |problem| {
        // Disks that cannot be promoted are a problem at once.
        if may_return(stage) {
            stage.wait(reason::IN_PROGRESS, problem, steps)
        } else {
            stage.progress(line, problem, steps)
        }
    })
}

/// After the role change: stays as `wait` decides, or ends on timeout. Where the roles may go back, they do so on timeout
/// or on abort.
fn wait_after_role_change(
    stage: &Stage,
    problem: Problem,
    wait: impl FnOnce(Problem) -> Next,
) -> Next {
    let back = stage.state == State::PromotingTarget && may_return(stage);
    if back && stage.seen.request.spec.abort {
        let problem = Problem {
            fact: format!("Aborted by spec.abort. {}", problem.fact),
            ..problem
        };
        return Next::RollBack(Failure::new(
            reason::ABORTED,
            problem.advise(no_data_lost(stage)),
        ));
    }
    match (stage.now < stage.deadline, back) {
        (true, false) => wait(problem),
        (true, true) => wait(problem.advise(format!(
            "The failover rolls back to {} on timeout, or when you set spec.abort",
            stage.seen.source.cluster
        ))),
        (false, false) if may_reverse(stage) => Next::RollBack(Failure::new(
            reason::BUDGET_EXCEEDED,
            timed_out(stage, problem),
        )),
        (false, false) => {
            stage.fail_or_roll_back(reason::BUDGET_EXCEEDED, timed_out(stage, problem))
        }
        (false, true) => Next::RollBack(Failure::new(
            reason::BUDGET_EXCEEDED,
            timed_out(stage, problem).advise(no_data_lost(stage)),
        )),
    }
}
