//! Recovery points of a ProtectionGroup.

use farshore_common::points::Point;
pub use farshore_common::retention::Thinning;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::VmRef;

/// Annotation of a group: the name of a point to take now. `status.requestedPoint` has the result.
pub const REQUEST: &str = "siterecovery.trilio.io/request-point";
/// Annotation of a group: how long that point is kept. By default for the group's retention, or else for 7 days.
pub const REQUEST_RETENTION: &str = "siterecovery.trilio.io/request-point-retention";
/// Annotation of a StorageClass: the most snapshots that its storage keeps of one volume.
pub const MAX_SNAPSHOTS: &str = "siterecovery.trilio.io/max-snapshots";

/// When recovery points are taken, and how long they are kept.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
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

/// A recovery point on demand.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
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
pub struct PointDetails {
    /// The names of the points.
    pub points: Vec<String>,
    /// Whether they were taken on demand. Their reason is Requested.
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

/// The points that a site keeps of a group that was deleted, or has no protected member.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct OrphanedPoints {
    /// The name of the group.
    pub group: String,
    /// The cluster that has the points.
    pub site: String,
    /// The points, oldest first.
    #[serde(default)]
    pub points: Vec<Point>,
    /// The VMs that are in any of them.
    #[serde(default)]
    pub vms: Vec<VmRef>,
}
