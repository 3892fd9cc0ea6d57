//! What recovery points ask of a sync: to keep their backups, and to restore one on the standby.
//!
//! That restore is a run like a repair. So the sync's status describes the standby as ever, and a failover's checks apply.

use farshore_testudo_api::app_restore::{Part, Volume, VolumeState};
use farshore_testudo_api::operation::DisasterOperation;
use farshore_testudo_api::points::InstancePoints;
use farshore_testudo_api::sync::Run;

use super::Observed;
use crate::queue;

/// Velero has no ttl that means never. To extend a short one would need the hub, and the cluster that took the backup.
pub(super) const TTL: &str = "87600h";

/// An instance's points, as one of its syncs sees them.
#[derive(Clone, Debug, Default)]
pub struct Points {
    /// Whether new backups may become points.
    pub are_kept: bool,
    /// The backups of the points.
    pub backups: Vec<String>,
    /// Whether a restore operation has locked the standby.
    pub is_restoring: bool,
    /// The run that a restore operation waits for.
    pub wanted: Option<Run>,
    /// After a run's restore: names the objects from after a restored point that could not be deleted.
    pub left: Option<String>,
}

impl Points {
    /// `restore` is the operation that has locked the standby, with its point.
    pub fn of(
        part: Part,
        all: &InstancePoints,
        restore: Option<(&DisasterOperation, &str)>,
    ) -> Self {
        let wanted = restore.and_then(|(operation, point)| {
            let target = operation.status.as_ref()?.target_cluster.as_ref()?;
            Some(Run {
                manual: Some(queue::point_trigger(operation, part)?),
                ..all.testable(point).ok()?.run(part, target)
            })
        });
        let points = all.status.recovery_points.iter();
        Self {
            are_kept: all.spec.recovery_points.is_some(),
            backups: points
                .filter_map(|it| it.run(part, "").backup_name)
                .collect(),
            is_restoring: restore.is_some(),
            wanted,
            left: None,
        }
    }

    /// Whether a restore operation still waits for this run.
    pub fn wants(&self, run: &Run) -> bool {
        (self.wanted.as_ref()).is_some_and(|wanted| wanted.manual == run.manual)
    }
}

impl Observed {
    /// Whether a run is the last sync of a restore, whose target already runs the point.
    pub(super) fn only_backs_up(&self, run: &Run) -> bool {
        self.points.is_restoring && self.is_last_sync(&run.manual)
    }

    /// The run that a restore operation waits for, unless it has ended.
    pub(super) fn point_to_restore(&self) -> Option<&Run> {
        let wanted = self.points.wanted.as_ref()?;
        let answer = self.sync.status.answer_to(wanted.manual.as_ref()?);
        answer.is_none().then_some(wanted)
    }
}

/// Whether the run of a point that lacks this PVC deletes it. One that has left the backups has data that no point holds.
pub(super) fn is_deletable(volume: &Volume, run: &Run) -> bool {
    is_later(volume, run) && !matches!(volume.state, VolumeState::Excluded | VolumeState::Gone)
}

/// Whether the standby's PVC has data from after the backup of this run.
pub(crate) fn is_later(volume: &Volume, run: &Run) -> bool {
    volume.backup_time.as_ref() > Some(&run.backup_time)
}
