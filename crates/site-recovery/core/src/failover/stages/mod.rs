//! The states of a failover: what each checks, what it does while it waits, and where it leads.

mod guests;
mod overtaken;
mod prepare;
mod promote;
pub(super) mod restore;
mod rollback;
mod stop;

use std::time::Duration;

use farshore_common::conditions::Truth;
use farshore_common::hold::{self, Hold};
use farshore_common::text::shell;
use farshore_common::words::{self};
use farshore_common::{Cause, Note, Problem, Seen};
use farshore_site_recovery_api::conditions::failover as reason;
use farshore_site_recovery_api::failover_request::{
    FailoverState as State, FailoverVmStatus, VmFailoverPhase,
};
use farshore_site_recovery_api::protection_group::{CurrentState, DesiredState};
use farshore_site_recovery_api::{ProtectionGroup, VmRef};
use jiff::{SignedDuration, Timestamp};

use super::context::{FailoverContext, Member};
use super::evidence::{
    complete_mirror, is_in_sync, is_up_to_date, kept_off, may_have_been_primary, out_of_sync,
    reports,
};
use super::hooks::When;
use super::journal::{Failure, Journal};
use super::observed::Side;
use super::preflight::Obstacle;
use super::step::Step;
use super::{LOOK_AGAIN, unplanned};
use crate::placement::{NODE_ELIGIBLE, reasons};
use crate::{boot, message};

/// How long nothing must have happened for a failover to count as stalled, and not as slow.
const STALLED: SignedDuration = SignedDuration::from_secs(30);

/// Where a state leads after one look.
#[derive(Clone, Debug, PartialEq)]
pub enum Next {
    /// What the state is about was observed, as this clause says: go on.
    Enter(State, String),
    /// It was not; these steps bring it about.
    Wait(Wait, Vec<Step>),
    /// Give up and start the source again.
    RollBack(Failure),
    /// Another group is in the way.
    Block(Failure, Option<bool>),
    /// Give up here. `rolled_back` and `resumable` as in the status.
    Fail {
        cause: Failure,
        rolled_back: Option<bool>,
        resumable: Option<bool>,
    },
}

impl Next {
    /// Ends where it stands: what has been changed stays so.
    fn fail_in_place(cause: Failure, resumable: Option<bool>) -> Self {
        Self::Fail {
            cause,
            rolled_back: Some(false),
            resumable,
        }
    }

    /// The same; a wait looks again after this time at the latest.
    fn within(mut self, time: Duration) -> Self {
        if let Self::Wait(wait, _) = &mut self {
            wait.again = wait.again.min(time);
        }
        self
    }
}

/// Why a state is not left yet.
#[derive(Clone, Debug, PartialEq)]
pub struct Wait {
    /// What it waits for.
    pub obstacle: Obstacle,
    /// The message of the status.
    pub message: String,
    /// When to look again if no change wakes us.
    pub again: Duration,
}

/// One look at one state.
pub struct Stage<'a> {
    seen: &'a FailoverContext<'a>,
    state: State,
    /// When the state was entered.
    since: Timestamp,
    /// When the budget ends.
    deadline: Timestamp,
    now: Timestamp,
    /// Why it rolls back, in `RollingBack`.
    cause: (String, String),
    /// Whether this request has begun to change roles.
    has_flipped: bool,
    /// Whether it did so itself for every VM, from equal disks.
    flipped_all: bool,
    /// Whether it may have told the target to run.
    has_started: bool,
    /// Whether a restore must not restart the VMs that it has stopped.
    forbids_rollback: bool,
}

impl<'a> Stage<'a> {
    /// The current state of the journal.
    pub fn new(seen: &'a FailoverContext<'a>, journal: &Journal, now: Timestamp) -> Self {
        let (reason, message) = journal.cause();
        Self {
            seen,
            state: journal.state(),
            since: journal.since(),
            deadline: journal.deadline().unwrap_or(now),
            now,
            cause: (reason.into(), message.into()),
            has_flipped: journal.reason_of(reason::ROLES_FLIPPED).is_some(),
            has_started: journal.reason_of(reason::TARGET_RUNNING).is_some(),
            forbids_rollback: restore::keep_stopped::applies(seen, journal),
            flipped_all: matches!(
                journal.reason_of(reason::ROLES_FLIPPED),
                Some(promote::FLIPPING | promote::FLIPPED | rollback::RETURNED)
            ),
        }
    }

    /// Whether a failure for this reason leaves the VMs off. After an expired hold, no plan is left to finish the restore.
    fn keeps_stopped(&self, reason: &str) -> bool {
        self.forbids_rollback && reason != hold::HOLD_EXPIRED
    }

    /// Stays, and reports a problem.
    fn wait(&self, reason: &'static str, problem: Problem, steps: Vec<Step>) -> Next {
        let problem = message::with_last_error(problem, self.seen.trouble.as_ref());
        let wait = Wait {
            message: problem.to_string(),
            obstacle: Obstacle::new(reason, problem),
            again: self.again(),
        };
        Next::Wait(wait, steps)
    }

    /// Stays, and reports one line of progress. What it waits for is added once the state is stuck or a write fails.
    fn progress(&self, line: String, problem: Problem, steps: Vec<Step>) -> Next {
        let stuck = self.seen.trouble.is_some()
            || self.now.duration_since(self.since) >= message::STUCK_AFTER;
        let mut next = self.wait(reason::IN_PROGRESS, problem, steps);
        if let Next::Wait(wait, _) = &mut next {
            wait.message = if stuck {
                format!("{line}. {}", wait.message)
            } else {
                format!("{line}.")
            };
        }
        next
    }

    /// Stays until a side's mirror reports this state. A mirror that is missing, incomplete or unreadable is a problem at once.
    fn wait_for_vms(
        &self,
        side: &Side,
        state: CurrentState,
        problem: Problem,
        steps: Vec<Step>,
    ) -> Next {
        let Ok(mirror) = complete_mirror(self.seen, side, "") else {
            return self.wait(reason::IN_PROGRESS, problem, steps);
        };
        let reported = mirror.status.iter().flat_map(|s| &s.vms);
        let done = reported.filter(|vm| vm.state == state).count() + kept_off(side).len();
        let verb = if state == CurrentState::Stopped {
            "Stopping"
        } else {
            "Starting"
        };
        let line = format!(
            "{verb} VMs on {} ({done} of {})",
            side.cluster,
            mirror.spec.members.len()
        );
        self.progress(line, problem, steps)
    }

    /// Stays while a hook runs.
    fn wait_for_hook(&self, when: When, hook: &str, cause: Cause, step: Option<Step>) -> Next {
        let line = format!("Running {}-failover hook {hook}", when.as_str());
        self.progress(
            line,
            Problem::new(format!("Hook {hook} has not finished"), cause),
            step.into_iter().collect(),
        )
    }

    /// An unplanned failover waits for no one.
    fn hold(&self) -> Hold {
        match unplanned::is(self.seen) {
            true => Hold::Released,
            false => Hold::of(&self.seen.request.metadata, self.now),
        }
    }

    /// Seconds from this time to the deadline.
    fn seconds_left(&self, from: Timestamp) -> i64 {
        self.deadline.duration_since(from).as_secs()
    }

    /// When to look again: soon, and not only after the deadline.
    fn again(&self) -> Duration {
        let left = Duration::try_from(self.deadline.duration_since(self.now));
        left.ok()
            .filter(|left| !left.is_zero())
            .map_or(LOOK_AGAIN, |left| left.min(LOOK_AGAIN))
    }

    /// Ends the failover in the way that the state allows.
    fn fail_or_roll_back(&self, reason: &'static str, problem: Problem) -> Next {
        let seen = self.seen;
        let (target, source) = (&seen.target.cluster, &seen.source.cluster);
        let untouched = !source_may_be_stopped(self.state) && !self.state.is_past_flip();
        let is_unrestored = seen.request.point().is_some() && self.state != State::StartingOnTarget;
        let problem = match is_unrestored {
            true => problem.advise("Nothing was restored"),
            false => problem,
        };
        let fail = |outcome: String, rolled_back, resumable| Next::Fail {
            cause: Failure::new(reason, problem.clone().advise(outcome)),
            rolled_back,
            resumable,
        };
        if self.keeps_stopped(reason) {
            return fail(String::new(), None, None);
        }
        if is_unrestored && seen.all_flipped() && !self.state.is_past_flip() {
            // In place. The group starts its VMs again once the lock is released.
            return fail(format!("The VMs continue on {target}"), None, None);
        }
        if untouched && !seen.any_flipped() {
            return fail(
                format!("Nothing was stopped; {} stays on {source}", seen.subject()),
                None,
                None,
            );
        }
        if untouched {
            // An earlier request, or a manual change, has given some members to the target.
            let outcome = format!(
                "This request stopped nothing, but some VMs were already assigned to {target}. Create a new FailoverRequest to {target} to fail over the rest"
            );
            return fail(outcome, None, Some(true));
        }
        let kept_from_it =
            self.state == State::PromotingTarget && !self.has_flipped && !seen.any_flipped();
        let stays = kept_from_it || !may_have_flipped(seen, self.state);
        if stays && unplanned::unreachable(seen).is_some() {
            return fail(
                format!(
                    "Nothing was promoted on {target}. Any VMs that run on {source} keep running"
                ),
                Some(false),
                None,
            );
        }
        if stays {
            return Next::RollBack(Failure::new(reason, problem));
        }
        let leaves = |g: &ProtectionGroup| g.metadata.deletion_timestamp.is_some();
        let outcome = match self.state {
            _ if seen.group.as_ref().is_some_and(leaves) => format!(
                "The disks are assigned to {target}, and {} is being deleted, so the VMs will not start. Recreate the group, which starts them when the disks on {target} are UpToDate, or start them there manually",
                seen.group_title()
            ),
            State::PromotingTarget if !self.has_started => {
                format!(
                    "The VMs are down on both clusters. They start on {target} automatically when the disks there are connected and UpToDate. A new FailoverRequest to {target} tracks that and runs the remaining hooks"
                )
            }
            _ => format!(
                "Nothing is rolled back, because the disks may already be Primary on {target}. Create a new FailoverRequest to {target} to continue"
            ),
        };
        fail(outcome, Some(false), Some(true))
    }
}

/// Looks at the current state.
pub fn look(stage: &Stage, journal: &mut Journal) -> Next {
    let next = next(stage, journal);
    restore::keep_stopped::instead_of(next, stage, journal)
}

/// Looks first at what ends the state from outside, then at what it is about.
fn next(stage: &Stage, journal: &mut Journal) -> Next {
    if let Some(end) = interruption(stage).or_else(|| overtaken::end(stage, journal)) {
        return end;
    }
    let returns = stage.state == State::PromotingTarget && may_return(stage);
    if stage.seen.request.spec.abort
        && stage.state.is_past_flip()
        && !returns
        && !restore::is_pending(journal)
    {
        journal.ignore_abort(&abort_too_late(stage));
    }
    let next = match stage.state {
        State::Validating => prepare::validating(stage, journal),
        State::RunningPreHooks => prepare::running_pre_hooks(stage, journal),
        State::StoppingOnSource => stop::stopping_on_source(stage, journal),
        State::RemovingTaints => stop::removing_taints(stage, journal),
        State::PromotingTarget => promote::promoting_target(stage, journal),
        State::StartingOnTarget => restore::before_the_start(stage, journal).unwrap_or_else(|| {
            promote::count_starts_as_progress(stage.seen, journal);
            // That, or the end of a restore, has moved the deadline.
            promote::starting_on_target(&Stage::new(stage.seen, journal, stage.now), journal)
        }),
        State::RunningPostHooks => promote::running_post_hooks(stage, journal),
        State::Blocked => prepare::blocked(stage, journal),
        State::RollingBack => rollback::rolling_back(stage, journal),
        // These are not looked at: they are before the lock, or after the end.
        State::Pending | State::Completed | State::Failed => {
            Next::Enter(State::Validating, "the group is locked".into())
        }
    };
    if stage.state == State::Validating {
        // A resync or a clone may have moved the deadline.
        return within_timeout(&Stage::new(stage.seen, journal, stage.now), next);
    }
    within_timeout(stage, next)
}

/// What ends a failover from outside: its group is gone, it is deleted, or it is told to abort. After
/// the flip only the time counts, and a state whose end can be observed is rather left than failed.
fn interruption(stage: &Stage) -> Option<Next> {
    let seen = stage.seen;
    if seen.group.is_none() {
        return Some(Next::fail_in_place(group_is_gone(seen, stage.state), None));
    }
    if stage.state == State::RollingBack || stage.state.is_past_flip() {
        return None;
    }
    let abort = |reason, cause: &str| {
        let problem = Problem::new("Aborted before the role change", cause);
        Some(stage.fail_or_roll_back(reason, problem))
    };
    if seen.request.metadata.deletion_timestamp.is_some() {
        return abort(reason::DELETED, "the FailoverRequest was deleted");
    }
    if seen.request.spec.abort {
        return abort(reason::ABORTED, "spec.abort is set");
    }
    (stage.hold() == Hold::Expired)
        .then(|| stage.fail_or_roll_back(hold::HOLD_EXPIRED, hold::expired()))
}

/// Before the flip a state ends with the budget, whatever it waits for.
fn within_timeout(stage: &Stage, next: Next) -> Next {
    let bound = stage.state != State::RollingBack && !stage.state.is_past_flip();
    if !bound || stage.now < stage.deadline {
        return next;
    }
    let problem = match next {
        Next::Wait(wait, _) => timed_out(stage, wait.obstacle.problem),
        Next::Enter(..) => Problem::new(
            format!("Timed out in {}", stage.state),
            "the role change had not begun",
        ),
        ended => return ended,
    };
    stage.fail_or_roll_back(reason::BUDGET_EXCEEDED, problem)
}

/// The problem that a state was waiting for when the failover timed out.
fn timed_out(stage: &Stage, problem: Problem) -> Problem {
    Problem {
        fact: format!("Timed out in {}. {}", stage.state, problem.fact),
        ..problem
    }
}

/// What the hub wants the group to be, and what a mirror reports then.
fn wanted(seen: &FailoverContext) -> (DesiredState, CurrentState) {
    let group = seen.group.as_ref();
    match group.map_or(DesiredState::Running, |g| g.spec.desired_state) {
        DesiredState::Running => (DesiredState::Running, CurrentState::Running),
        DesiredState::Stopped => (DesiredState::Stopped, CurrentState::Stopped),
    }
}

/// Why a failover ends whose group is gone.
pub fn group_is_gone(seen: &FailoverContext, state: State) -> Failure {
    let message = format!(
        "{} was deleted during {state}, so the failover stopped. Check on {} and {} whether its VMs are running. Run: kubectl get vm -A",
        seen.group_title(),
        seen.source.cluster,
        seen.target.cluster
    );
    Failure::new(reason::GROUP_NOT_FOUND, message)
}

/// The answer to an abort after the roles began to change.
fn abort_too_late(stage: &Stage) -> String {
    let (target, source) = (&stage.seen.target.cluster, &stage.seen.source.cluster);
    let rollback = match stage.state {
        State::PromotingTarget => {
            " If the disks cannot be promoted before the timeout, it rolls back where that is safe."
        }
        _ => "",
    };
    format!(
        "Abort ignored: the role change to {target} has begun, so the failover continues.{rollback} To fail back afterwards, create a FailoverRequest to {source}."
    )
}

/// Whether the roles may go back to the source although they have changed. All of
/// this must be seen, and unknown is not seen:
///
/// - this request changed them for every VM, when the disks were equal and nothing ran;
/// - the target was never Primary since, and its mirror was never told to run: nothing was written;
/// - the source holds everything;
/// - the disks of the target are the reason. One that is merely slow goes forward.
///
/// Two Primaries cannot come of it: the source becomes Primary, at a further epoch, only when the
/// agent of the target has reported Secondary at that epoch.
pub fn may_return(stage: &Stage) -> bool {
    let (source, target) = (&stage.seen.source, &stage.seen.target);
    let vms = || stage.seen.vms.iter().map(|m| &m.vm);
    nothing_was_started(stage)
        && vms().all(|vm| !may_have_been_primary(target, vm) && is_up_to_date(source, vm))
        && vms().any(|vm| out_of_sync(target, vm).is_some())
}

/// Whether a planned failover that has timed out after the role change is reversed. All of this must be seen:
///
/// - this request changed every role, and the source is still stopped;
/// - both agents of each VM are alive and report its disks in sync, so the way back is open;
/// - each VM's node on the source would take it, which a node that is being drained does not;
/// - nothing has happened for a while. A failover that is merely slow goes forward;
/// - once VMs were started, one that ran on the source does not run on the target.
///
/// The rollback then follows the rules of a planned failover, so that what was written on the target is kept.
pub fn may_reverse(stage: &Stage) -> bool {
    let seen = stage.seen;
    let source = seen.source.mirror.present();
    let open = !unplanned::is(seen)
        // The way back would not undo a restore.
        && (seen.request.point().is_none() || stage.state == State::PromotingTarget)
        && stage.flipped_all
        && source.is_some_and(|m| reports(m, DesiredState::Stopped, CurrentState::Stopped))
        && seen
            .vms
            .iter()
            .all(|m| m.in_group && is_in_sync(seen, &m.vm) && is_schedulable(&seen.source, &m.vm));
    let Some(target) = seen.target.mirror.present().filter(|_| open) else {
        return false;
    };
    if stage.state == State::PromotingTarget {
        // Promotions have no times of their own, and a large group needs longer for them.
        let per_vm = SignedDuration::from_millis(100) * i32::try_from(seen.vms.len()).unwrap_or(0);
        let has_stalled = stage.now >= stage.since + STALLED + per_vm;
        if !has_stalled || !stage.has_started {
            return has_stalled && nothing_was_started(stage);
        }
    }
    let vms = || seen.request.status.iter().flat_map(|s| &s.vm_statuses);
    let is_down = |vm: &FailoverVmStatus| {
        let guest = seen.guests.get(&VmRef::new(&vm.vm_namespace, &vm.vm_name));
        let has_started = vm.end_time.is_some() || vm.phase == VmFailoverPhase::Running;
        vm.start_time.is_some() && !has_started && guest.is_none_or(|g| g.running)
    };
    let status = seen.request.status.iter();
    let progress = status.filter_map(|s| boot::last_progress(&s.conditions, &s.vm_statuses));
    let last = progress.fold(stage.since, Timestamp::max);
    let delays = target.spec.members.iter().map(|m| m.start_delay_seconds);
    let delay = SignedDuration::from_secs(delays.max().unwrap_or(0).into());
    // A first start on a node pulls the launcher's image, and a slow stop may have left it little time.
    let began = seen
        .request
        .status
        .as_ref()
        .and_then(|s| s.start_time.as_ref());
    let timeout = began.map_or(0, |began| stage.seconds_left(began.0));
    let fair = stage.since + SignedDuration::from_secs((timeout / 3).min(120));
    vms().any(is_down) && stage.now >= fair.max(last + STALLED + delay)
}

fn is_schedulable(side: &Side, vm: &VmRef) -> bool {
    let status = side.status(vm);
    let unfit = status.and_then(|s| farshore_common::conditions::get(&s.conditions, NODE_ELIGIBLE));
    unfit.is_none_or(|c| c.reason == reasons::NO_REPLICATION_ADDRESS)
}

/// Whether this request changed every role itself, and no VM was started on the target since.
fn nothing_was_started(stage: &Stage) -> bool {
    let mirror = stage.seen.target.mirror.present();
    stage.flipped_all
        && !(stage.state == State::PromotingTarget && stage.has_started)
        && mirror.is_some_and(|m| reports(m, DesiredState::Stopped, CurrentState::Stopped))
}

/// Whether the roles may go back because a DRBDResource of the target is gone. Nothing
/// ran on the target, and each disk of the source holds everything: its other side is gone or was
/// never Primary, or the two were seen equal and connected.
pub fn may_return_without(stage: &Stage) -> bool {
    let (source, target) = (&stage.seen.source, &stage.seen.target);
    let has_everything = |Member { vm, .. }: &Member| {
        if target.resource(vm).is_absent() || !may_have_been_primary(target, vm) {
            is_up_to_date(source, vm)
        } else {
            out_of_sync(source, vm).is_none()
        }
    };
    nothing_was_started(stage) && stage.seen.vms.iter().all(has_everything)
}

/// Whether any member's role may be on the target: a point that no failover returns from.
pub fn may_have_flipped(seen: &FailoverContext, state: State) -> bool {
    let vms = &seen.vms;
    let mut requests = vms.iter().filter_map(|m| m.request);
    state.is_past_flip() || requests.any(|r| seen.flipped(r))
}

/// Whether this state, or one before it, may have told the source to stop.
fn source_may_be_stopped(state: State) -> bool {
    matches!(
        state,
        State::StoppingOnSource | State::RemovingTaints | State::RollingBack
    )
}

/// Tells a mirror what to do, if it was not told already. One that was not seen cannot be told.
fn set_desired_state(side: &Side, desired: DesiredState) -> Vec<Step> {
    match &side.mirror {
        Seen::Present(mirror) if mirror.spec.desired_state != desired => {
            vec![Step::SetDesiredState {
                cluster: side.cluster.clone(),
                desired,
                in_part: None,
                resource_version: mirror.metadata.resource_version.clone(),
            }]
        }
        _ => vec![],
    }
}

fn safety_unknown(stage: &Stage, cause: Cause) -> Problem {
    Problem::new("Cannot run the safety check", cause).run(format!(
        "kubectl --context {} get nodes",
        shell(&stage.seen.target.cluster)
    ))
}

/// Records hooks that have ended. A failure that was passed over is told once as an event.
fn passed_hooks(passed_over: &[String], journal: &mut Journal) {
    let earlier =
        farshore_common::conditions::get(&journal.status().conditions, reason::HOOKS_SUCCEEDED);
    let mut failures: Vec<String> = earlier
        .filter(|c| c.status == "False")
        .map(|c| c.message.clone())
        .into_iter()
        .collect();
    failures.extend(passed_over.iter().cloned());
    if failures.is_empty() {
        journal.fact(
            reason::HOOKS_SUCCEEDED,
            Truth::True,
            "Succeeded",
            "Every hook succeeded.",
        );
        return;
    }
    journal.hooks_failed(&words::list(&failures));
    for failure in passed_over {
        journal.note(Note::warning(
            reason::HOOK_FAILED,
            format!("Ignored a failed {failure}."),
        ));
    }
}
