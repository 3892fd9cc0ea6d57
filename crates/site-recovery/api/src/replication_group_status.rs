//! ReplicationGroupStatus: aggregated replication health of one group.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use crate::LocalRef;
use crate::drbd::{ConnectionState, DiskState, ReplicationState};

/// Aggregated replication health of one group; created with the group.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "siterecovery.trilio.io",
    version = "v1alpha1",
    kind = "ReplicationGroupStatus",
    plural = "replicationgroupstatuses",
    shortname = "rgs",
    namespaced,
    status = "ReplicationGroupStatusStatus",
    derive = "PartialEq",
    printcolumn(
        name = "Group",
        type_ = "string",
        json_path = ".spec.protectionGroupRef.name"
    ),
    printcolumn(name = "RPO-Status", type_ = "string", json_path = ".status.rpoStatus"),
    printcolumn(
        name = "Current-RPO",
        type_ = "integer",
        json_path = ".status.currentRPOSeconds",
        description = "seconds"
    ),
    printcolumn(
        name = "OutOfSync",
        type_ = "integer",
        json_path = ".status.outOfSyncBytes",
        description = "bytes"
    ),
    printcolumn(
        name = "Connected",
        type_ = "integer",
        json_path = ".status.connectedVMs"
    ),
    printcolumn(name = "VMs", type_ = "integer", json_path = ".status.totalVMs"),
    printcolumn(
        name = "Last-Change",
        type_ = "date",
        json_path = ".status.lastPollTime"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct ReplicationGroupStatusSpec {
    /// The group, in the same namespace.
    #[x_kube(validation = ("self == oldSelf", "spec.protectionGroupRef is immutable"))]
    pub protection_group_ref: LocalRef,
    /// Seconds between polls of both workload clusters. Changes that their agents report are shown at once.
    #[serde(default = "fifteen")]
    #[schemars(range(min = 5, max = 3600))]
    pub polling_interval_seconds: i32,
    /// Recovery point objective in seconds, from the group's SLA.
    #[serde(default)]
    #[schemars(range(min = 0))]
    pub rpo_objective_seconds: i64,
    /// Percentage of a non-zero objective above which the group is at risk.
    #[serde(default = "eighty")]
    #[schemars(range(min = 1, max = 100))]
    pub at_risk_percent: i32,
}

fn fifteen() -> i32 {
    15
}
fn eighty() -> i32 {
    80
}

string_enum! {
    /// Replication health against the objective.
    pub enum RpoStatus { Compliant = "Compliant", AtRisk = "AtRisk", Violated = "Violated", Unknown = "Unknown" }
}

/// What the monitor observed.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReplicationGroupStatusStatus {
    /// Health against the objective.
    pub rpo_status: Option<RpoStatus>,
    /// The generation of the spec that was last observed.
    pub observed_generation: Option<i64>,
    /// Health of each VM.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub vms: Vec<VmReplication>,
    /// The highest current RPO of the VMs, in seconds.
    #[serde(rename = "currentRPOSeconds")]
    pub current_rpo_seconds: Option<i64>,
    /// Sum of the bytes that are known to differ. Absent if none is known to, but a primary cannot be observed.
    pub out_of_sync_bytes: Option<i64>,
    /// Number of VMs whose volumes are all connected.
    #[serde(rename = "connectedVMs")]
    pub connected_vms: Option<i32>,
    /// Number of VMs in the group.
    #[serde(rename = "totalVMs")]
    pub total_vms: Option<i32>,
    /// When a poll last saw a change. Polls that see no change write nothing, so an old time with `Reachable=True` is
    /// normal.
    pub last_poll_time: Option<Time>,
    /// Number of consecutive polls in which both clusters were unreachable.
    pub missed_polls: Option<i32>,
    /// Conditions: Reachable, Healthy, `Reachable.CLUSTER` while that cluster cannot be read, and Stale while the values
    /// are the last known ones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// Replication health of one VM.
#[serde_with::skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VmReplication {
    /// Name of the VirtualMachine.
    pub vm_name: String,
    /// Its namespace.
    pub vm_namespace: String,
    /// Bytes that differ between the sides. While the primary cannot be observed, the last known value.
    pub out_of_sync_bytes: Option<i64>,
    /// Worst connection state of its volumes.
    pub connection_state: Option<ConnectionState>,
    /// Worst replication state of its volumes.
    pub replication_state: Option<ReplicationState>,
    /// Worst disk state of the standby side.
    pub disk_state: Option<DiskState>,
    /// Seconds of data that would be lost now; 0 while in sync.
    #[serde(rename = "currentRPOSeconds")]
    pub current_rpo_seconds: Option<i64>,
    /// When the disks were last seen in sync.
    pub last_in_sync_time: Option<Time>,
}
