//! A run in progress: first its backup, then its restore.

use std::time::Duration;

use farshore_common::meta;
use farshore_common::{ObjectRef, Problem};
use farshore_testudo_api::app_backup::{
    AppBackupSpec, BackupAction, BackupActionType, BackupState,
};
use farshore_testudo_api::app_restore::reason::{RESTORE_FAILED, STORAGE_UNAVAILABLE};
use farshore_testudo_api::app_restore::{AppRestore, Part, RestorePhase};
use farshore_testudo_api::sync::{Cause, Run, RunResult, reason};

use super::{Pass, Step, downtime, last, points, templates};
use crate::copies;
use crate::readiness::Fault;

impl Pass<'_> {
    pub(super) fn advance(&mut self, mut run: Run) {
        let observed = self.observed;
        self.out.requeue = Some(Duration::from_mins(1));
        let name = observed.sync.app_restore(&run);
        match &observed.restore {
            Some(other) if Some(&other.spec.backup_source) != run.backup_name.as_ref() => {
                self.fail(
                    run,
                    RESTORE_FAILED,
                    &format!("AppRestore {name} already exists for another backup."),
                );
            }
            Some(restore) => self.follow(run, name, restore),
            None if run.restore_name.is_some() => {
                if observed.sync.part == Part::Data {
                    self.tear(&run);
                }
                self.fail(
                    run,
                    RESTORE_FAILED,
                    &format!("AppRestore {name} was deleted while it was running."),
                );
            }
            None if self.is_superseded(&run) => self.supersede(run),
            None if run.is_of_point() && run.backup_name.is_none() => self.restored_no_volumes(run),
            None if observed.failover.is_unchanged => self.end_unchanged(run),
            None if observed.only_backs_up(&run) => match self.is_backed_up(&run) {
                Ok(true) => self.end_undo_backup(run),
                Ok(false) => self.keep_running(run),
                Err(fault) => self.fail(run, fault.reason, &fault.cause.to_string()),
            },
            None => match self.request(&mut run, name) {
                Ok(()) => self.keep_running(run),
                Err(fault) => self.fail(run, fault.reason, &fault.cause.to_string()),
            },
        }
    }

    /// No restore verifies this backup, so it counts only once it has been read from the bucket.
    fn end_undo_backup(&mut self, run: Run) {
        match &self.observed.points.undo_volumes {
            Some(Ok(volumes)) => {
                self.out.status.undo_volumes.clone_from(volumes);
                self.succeed(run, RunResult::Completed);
            }
            Some(Err(fault)) if fault.reason != STORAGE_UNAVAILABLE => {
                self.fail(run, fault.reason, &fault.cause.to_string())
            }
            _ => self.keep_running(run),
        }
    }

    /// Whether the standby has been, or is, wanted for something else since the run began.
    pub(super) fn is_superseded(&self, run: &Run) -> bool {
        let observed = self.observed;
        let turned = observed
            .direction()
            .is_some_and(|(_, target)| target != run.target_cluster);
        let unlocked = observed
            .instance
            .as_ref()
            .and_then(|i| i.status.as_ref()?.standby_unlock_time.as_ref());
        let locked = (observed.is_locked() && !observed.is_last_sync(&run.manual))
            || unlocked.is_some_and(|at| *at > run.start_time);
        let repair = observed.wants_repair() && observed.sync.status.torn.is_some();
        let abandoned = run.is_of_point() && !observed.points.wants(run);
        turned || abandoned || (run.trigger != Cause::Repair && (locked || repair))
    }

    fn request(&mut self, run: &mut Run, name: String) -> Result<(), Fault> {
        if self.retry_backup(run) {
            return Ok(());
        }
        if run.trigger == Cause::Repair || self.is_backed_up(run)? {
            self.out.step = Some(Step::CreateRestore(
                name.clone(),
                Box::new(self.restore_spec(run)?),
            ));
            run.restore_name = Some(name);
        }
        Ok(())
    }

    fn is_backed_up(&mut self, run: &Run) -> Result<bool, Fault> {
        let (observed, sync) = (self.observed, &self.observed.sync);
        let name = run.backup_name.as_deref().unwrap_or_default();
        let failed = |why: &str| {
            let app = ObjectRef::new(
                "AppBackup",
                meta::namespace(&sync.metadata),
                &sync.app_backup(),
            );
            let fact = format!("Backup {name} on cluster {} failed", run.source_cluster);
            let problem = Problem::new(fact, why).run(app.describe_command());
            Fault::new(reason::BACKUP_FAILED, problem.to_string())
        };
        match observed
            .backup
            .as_ref()
            .and_then(|backup| backup.record(name))
        {
            Some(record) => match (record.managed_status, &record.message) {
                (BackupState::InProgress, _) => {
                    self.watch_idle_claims();
                    Ok(false)
                }
                (BackupState::Completed, _) => Ok(true),
                (_, Some(why)) => Err(Fault::new(reason::BACKUP_FAILED, why.as_str())),
                (_, None) => Err(failed(&format!("it is {}", record.phase))),
            },
            None if self.awaits_clones(run) && !self.mount_clones(run)? => Ok(false),
            None if self.now >= self.preparation_deadline(run) => {
                Err(failed("it never started, or was deleted"))
            }
            None => {
                let (instance, _) = self.parents()?;
                let action = BackupAction {
                    type_: BackupActionType::Backup,
                    request_at: run.backup_time.clone(),
                    target_backup: None,
                };
                let mut template =
                    templates::backup(sync.part, instance, &run.storage_repository, &sync.excluded);
                template.ttl = observed.points.are_kept.then(|| points::TTL.into());
                if observed.takes_snapshots(run) {
                    // The application's pods bring the PVCs into the backup, and only the clones' pods offer files.
                    template.default_volumes_to_fs_backup = Some(false);
                }
                if observed.takes_snapshots(run) || observed.is_last_sync(&run.manual) {
                    last::adapt_backup(&mut template, &sync.instance);
                }
                let Some(template) = self.prepare_live(run, template)? else {
                    return Ok(false);
                };
                self.out.step = Some(Step::RequestBackup(Box::new(AppBackupSpec {
                    cluster: run.source_cluster.clone(),
                    template,
                    action: Some(action),
                    timeout: templates::backup_timeout(instance),
                    ..AppBackupSpec::default()
                })));
                Ok(false)
            }
        }
    }

    fn follow(&mut self, mut run: Run, name: String, restore: &AppRestore) {
        run.restore_name = Some(name.clone());
        if self.awaits_second_restore(&run, restore) {
            return self.keep_running(run);
        }
        if let Some(status) = restore
            .status
            .as_ref()
            .filter(|_| restore.phase().has_ended())
        {
            let record = self
                .observed
                .backup
                .as_ref()
                .and_then(|backup| backup.record(&restore.spec.backup_source));
            let backup = record.and_then(|record| record.velero_status.clone());
            let (backup, restored) = (
                backup.unwrap_or_default(),
                status.restore_status.clone().unwrap_or_default(),
            );
            if let Some(record) = record
                && restore.phase() == RestorePhase::Succeeded
                && run.trigger != Cause::Repair
            {
                self.out.status.timing =
                    Some(downtime::measure(self.observed, &run, record, &restored));
            }
            run.backup_resource_count = backup
                .progress
                .and_then(|progress| progress.items_backed_up);
            run.restore_resource_count = restored
                .progress
                .and_then(|progress| progress.items_restored);
            (run.backup_hook_status, run.restore_hook_status) =
                (backup.hook_status, restored.hook_status);
            self.out.status.last_restore_name = Some(name);
            return self.restored(run, status);
        }
        if self.is_superseded(&run) && restore.spec.action.is_none() {
            self.out.step = Some(Step::Withdraw(name));
        }
        self.keep_running(run);
    }

    /// Its result does not count: the standby already has the backup, and the next run does the same.
    fn awaits_second_restore(&mut self, run: &Run, first: &AppRestore) -> bool {
        let name = self.observed.sync.second_restore(run);
        match &self.observed.second_restore {
            Some(second) if !second.phase().has_ended() => {
                if self.is_superseded(run) && second.spec.action.is_none() {
                    self.out.step = Some(Step::Withdraw(name));
                }
                true
            }
            None if self.observed.restores_again => {
                self.out.step = Some(Step::CreateRestore(name, Box::new(first.spec.clone())));
                true
            }
            _ => false,
        }
    }

    /// Keeps the run, and points to the object that knows the details and the deadline.
    pub(super) fn keep_running(&mut self, run: Run) {
        let backup = self.observed.sync.app_backup();
        let awaits_clones = self.awaits_clones(&run);
        let cloning = self
            .out
            .status
            .progress
            .take()
            .or_else(|| self.clone_progress(&run).cloned());
        self.out.status.progress = cloning.or_else(|| self.observed.progress.clone());
        let progress = copies::clause(self.observed.progress.as_ref());
        let restore = self.observed.restore.as_ref();
        let status = &mut self.out.status;
        status.obstacle = restore.and_then(|it| it.status.as_ref()?.obstacle.clone());
        status.message = Some(match &run.restore_name {
            Some(name) => format!(
                "Restoring on {} (AppRestore {name}){progress}.",
                run.target_cluster
            ),
            None if awaits_clones => format!("Taking snapshots on {}.", run.source_cluster),
            None => format!(
                "Backing up {} (AppBackup {backup}){progress}.",
                run.source_cluster
            ),
        });
        status.last_restore_name = run.restore_name.clone().or(status.last_restore_name.take());
        status.run = Some(run);
    }
}
