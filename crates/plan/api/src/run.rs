//! RecoveryRun: one execution of a plan, and its record.

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_common::progress::Progress;
use farshore_common::{LocalRef, conditions, meta, string_enum};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, MicroTime, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::dns::Dns;
use crate::plan::{Approval, Check, Fingerprint, Mode, Prediction, RecoveryPlan, RecoveryPlanSpec};

/// Executes a RecoveryPlan once, with the permissions of the user who created the run. When it has ended, it is the record.
/// Only paused, abort and approvals can change.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "farshore.io",
    version = "v1alpha1",
    kind = "RecoveryRun",
    shortname = "rrun",
    namespaced,
    status = "RecoveryRunStatus",
    derive = "PartialEq",
    printcolumn(name = "Plan", type_ = "string", json_path = ".spec.planRef.name"),
    printcolumn(name = "Mode", type_ = "string", json_path = ".spec.mode"),
    printcolumn(name = "Target", type_ = "string", json_path = ".status.targetCluster"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "RTO(s)", type_ = "integer", json_path = ".status.rtoSeconds"),
    printcolumn(
        name = "By",
        type_ = "string",
        json_path = ".spec.requestedBy.username"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryRunSpec {
    /// The plan, in the same namespace.
    pub plan_ref: LocalRef,
    /// Planned and Failback stop the workloads first and lose no data. Unplanned does not wait for the source. Test starts copies.
    /// Restore stops the workloads, and starts them from recovery points.
    pub mode: Mode,
    /// Each workload starts from its newest recovery point before this time. A restore needs it, and a test may have it.
    pub before: Option<Time>,
    /// One of the plan's sites. The default is the primary for a failback, the standby for a test, and else the recovery site.
    /// With `before`, it is the site of the recovery points.
    pub target_cluster: Option<String>,
    /// The run fails if the plan has another generation. The default is the plan's when the run is created.
    pub plan_generation: Option<i64>,
    /// The run fails if the plan has another UID. The default is the plan's when the run is created.
    pub plan_uid: Option<String>,
    /// The reason for this run, for the record.
    pub reason: Option<String>,
    /// Starts no further step. Steps that run continue, and stopped workloads stay stopped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// Ends the run. Workloads that have not begun to start on the target return to the source.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub abort: bool,
    /// The approvals that were given. Add an entry to approve a step that waits.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub approvals: Vec<GivenApproval>,
    /// The user who created the run. The webhook sets it, and refuses a new run that has it.
    pub requested_by: Option<User>,
    /// In a restore: no workload keeps its present data as an undo point.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_undo_point: bool,
    /// In a restore: once it is Completed, a second run returns the workloads that it has moved. Without this they stay on
    /// the points' site.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fail_back: bool,
    /// Gives the consent that an engine needs, without an approval. Site Recovery gets `force`. In an unplanned run or a
    /// restore, Testudo may start on an incomplete standby. In an unplanned run, Ramen may accept data loss. A test takes none.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// Set by the operator on a run that an automatic plan has started.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub automatic: bool,
}

/// An approval that was given.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GivenApproval {
    /// The plan's step.
    pub step: String,
    /// The user. The webhook sets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
}

/// A user, as the API server has authenticated it.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct User {
    /// The name.
    #[serde(default)]
    pub username: String,
    /// The UID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uid: Option<String>,
    /// The groups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    /// What else the authorizer needs, such as a token's scopes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub extra: BTreeMap<String, Vec<String>>,
}

string_enum! {
    /// Phase of a run. Completed, Failed and Aborted end it.
    pub enum Phase {
        Running = "Running", Paused = "Paused", WaitingForApproval = "WaitingForApproval", Aborting = "Aborting",
        Completed = "Completed", Failed = "Failed", Aborted = "Aborted",
    }
}

/// Progress of a run, and then its record.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryRunStatus {
    /// The phase.
    pub phase: Option<Phase>,
    /// Progress, or the result with its cause.
    pub message: Option<String>,
    /// The site that the workloads go to.
    pub target_cluster: Option<String>,
    /// The plan when the run began, with a step for each member of a DisasterGroup. Later changes of the plan do not apply.
    /// An approval is added for each step whose engine asks for consent.
    pub plan: Option<RecoveryPlanSpec>,
    /// Who had last changed that plan. Its Jobs, probes and DNS steps run with this user's permissions, if the requester has the
    /// verb `run` on the plan and lacks them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan_author: Option<User>,
    /// The field dns of each step that had one when the run began.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub dns: BTreeMap<String, Dns>,
    /// In a test: for each step, the value or hash of each of its fields, and of its workload's, when the run began.
    pub fingerprints: Option<BTreeMap<String, Fingerprint>>,
    /// With `spec.before`: the recovery point of each step that has one, chosen when the run began.
    pub points: Option<BTreeMap<String, StepPoint>>,
    /// The run that follows this restore once it is Completed. The condition FailedBack has its result.
    pub failback: Option<Failback>,
    /// What the run does, in an order in which it can be done.
    pub steps: Option<Vec<Task>>,
    /// The copies of data that the running actions wait for, in sum.
    pub progress: Option<Progress>,
    /// For each running action that has copied data: when it last made progress. A default timeout counts from then.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub last_progress_times: BTreeMap<String, Time>,
    /// The checks that did not pass.
    pub checks: Option<Vec<Check>>,
    /// The prediction when the run began.
    pub prediction: Option<Prediction>,
    /// Why no further step starts.
    pub abort_reason: Option<String>,
    /// When the run began.
    pub start_time: Option<MicroTime>,
    /// When it ended.
    pub completion_time: Option<MicroTime>,
    /// Seconds from the first request to an engine until the last step of the stage Recover. Only a completed run has it.
    pub rto_seconds: Option<i64>,
    /// The largest `dataLoss.seconds` of the steps. Absent if one is unknown.
    pub rpo_seconds: Option<i64>,
    /// Conditions: Complete, Failed once the run has ended otherwise, and FailedBack.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// The run that returns the workloads which a restore has moved.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Failback {
    /// The RecoveryRun.
    pub run: String,
    /// The site that the workloads ran on.
    pub cluster: String,
    /// The steps of those workloads.
    pub steps: Vec<String>,
}

/// The recovery point that a step's workload starts from.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StepPoint {
    /// Its name.
    pub name: String,
    /// It holds no write from after this time.
    pub time: Time,
}

/// One action of a run. A step of the plan may have several.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Task {
    /// Such as `check` or `stop/db`.
    pub name: String,
    /// The plan's step. Checks have none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub step: String,
    /// What it does.
    pub action: Action,
    /// Prepare comes before any workload is touched, and Finish after the recovery.
    pub stage: Stage,
    /// The names of the actions that it waits for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub depends_on: Vec<String>,
    /// Its state.
    pub state: State,
    /// Progress, or the result.
    pub message: Option<String>,
    /// When it began.
    pub start_time: Option<MicroTime>,
    /// When it ended.
    pub end_time: Option<MicroTime>,
    /// Its duration in milliseconds.
    pub milliseconds: Option<i64>,
    /// The median duration in earlier runs.
    pub predicted_milliseconds: Option<i64>,
    /// Of an approval: the users and groups that it waits for. If the step names none, the user who requested the run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub owners: Vec<String>,
    /// Of an approval: the seconds from its start until it fails.
    pub timeout_seconds: Option<i32>,
    /// Whether its request or Job was seen to exist. It is not created a second time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requested: bool,
    /// Of a Job or probe: when its deletion began, after an abort or its timeout.
    pub cancel_time: Option<MicroTime>,
    /// Whether its request or Job was not seen to end. The message names it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_still_run: bool,
    /// Whether a workload of it is on the target and does not run, because its owner keeps it off.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub kept_off: bool,
    /// Of a group's unplanned failover: the witness's term in which that failover was due.
    pub witness_term: Option<i64>,
    /// Whether its engine has asked for consent, and got it. Its request is then a second one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forced: bool,
    /// The VMs that have not started, although the rest of their group runs on the target.
    #[serde(default, rename = "leftVMs", skip_serializing_if = "Vec::is_empty")]
    pub left_vms: Vec<String>,
    /// The writes that the target lacks.
    pub data_loss: Option<DataLoss>,
    /// In a test: the copy of each namespace of the workload.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub test_namespaces: BTreeMap<String, String>,
    /// In the test of a ProtectionGroup: whether every guest has passed a readiness probe or connected its agent.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub guests_seen: bool,
}

/// Whether these actions have tested no ProtectionGroup without a sign of all its guests. Only then do they have an RTO.
pub fn has_seen_guests<'a>(
    plan: &RecoveryPlanSpec,
    tasks: impl IntoIterator<Item = &'a Task>,
) -> bool {
    let is_group = |name: &str| {
        (plan.steps.iter()).any(|step| step.name == name && step.protection_group.is_some())
    };
    let mut tests = (tasks.into_iter())
        .filter(|task| task.action == Action::Test && task.state == State::Completed);
    tests.all(|task| task.guests_seen || !is_group(&task.step))
}

impl Task {
    /// When an approval that has begun times out.
    pub fn deadline(&self) -> Option<Time> {
        let timeout = Duration::from_secs(self.timeout_seconds?.try_into().ok()?);
        Some(Time(self.start_time.as_ref()?.0.checked_add(timeout).ok()?))
    }
}

string_enum! {
    /// What a run does.
    pub enum Action {
        Check = "Check", Stop = "Stop", Start = "Start", Failover = "Failover", Test = "Test", Job = "Job", Probe = "Probe",
        Approval = "Approval", Resync = "Resync", Reprotect = "Reprotect", Rollback = "Rollback", Cleanup = "Cleanup",
        Verify = "Verify", Dns = "Dns",
    }
}

string_enum! {
    /// The part of a run that an action belongs to.
    pub enum Stage { Prepare = "Prepare", Recover = "Recover", Finish = "Finish" }
}

string_enum! {
    /// State of an action. Unchanged: there was nothing to do. NotTested: a test cannot cover it.
    pub enum State {
        Pending = "Pending", Running = "Running", Completed = "Completed", Unchanged = "Unchanged", NotTested = "NotTested",
        Failed = "Failed", Skipped = "Skipped",
    }
}

impl State {
    /// Whether nothing more will happen.
    pub fn has_ended(self) -> bool {
        !matches!(self, Self::Pending | Self::Running)
    }
}

/// The writes that a failover loses.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DataLoss {
    /// At most the writes of so many seconds. Absent if that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds: Option<i64>,
    /// What the engine knows.
    pub message: String,
}

impl RecoveryRunSpec {
    /// A run of the plan as it is now, with no switch set. It is refused if the plan is changed or replaced first.
    pub fn new(plan: &RecoveryPlan, mode: Mode, target_cluster: &str) -> Self {
        Self {
            plan_ref: LocalRef {
                name: meta::name(&plan.metadata).into(),
            },
            mode,
            before: None,
            target_cluster: Some(target_cluster.into()),
            plan_generation: plan.metadata.generation,
            plan_uid: plan.metadata.uid.clone(),
            reason: None,
            paused: false,
            abort: false,
            approvals: Vec::new(),
            requested_by: None,
            skip_undo_point: false,
            fail_back: false,
            force: false,
            automatic: false,
        }
    }
}

impl RecoveryRun {
    /// Whether it does nothing more. A restore may still report its failback.
    pub fn has_ended(&self) -> bool {
        self.status
            .as_ref()
            .is_some_and(|status| status.completion_time.is_some())
    }

    /// Whether it is a test that shows if the plan works now. A search for an undamaged recovery point does not.
    pub fn verifies_plan(&self) -> bool {
        let is_scheduled = !meta::label(&self.metadata, crate::SCHEDULED).is_empty();
        self.spec.mode == Mode::Test && (self.spec.before.is_none() || is_scheduled)
    }

    /// The name of the restore that has created it as its failback.
    pub fn followed_restore(&self) -> Option<&str> {
        let mut owners = self.metadata.owner_references.iter().flatten();
        let owner = owners.find(|owner| owner.kind == "RecoveryRun")?;
        Some(&owner.name)
    }

    /// The failback of a restore.
    pub fn failback(&self) -> Option<&Failback> {
        self.status.as_ref()?.failback.as_ref()
    }

    /// The condition FailedBack, which only a completed restore has.
    pub fn failed_back(&self) -> Option<&Condition> {
        conditions::get(&self.status.as_ref()?.conditions, condition::FAILED_BACK)
    }

    /// Whether it is a completed restore whose failback has not ended.
    pub fn awaits_failback(&self) -> bool {
        self.failed_back().is_some_and(|it| it.status == "Unknown")
    }

    /// Whether it is a completed restore whose failback has not completed, and never will.
    pub fn has_missed_failback(&self) -> bool {
        self.failed_back().is_some_and(|it| it.status == "False")
    }

    /// Its phase; None before the operator has seen it.
    pub fn phase(&self) -> Option<Phase> {
        self.status.as_ref()?.phase
    }

    /// The terms of an approval, in its copy of the plan.
    pub fn approval(&self, step: &str) -> Option<&Approval> {
        let mut steps = self.status.as_ref()?.plan.as_ref()?.steps.iter();
        steps.find(|it| it.name == step)?.approval.as_ref()
    }

    /// Its actions.
    pub fn tasks(&self) -> &[Task] {
        let tasks = self.status.as_ref().and_then(|s| s.steps.as_deref());
        tasks.unwrap_or_default()
    }
}

/// Types of a run's conditions.
pub mod condition {
    /// Every step completed.
    pub const COMPLETE: &str = "Complete";
    /// The run has ended otherwise.
    pub const FAILED: &str = "Failed";
    /// The workloads of a restore have returned. It is Unknown until their run has ended.
    pub const FAILED_BACK: &str = "FailedBack";
}
