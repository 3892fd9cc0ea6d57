//! FailoverRequest: one failover of a group to a named cluster.

use farshore_common::progress::Progress;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, MicroTime, Time};
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use crate::protection_group::Hooks;
use crate::zone::SafetyCheckScope;
use crate::{LocalRef, VmRef};

/// Fails over a ProtectionGroup to the target cluster. Every failover starts with one, also an automatic one.
/// The spec is immutable, except that `abort` can be set once.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "siterecovery.trilio.io",
    version = "v1alpha1",
    kind = "FailoverRequest",
    plural = "failoverrequests",
    shortname = "fr",
    shortname = "failover",
    shortname = "failovers",
    namespaced,
    status = "FailoverRequestStatus",
    derive = "PartialEq",
    printcolumn(
        name = "Group",
        type_ = "string",
        json_path = ".spec.protectionGroupRef.name"
    ),
    printcolumn(name = "Type", type_ = "string", json_path = ".spec.failoverType"),
    printcolumn(name = "Target", type_ = "string", json_path = ".spec.targetCluster"),
    printcolumn(name = "State", type_ = "string", json_path = ".status.state"),
    printcolumn(name = "Started", type_ = "date", json_path = ".status.startTime"),
    printcolumn(
        name = "Duration(s)",
        type_ = "integer",
        json_path = ".status.durationSeconds",
        description = "seconds"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = (
    "self.protectionGroupRef == oldSelf.protectionGroupRef && self.targetCluster == oldSelf.targetCluster && self.failoverType == oldSelf.failoverType && self.force == oldSelf.force && self.queue == oldSelf.queue && has(self.timeoutSeconds) == has(oldSelf.timeoutSeconds) && (!has(self.timeoutSeconds) || self.timeoutSeconds == oldSelf.timeoutSeconds) && has(self.drainTimeoutSeconds) == has(oldSelf.drainTimeoutSeconds) && (!has(self.drainTimeoutSeconds) || self.drainTimeoutSeconds == oldSelf.drainTimeoutSeconds) && has(self.reason) == has(oldSelf.reason) && (!has(self.reason) || self.reason == oldSelf.reason) && has(self.hooks) == has(oldSelf.hooks) && (!has(self.hooks) || self.hooks == oldSelf.hooks) && has(self.point) == has(oldSelf.point) && (!has(self.point) || self.point == oldSelf.point) && has(self.vms) == has(oldSelf.vms) && (!has(self.vms) || self.vms == oldSelf.vms) && has(self.skipUndoPoint) == has(oldSelf.skipUndoPoint) && (!has(self.skipUndoPoint) || self.skipUndoPoint == oldSelf.skipUndoPoint) && has(self.failBack) == has(oldSelf.failBack) && (!has(self.failBack) || self.failBack == oldSelf.failBack)",
    "FailoverRequest spec is immutable"
))]
pub struct FailoverRequestSpec {
    /// The group, in the same namespace.
    pub protection_group_ref: LocalRef,
    /// The cluster to fail over to.
    #[schemars(length(min = 1, max = 63))]
    pub target_cluster: String,
    /// `planned` needs both clusters and disks in sync, and loses no data. `unplanned` does not wait for a source that
    /// is lost.
    pub failover_type: FailoverType,
    /// Overrides the safety check before quorum taints are removed, which can disrupt other groups. An unplanned
    /// failover then also accepts inconsistent disks on the target, for the members that have no others.
    #[serde(default)]
    pub force: bool,
    /// Seconds. Accepted for compatibility; it has no effect.
    #[x_kube(validation = ("self >= 0 && self <= 3600", "spec.drainTimeoutSeconds must be between 0 and 3600"))]
    pub drain_timeout_seconds: Option<i32>,
    /// Hooks that replace the group's for this failover.
    pub hooks: Option<Hooks>,
    /// Wait instead of ending as Blocked when another group blocks this one.
    #[serde(default)]
    pub queue: bool,
    /// Timeout of this failover in seconds. The default is the zone's.
    #[schemars(range(min = 60, max = 86400))]
    pub timeout_seconds: Option<i32>,
    /// The reason for this failover, for the audit trail.
    #[schemars(length(max = 1024))]
    pub reason: Option<String>,
    /// The recovery point to restore, in place of the present data. The annotation `siterecovery.trilio.io/point` does the same.
    #[schemars(length(min = 1, max = 253))]
    pub point: Option<String>,
    /// The members to fail over; the others keep running where they are. With a point: the members to restore; the
    /// others keep their data. By default, all.
    #[schemars(length(min = 1, max = 1000))]
    pub vms: Option<Vec<VmRef>>,
    /// With a point: releases the replaced disks, so that the restore cannot be undone.
    pub skip_undo_point: Option<bool>,
    /// With a point: `true` returns the VMs to the cluster that they ran on, with a planned failover after the resync. With
    /// `false` they stay on the target. If it is not set they stay too, and `vms` takes the whole group there.
    pub fail_back: Option<bool>,
    /// Aborts the failover and rolls it back. After the role change it is ignored, unless the target's disks cannot be
    /// promoted.
    #[serde(default)]
    #[x_kube(validation = ("self || !oldSelf", "spec.abort cannot be taken back"))]
    pub abort: bool,
}

impl FailoverRequestSpec {
    /// A failover of a whole group, with no option set.
    pub fn new(group: &str, target: &str, failover_type: FailoverType) -> Self {
        Self {
            protection_group_ref: LocalRef { name: group.into() },
            target_cluster: target.into(),
            failover_type,
            force: false,
            drain_timeout_seconds: None,
            hooks: None,
            queue: false,
            timeout_seconds: None,
            reason: None,
            point: None,
            vms: None,
            skip_undo_point: None,
            fail_back: None,
            abort: false,
        }
    }
}

string_enum! {
    /// Kind of a failover.
    pub enum FailoverType { Planned = "planned", Unplanned = "unplanned" }
}

string_enum! {
    /// State of a FailoverRequest, in order. Completed, Failed and Blocked end it; RollingBack leads to its end.
    pub enum FailoverState {
        Pending = "Pending", Validating = "Validating", RunningPreHooks = "RunningPreHooks",
        StoppingOnSource = "StoppingOnSource", RemovingTaints = "RemovingTaints",
        PromotingTarget = "PromotingTarget", StartingOnTarget = "StartingOnTarget",
        RunningPostHooks = "RunningPostHooks", Completed = "Completed",
        RollingBack = "RollingBack", Failed = "Failed", Blocked = "Blocked",
    }
}

impl FailoverState {
    /// Whether nothing more will happen. `Blocked` ends a request unless it queues.
    pub fn is_terminal(self, queue: bool) -> bool {
        match self {
            Self::Completed | Self::Failed => true,
            Self::Blocked => !queue,
            _ => false,
        }
    }

    /// Whether the role change may have happened in this state.
    pub fn is_past_flip(self) -> bool {
        matches!(
            self,
            Self::PromotingTarget
                | Self::StartingOnTarget
                | Self::RunningPostHooks
                | Self::Completed
        )
    }
}

/// Progress of a failover.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FailoverRequestStatus {
    /// Current state.
    pub state: Option<FailoverState>,
    /// The generation of the spec that was last observed.
    pub observed_generation: Option<i64>,
    /// The spec as it was first seen. The failover follows it and ignores later changes, which API servers before
    /// Kubernetes 1.25 do not prevent.
    pub accepted: Option<FailoverTerms>,
    /// The active cluster when the request was first seen. It is the target if the group was already there.
    pub source_cluster: Option<String>,
    /// Progress of the failover, or its problem with the cause and the next command.
    pub message: Option<String>,
    /// Progress of each VM that takes part.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vm_statuses: Vec<FailoverVmStatus>,
    /// The members that an unplanned failover cannot start. If it has started the others, it ends as Failed with the reason VMsLeft.
    #[serde(default, rename = "leftVMs", skip_serializing_if = "Vec::is_empty")]
    pub left_vms: Vec<LeftVm>,
    /// The members that an unplanned failover starts only because of `force`.
    #[serde(default, rename = "forcedVMs", skip_serializing_if = "Vec::is_empty")]
    pub forced_vms: Vec<VmRef>,
    /// The Lease that locks the group.
    pub lock: Option<LockStatus>,
    /// When the lock was acquired. The timeout runs from here.
    pub start_time: Option<Time>,
    /// When the request ended.
    pub completion_time: Option<Time>,
    /// When the failover times out.
    pub deadline: Option<Time>,
    /// Seconds from start to end, without a wait for its turn.
    pub duration_seconds: Option<i64>,
    /// The states passed, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<FailoverStep>,
    /// Result of the safety check.
    pub safety_check: Option<SafetyCheckStatus>,
    /// After Failed: whether the VMs were restarted on the source.
    pub rolled_back: Option<bool>,
    /// After Failed: whether a new request to the same target continues this one.
    pub resumable: Option<bool>,
    /// The recovery point that is restored.
    pub point: Option<String>,
    /// That point has every write from before this time. It is recorded because the point expires.
    pub point_time: Option<Time>,
    /// The recovery point that holds the state from before this restore. Restore it to undo this one.
    pub undo_point: Option<String>,
    /// The failover that follows this restore once it is Completed. The condition FailedBack has its result.
    pub failback: Option<Failback>,
    /// The resync that the failover waits for before it stops anything.
    pub progress: Option<Progress>,
    /// Conditions: Locked, SafetyCheckPassed, SourceStopped, RolesFlipped, TargetRunning, HooksSucceeded, Complete.
    /// Present only where they apply: Failed, Blocked, Aborted, SpecChanged, DataAtRisk, GracePeriodTooLong, NeedsForce, PointRestored, FailedBack, and
    /// `Hook.pre-N` and `Hook.post-N` for each hook that has started.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// The planned failover that returns the VMs which a restore has moved.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Failback {
    /// Name of its FailoverRequest.
    pub request: String,
    /// The cluster that the VMs ran on.
    pub cluster: String,
    /// Those VMs. Empty for the whole group.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vms: Vec<VmRef>,
}

/// The spec of a FailoverRequest, without `abort`.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FailoverTerms {
    /// The group.
    pub protection_group_ref: LocalRef,
    /// The cluster to fail over to.
    pub target_cluster: String,
    /// Planned or unplanned.
    pub failover_type: FailoverType,
    /// Whether the safety check is overridden.
    #[serde(default)]
    pub force: bool,
    /// Hooks of this run.
    pub hooks: Option<Hooks>,
    /// Whether it waits when another group blocks it.
    #[serde(default)]
    pub queue: bool,
    /// Timeout in seconds.
    #[schemars(range(min = 60, max = 86400))]
    pub timeout_seconds: Option<i32>,
    /// The reason for this failover.
    #[schemars(length(max = 1024))]
    pub reason: Option<String>,
}

string_enum! {
    /// Phase of one VM in a failover.
    pub enum VmFailoverPhase {
        Pending = "Pending", Stopping = "Stopping", Stopped = "Stopped", Promoting = "Promoting",
        Promoted = "Promoted", Starting = "Starting", Running = "Running", Failed = "Failed",
    }
}

/// Progress of one VM.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FailoverVmStatus {
    /// Name of the VirtualMachine.
    pub vm_name: String,
    /// Its namespace.
    pub vm_namespace: String,
    /// Phase.
    pub phase: VmFailoverPhase,
    /// What the VM is waiting for.
    pub message: Option<String>,
    /// When the VM was told to stop.
    pub start_time: Option<Time>,
    /// When it was seen running and Ready on the target.
    pub end_time: Option<Time>,
}

/// A member that an unplanned failover cannot start.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LeftVm {
    /// The VM.
    pub vm: VmRef,
    /// The reason with which a failover of this VM alone would fail, such as TargetInconsistent.
    pub reason: String,
    /// The cause, and what to do about it.
    pub message: String,
    /// Whether a request with `force` would start it.
    #[serde(default)]
    pub needs_force: bool,
}

/// The Lease that locks the group.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LockStatus {
    /// Name of the Lease.
    pub lease_name: String,
    /// holderIdentity: the UID of this request.
    pub holder: String,
    /// When it was acquired.
    pub acquired_at: MicroTime,
    /// Seconds after the last renewal at which the lock expires.
    pub lease_duration_seconds: i32,
}

string_enum! {
    /// State of a step.
    pub enum StepState { Running = "Running", Done = "Done", Failed = "Failed" }
}

/// One state that was passed.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FailoverStep {
    /// Name of the state.
    pub name: FailoverState,
    /// Result of the step.
    pub state: StepState,
    /// When it began.
    pub start_time: Time,
    /// When it ended.
    pub end_time: Option<Time>,
    /// What the step did, or is waiting for.
    pub message: Option<String>,
}

/// Result of the safety check.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SafetyCheckStatus {
    /// When it ran last.
    pub performed_at: Time,
    /// Which groups were considered.
    pub scope: SafetyCheckScope,
    /// Groups that run on the target, as namespace/name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conflicts: Vec<String>,
    /// Whether `force` overrode the conflicts.
    #[serde(default)]
    pub forced: bool,
    /// Result of the check. It is skipped if no node has a quorum taint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// Labels of the warnings with which a server-side dry run returns its plan.
pub mod plan {
    // The CLIs and the console classify a plan's lines by these labels, so they must not change.
    /// The last line of a complete plan: an API server may truncate the warnings that carry it.
    pub const WHOLE: &str = "That is the whole plan. Nothing was changed.";
    /// How the line begins that says that the failover would end badly.
    pub const ENDS: &str = "It ends ";
    /// How the line begins that says that it would wait.
    pub const WAITS: &str = "It waits in ";
    /// How a plan begins that holds only if a silent source turns out to be lost.
    pub const UNDECIDED: &str = "Whether cluster";
    /// How the line about the downtime begins.
    pub const DOWNTIME: &str = "Expected downtime: ";
    /// How the line begins that says that no data would be lost.
    pub const NO_RISK: &str = "Data at risk: none";
    /// How the lines begin that tell of data that would be lost, or may.
    pub const RISKS: [&str; 2] = ["Not on cluster ", "Cluster "];
    /// In the one of them that names what the standby lacks beside its disks.
    pub const LEFT_BEHIND: &str = " does not have everything of ";

    /// What a line of a plan reports. Admission warnings carry only text, and this is where that is read.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Line<'a> {
        /// See [`ENDS`].
        Ends,
        /// See [`WAITS`].
        Waits,
        /// See [`UNDECIDED`].
        Undecided,
        /// The text after [`DOWNTIME`].
        Downtime(&'a str),
        /// See [`NO_RISK`].
        NoRisk,
        /// See [`RISKS`].
        Risk,
        /// See [`LEFT_BEHIND`].
        LeftBehind,
        /// Something that the failover would do.
        Step,
        /// See [`WHOLE`].
        Last,
    }

    impl<'a> From<&'a String> for Line<'a> {
        fn from(line: &'a String) -> Self {
            let is_risk = RISKS.iter().any(|label| line.starts_with(label));
            match line.strip_prefix(DOWNTIME) {
                Some(downtime) => Self::Downtime(downtime),
                None if line == WHOLE => Self::Last,
                None if line.starts_with(ENDS) => Self::Ends,
                None if line.starts_with(WAITS) => Self::Waits,
                None if line.starts_with(UNDECIDED) => Self::Undecided,
                None if line.starts_with(NO_RISK) => Self::NoRisk,
                None if is_risk && line.contains(LEFT_BEHIND) => Self::LeftBehind,
                None if is_risk => Self::Risk,
                None => Self::Step,
            }
        }
    }
}
