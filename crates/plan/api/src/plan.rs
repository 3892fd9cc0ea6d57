//! RecoveryPlan: the steps that recover a service or a site, and their order.

use std::collections::BTreeMap;

use farshore_common::string_enum;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::dns::Dns;

/// The steps that recover a service or a whole site, with their dependencies. A RecoveryRun executes them.
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "farshore.io",
    version = "v1alpha1",
    kind = "RecoveryPlan",
    shortname = "rplan",
    namespaced,
    status = "RecoveryPlanStatus",
    derive = "PartialEq",
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(name = "Target", type_ = "string", json_path = ".status.targetCluster"),
    printcolumn(
        name = "Verified",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Verified\")].reason"
    ),
    printcolumn(
        name = "Last-Verified",
        type_ = "date",
        json_path = ".status.lastVerified.time"
    ),
    printcolumn(
        name = "RTO(s)",
        type_ = "integer",
        json_path = ".status.prediction.rtoSeconds"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryPlanSpec {
    /// The site that normally runs the workloads: the target of a failback.
    pub primary: Site,
    /// The other site: the target of a failover.
    pub recovery: Site,
    /// Starts an unplanned run, as the plan's author, when one of its ProtectionGroups has the condition FailoverDue. A
    /// workload that could lose data waits for an approval.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub automatic: bool,
    /// The steps, at most 200. Those that do not depend on each other run in parallel.
    pub steps: Vec<Step>,
    /// Tests the plan on a schedule, with the permissions of the user who last changed the spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub test: Option<TestSchedule>,
}

/// A cluster that runs workloads.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Site {
    /// Its name, which must be the same in all engines.
    pub name: String,
    /// Its kubeconfig, in a Secret of the plan's namespace. Jobs and probes on the site need it, and so does the plan's copy there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubeconfig_secret_ref: Option<SecretRef>,
}

/// A key of a Secret.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SecretRef {
    /// Name of the Secret.
    pub name: String,
    /// The key.
    #[serde(default = "kubeconfig")]
    pub key: String,
}

fn kubeconfig() -> String {
    "kubeconfig".into()
}

/// When a plan is tested.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TestSchedule {
    /// Five cron fields, a descriptor such as `@weekly`, or `@every 12h`.
    pub schedule: String,
    /// An IANA time zone. The default is UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// Tests each workload's newest recovery point instead of its present state, and marks the point as verified.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub newest_points: bool,
}

/// One step. Set exactly one of protectionGroup, disasterInstance, disasterGroup, drPlacementControls, job, probe, approval and dns.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Step {
    /// A DNS label that no other step has.
    pub name: String,
    /// The steps that must complete first. A planned run stops this step's workload before theirs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub depends_on: Vec<String>,
    /// Timeout in seconds. In a planned run, a workload's stop and its start each have it. The default counts from the
    /// last progress of a copy; any other value counts all time.
    #[serde(default = "fifteen_minutes")]
    #[schemars(range(min = 10, max = 86400))]
    pub timeout_seconds: i32,
    /// What a failure does. Abort ends the run, SkipDependents leaves out the steps that depend on this one, and Continue runs
    /// them too. The default is Abort in a planned run, failback or restore, Continue if a part of a group has started, and
    /// SkipDependents otherwise.
    pub on_failure: Option<OnFailure>,
    /// The runs that have this step. The default is all, except that tests leave out Jobs, approvals, DNS and probes from the hub.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub modes: Vec<Mode>,
    /// Tests the workload without network isolation, so that its copy can reach production. A recovery point is always isolated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub test_without_isolation: bool,
    /// Completes a step of DRPCs once they are Available, without waiting for their pods: for an application that a later step
    /// deploys or makes ready.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_pod_ready_check: bool,
    /// Fails over a group of VMs.
    pub protection_group: Option<ObjectRef>,
    /// Fails over a Testudo application.
    pub disaster_instance: Option<ObjectRef>,
    /// Fails over each member of a Testudo group, in the order of its levels. The group's own policy does not apply.
    pub disaster_group: Option<ObjectRef>,
    /// Fails over Ramen applications together. All members of a global group must be in one step.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dr_placement_controls: Vec<ObjectRef>,
    /// Runs a Job.
    pub job: Option<Job>,
    /// Waits until a server responds.
    pub probe: Option<Probe>,
    /// Waits until a user approves.
    pub approval: Option<Approval>,
    /// Points a DNS name at the run's target, through external-dns on the hub, and waits until its servers agree.
    pub dns: Option<Dns>,
}

/// The `timeoutSeconds` of a step that sets none.
pub const DEFAULT_TIMEOUT_SECONDS: i32 = 900;

fn fifteen_minutes() -> i32 {
    DEFAULT_TIMEOUT_SECONDS
}

string_enum! {
    /// The kind of a run.
    pub enum Mode { Planned = "Planned", Unplanned = "Unplanned", Failback = "Failback", Test = "Test", Restore = "Restore" }
}

impl Mode {
    /// Whether it is a failover that must lose nothing.
    pub fn is_planned(self) -> bool {
        matches!(self, Self::Planned | Self::Failback)
    }

    /// Whether it stops a workload's dependents, and the workload, before it starts that on the target.
    pub fn stops_first(self) -> bool {
        self.is_planned() || self == Self::Restore
    }
}

string_enum! {
    /// What the failure of a step does to the run.
    pub enum OnFailure { Abort = "Abort", SkipDependents = "SkipDependents", Continue = "Continue" }
}

/// An engine's object on the hub.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ObjectRef {
    /// Its namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
}

/// A Job.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Job {
    /// A namespace on the run's target; in a test, its test copy. Without this, the Job runs on the hub, in the plan's namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// A batch/v1 JobTemplateSpec. Its containers get FARSHORE_MODE and FARSHORE_TARGET_CLUSTER.
    #[schemars(schema_with = "any_object")]
    pub template: serde_json::Value,
}

fn any_object(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true })
}

/// A pod that tries a server until it responds. Set exactly one of host and vm.
#[serde_with::skip_serializing_none]
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Probe {
    /// A namespace on the run's target; in a test, its test copy. Without this, the pod runs on the hub, in the plan's namespace.
    pub namespace: Option<String>,
    /// A host name or address. Give a Service its short name, so that a test reaches the test copy.
    pub host: Option<String>,
    /// A VirtualMachine in the namespace, whose first address is probed.
    pub vm: Option<String>,
    /// The TCP port.
    #[schemars(range(min = 1, max = 65535))]
    pub port: i32,
    /// Sends an HTTP GET, which must succeed. Without this, a TCP connection is enough.
    pub http: Option<Http>,
}

/// The request of an HTTP probe.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Http {
    /// The path, from its first slash.
    pub path: String,
    /// Uses HTTPS. The certificate is not verified.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls: bool,
}

/// An approval, which its users and groups own. Without them, the run's requester owns it, and any user who may patch the
/// run can give it.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Approval {
    /// What the approver should check.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// The users who may approve.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<String>,
    /// The groups whose members may approve.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
}

impl RecoveryPlanSpec {
    /// The site of this name, and the other. Any name but the primary's is the recovery site's.
    pub fn pair(&self, name: &str) -> (&Site, &Site) {
        match self.primary.name == name {
            true => (&self.primary, &self.recovery),
            false => (&self.recovery, &self.primary),
        }
    }

    /// The mode of the run that stops the workloads and starts them on `target`. Only a failback has the steps for the primary.
    pub fn planned_mode(&self, target: &str) -> Mode {
        if self.primary.name == target {
            Mode::Failback
        } else {
            Mode::Planned
        }
    }
}

impl Step {
    /// How many of the fields are set that make it a workload, a Job, a probe, an approval or a change of DNS.
    pub fn kinds(&self) -> usize {
        let kinds = [
            self.protection_group.is_some(),
            self.disaster_instance.is_some(),
            self.disaster_group.is_some(),
            !self.dr_placement_controls.is_empty(),
            self.job.is_some(),
            self.probe.is_some(),
            self.approval.is_some(),
            self.dns.is_some(),
        ];
        kinds.into_iter().filter(|is_set| *is_set).count()
    }
}

impl Probe {
    /// Its host or VM, with the port.
    pub fn address(&self) -> String {
        let host = self.host.as_deref().or(self.vm.as_deref());
        format!("{}:{}", host.unwrap_or_default(), self.port)
    }
}

impl Approval {
    /// Its users, and then its groups as `group <name>`.
    pub fn owners(&self) -> Vec<String> {
        let groups = self.groups.iter().map(|name| format!("group {name}"));
        self.users.iter().cloned().chain(groups).collect()
    }
}

/// Whether the plan would work now, and when that was last tested.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryPlanStatus {
    /// The generation of the spec that was last observed.
    pub observed_generation: Option<i64>,
    /// The site that the checks are for: the recovery site, unless all workloads are there.
    pub target_cluster: Option<String>,
    /// The checks of all steps.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<Check>,
    /// The predicted time of an unplanned run.
    pub prediction: Option<Prediction>,
    /// The median time of each action, such as `start/db`, in earlier runs. It outlives the runs, and the hub.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub measured_milliseconds: BTreeMap<String, i64>,
    /// The last test that passed.
    pub last_verified: Option<Verification>,
    /// The steps that were added, changed or removed since that test, or whose workload's spec has changed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changed_since_verified: Vec<Change>,
    /// The last time at which a test was due.
    pub last_schedule_time: Option<Time>,
    /// The next one.
    pub next_schedule_time: Option<Time>,
    /// While a failover is due: the run for it. If you delete that run, it is not created again.
    pub automatic_run: Option<String>,
    /// Conditions: Ready, Verified, Copied and PermissionsComplete.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// One check of one step.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Check {
    /// The step. Empty for a check of the plan's sites.
    pub step: String,
    /// What is checked, often a condition of the engine.
    pub name: String,
    /// Failed and Unknown keep a planned run or a test from starting; Warning does not.
    pub result: CheckResult,
    /// The problem, its cause and its fix. Of a check that passes: a note, such as what it could not verify.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
}

impl Check {
    /// `step` is empty for a check of the whole plan.
    pub fn new(step: &str, name: &str, result: CheckResult, message: String) -> Self {
        Self {
            step: step.into(),
            name: name.into(),
            result,
            message,
        }
    }
}

string_enum! {
    /// The result of a check, the worst first.
    pub enum CheckResult { Failed = "Failed", Unknown = "Unknown", Warning = "Warning", Passed = "Passed" }
}

/// How long a run will take, by the measured steps of earlier ones.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Prediction {
    /// The predicted RTO in seconds. Absent if no workload's step has been measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rto_seconds: Option<i64>,
    /// The longest chain of steps.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub critical_path: Vec<String>,
    /// What it rests on, and what it leaves out.
    pub message: String,
}

/// A test that passed.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Verification {
    /// The RecoveryRun.
    pub run: String,
    /// When it ended.
    pub time: Time,
    /// The site that it ran on.
    pub target_cluster: String,
    /// The steps that it could not test.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_tested: Vec<String>,
    /// The steps of ProtectionGroups whose guests all passed a readiness probe or connected their agent.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub guests_seen: Vec<String>,
    /// The number of probes and Jobs that passed.
    pub probes: i32,
    /// For each step, the value or hash of each of its fields, and of its workload's, at that time.
    #[serde(default)]
    pub fingerprints: BTreeMap<String, Fingerprint>,
}

impl Verification {
    /// Whether it has started the VMs of this step without a sign of each guest.
    pub fn is_only_powered_on(&self, step: &Step) -> bool {
        step.protection_group.is_some()
            && !self.not_tested.contains(&step.name)
            && !self.guests_seen.contains(&step.name)
    }
}

/// The value or hash of each field.
pub type Fingerprint = BTreeMap<String, String>;

/// A step that differs from the one that was tested.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Change {
    /// The step.
    pub step: String,
    /// The fields that differ. Those that begin with `spec.` are its workload's.
    pub message: String,
}

/// Types of a plan's conditions.
pub mod condition {
    /// Every check passes.
    pub const READY: &str = "Ready";
    /// The last test passed, and nothing has changed since.
    pub const VERIFIED: &str = "Verified";
    /// Both sites have a copy, from which a lost hub is rebuilt.
    pub const COPIED: &str = "Copied";
    /// The credential for each site has all that `charts/plan-access.yaml` grants. It holds up no run.
    pub const PERMISSIONS_COMPLETE: &str = "PermissionsComplete";
    /// With `spec.automatic`: the loss of a site would start a run.
    pub const AUTOMATIC: &str = "Automatic";
    /// True if the last author may not create the plan's Jobs or change its names, else absent.
    pub const EXCEEDS_AUTHOR: &str = "ExceedsAuthor";
}

/// Reasons of a plan's conditions.
pub mod reason {
    pub const CHECKS_PASSED: &str = "ChecksPassed";
    pub const CHECKS_FAILED: &str = "ChecksFailed";
    pub const WARNINGS: &str = "Warnings";
    pub const INVALID_SPEC: &str = "InvalidSpec";
    pub const PASSED: &str = "Passed";
    pub const PARTLY_TESTED: &str = "PartlyTested";
    pub const NEVER_TESTED: &str = "NeverTested";
    pub const TEST_FAILED: &str = "TestFailed";
    pub const CHANGED: &str = "Changed";
    pub const COPIED: &str = "Copied";
    pub const NOT_COPIED: &str = "NotCopied";
    pub const SUPERSEDED: &str = "Superseded";
    pub const GRANTED: &str = "Granted";
    pub const NOT_CHECKED: &str = "NotChecked";
    pub const ARMED: &str = "Armed";
    pub const NOT_ARMED: &str = "NotArmed";
    /// The plan has no author, or its author may not run it.
    pub const NOT_AUTHORIZED: &str = "NotAuthorized";
    /// A failover is due, and has its run.
    pub const RUN_STARTED: &str = "RunStarted";
    /// A failover is due, and no run will do it without you.
    pub const FAILOVER_STALLED: &str = "FailoverStalled";
}
