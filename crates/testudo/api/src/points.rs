//! Recovery points: pairs of backups that an instance keeps. See [`crate::extension`] for why their fields are apart.
//!
//! A restore is a failover to an earlier state. Its `operationType` is [`RESTORE`], so that a CRD which would drop
//! `spec.point` refuses it. [`OperationType`] is released and gains no variant: it reads that value as `Failover`.

use farshore_common::points::Point;
use farshore_common::retention::Retention;
pub use farshore_common::retention::Thinning;
use farshore_common::{meta, spelling, time, words};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::Resource;
use kube::core::ObjectMeta;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub use super::kept_point::{KeptPoint, UndoPoint};
pub use super::operation_type::RESTORE;
use crate::app_restore::Part;
use crate::drill::reason::BACKUP_UNAVAILABLE;
use crate::instance::{DisasterInstance, DisasterInstanceStatus, StandbyLock};
use crate::operation::reason::{INVALID_STATE, STANDBY_INCOMPLETE};
use crate::operation::{DisasterOperation, OperationType};
use crate::sync::{Cause, Run};

/// Annotation of a DisasterDrill that repeats `spec.point`. The drill fails if its CRD has dropped that field.
pub const POINT: &str = "testudo.softcdata.com/point";
/// Annotation of a sync: the objects from after a restored point, which the former primary may still have.
pub const TO_DELETE: &str = "testudo.softcdata.com/later-objects";
/// Condition of an instance with `spec.recoveryPoints`: whether its syncs yield points.
pub const RECOVERY_POINTS_CURRENT: &str = "RecoveryPointsCurrent";

/// Reasons of [`RECOVERY_POINTS_CURRENT`].
pub mod reason {
    pub const POINT_TAKEN: &str = "PointTaken";
    pub const NO_POINT_YET: &str = "NoPointYet";
    pub const POINT_FAILED: &str = "PointFailed";
    pub const POINT_LATE: &str = "PointLate";
    pub const POINT_LOST: &str = "PointLost";
}

/// A DisasterInstance, read for its points.
#[derive(Resource, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[resource(inherit = DisasterInstance)]
pub struct InstancePoints {
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub spec: PointsSpec,
    #[serde(default)]
    pub status: PointsStatus,
}

/// The added field of its spec.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PointsSpec {
    /// Keeps the backups of successful syncs as recovery points, which you can drill and restore. Velero does not expire
    /// them. Removing this field discards the points.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery_points: Option<PointSettings>,
}

/// How long recovery points are kept.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PointSettings {
    /// How far the points reach back from the newest, such as `30d`. Default `48h`. One is kept for each hour of the last two
    /// days, and one for each day before. The 10 newest always stay.
    #[schemars(length(max = 64), extend("x-kubernetes-validations" = [retention_rule()]))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<String>,
}

/// The request for a point on demand.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeepPoint {
    /// How long the point stays, such as `90d`. By default, for the instance's retention.
    #[schemars(length(max = 64), extend("x-kubernetes-validations" = [retention_rule()]))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<String>,
}

/// The retention that `spec.recoveryPoints` and `spec.recoveryPointThinning` make, with their defaults.
pub fn retention(
    settings: &PointSettings,
    thinning: Option<&Thinning>,
) -> Result<Retention, String> {
    let text = settings.retention.as_deref().unwrap_or("48h");
    let length = time::signed_duration(text)
        .map_err(|why| why.in_field("spec.recoveryPoints.retention", text))?;
    let mut default = Thinning::default();
    default.all = Some("0s".into());
    Retention::new(length, thinning.or(Some(&default)))
        .map_err(|why| format!("spec.recoveryPointThinning.{why}"))
}

/// A shorter retention deletes points at once, so `1m`, a month in other tools, must not pass. The maximum bounds the status.
fn retention_rule() -> kube::core::Rule {
    time::rule(
        "IS_DURATION && [SECONDS].all(s, s >= 3600 && s <= 9999 * 3600)",
        "must be a duration from 1h to 416d in m (minutes), h, d or w, such as 48h, 30d or 2w",
    )
}

/// Its complete status.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PointsStatus {
    #[serde(flatten)]
    #[schemars(skip)]
    pub released: DisasterInstanceStatus,
    /// The recovery points, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recovery_points: Vec<KeptPoint>,
    /// When spec.recoveryPoints was set. Earlier backups become no points, because Velero expires them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery_points_since: Option<Time>,
}

impl KeptPoint {
    /// What it may lack from before its time, in a sentence each. `claims` is the instance's `status.recoveryPointClaims`.
    pub fn gaps(&self, claims: &[PointClaims]) -> Vec<String> {
        let mut gaps = Vec::new();
        // Release 0.2.0 paired the data with a backup of the objects of any age.
        if self.resource_time < self.summary.time {
            let time = words::moment(self.resource_time.0);
            gaps.push(format!(
                "The point's objects are from {time}, which is earlier than its data."
            ));
        }
        match claims.iter().find(|it| it.points.contains(&self.summary.name)) {
            Some(own) if !own.skipped.is_empty() => gaps.push(format!(
                "The point has no data for PVC {}. A drill gets none, and a restore keeps what the standby has.",
                words::list(&own.skipped)
            )),
            None if self.data_backup.is_some() => {
                gaps.push("The point has no record of its PVCs, and may lack those that no pod mounted.".into());
            }
            _ => {}
        }
        gaps
    }

    /// A run that restores one of its backups on a cluster.
    pub fn run(&self, part: Part, cluster: &str) -> Run {
        let (backup_name, time) = match part {
            Part::Data => (self.data_backup.clone(), &self.summary.time),
            Part::Resources => (Some(self.resource_backup.clone()), &self.resource_time),
        };
        Run {
            backup_name,
            storage_repository: self.storage_repository.clone(),
            ..Run::new(Cause::Repair, &self.source_cluster, cluster, time.clone())
        }
    }
}

/// The PVCs of some recovery points, each as `namespace/name`.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PointClaims {
    /// The names of the points.
    pub points: Vec<String>,
    /// The PVCs whose data they hold.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copied: Vec<String>,
    /// The PVCs that their backups skipped, as when no pod mounted them. A restore keeps the standby's data for those. Once
    /// that data is from after a point, the point is `partial`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<String>,
}

/// What a point is wanted for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Purpose {
    /// A drill, which changes nothing of the application.
    Drill,
    /// A restore.
    Restore {
        /// Its `spec.force`.
        force: bool,
        /// Its `spec.allowIncompleteStandby`.
        allow_incomplete: bool,
    },
}

/// Why a point cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The reason with which an operation fails.
    pub reason: &'static str,
    pub message: String,
}

impl InstancePoints {
    /// The summaries of the points, oldest first.
    pub fn summaries(&self) -> impl Iterator<Item = &Point> {
        self.status.recovery_points.iter().map(|it| &it.summary)
    }

    /// The point of this name, if a drill would accept it.
    pub fn testable(&self, point: &str) -> Result<&KeptPoint, Refusal> {
        self.usable(point, Purpose::Drill)
    }

    /// Whether a restore overwrites the primary, because a failover has left no standby.
    pub fn restores_in_place(&self) -> bool {
        self.status.released.standby_lock == Some(StandbyLock::FormerPrimary)
    }

    /// The point of this name, if a restore would accept it. The operation's PreCheck also reads both clusters.
    pub fn restorable(&self, point: &str, force: bool) -> Result<&KeptPoint, Refusal> {
        let purpose = Purpose::Restore {
            force,
            allow_incomplete: false,
        };
        self.usable(point, purpose)
    }

    /// The point of this name, or why it cannot be used now. Lists, previews, plans, drills and restores all go by this.
    pub fn usable(&self, point: &str, purpose: Purpose) -> Result<&KeptPoint, Refusal> {
        let (instance, status) = (meta::name(&self.metadata), &self.status.released);
        let mut all = self.status.recovery_points.iter();
        let Some(found) = all.find(|it| it.summary.name == point) else {
            let hint = spelling::hint(point, self.summaries().map(|it| &it.name));
            return Err(Refusal {
                reason: BACKUP_UNAVAILABLE,
                message: format!(
                    "spec.point: DisasterInstance {instance} has no recovery point {point}{hint}. Run: kubectl dr points di/{instance}"
                ),
            });
        };
        let Purpose::Restore {
            force,
            allow_incomplete,
        } = purpose
        else {
            return Ok(found);
        };
        let message = if status.standby_lock == Some(StandbyLock::Undo) {
            format!(
                "An undo of DisasterInstance {instance} is unfinished. Finish or cancel it first."
            )
        } else if self.restores_in_place() && !force {
            format!(
                "DisasterInstance {instance} has no standby to restore the point on. Reprotect it first. If the other cluster is lost, stop the application and use an unplanned restore (spec.force), which overwrites its volumes."
            )
        } else if found.scope_hash != status.scope_hash {
            format!(
                "The point was taken with other spec.namespaces or spec.labelSelector of DisasterInstance {instance}. Set them as they were, or choose a later point."
            )
        } else if found.summary.partial && !allow_incomplete {
            return Err(Refusal {
                reason: STANDBY_INCOMPLETE,
                message: format!(
                    "The point lacks a PVC of DisasterInstance {instance}, which would keep later data. Choose another point, or accept that with --force (spec.allowIncompleteStandby)."
                ),
            });
        } else {
            return Ok(found);
        };
        Err(Refusal {
            reason: INVALID_STATE,
            message,
        })
    }
}

/// A DisasterOperation, read for its point. A DisasterDrill decodes alike.
#[derive(Resource, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[resource(inherit = DisasterOperation)]
pub struct PointRequest {
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub spec: PointRequestSpec,
}

/// The added field of both kinds.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PointRequestSpec {
    /// The name of one of the instance's status.recoveryPoints. A drill starts it behind NetworkPolicies. The operation
    /// `restore` makes it production, on the point's site.
    #[schemars(length(min = 1, max = 63))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub point: Option<String>,
}

/// The spec of the DisasterOperation that restores a point.
pub fn restore_spec(instance: &str, point: &str) -> Value {
    json!({"instanceName": instance, "operationType": RESTORE, "point": point})
}

/// Makes the manifest of a DisasterDrill a drill of this point.
pub fn name_point(drill: &mut Value, point: &str) {
    drill["spec"]["point"] = point.into();
    drill["metadata"]["annotations"][POINT] = point.into();
}

/// Whether an operation is a restore that has begun.
pub fn is_restore(operation: &DisasterOperation) -> bool {
    operation.spec.operation_type == OperationType::Failover
        && (operation.status.as_ref()).is_some_and(|status| status.restores_backups())
}
