//! Recovery points: pairs of backups that an instance keeps, and the rules for which of them can be tested and restored.

use farshore_common::points::Point;
use farshore_common::retention::Retention;
pub use farshore_common::retention::Thinning;
use farshore_common::{meta, spelling, time, words};

pub use super::kept_point::{KeepPoint, KeptPoint, PointClaims, PointSettings, UndoPoint};
use crate::app_restore::Part;
use crate::drill::reason::BACKUP_UNAVAILABLE;
use crate::instance::{DisasterInstance, StandbyLock};
use crate::operation::reason::{INVALID_STATE, STANDBY_INCOMPLETE};
use crate::sync::{Cause, Run};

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

/// The retention that `spec.recoveryPoints` and `spec.recoveryPointThinning` make, with their defaults.
pub fn retention(
    settings: &PointSettings,
    thinning: Option<&Thinning>,
) -> Result<Retention, String> {
    let text = settings.retention.as_deref().unwrap_or("48h");
    let length = time::signed_duration(text)
        .map_err(|why| why.in_field("spec.recoveryPoints.retention", text))?;
    let default = Thinning {
        all: Some("0s".into()),
        ..Thinning::default()
    };
    Retention::new(length, thinning.or(Some(&default)))
        .map_err(|why| format!("spec.recoveryPointThinning.{why}"))
}

impl KeptPoint {
    /// What it may lack from before its time, in a sentence each. `claims` is the instance's `status.recoveryPointClaims`.
    pub fn gaps(&self, claims: &[PointClaims]) -> Vec<String> {
        let mut gaps = Vec::new();
        // The last syncs of a deleted instance become a point, however far apart they were.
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

/// What a point is wanted for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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

impl DisasterInstance {
    /// The summaries of the points, oldest first.
    pub fn summaries(&self) -> impl Iterator<Item = &Point> {
        self.recovery_points().iter().map(|it| &it.summary)
    }

    /// The point of this name, if a drill would accept it.
    pub fn testable(&self, point: &str) -> Result<&KeptPoint, Refusal> {
        self.usable(point, Purpose::Drill)
    }

    /// Whether a restore overwrites the primary, because a failover has left no standby.
    pub fn restores_in_place(&self) -> bool {
        self.lacks_standby()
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
        let instance = meta::name(&self.metadata);
        let mut all = self.recovery_points().iter();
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
        let scope_hash = self.status.as_ref().and_then(|it| it.scope_hash.as_ref());
        let message = if self.standby_lock() == Some(StandbyLock::Undo) {
            format!(
                "An undo of DisasterInstance {instance} is unfinished. Finish or cancel it first."
            )
        } else if self.restores_in_place() && !force {
            format!(
                "DisasterInstance {instance} has no standby to restore the point on. Reprotect it first. If the other cluster is lost, stop the application and use an unplanned restore (spec.force), which overwrites its volumes."
            )
        } else if found.scope_hash.as_ref() != scope_hash {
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
