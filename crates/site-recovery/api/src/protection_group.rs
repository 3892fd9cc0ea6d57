//! ProtectionGroup: the VMs that fail over together, and the contract `desiredState`.

use farshore_common::points::Point;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use crate::VmRef;
use crate::forecast::FailoverForecast;
use crate::recovery_points::{PointCosts, PointDetails, PointSettings, RequestedPoint};
use crate::replication_group_status::RpoStatus;
use crate::rule::RuleStatus;
use crate::witness::{NodeFailover, Witness, WitnessStatus};

/// The VMs that fail over together. Create the group on the hub, in the zone's namespace. Each workload cluster gets a
/// mirror of the same name, whose `desiredState` starts and stops the VMs there.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "siterecovery.trilio.io",
    version = "v1alpha1",
    kind = "ProtectionGroup",
    validation = ("self.metadata.name.size() <= 63", "the name of a ProtectionGroup has at most 63 characters: it is the value of the label siterecovery.trilio.io/protection-group on what belongs to it"),
    plural = "protectiongroups",
    shortname = "pg",
    namespaced,
    status = "ProtectionGroupStatus",
    derive = "PartialEq",
    printcolumn(name = "Desired", type_ = "string", json_path = ".spec.desiredState"),
    printcolumn(name = "Current", type_ = "string", json_path = ".status.currentState"),
    printcolumn(name = "Active", type_ = "string", json_path = ".status.activeCluster"),
    printcolumn(name = "Ready-VMs", type_ = "integer", json_path = ".status.readyVMs"),
    printcolumn(name = "VMs", type_ = "integer", json_path = ".status.totalVMs"),
    printcolumn(name = "RPO", type_ = "string", json_path = ".status.rpoStatus"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("has(self.rule) || (has(self.members) && size(self.members) > 0)", "spec.members should have at least 1 item, unless spec.rule is set"))]
pub struct ProtectionGroupSpec {
    /// Whether the VMs should run on the active cluster. A VM that its owner keeps powered off stays off in a running group.
    #[serde(default = "running")]
    pub desired_state: DesiredState,
    /// The members that stay stopped on this cluster while the others run (mirror only). They are on the other cluster,
    /// or a failover has stopped them.
    #[serde(default, rename = "stoppedVMs", skip_serializing_if = "Vec::is_empty")]
    pub stopped_vms: Vec<VmRef>,
    /// Service level of the group.
    #[serde(default)]
    pub sla: Sla,
    /// The VMs of the group. With a rule, leave this field out of your manifest: the rule adds to it.
    #[serde(default)]
    pub members: Vec<GroupMember>,
    /// Jobs around a failover, run on the target cluster.
    pub hooks: Option<Hooks>,
    /// Timeouts of this group's failovers.
    pub failover: Option<GroupFailover>,
    /// Keeps earlier states of the VMs as snapshots on the standby's cluster. Both clusters need
    /// `charts/zone-points-access.yaml`.
    pub recovery_points: Option<PointSettings>,
    /// Protects the VMs that match, now and later, and makes them members.
    pub rule: Option<crate::rule::Rule>,
    /// Lets the hub decide which site continues when the two have lost each other. It needs DRBD 9, protocol C and a hub
    /// in a third place. If the hub and the standby are both lost, the guests are paused.
    pub witness: Option<Witness>,
    /// A VM restarts on another node of its site once its node has the taint node.kubernetes.io/out-of-service, if its
    /// storage can be attached there. This turns that off, or makes a witness wait for it.
    pub node_failover: Option<NodeFailover>,
}

string_enum! {
    /// Whether the VMs of a group should be running or stopped.
    pub enum DesiredState { Running = "running", Stopped = "stopped" }
}

fn running() -> DesiredState {
    DesiredState::Running
}

string_enum! {
    /// State of a group's VMs: running (all but those that their owners keep off), all stopped, mixed (some of each, or in transition), or unknown.
    pub enum CurrentState { Running = "running", Stopped = "stopped", Mixed = "mixed", Unknown = "unknown" }
}

impl CurrentState {
    /// What these VMs do together: unknown if any is, or if there is none; running if all do but those that their owners
    /// keep off; stopped if all are; else mixed.
    pub fn together(vms: &[GroupVmStatus]) -> Self {
        if vms.is_empty() || vms.iter().any(|vm| vm.state == Self::Unknown) {
            Self::Unknown
        } else if vms.iter().all(|vm| vm.state == Self::Running || vm.off) {
            Self::Running
        } else if vms.iter().all(|vm| vm.state == Self::Stopped && !vm.off) {
            Self::Stopped
        } else {
            Self::Mixed
        }
    }
}

/// Service level of a group.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Sla {
    /// Recovery point objective in seconds.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub rpo_target_seconds: i64,
}

/// One VM of a group: by its ProtectionRequest or by the VM itself.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("has(self.protectionRequestRef) != has(self.vmRef)", "exactly one of protectionRequestRef and vmRef must be set"))]
pub struct GroupMember {
    /// Name of a ProtectionRequest in the same namespace.
    pub protection_request_ref: Option<String>,
    /// The VM; resolved to its ProtectionRequest.
    pub vm_ref: Option<VmRef>,
    /// Start order. VMs with a lower value start first and stop last.
    #[serde(default)]
    #[schemars(range(min = 0, max = 99))]
    pub start_order: i32,
    /// Seconds to wait before this VM starts, after the VMs of the previous start order are ready.
    #[serde(default)]
    #[schemars(range(min = 0, max = 120))]
    pub start_delay_seconds: i32,
}

/// Jobs around a failover.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Hooks {
    /// Jobs that run before the VMs are stopped on the source. By default a failure aborts the failover.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pre_failover: Vec<Hook>,
    /// Jobs that run after the VMs have started on the target. By default a failure is only reported.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub post_failover: Vec<Hook>,
}

/// One hook: a Job on the target cluster.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Hook {
    /// Name of the hook in status and events.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,
    /// Namespace of the Job on the target cluster.
    #[schemars(length(min = 1, max = 63))]
    pub namespace: String,
    /// A batch/v1 JobTemplateSpec.
    #[schemars(schema_with = "crate::crds::job_template")]
    pub job_template: serde_json::Value,
    /// Timeout of the hook in seconds.
    #[serde(default = "sixty")]
    #[schemars(range(min = 1, max = 3600))]
    pub timeout_seconds: i32,
    /// What happens if the hook fails. The default is Abort before a failover and Continue after it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_failure: Option<OnFailure>,
}

pub(crate) fn sixty() -> i32 {
    60
}

string_enum! {
    /// What the failure of a hook does to the failover.
    pub enum OnFailure { Abort = "Abort", Continue = "Continue" }
}

/// Timeouts of a group's failovers.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GroupFailover {
    /// Timeout in seconds for the VMs to stop on the source.
    #[serde(default = "two_minutes")]
    #[schemars(range(min = 1, max = 86400))]
    pub vm_stop_timeout_seconds: i32,
}

fn two_minutes() -> i32 {
    120
}

/// Observed state of the group. A mirror has only currentState, observedGeneration, vms, readyVMs, totalVMs,
/// recoveryPoints, pointsOnSite and conditions.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProtectionGroupStatus {
    /// State of the VMs: where each is active for the hub's group, on its own cluster for a mirror.
    pub current_state: Option<CurrentState>,
    /// The generation of the spec that was last observed.
    pub observed_generation: Option<i64>,
    /// State of each VM.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vms: Vec<GroupVmStatus>,
    /// State on each cluster (hub only).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clusters: Vec<GroupClusterStatus>,
    /// The cluster that runs the group (hub only). It changes when all members have failed over.
    pub active_cluster: Option<String>,
    /// The members that have failed over without the others, and so are not on activeCluster (hub only).
    #[serde(default, rename = "awayVMs", skip_serializing_if = "Vec::is_empty")]
    pub away_vms: Vec<VmRef>,
    /// Number of running VMs.
    #[serde(rename = "readyVMs")]
    pub ready_vms: Option<i32>,
    /// Number of VMs in the group.
    #[serde(rename = "totalVMs")]
    pub total_vms: Option<i32>,
    /// Replication health (hub only).
    pub rpo_status: Option<RpoStatus>,
    /// Name of the ReplicationGroupStatus (hub only).
    pub replication_status_ref: Option<String>,
    /// Name of the last FailoverRequest that passed its preflight checks and ended (hub only).
    pub last_failover: Option<String>,
    /// The points that can be tested and restored, oldest first. A mirror has those of its own cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recovery_points: Vec<Point>,
    /// How this cluster takes them (mirror only).
    pub points_on_site: Option<PointsOnSite>,
    /// The answer to the annotation siterecovery.trilio.io/request-point.
    pub requested_point: Option<RequestedPoint>,
    /// What one recovery point costs the standby's site.
    pub point_costs: Option<PointCosts>,
    /// What sets some of the recoveryPoints apart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub point_details: Vec<PointDetails>,
    /// The clusters whose recovery points would be deleted with their VMs' namespaces, because they lack permissions
    /// of `charts/zone-points-access.yaml`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub points_not_retained_on: Vec<String>,
    /// How far spec.rule has come (hub only).
    pub rule: Option<RuleStatus>,
    /// What an unplanned failover would do if the active cluster were lost now (hub only). Absent while a failover
    /// runs, unless that only waits in its checks and an unplanned one would replace it.
    pub failover_forecast: Option<FailoverForecast>,
    /// The same if the cluster of awayVMs were lost (hub only). Only a group on both clusters has it.
    pub away_forecast: Option<FailoverForecast>,
    /// The record of spec.witness (hub only). The conditions WitnessArmed and FailoverDue explain it.
    pub witness: Option<WitnessStatus>,
    /// Conditions: Synced, MembersProtected, Recoverable, RunStateKept, Adopted, Ready, FailoverInProgress, RecoveryPointsCurrent.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

impl ProtectionGroupStatus {
    /// What an unplanned failover to this cluster would do if the other were lost now.
    pub fn forecast_to(&self, target: &str) -> Option<&FailoverForecast> {
        let mut all = self.failover_forecast.iter().chain(&self.away_forecast);
        all.find(|it| it.target_cluster == target)
    }

    /// The details of a point, if it has any.
    pub fn details(&self, point: &str) -> Option<&PointDetails> {
        self.point_details
            .iter()
            .find(|it| it.points.iter().any(|name| name == point))
    }
}

/// How a cluster takes the recovery points of a group.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PointsOnSite {
    /// Why its last point has failed, or lacks a VM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<PointFailure>,
    /// Whether it holds replication for them.
    #[serde(default)]
    pub held: bool,
}

/// Why a cluster has not taken its last recovery point.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PointFailure {
    /// A reason of the condition RecoveryPointsCurrent.
    pub reason: String,
    /// The cause.
    pub message: String,
}

/// State of one VM of a group.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GroupVmStatus {
    /// Name of the VirtualMachine.
    pub name: String,
    /// Its namespace.
    pub namespace: String,
    /// Whether the VM is running.
    pub state: CurrentState,
    /// Replication state, such as `UpToDate` or `Connecting`.
    pub replication: Option<String>,
    /// Node that it runs on or is pinned to.
    pub node: Option<String>,
    /// Whether it is stopped in a running group because its owner keeps it powered off.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub off: bool,
    /// What the VM is waiting for, or that its owner keeps it off.
    pub message: Option<String>,
}

/// State of a group on one cluster.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GroupClusterStatus {
    /// The cluster.
    pub cluster: String,
    /// State of the mirror there.
    pub current_state: CurrentState,
    /// Desired state written there.
    pub desired_state: Option<DesiredState>,
    /// The generation of the mirror that was last observed.
    pub observed_generation: Option<i64>,
    /// Since when the cluster has been unreachable. Absent while it is reachable.
    pub unreachable_since: Option<Time>,
}

impl ProtectionGroup {
    /// Whether most members have left the active cluster, so that the group is joined on the other with fewer restarts.
    pub fn is_mostly_away(&self) -> bool {
        let away = self.status.as_ref().map_or(0, |it| it.away_vms.len());
        2 * away > self.spec.members.len()
    }

    /// Whether a mirror tells this member to run.
    pub fn runs(&self, vm: &VmRef) -> bool {
        self.spec.desired_state == DesiredState::Running && !self.spec.stopped_vms.contains(vm)
    }

    /// Whether a member has this `vmRef`, which is how a mirror names its members.
    pub fn lists(&self, vm: &VmRef) -> bool {
        let mut members = self.spec.members.iter();
        members.any(|m| m.vm_ref.as_ref() == Some(vm))
    }
}
