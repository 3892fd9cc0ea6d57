//! What recovery points ask of a sync: to back up the objects with the data, to keep the backups, and to restore one.
//!
//! That restore is a run like a repair. So the sync's status describes the standby as ever, and a failover's checks apply.

use farshore_testudo_api::app_backup::BackupState;
use farshore_testudo_api::app_restore::{AppRestoreSpec, Part, Volume, VolumeState};
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::operation::{DisasterOperation, OperationType};
use farshore_testudo_api::sync::{Cause, Run, SyncStatus};

use super::{Decision, Observed, Pass};
use crate::queue;
use crate::readiness::Fault;

/// Velero has no ttl that means never. To extend a short one would need the hub, and the cluster that took the backup.
pub(super) const TTL: &str = "87600h";

/// An instance's points, as one of its syncs sees them.
#[derive(Clone, Debug, Default)]
pub struct Points {
    /// Whether new backups may become points.
    pub are_kept: bool,
    /// The backups of the points, and what is left of the lost ones.
    pub backups: Vec<String>,
    /// Whether a restore operation has locked the standby.
    pub is_restoring: bool,
    /// The run that a restore operation waits for.
    pub wanted: Option<Run>,
    /// After a run's restore: names the objects from after a restored point that could not be deleted.
    pub left: Option<String>,
    /// For a ResourceSync: the [`next_point`].
    pub data_run: Option<Run>,
    /// The PVCs in the [`Observed::undo_backup`], once that has been read from the bucket.
    pub undo_volumes: Option<Result<Vec<Volume>, Fault>>,
}

impl Points {
    /// `holder` is the operation that has locked the standby.
    pub fn of(part: Part, instance: &DisasterInstance, holder: Option<&DisasterOperation>) -> Self {
        let restore = holder.filter(|it| it.spec.operation_type == OperationType::Restore);
        let wanted = restore.and_then(|operation| {
            let target = operation.status.as_ref()?.target_cluster.as_ref()?;
            let point = instance.testable(operation.spec.point.as_ref()?).ok()?;
            Some(Run {
                manual: Some(queue::point_trigger(operation, part)?),
                ..point.run(part, target)
            })
        });
        let lost = instance
            .status
            .iter()
            .flat_map(|it| &it.lost_recovery_points);
        let points = instance.recovery_points().iter().chain(lost);
        Self {
            are_kept: instance.spec.recovery_points.is_some(),
            backups: points
                .filter_map(|it| it.run(part, "").backup_name)
                .collect(),
            is_restoring: restore.is_some(),
            wanted,
            ..Self::default()
        }
    }

    /// Whether a restore operation still waits for this run.
    pub fn wants(&self, run: &Run) -> bool {
        (self.wanted.as_ref()).is_some_and(|wanted| wanted.manual == run.manual)
    }
}

/// The run of a DataSync that has yet to become a point.
pub fn next_point(instance: &DisasterInstance, data: SyncStatus) -> Option<Run> {
    let run = data.run.or(data.last_success)?;
    let since = instance.status.as_ref()?.recovery_points_since.as_ref()?;
    let is_listed = instance
        .recovery_points()
        .iter()
        .any(|it| it.data_backup == run.backup_name);
    let backs_up = run.backup_name.is_some() && run.trigger != Cause::Repair;
    (backs_up && run.backup_time >= *since && !is_listed).then_some(run)
}

/// Whether a run of resources that has ended is recent enough to make a point with a run of data.
pub(crate) fn goes_with(resources: &Run, data: &Run) -> bool {
    let is_one_request = data.trigger == Cause::Manual && resources.manual == data.manual;
    is_one_request
        || resources.start_time >= data.start_time
        || resources.completion_time.as_ref() > Some(&data.start_time)
}

impl Observed {
    /// The run in progress, if it has completed the backup of an undo point.
    pub fn undo_backup(&self) -> Option<&Run> {
        let run = self.sync.status.run.as_ref()?;
        (self.only_backs_up(run) && self.has_backup(run)).then_some(run)
    }

    /// Whether the restore of a run's backup is next.
    pub fn is_about_to_restore(&self, run: &Run) -> bool {
        self.restore.is_none() && run.restore_name.is_none() && self.has_backup(run)
    }

    fn has_backup(&self, run: &Run) -> bool {
        let backup = self.backup.as_ref().zip(run.backup_name.as_ref());
        let record = backup.and_then(|(backup, name)| backup.record(name));
        record.is_some_and(|it| it.managed_status == BackupState::Completed)
    }

    /// How the backup of a run would be restored.
    pub fn restore_spec(&self, run: &Run) -> Result<AppRestoreSpec, Fault> {
        let pass = Pass {
            observed: self,
            now: self.now,
            out: Decision::default(),
        };
        pass.restore_spec(run)
    }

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
fn is_later(volume: &Volume, run: &Run) -> bool {
    volume.backup_time.as_ref() > Some(&run.backup_time)
}
