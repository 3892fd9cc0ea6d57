//! Writes the status of a FailoverRequest: its state, the states passed, conditions and message.

use std::time::Duration;

use farshore_common::Note;
use farshore_common::conditions::{self, Truth, whole_second};
use farshore_common::progress::Progress;
use farshore_site_recovery_api::conditions::failover as reason;
use farshore_site_recovery_api::failover_request::{
    FailoverRequestStatus, FailoverState, FailoverStep, SafetyCheckStatus, StepState,
};
use farshore_site_recovery_api::restore::{self, CLONING, POINT_RESTORED};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::observed::Observed;
use super::step::{Decision, Step};
use super::{accepted, lock};
use crate::drbd::sync;

/// Condition of a request, only while it is True: it names the members and the VMs of the point that a restore does not
/// restore, or the entries of the group that an unplanned failover skips.
pub const VMS_LEFT_OUT: &str = "VMsLeftOut";
/// Condition of a request, only while it is True: some VMs have arrived, and their owners keep them off.
pub const VMS_POWERED_OFF: &str = "VMsPoweredOff";

/// Why a failover ends or turns back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Reason of the condition `Complete`.
    pub reason: &'static str,
    /// Sentences for a person.
    pub message: String,
}

impl Failure {
    /// A cause.
    pub fn new(reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: message.into(),
        }
    }
}

/// The status that a decision is writing.
#[derive(Clone, Debug)]
pub struct Journal {
    status: FailoverRequestStatus,
    notes: Vec<Note>,
    now: Timestamp,
    generation: Option<i64>,
    target: String,
    /// The VMs that take part, if not all members do.
    part: Option<String>,
}

impl Journal {
    /// Continues the request's own record; begins it in `Pending`.
    pub fn open(seen: &Observed, now: Timestamp) -> Self {
        let mut journal = Self {
            status: seen.request.status.clone().unwrap_or_default(),
            notes: Vec::new(),
            now: whole_second(now),
            generation: seen.request.metadata.generation,
            target: seen.target.cluster.clone(),
            part: None,
        };
        journal.status.observed_generation = journal.generation;
        if journal.status.state.is_none() {
            journal.begin(FailoverState::Pending);
            journal.status.source_cluster = active_cluster(seen);
            if let Some(point) = seen.request.point() {
                journal.status.point = Some(point.into());
                let group = seen.group.as_ref();
                let listed = group.and_then(|group| restore::find(group, point, None).ok());
                journal.status.point_time = listed.map(|point| point.time.clone());
                journal.fact(
                    POINT_RESTORED,
                    Truth::False,
                    CLONING,
                    "The point is not cloned.",
                );
            }
        }
        let spec = &seen.request.spec;
        if journal.status.accepted.is_none() && !journal.state().is_terminal(spec.queue) {
            journal.status.accepted = Some(accepted::terms(spec));
            let fields = crate::ignored::of_failover(&seen.request);
            let all = &mut journal.status.conditions;
            crate::ignored::report(&fields, all, journal.generation, now);
        }
        journal.tell_changes(&seen.changed);
        journal
    }

    /// The spec is no longer what it was when the request was first seen: says once what that is worth,
    /// and takes it back when the spec is as it was.
    fn tell_changes(&mut self, changed: &[&str]) {
        if changed.is_empty() {
            if conditions::is_true(&self.status.conditions, reason::SPEC_CHANGED) {
                let sentence = "spec matches status.accepted again.";
                self.fact(reason::SPEC_CHANGED, Truth::False, "AsAccepted", sentence);
            }
            return;
        }
        let sentence = format!(
            "Changes to {} are ignored: the request follows status.accepted. Create a new FailoverRequest instead.",
            changed.join(", ")
        );
        let told = conditions::get(&self.status.conditions, reason::SPEC_CHANGED);
        if told.is_none_or(|c| c.message != sentence) {
            self.notes
                .push(Note::warning(reason::SPEC_CHANGED, &sentence));
        }
        self.fact(
            reason::SPEC_CHANGED,
            Truth::True,
            reason::CHANGE_IGNORED,
            &sentence,
        );
    }

    /// The state reached in this decision so far.
    pub fn state(&self) -> FailoverState {
        self.status.state.unwrap_or(FailoverState::Pending)
    }

    /// The status so far.
    pub fn status(&self) -> &FailoverRequestStatus {
        &self.status
    }

    /// The status so far, to be filled.
    pub(super) fn status_mut(&mut self) -> &mut FailoverRequestStatus {
        &mut self.status
    }

    /// When the current state was entered.
    pub fn since(&self) -> Timestamp {
        self.status
            .steps
            .last()
            .map_or(self.now, |s| s.start_time.0)
    }

    /// Whether the group was on the target already when the request was first seen. That is no matter to a restore.
    pub fn began_at_target(&self) -> bool {
        self.reason_of(POINT_RESTORED).is_none()
            && self.status.source_cluster.as_deref() == Some(self.target.as_str())
    }

    /// The reason of a condition, if it is there.
    pub fn reason_of(&self, type_: &str) -> Option<&str> {
        conditions::get(&self.status.conditions, type_).map(|c| c.reason.as_str())
    }

    /// When the budget ends; None before the lock was taken.
    pub fn deadline(&self) -> Option<Timestamp> {
        self.status.deadline.as_ref().map(|t| t.0)
    }

    /// Lets the whole timeout run from this time.
    pub fn restart_timeout(&mut self, seen: &Observed, from: Timestamp) {
        let deadline = seen.timeout().deadline(whole_second(from), None);
        self.status.deadline = Some(Time(deadline));
    }

    /// When the timeout began to run.
    fn timed_from(&self) -> Timestamp {
        let start = self.status.start_time.as_ref().map(|at| at.0);
        self.waited_until().or(start).unwrap_or(self.now)
    }

    fn postpone(&mut self, deadline: Timestamp) {
        self.status.deadline = self.deadline().max(Some(deadline)).map(Time);
    }

    /// Lets a default timeout run from this progress.
    pub(super) fn progressed(&mut self, seen: &Observed, at: Timestamp) {
        let timeout = seen.timeout();
        if !timeout.is_chosen() {
            self.postpone(timeout.deadline(self.timed_from(), Some(at)));
        }
    }

    /// Fixes the deadline for the time in which the VMs are down. `released` is the end of a plan's hold.
    pub(super) fn allow_for_guests(
        &mut self,
        seen: &Observed,
        while_stopped: jiff::SignedDuration,
        released: Option<Timestamp>,
    ) {
        let timeout = seen.timeout();
        let extra = while_stopped - timeout.limit();
        if extra.is_positive() {
            let last = released.or(self.resync().map(Progress::last_progress));
            self.postpone(timeout.deadline(self.timed_from(), last.map(whole_second)) + extra);
        }
    }

    /// The resync that was waited for, once it has made progress.
    pub(super) fn resync(&self) -> Option<&Progress> {
        sync::measured(self.status.progress.as_ref())
    }

    /// Records how much the target has of the disks.
    pub(super) fn observe_resync(&mut self, seen: &Observed) {
        let Some(resources) = seen.target.resources.present() else {
            return;
        };
        let resources = resources.values().map(|it| &**it);
        self.status.progress = Some(sync::progress(
            self.status.progress.as_ref(),
            resources,
            self.now,
        ));
        if let Some(at) = self.resync().map(Progress::last_progress) {
            self.progressed(seen, at);
        }
    }

    /// The lock is ours: the budget runs from the moment it was taken.
    pub fn locked(&mut self, seen: &Observed, acquired: Timestamp) {
        self.status.lock = Some(lock::audit(seen, acquired));
        self.status.start_time = Some(Time(whole_second(acquired)));
        self.restart_timeout(seen, acquired);
        let sentence = format!(
            "This request holds Lease {}/{}.",
            seen.namespace(),
            seen.lease_name()
        );
        self.fact(reason::LOCKED, Truth::True, "Acquired", &sentence);
    }

    /// The lock was let go.
    pub fn released(&mut self) {
        if conditions::is_true(&self.status.conditions, reason::LOCKED) {
            let sentence = "The lock is released.";
            self.fact(reason::LOCKED, Truth::False, "Released", sentence);
        }
    }

    /// Another request holds the lock.
    pub fn not_locked(&mut self, sentence: &str) {
        self.fact(reason::LOCKED, Truth::False, reason::LOCK_HELD, sentence);
        self.wait(reason::LOCK_HELD, sentence);
    }

    /// Leaves the current state, which did what it is for, and enters the next.
    pub fn enter(&mut self, next: FailoverState, because: &str) {
        self.status.rolled_back = None;
        if self.state() == FailoverState::Blocked {
            self.fact(
                reason::BLOCKED,
                Truth::False,
                "WayIsClear",
                &format!("No longer blocked: {because}."),
            );
        }
        self.finish_step(StepState::Done, because);
        self.notes.push(Note::normal(
            next.as_str(),
            format!("{} → {next}: {because}.", self.state()),
        ));
        self.begin(next);
        if next == FailoverState::Completed {
            self.stamp_end();
            let mut sentence = if let Some(vms) = &self.part {
                let off = conditions::get(&self.status.conditions, VMS_POWERED_OFF);
                let off = off.map_or(String::new(), |it| format!(" {}", it.message));
                match self.status.point {
                    Some(_) => format!("Restored VM {vms} on {}.{off}", self.target),
                    None => format!("Failed over VM {vms} to {}.{off}", self.target),
                }
            } else if self.reason_of(reason::TARGET_RUNNING) == Some(reason::GROUP_STOPPED) {
                format!(
                    "The group is on {} and stays stopped, because its desiredState is stopped.",
                    self.target
                )
            } else if let Some(off) = conditions::get(&self.status.conditions, VMS_POWERED_OFF) {
                format!("The group is on {}. {}", self.target, off.message)
            } else {
                format!("The group is running on {}.", self.target)
            };
            if let Some(left_out) = conditions::get(&self.status.conditions, VMS_LEFT_OUT) {
                sentence = format!("{sentence} {}", left_out.message);
            }
            if let Some(guests) = conditions::get(&self.status.conditions, reason::GUESTS_READY)
                && guests.status == "False"
            {
                sentence = format!("{sentence} {}", guests.message);
            }
            self.status.message = Some(sentence.clone());
            self.fact(reason::COMPLETE, Truth::True, "Completed", &sentence);
            self.finish_step(StepState::Done, "");
        } else {
            self.fact(
                reason::COMPLETE,
                Truth::False,
                reason::IN_PROGRESS,
                &format!("In state {next}."),
            );
        }
    }

    /// Stays in the current state and says why.
    pub fn wait(&mut self, reason: &str, sentence: &str) {
        self.status.message = Some(sentence.into());
        if let Some(step) = self.status.steps.last_mut() {
            step.message = Some(sentence.into());
        }
        // While it rolls back, the condition keeps the cause: it must survive a restart.
        if self.state() != FailoverState::RollingBack {
            self.fact(reason::COMPLETE, Truth::False, reason, sentence);
        }
    }

    /// Turns back. The cause stays in the condition `Complete`.
    pub fn roll_back(&mut self, cause: Failure) {
        conditions::remove(&mut self.status.conditions, farshore_common::hold::HELD);
        self.finish_step(StepState::Failed, &cause.message);
        self.notes
            .push(Note::warning("RollingBack", cause.message.clone()));
        self.begin(FailoverState::RollingBack);
        self.fact(reason::COMPLETE, Truth::False, cause.reason, &cause.message);
        self.follow_abort(&cause);
    }

    fn follow_abort(&mut self, cause: &Failure) {
        if cause.reason == reason::ABORTED {
            self.fact(
                reason::ABORTED,
                Truth::True,
                reason::ABORTED,
                &cause.message,
            );
        }
    }

    /// `spec.abort` comes too late: says so once, as an event, and for as long as it holds.
    pub fn ignore_abort(&mut self, sentence: &str) {
        if self.reason_of(reason::ABORTED).is_none() {
            self.notes
                .push(Note::warning(reason::ABORT_IGNORED, sentence));
        }
        self.fact(
            reason::ABORTED,
            Truth::False,
            reason::ABORT_IGNORED,
            sentence,
        );
    }

    /// The reason and message that the condition `Complete` holds: in `RollingBack` the cause.
    pub fn cause(&self) -> (&str, &str) {
        conditions::get(&self.status.conditions, reason::COMPLETE)
            .map_or(("", ""), |c| (c.reason.as_str(), c.message.as_str()))
    }

    /// Ends without success.
    pub fn end(
        &mut self,
        state: FailoverState,
        cause: Failure,
        rolled_back: Option<bool>,
        resumable: Option<bool>,
    ) {
        self.stamp_end();
        self.turn(state, &cause, rolled_back);
        self.finish_step(StepState::Failed, &cause.message);
        self.status.resumable = resumable;
    }

    /// Ends a failover whose last state has done its work, and which has left members behind.
    pub(super) fn end_in_part(&mut self, because: &str, cause: Failure) {
        self.finish_step(StepState::Done, because);
        let guests = conditions::get(&self.status.conditions, reason::GUESTS_READY).cloned();
        self.end(FailoverState::Failed, cause, Some(false), Some(true));
        self.status.conditions.extend(guests);
    }

    /// Makes the result name these VMs instead of the group.
    pub(super) fn name_part(&mut self, vms: String) {
        self.part = Some(vms);
    }

    /// Another group is in the way, and this request waits for it to go.
    pub fn queue(&mut self, cause: Failure, rolled_back: Option<bool>) {
        self.turn(FailoverState::Blocked, &cause, rolled_back);
    }

    fn turn(&mut self, state: FailoverState, cause: &Failure, rolled_back: Option<bool>) {
        // A rollback that was observed did its work; whatever else ends this way did not.
        let done = self.state() == FailoverState::RollingBack && rolled_back == Some(true);
        let how = if done {
            StepState::Done
        } else {
            StepState::Failed
        };
        self.finish_step(how, &cause.message);
        conditions::remove(&mut self.status.conditions, reason::WAITING_FOR_TURN);
        conditions::remove(&mut self.status.conditions, reason::GUESTS_READY);
        self.notes
            .push(Note::warning(state.as_str(), cause.message.clone()));
        self.begin(state);
        self.status.rolled_back = rolled_back;
        self.status.message = Some(cause.message.clone());
        self.fact(reason::COMPLETE, Truth::False, cause.reason, &cause.message);
        let how = match state {
            FailoverState::Blocked => reason::BLOCKED,
            _ => reason::FAILED,
        };
        self.fact(how, Truth::True, cause.reason, &cause.message);
        self.follow_abort(cause);
    }

    /// Sets a condition.
    pub fn fact(&mut self, type_: &str, status: Truth, reason: &str, message: &str) {
        conditions::set(
            &mut self.status.conditions,
            type_,
            status,
            reason,
            message,
            self.generation,
            self.now,
        );
    }

    /// Records that a further VM has started and is not up yet. The time of the condition is that of the last such start.
    pub(super) fn boot_began(&mut self) {
        let type_ = reason::GUESTS_READY;
        let sentence = format!("Guests on {} are not Ready yet.", self.target);
        conditions::remove(&mut self.status.conditions, type_);
        self.fact(type_, Truth::Unknown, reason::BOOTING, &sentence);
    }

    /// Records that hooks have failed.
    pub(super) fn hooks_failed(&mut self, failures: &str) {
        let type_ = reason::HOOKS_SUCCEEDED;
        self.fact(type_, Truth::False, reason::HOOK_FAILED, failures);
    }

    /// An event that is not a change of state.
    pub fn note(&mut self, note: Note) {
        self.notes.push(note);
    }

    /// Whether a safety check of this request has passed already.
    pub fn has_passed_safety(&self) -> bool {
        farshore_common::conditions::is_true(&self.status.conditions, reason::SAFETY_CHECK_PASSED)
    }

    /// Records the result of a safety check. The same result keeps the moment of the first.
    pub fn checked(&mut self, mut check: SafetyCheckStatus) {
        if let Some(before) = &self.status.safety_check {
            let performed_at = check.performed_at.clone();
            check.performed_at = before.performed_at.clone();
            if *before == check {
                return;
            }
            check.performed_at = performed_at;
        }
        self.status.safety_check = Some(check);
    }

    /// The decision.
    pub fn close(mut self, steps: Vec<Step>, requeue: Option<Duration>) -> Decision {
        let generation = self.status.observed_generation;
        conditions::observed(&mut self.status.conditions, generation);
        Decision {
            status: self.status,
            steps,
            notes: self.notes,
            requeue,
        }
    }

    fn begin(&mut self, state: FailoverState) {
        self.status.state = Some(state);
        self.status.steps.push(FailoverStep {
            name: state,
            state: StepState::Running,
            start_time: Time(self.now),
            end_time: None,
            message: None,
        });
    }

    fn finish_step(&mut self, how: StepState, message: &str) {
        let Some(step) = self.status.steps.last_mut() else {
            return;
        };
        if step.end_time.is_some() {
            return;
        }
        step.state = how;
        step.end_time = Some(Time(self.now));
        step.message = (!message.is_empty()).then(|| message.to_string());
    }

    /// When the wait for its turn ended, if one has.
    pub fn waited_until(&self) -> Option<Timestamp> {
        let waited = conditions::get(&self.status.conditions, reason::WAITING_FOR_TURN)?;
        (waited.status == "False").then_some(waited.last_transition_time.0)
    }

    fn stamp_end(&mut self) {
        self.status.progress = None;
        self.status.completion_time = Some(Time(self.now));
        let start = self.status.start_time.as_ref().map(|start| start.0);
        let waits = conditions::is_true(&self.status.conditions, reason::WAITING_FOR_TURN);
        let start = self.waited_until().or(waits.then_some(self.now)).or(start);
        self.status.duration_seconds = start.map(|at| self.now.as_second() - at.as_second());
    }
}

/// The cluster that has the group: the one that all its members name as their source. While they
/// disagree it is the one that is left.
fn active_cluster(seen: &Observed) -> Option<String> {
    if seen.members.is_empty() || seen.source.cluster.is_empty() {
        return None;
    }
    let side = if seen.all_flipped() {
        &seen.target
    } else {
        &seen.source
    };
    Some(side.cluster.clone())
}
