//! Tests and restores of recovery points.
//!
//! A request names its point in its spec, or in the annotations of this module. Admission refuses one in which they differ.

use std::collections::BTreeMap;

use farshore_common::points::Point;
use farshore_common::text::shell;
use farshore_common::{Problem, conditions, meta};
use kube::core::ObjectMeta;

use crate::failover_request::FailoverRequestSpec;
use crate::test_failover::TestFailoverSpec;
use crate::{FailoverRequest, ProtectionGroup, TestFailover, VmRef};

/// On a FailoverRequest or a TestFailover: the name of the point to restore or to test. It is immutable.
pub const POINT: &str = "siterecovery.trilio.io/point";
/// On a FailoverRequest with a point: the VMs to restore, as `namespace/name` with commas between them. The other members keep
/// their data. It is immutable.
pub const RESTORE_VMS: &str = "siterecovery.trilio.io/restore-vms";
/// `true` on a FailoverRequest with a point: the replaced disks are released, so the restore cannot be undone. It is immutable.
pub const SKIP_UNDO_POINT: &str = "siterecovery.trilio.io/skip-undo-point";

/// Condition of a FailoverRequest with a point: the disks hold that point.
pub const POINT_RESTORED: &str = "PointRestored";
/// Its reason until the point's snapshots are cloned and read.
pub const CLONING: &str = "Cloning";
/// Its reason while the VMs stop and the disks are promoted.
pub const CLONED: &str = "Cloned";
/// Its reason once the disks may have been changed.
pub const WRITING: &str = "Writing";
/// Condition of a completed restore that fails back: Unknown until that has ended, then whether the VMs have returned.
pub const FAILED_BACK: &str = "FailedBack";

/// A request has failed: the cluster has no such point.
pub const POINT_NOT_FOUND: &str = "PointNotFound";
/// A request has failed: the point lacks a VM, a disk or a snapshot.
pub const POINT_INCOMPLETE: &str = "PointIncomplete";
/// A restore has failed: the present state could not be kept.
pub const UNDO_POINT_FAILED: &str = "UndoPointFailed";
/// A restore has begun to replace a VM's disks, and has not finished.
pub const HALF_RESTORED: &str = "HalfRestored";

fn named_point<'a>(field: Option<&'a str>, metadata: &'a ObjectMeta) -> Option<&'a str> {
    field.or(meta::entry(&metadata.annotations, POINT))
}

impl FailoverRequestSpec {
    /// The annotations that repeat the fields of a restore. A zone's manager is upgraded after its CRDs, and must never take a
    /// restore for a failover.
    pub fn point_annotations(&self) -> BTreeMap<String, String> {
        let Some(point) = &self.point else {
            return BTreeMap::new();
        };
        let mut all = BTreeMap::from([(POINT.into(), point.clone())]);
        if let Some(vms) = &self.vms {
            let names = Vec::from_iter(vms.iter().map(ToString::to_string));
            all.insert(RESTORE_VMS.into(), names.join(","));
        }
        if self.skip_undo_point == Some(true) {
            all.insert(SKIP_UNDO_POINT.into(), "true".into());
        }
        all
    }
}

impl TestFailoverSpec {
    /// As [`FailoverRequestSpec::point_annotations`].
    pub fn point_annotations(&self) -> BTreeMap<String, String> {
        BTreeMap::from_iter(self.point.clone().map(|point| (POINT.into(), point)))
    }
}

impl FailoverRequest {
    /// The point that it restores, as it was when the request was first seen.
    pub fn point(&self) -> Option<&str> {
        match &self.status {
            Some(status) if status.state.is_some() => status.point.as_deref(),
            _ => named_point(self.spec.point.as_deref(), &self.metadata),
        }
    }

    /// The VMs that it restores. If the list is empty, all members are restored.
    ///
    /// # Errors
    /// An entry of [`RESTORE_VMS`] is not `namespace/name`. An empty value is an error too, because it must not select every VM.
    pub fn restored_vms(&self) -> Result<Vec<VmRef>, String> {
        let Some(list) = meta::entry(&self.metadata.annotations, RESTORE_VMS) else {
            return Ok(self.spec.vms.clone().unwrap_or_default());
        };
        let parse = |entry: &str| match entry.trim().split_once('/') {
            Some((namespace, name)) if !namespace.is_empty() && !name.is_empty() => {
                Ok(VmRef::new(namespace, name))
            }
            _ => Err(format!(
                "the annotation {RESTORE_VMS} has the entry {entry:?}, which is not namespace/name"
            )),
        };
        list.split(',').map(parse).collect()
    }

    /// Whether the replaced disks are released.
    pub fn skips_undo_point(&self) -> bool {
        let is_annotated = meta::annotation(&self.metadata, SKIP_UNDO_POINT) == "true";
        self.spec.skip_undo_point.unwrap_or(is_annotated)
    }

    /// Whether it is the failback that a restore has created.
    pub fn follows_restore(&self) -> bool {
        let mut owners = self.metadata.owner_references.iter().flatten();
        owners.any(|it| it.kind == "FailoverRequest")
    }

    fn failed_back(&self) -> Option<&str> {
        let found = conditions::get(&self.status.as_ref()?.conditions, FAILED_BACK)?;
        Some(found.status.as_str())
    }

    /// Whether it is a completed restore whose failback has not ended.
    pub fn awaits_failback(&self) -> bool {
        self.failed_back() == Some("Unknown")
    }

    /// Whether it is a completed restore whose VMs have returned.
    pub fn has_failed_back(&self) -> bool {
        self.failed_back() == Some("True")
    }

    /// Whether it is a completed restore whose failback has ended without success.
    pub fn has_missed_failback(&self) -> bool {
        self.failed_back() == Some("False")
    }
}

impl TestFailover {
    /// The point that it starts. A test that has taken snapshots of its own has none.
    pub fn point(&self) -> Option<&str> {
        let named = named_point(self.spec.point.as_deref(), &self.metadata);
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
