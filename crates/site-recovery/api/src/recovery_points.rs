//! Recovery points of a ProtectionGroup. See [`crate::extension`] for why their field of its spec is apart.

pub use farshore_common::retention::Thinning;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::core::ObjectMeta;
use kube::{KubeSchema, Resource};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ProtectionGroup, VmRef};

/// Annotation of a group: the name of a point to take now. `status.requestedPoint` has the result.
pub const REQUEST: &str = "siterecovery.trilio.io/request-point";
/// Annotation of a group: how long that point is kept. By default for the group's retention, or else for 7 days.
pub const REQUEST_RETENTION: &str = "siterecovery.trilio.io/request-point-retention";
/// Annotation of a StorageClass: the most snapshots that its storage keeps of one volume.
pub const MAX_SNAPSHOTS: &str = "siterecovery.trilio.io/max-snapshots";

/// A ProtectionGroup, read for the fields that its spec has gained.
#[derive(Resource, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[resource(inherit = ProtectionGroup)]
pub struct GroupAdditions {
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub spec: GroupAdditionsSpec,
}

/// The added fields.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct GroupAdditionsSpec {
    /// Keeps earlier states of the VMs as snapshots on the standby's cluster. Both clusters need
    /// `charts/zone-points-access.yaml`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery_points: Option<PointSettings>,
    /// Protects the VMs that match, now and later, and makes them members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule: Option<crate::rule::Rule>,
    /// Lets the hub decide which site continues when the two have lost each other. It needs DRBD 9, protocol C and a hub
    /// in a third place. If the hub and the standby are both lost, the guests are paused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub witness: Option<crate::witness::Witness>,
    /// A VM restarts on another node of its site once its node has the taint node.kubernetes.io/out-of-service, if its
    /// storage can be attached there. This turns that off, or makes a witness wait for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_failover: Option<crate::witness::NodeFailover>,
}

/// When recovery points are taken, and how long they are kept.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct PointSettings {
    /// A cron expression in UTC, such as `0 * * * *`, or `@every 4h`. The first point is taken at once.
    pub schedule: String,
    /// How long each point is kept, such as `48h` or `30d`. A change applies only to later points. The last point never expires.
    pub retention: String,
    /// Keeps fewer points as they age. Beyond these ages, the first point of each week stays until the retention ends. Without
    /// this field, every point stays for the whole retention.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub thinning: Option<Thinning>,
}

impl PointSettings {
    /// Settings without thinning.
    pub fn new(schedule: impl Into<String>, retention: impl Into<String>) -> Self {
        Self {
            schedule: schedule.into(),
            retention: retention.into(),
            thinning: None,
        }
    }
}

/// The later fields of a ProtectionGroup's status.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct GroupStatusExtension {
    /// The answer to the annotation siterecovery.trilio.io/request-point.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requested_point: Option<RequestedPoint>,
    /// What one recovery point costs the standby's site.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub point_costs: Option<PointCosts>,
    /// What sets some of the recoveryPoints apart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub point_details: Vec<PointDetails>,
    /// The clusters whose recovery points would be deleted with their VMs' namespaces, because they have an old
    /// `charts/zone-points-access.yaml`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub points_not_retained_on: Vec<String>,
    /// How far spec.rule has come (hub only).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule: Option<crate::rule::RuleStatus>,
    /// The record of spec.witness (hub only). The conditions WitnessArmed and FailoverDue explain it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub witness: Option<crate::witness::WitnessStatus>,
}

impl GroupStatusExtension {
    /// The details of a point, if it has any.
    pub fn details(&self, point: &str) -> Option<&PointDetails> {
        self.point_details
            .iter()
            .find(|it| it.points.iter().any(|name| name == point))
    }
}

/// A recovery point on demand.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RequestedPoint {
    /// Its name.
    pub name: String,
    /// Ready and Failed are final. A point that lacks a VM is Failed, but is kept.
    pub phase: RequestPhase,
    /// When the request was first seen.
    pub since: Time,
    /// Why it has failed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
}

farshore_common::string_enum! {
    /// How far a point on demand is.
    #[non_exhaustive]
    pub enum RequestPhase { Pending = "Pending", Taking = "Taking", Ready = "Ready", Failed = "Failed" }
}

impl RequestedPoint {
    /// A request in this phase.
    pub fn new(name: &str, phase: RequestPhase, since: Time, message: String) -> Self {
        Self {
            name: name.into(),
            phase,
            since,
            message,
        }
    }

    /// Whether its phase is final.
    pub fn has_ended(&self) -> bool {
        matches!(self.phase, RequestPhase::Ready | RequestPhase::Failed)
    }
}

/// What one recovery point of a group costs its site.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct PointCosts {
    /// The number of VMs.
    pub vms: i64,
    /// The number of snapshots: one for each disk.
    pub snapshots: i64,
    /// The most disks of a VM whose replication is held. 0 if none is held.
    pub held_disks: i64,
    /// The snapshots for one point of each other group of the site, rounded down.
    pub other_snapshots: i64,
    /// The share of the snapshot controller's time that their schedules need, rounded down.
    pub other_load_percent: i64,
    /// The most points that the site can keep of this group. Absent if the site has not reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<i64>,
    /// What sets that limit.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub limit_cause: String,
}

/// What some recovery points have in common.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct PointDetails {
    /// The names of the points.
    pub points: Vec<String>,
    /// Whether they were taken on demand. Their reason is Scheduled.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub on_demand: bool,
    /// The members of the group that they lack. A long list is cut short.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lacks: Vec<VmRef>,
    /// Their VMs that are no longer members. A long list is cut short.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_members: Vec<VmRef>,
    /// Why some of their VMs cannot be restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}
