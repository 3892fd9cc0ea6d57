//! The runs of recovery plans: a row for each, and its details.

use std::collections::BTreeMap;

use farshore_plan_api::plan::{Check, Mode, Prediction};
use farshore_plan_api::run::{Action, DataLoss, Phase, Stage, State, StepPoint, Task};
use farshore_plan_api::{RecoveryPlan, RecoveryRun};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, Time};
use kube::ResourceExt;

use super::objects::{id, id_of, namespace_of};
use super::plans::ApprovalTerms;
use super::{Health, HubObjects, Verdict, operations};
use crate::response_types;

response_types! {
    /// A run of a recovery plan.
    pub struct Run {
        /// `recoveryruns/<namespace>/<name>`.
        pub id: String,
        /// Changes whenever its details do.
        pub version: String,
        pub namespace: String,
        pub name: String,
        /// The id of its plan.
        pub plan: String,
        pub mode: Mode,
        /// `Planned failover`, `Test`.
        pub title: String,
        pub target_cluster: Option<String>,
        pub verdict: Verdict,
        /// Whether it has ended.
        pub ended: bool,
        /// What you can do to it now.
        pub controls: Vec<RunControl>,
        /// The steps that can be approved now.
        pub waiting_steps: Vec<String>,
        /// The user, as the hub has authenticated it.
        pub requested_by: Option<String>,
        pub creation_time: Option<Time>,
        pub start_time: Option<Time>,
        pub end_time: Option<Time>,
        /// Seconds from the first request to an engine until the last step of the recovery; null unless all recovered.
        pub rto_seconds: Option<i64>,
        /// Seconds of lost writes, of the workload that lost the most; null if that is unknown for one.
        pub rpo_seconds: Option<i64>,
    }

    /// A change to a run that has not ended.
    #[derive(Copy)]
    pub enum RunControl { Pause, Resume, Abort }

    /// A run with its steps.
    pub struct RunDetails {
        #[serde(flatten)]
        pub run: Run,
        pub reason: Option<String>,
        /// The recovery point that each step starts from, if the run is for a time.
        pub points: BTreeMap<String, StepPoint>,
        /// The prediction when it began.
        pub prediction: Option<Prediction>,
        /// Each is after those that it depends on.
        pub steps: Vec<RunStep>,
        /// The checks that did not pass.
        pub checks: Vec<Check>,
    }

    /// One action of a run. A step of the plan may have several.
    pub struct RunStep {
        /// Such as `check` or `stop/db`.
        pub name: String,
        /// The stage Finish also waits for the other stages, except for a rollback.
        pub stage: Stage,
        pub depends_on: Vec<String>,
        pub state: State,
        pub message: Option<String>,
        pub start_time: Option<Time>,
        pub end_time: Option<Time>,
        pub milliseconds: Option<i64>,
        pub predicted_milliseconds: Option<i64>,
        /// Null unless it is an approval.
        pub approval: Option<ApprovalTerms>,
        /// The writes that the target lacks.
        pub data_loss: Option<DataLoss>,
    }
}

/// All runs, the newest first.
pub(super) fn all(objects: &HubObjects) -> Vec<Run> {
    let mut all = Vec::from_iter(objects.all().map(Run::of));
    all.sort_by(|one, other| other.creation_time.cmp(&one.creation_time));
    all
}

fn time(exact: Option<&MicroTime>) -> Option<Time> {
    exact.map(|exact| Time(exact.0))
}

/// Whether further steps may still begin.
fn can_proceed(run: &RecoveryRun) -> bool {
    let is_aborting = run.spec.abort
        || run.metadata.deletion_timestamp.is_some()
        || run.phase() == Some(Phase::Aborting);
    !run.has_ended() && !is_aborting
}

/// The steps that can be approved now.
pub fn waiting_steps(run: &RecoveryRun) -> Vec<&str> {
    let tasks = run.tasks().iter().filter(|task| {
        (task.action, task.state) == (Action::Approval, State::Running)
            && can_proceed(run)
            && !run.spec.approvals.iter().any(|a| a.step == task.step)
    });
    tasks.map(|task| task.step.as_str()).collect()
}

/// Why the workloads of a restore have not returned to `site`, if `last` is that restore or its failback. An abort was a
/// user's choice.
pub fn failed_failback<'a>(objects: &'a HubObjects, last: &Run, site: &str) -> Option<&'a str> {
    let restore = objects.all::<RecoveryRun>().find(|run| {
        namespace_of(*run) == last.namespace
            && run.has_missed_failback()
            && run.failback().is_some_and(|failback| {
                failback.cluster == site
                    && (failback.run == last.name || run.name_any() == last.name)
            })
    })?;
    let result = restore.failed_back()?;
    (result.reason != Phase::Aborted.as_str()).then_some(result.message.as_str())
}

impl Run {
    fn of(run: &RecoveryRun) -> Self {
        let (spec, status) = (&run.spec, run.status.as_ref());
        let mut verdict = operations::verdict(run.outcome());
        match run.phase() {
            // It does not continue by itself.
            Some(Phase::Paused | Phase::WaitingForApproval) => verdict.health = Health::Warning,
            Some(Phase::Failed) => verdict.health = Health::Critical,
            _ => {}
        }
        let title = match spec.mode {
            Mode::Planned => "Planned failover",
            Mode::Unplanned => "Unplanned failover",
            Mode::Failback => "Failback",
            Mode::Test if spec.before.is_some() => "Recovery point test",
            Mode::Test => "Test",
            Mode::Restore => "Restore",
        };
        let target = status.and_then(|s| s.target_cluster.as_ref());
        Self {
            id: id_of(run),
            version: run.resource_version().unwrap_or_default(),
            namespace: namespace_of(run).into(),
            name: run.name_any(),
            plan: id::<RecoveryPlan>(namespace_of(run), &spec.plan_ref.name),
            mode: spec.mode,
            title: title.into(),
            target_cluster: target.or(spec.target_cluster.as_ref()).cloned(),
            verdict,
            ended: run.has_ended(),
            controls: match (can_proceed(run), spec.paused) {
                (false, _) => Vec::new(),
                (true, false) => vec![RunControl::Pause, RunControl::Abort],
                (true, true) => vec![RunControl::Resume, RunControl::Abort],
            },
            waiting_steps: waiting_steps(run).into_iter().map(Into::into).collect(),
            requested_by: spec.requested_by.as_ref().map(|user| user.username.clone()),
            creation_time: run.creation_timestamp(),
            start_time: time(status.and_then(|s| s.start_time.as_ref())),
            end_time: time(status.and_then(|s| s.completion_time.as_ref())),
            rto_seconds: status.and_then(|s| s.rto_seconds),
            rpo_seconds: status.and_then(|s| s.rpo_seconds),
        }
    }
}

impl RunDetails {
    pub fn of(run: &RecoveryRun) -> Self {
        let status = run.status.as_ref();
        Self {
            run: Run::of(run),
            reason: run.spec.reason.clone(),
            points: status.and_then(|s| s.points.clone()).unwrap_or_default(),
            prediction: status.and_then(|s| s.prediction.clone()),
            steps: run.tasks().iter().map(RunStep::of).collect(),
            checks: status.and_then(|s| s.checks.clone()).unwrap_or_default(),
        }
    }
}

impl RunStep {
    pub fn of(task: &Task) -> Self {
        Self {
            name: task.name.clone(),
            stage: task.stage,
            depends_on: task.depends_on.clone(),
            state: task.state,
            message: task.message.clone(),
            start_time: time(task.start_time.as_ref()),
            end_time: time(task.end_time.as_ref()),
            milliseconds: task.milliseconds,
            predicted_milliseconds: task.predicted_milliseconds,
            approval: task.timeout_seconds.map(|timeout_seconds| ApprovalTerms {
                owners: task.owners.clone(),
                timeout_seconds,
                deadline: task.deadline(),
            }),
            data_loss: task.data_loss.clone(),
        }
    }
}
