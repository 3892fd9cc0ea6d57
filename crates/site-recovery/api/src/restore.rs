//! Tests and restores of recovery points.
//!
//! A request names its point in an annotation. An older CRD would prune a field, and leave an ordinary failover or test.

use farshore_common::points::Point;
use farshore_common::text::shell;
use farshore_common::{Problem, conditions, meta};

use crate::{FailoverRequest, ProtectionGroup, TestFailover};

/// On a FailoverRequest or a TestFailover: the name of the point to restore or to test. It is immutable.
pub const POINT: &str = "siterecovery.trilio.io/point";

/// Condition of a FailoverRequest with a point: the disks hold that point.
pub const POINT_RESTORED: &str = "PointRestored";
/// Its reason until the point's snapshots are cloned and attached.
pub const CLONING: &str = "Cloning";
/// Its reason while the VMs stop and the disks are promoted.
pub const CLONED: &str = "Cloned";
/// Its reason while the present state is kept as a point.
pub const TAKING_UNDO_POINT: &str = "TakingUndoPoint";
/// Its reason once the disks may have been changed.
pub const WRITING: &str = "Writing";

/// A request has failed: the cluster has no such point.
pub const POINT_NOT_FOUND: &str = "PointNotFound";
/// A request has failed: the point lacks a VM, a disk or a snapshot.
pub const POINT_INCOMPLETE: &str = "PointIncomplete";
/// A restore has failed: the present state could not be kept.
pub const UNDO_POINT_FAILED: &str = "UndoPointFailed";
/// A restore has begun to write to a VM's disks, and has not finished.
pub const HALF_RESTORED: &str = "HalfRestored";

impl FailoverRequest {
    /// The point that it restores, as it was when the request was first seen.
    pub fn point(&self) -> Option<&str> {
        let named = meta::entry(&self.metadata.annotations, POINT);
        let Some(status) = self.status.as_ref().filter(|s| s.state.is_some()) else {
            return named;
        };
        // An older CRD prunes `status.point`, but no condition.
        conditions::get(&status.conditions, POINT_RESTORED)?;
        status.point.as_deref().or(named)
    }
}

impl TestFailover {
    /// The point that it starts. A test that has taken snapshots of its own has none.
    pub fn point(&self) -> Option<&str> {
        let named = meta::entry(&self.metadata.annotations, POINT);
        match &self.status {
            Some(status) if !status.snapshots.is_empty() => None,
            Some(status) => status.point.as_deref().or(named),
            None => named,
        }
    }
}

/// The point that a test or a restore on `target` would use. The webhooks and the controllers ask this first.
///
/// # Errors
/// The group lists no such point, or another cluster holds it.
pub fn find<'a>(
    group: &'a ProtectionGroup,
    point: &str,
    target: Option<&str>,
) -> Result<&'a Point, Problem> {
    let (namespace, name) = meta::namespace_and_name(&group.metadata);
    let all = group.status.iter().flat_map(|s| &s.recovery_points);
    let cause = match all.clone().find(|it| it.name == point) {
        Some(found) if target.is_none_or(|it| it == found.site) => return Ok(found),
        Some(found) => format!("spec.targetCluster must be {}, which holds it", found.site),
        None => format!(
            "ProtectionGroup {namespace}/{name} has no such point{}",
            farshore_common::spelling::hint(point, all.map(|it| &it.name))
        ),
    };
    let problem = Problem::new(format!("Cannot use point {point:?}"), cause);
    Err(problem.run(format!("kubectl dr points pg/{}", shell(name))))
}
