//! One evaluation of a step, and its possible outcomes.

use std::time::Duration;

use farshore_common::conditions::Truth;
use farshore_common::meta::namespace;
use farshore_common::text::shell;
use farshore_common::{Cause, ObjectRef, Problem, Seen};
use farshore_testudo_api::config::DisasterConfig;
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::operation::{DisasterOperationSpec, OperationType, StepName, reason};
use jiff::Timestamp;
use serde_json::Value;

use super::{Action, Decision, Observed};
use crate::application::Application;
use crate::kinds::Kind;
use crate::readiness::{cluster_ref, unavailable};

/// How long a step asks a cluster again before it takes it for unreachable.
pub(super) const UNREACHABLE_AFTER: Duration = Duration::from_secs(10);

/// Why a step has not completed.
pub(super) enum Halt {
    /// It is making normal progress: what it waits for, and the command that shows it.
    Wait(Cause, String),
    /// The same, for a cause that you may have to fix.
    Blocked(Cause, String),
    /// It is left out, as this sentence says.
    Skip(String),
    /// It cannot succeed: a reason and a sentence.
    Fail(&'static str, String),
}

/// A step that has completed says what it found.
pub(super) type Outcome<T = String> = Result<T, Halt>;

pub(super) fn wait<T>(cause: String, command: String) -> Outcome<T> {
    Err(Halt::Wait(cause.into(), command))
}

pub(super) fn wait_on<T>(object: ObjectRef, state: &str) -> Outcome<T> {
    let command = object.describe_command();
    Err(Halt::Wait(Cause::of(object, state), command))
}

pub(super) fn skip<T>(why: impl Into<String>) -> Outcome<T> {
    Err(Halt::Skip(why.into()))
}

pub(super) fn fail<T>(reason: &'static str, why: impl Into<String>) -> Outcome<T> {
    Err(Halt::Fail(reason, why.into()))
}

/// Fails because the application or the instance is in no state for the operation.
pub(super) fn refuse<T>(why: impl Into<String>) -> Outcome<T> {
    fail(reason::INVALID_STATE, why)
}

pub(super) fn not_found<T>(why: impl Into<String>) -> Outcome<T> {
    fail(reason::RESOURCE_NOT_FOUND, why)
}

/// What was read from a cluster; a wait while it is unreachable.
pub(super) fn readable<'a, T>(cluster: &str, seen: &'a Seen<T>) -> Outcome<&'a T> {
    seen.present().ok_or_else(|| {
        let absent = || format!("cluster {cluster} cannot be read (not found)").into();
        Halt::Blocked(
            seen.unknown()
                .map_or_else(absent, |why| unavailable(cluster, why)),
            cluster_ref(cluster).describe_command(),
        )
    })
}

/// The source or the target.
#[derive(Clone, Copy)]
pub(super) struct Side<'a> {
    pub cluster: &'a str,
    pub seen: &'a Seen<Application>,
    /// Type of the condition that says whether it was seen stopped.
    pub fenced: &'static str,
}

impl<'a> Side<'a> {
    pub fn application(self) -> Outcome<&'a Application> {
        readable(self.cluster, self.seen)
    }

    pub fn show_pods(self) -> String {
        format!("kubectl --context {} get pods -A", shell(self.cluster))
    }
}

/// A step at work.
pub(super) struct Step<'a> {
    pub seen: &'a Observed,
    pub spec: &'a DisasterOperationSpec,
    pub source: Side<'a>,
    pub target: Side<'a>,
    /// How long it has been at work.
    pub age: Duration,
    /// How long it may be.
    pub timeout: Duration,
    pub now: Timestamp,
    pub out: &'a mut Decision,
}

impl<'a> Step<'a> {
    pub fn run(&mut self, name: StepName) -> Outcome {
        let done = self.work(name)?;
        if name == StepName::Sync && self.spec.operation_type.fails_over() {
            self.note_source_stopped();
        }
        Ok(done)
    }

    fn work(&mut self, name: StepName) -> Outcome {
        if let Some(outcome) = self.run_for_restore(name) {
            return outcome;
        }
        match name {
            StepName::PreCheck if self.is(OperationType::Reprotect) => self.check_reprotect(),
            StepName::PreCheck => Ok(self.check_failover()? + &self.check_lossless()?),
            StepName::PauseSchedules => self.pause_schedules(),
            StepName::FinalSync => self.final_sync(),
            StepName::ScaleDownSource => {
                self.check_lossless()?;
                self.scale_down_source()
            }
            StepName::ScaleUpTarget => self.scale_up_target(),
            StepName::CheckReplicas => self.check_started(),
            StepName::SwitchRoles if self.seen.operation.is_failback() => self.switch_back(),
            StepName::SwitchRoles => self.switch_roles(),
            StepName::ScaleDownTarget => self.scale_down_target(),
            StepName::UndoPoint => self.take_undo_point(),
            StepName::ScaleUpSource => self.return_to_source(),
            StepName::ResumeSchedules => self.resume_schedules(),
            StepName::Sync if self.is(OperationType::Failover) => self.last_sync(),
            StepName::Sync => self.sync(),
            StepName::ObserveRoles => self.observe_roles(),
            StepName::RestoreResource => self.restore_resources(),
            StepName::RestoreData => self.restore_data(),
            StepName::ScaleUp => self.start_copy(),
            StepName::Cleanup => self.clean_up(),
        }
    }

    pub fn is(&self, operation: OperationType) -> bool {
        self.spec.operation_type == operation
    }

    pub fn is_rollback(&self) -> bool {
        self.out.status.auto_cancel_triggered
    }

    /// Sets a condition of the operation.
    pub fn report(&mut self, type_: &str, truth: Truth, reason: &str, message: &str) {
        self.out.set(type_, truth, reason, message, self.now);
    }

    pub fn create(&mut self, cluster: &str, kind: Kind, manifest: Value) {
        let action = Action::Create(cluster.into(), kind, manifest);
        self.out.actions.push(action);
    }

    /// In a rollback: whether the failover had come that far.
    pub fn target_was_started(&self) -> bool {
        matches!(
            self.out.status.auto_cancel_trigger_step,
            Some(StepName::ScaleUpTarget | StepName::CheckReplicas)
        )
    }

    pub fn namespace(&self) -> &'a str {
        namespace(&self.seen.operation.metadata)
    }

    pub fn instance(&self) -> Outcome<&'a DisasterInstance> {
        let gone = || not_found("The DisasterInstance was deleted.");
        self.seen.instance.as_ref().map_or_else(gone, Ok)
    }

    pub fn config(&self) -> Outcome<&'a DisasterConfig> {
        let name = &self.instance()?.spec.config;
        let gone = || format!("DisasterConfig {name} does not exist. Recreate it.");
        (self.seen.config.as_ref()).map_or_else(|| not_found(gone()), Ok)
    }

    /// The application on a side that must answer soon; `otherwise` tells a person what to do if it does not.
    pub fn reach(&self, side: Side<'a>, otherwise: &str) -> Outcome<&'a Application> {
        match side.application() {
            Err(Halt::Blocked(cause, _)) if self.age >= 3 * UNREACHABLE_AFTER => {
                let otherwise = match side
                    .seen
                    .unknown()
                    .and_then(farshore_common::credential::rejection)
                {
                    Some(_) => "The cluster responds, so repair the hub's credential for it first",
                    None => otherwise,
                };
                let problem = Problem::new("Cannot read the application", cause);
                fail(reason::CLUSTER_CONNECTION_FAILED, problem.advise(otherwise))
            }
            answer => answer,
        }
    }

    /// Whether a forced operation has tried long enough with this side: `limit`, or less if it does not answer.
    pub fn force_skips(&self, side: Side, tried: Duration, limit: Duration) -> bool {
        let enough = match self.out.status.unreachable_since.get(side.cluster) {
            Some(since) => self.now >= since.0 + UNREACHABLE_AFTER,
            None => tried >= limit,
        };
        self.spec.force && !self.is_rollback() && (enough || self.age >= self.timeout)
    }

    /// The source, while a forced failover only waits to see whether that stays unreachable.
    pub fn forced_past(&self, step: StepName) -> Option<String> {
        let since = self.out.status.unreachable_since.get(self.source.cluster)?;
        let is_near = self.spec.force
            && self.spec.operation_type.fails_over()
            && !self.is_rollback()
            && matches!(
                step,
                StepName::FinalSync | StepName::ScaleDownSource | StepName::Sync
            )
            && self.now < since.0 + UNREACHABLE_AFTER;
        is_near.then(|| self.source.cluster.into())
    }
}
