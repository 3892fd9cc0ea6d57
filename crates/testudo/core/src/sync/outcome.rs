//! The end of a run, and the state of the standby after it.

use std::time::Duration;

use farshore_common::conditions::{self, Truth};
use farshore_common::meta;
use farshore_common::{Note, words};
use farshore_testudo_api::app_restore::{
    AUTOMATION_NOT_HELD, AppRestoreStatus, FILES_IGNORED, NOTICES, OBJECTS_LEFT_OUT, OWNERS_UNREAD,
    Part, RestorePhase, Volume, VolumeState,
};
use farshore_testudo_api::sync::{Run, RunResult, SyncState, condition, reason};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::{Pass, Step, points};
use crate::volumes::{claim_name, claim_path, entry, have_run};

/// Pause after one failure. It doubles with each further one.
const FIRST_RETRY: Duration = Duration::from_secs(30);
const LONGEST_RETRY: Duration = Duration::from_mins(15);
/// How many PVCs that left the backup are remembered, the latest first.
const MOST_GONE: usize = 100;

impl Pass<'_> {
    /// Ends a run whose AppRestore has ended.
    pub(super) fn restored(&mut self, mut run: Run, restore: &AppRestoreStatus) {
        for type_ in condition::differences().chain(NOTICES).chain([
            FILES_IGNORED,
            OBJECTS_LEFT_OUT,
            AUTOMATION_NOT_HELD,
            OWNERS_UNREAD,
        ]) {
            let mut found = restore.differences.get(type_).cloned();
            if type_ == condition::RESTORE_HOOKS_IGNORED
                && self.observed.runs_restore_hooks
                && have_run(run.backup_hook_status.as_ref())
            {
                found = None;
            }
            // One that failed may not have looked.
            if found.is_some() || restore.status == Some(RestorePhase::Succeeded) {
                self.warn(type_, found);
            }
        }
        if restore.status != Some(RestorePhase::Succeeded) {
            if restore.volumes_written {
                self.take_volumes(&run, &restore.volumes);
                self.tear(&run);
            } else if restore.status == Some(RestorePhase::Cancelled) && self.is_superseded(&run) {
                return self.supersede(run);
            }
            let reason = restore
                .reason
                .as_deref()
                .unwrap_or(condition::RESTORE_FAILED);
            return self.fail(run, reason, restore.message.as_deref().unwrap_or_default());
        }
        if self.observed.sync.part == Part::Resources {
            self.out.step = Some(Step::Record(restore.replicas.clone()));
            return self.succeed(run, RunResult::Completed);
        }
        run.bytes = Some(restore.volumes.iter().map(|volume| volume.bytes).sum());
        match self.record_volumes(&run, &restore.volumes) {
            // A PVC without data in the point was accepted when that was taken. The operation warns of it.
            _ if self.observed.points.wants(&run) => {
                let before = &self.observed.sync.status.volumes;
                let is_deleted = |v: &Volume| {
                    v.state == VolumeState::Gone
                        && entry(before, &v.namespace, &v.pvc)
                            .is_some_and(|was| points::is_deletable(was, &run))
                };
                self.out.status.volumes.retain(|v| !is_deleted(v));
                self.succeed(run, RunResult::Completed)
            }
            Ok(()) => self.succeed(run, RunResult::Completed),
            Err(why) => self.fail(run, reason::VOLUMES_NOT_BACKED_UP, &why),
        }
    }

    /// Ends the run of a point from when the instance had no PVC.
    pub(super) fn restored_no_volumes(&mut self, run: Run) {
        (self.out.status.volumes, self.out.status.torn) = (Vec::new(), None);
        for type_ in [condition::STANDBY_TORN, condition::STALE_FILES] {
            self.warn(type_, None);
        }
        self.skip(run);
    }

    /// Takes over the volumes of a restore that succeeded. An error names those without which it is no restore point.
    fn record_volumes(&mut self, run: &Run, volumes: &[Volume]) -> Result<(), String> {
        let before = &self.observed.sync.status.volumes;
        let whole = self.take_volumes(run, volumes);
        let skipped: Vec<&Volume> = volumes.iter().filter(|v| is_skipped(v)).collect();
        let from_snapshots = self.observed.takes_snapshots(run);
        // Also one that the source lacks or has not bound: it may be created or bound later, and is empty then.
        let is_copied = |claim: &String| {
            (volumes.iter()).any(|it| it.state.is_carried() && claim_path(it) == *claim)
        };
        (self.out.status.claims_left_behind).retain(|claim| !is_copied(claim));
        let mut left = self.out.status.claims_left_behind.clone();
        left.retain(|claim| skipped.iter().any(|it| claim_path(it) == *claim));
        let is_spared =
            |v: &Volume| v.state == VolumeState::NotMounted && left.contains(&claim_path(v));
        let spared = match left.is_empty() {
            true => String::new(),
            false => format!(
                "The failover did not bring the data of PVC {}. Save it from cluster {} first: a sync overwrites it once a pod mounts the PVC. ",
                words::list(&left),
                run.target_cluster
            ),
        };
        let advice = match self.observed.copies_unmounted {
            true => "",
            false => "set spec.copyUnmountedVolumes in the instance, ",
        };
        let lacks = |volumes: &[&Volume]| {
            if from_snapshots && volumes.iter().all(|it| is_spared(it)) {
                return spared.trim_end().to_owned();
            }
            if from_snapshots {
                return format!(
                    "{spared}The backup has no data for {}: the PVC was not Bound when the snapshots were taken, or the pod of its clone was deleted. Run: {}",
                    words::list_by(volumes, |volume| claim_name(volume)),
                    words::kubectl(&run.source_cluster, &volumes[0].namespace, "get pvc,events")
                );
            }
            format!(
                "{spared}The backup has no data for {}. Velero needs a running pod to read a volume. Start one, {advice}or label the PVC velero.io/exclude-from-backup=true. Run: kubectl --context {} -n {} get pods,pvc",
                words::list_by(volumes, |volume| why_skipped(volume)),
                run.source_cluster,
                volumes[0].namespace
            )
        };
        self.warn(
            condition::VOLUMES_SKIPPED,
            (!skipped.is_empty()).then(|| lacks(&skipped)),
        );
        let stale: Vec<String> = volumes
            .iter()
            .filter_map(|v| Some(format!("{} ({})", claim_name(v), v.message.as_ref()?)))
            .collect();
        self.warn(
            condition::STALE_FILES,
            (!stale.is_empty()).then(|| {
                format!(
                    "Cluster {} may still have files that were deleted on the source: {}.",
                    run.target_cluster,
                    words::list(&stale)
                )
            }),
        );

        if whole {
            self.out.status.torn = None;
            self.warn(condition::STANDBY_TORN, None);
        }

        // A PVC that nothing uses, as a StatefulSet leaves when it shrinks, must not end the protection of the others. But
        // one that had a pod a run ago may be between two pods, and fails this run.
        let nothing_copied = !volumes.iter().any(|volume| volume.state.is_carried());
        // A planned failover pauses the schedules before its final sync. No later run would replace an old copy.
        let is_final = self.observed.sync.paused;
        let is_missed = |v: &&Volume| {
            if is_spared(v) && !nothing_copied {
                return false;
            }
            // Its Job started or ended at the wrong moment, or its source pod did not run.
            let idle = &self.observed.sync.status.idle_claims;
            let has_copy =
                entry(before, &v.namespace, &v.pvc).is_some_and(|it| it.backup_time.is_some());
            if matches!(
                v.state,
                VolumeState::NotMounted | VolumeState::PodNotRunning
            ) && self.observed.copies_unmounted
                && idle.contains(&claim_path(v))
                && (has_copy || !nothing_copied)
            {
                return is_final && has_copy && !left.contains(&claim_path(v));
            }
            v.state != VolumeState::NotMounted
                || nothing_copied
                || entry(before, &v.namespace, &v.pvc).is_some_and(|was| {
                    !matches!(was.state, VolumeState::NotMounted | VolumeState::Excluded)
                        && (from_snapshots || !super::last::was_idle(was))
                })
        };
        let missed: Vec<&Volume> = skipped.into_iter().filter(is_missed).collect();
        if missed.is_empty() {
            Ok(())
        } else {
            Err(lacks(&missed))
        }
    }

    /// Puts the volumes into status. One that was left half written stays so until a backup has it: returns whether there
    /// is none such.
    fn take_volumes(&mut self, run: &Run, volumes: &[Volume]) -> bool {
        let before = &self.observed.sync.status;
        let torn_here = before.torn_on(&run.target_cluster).is_some();
        let still_torn = |now: &Volume| {
            let was = entry(&before.volumes, &now.namespace, &now.pvc)?;
            (torn_here
                && is_skipped(now)
                && matches!(was.state, VolumeState::Pending | VolumeState::Failed))
            .then_some(was)
        };
        self.out.status.volumes = volumes
            .iter()
            .map(|v| still_torn(v).unwrap_or(v).clone())
            .collect();
        let whole = self.out.status.volumes == volumes;
        let same_standby = before
            .last_success
            .as_ref()
            .is_none_or(|last| last.target_cluster == run.target_cluster);
        for volume in &mut self.out.status.volumes {
            if volume.state == VolumeState::Verified {
                volume.backup_time = Some(run.backup_time.clone());
            } else if same_standby && !volume.state.is_carried() {
                let was = entry(&before.volumes, &volume.namespace, &volume.pvc);
                volume.backup_time = was.and_then(|was| was.backup_time.clone());
            }
        }
        // Should one come back empty, its copy on the standby is the last.
        let is_gone = |was: &&Volume| {
            let is_listed = entry(volumes, &was.namespace, &was.pvc).is_some();
            same_standby && was.backup_time.is_some() && !is_listed
        };
        let gone = before.volumes.iter().filter(is_gone).take(MOST_GONE);
        self.out.status.volumes.extend(gone.map(|was| Volume {
            state: VolumeState::Gone,
            ..was.clone()
        }));
        whole
    }

    pub(super) fn tear(&mut self, run: &Run) {
        let sync = &self.observed.sync;
        self.out.status.torn = Some(run.clone());
        let message = format!(
            r#"Do not start the application on cluster {}: AppRestore {} left its volumes partly written. The next successful sync fixes this. If the source is lost, restore the same backup again. Run: kubectl -n {} patch datasync {} --type merge -p '{{"spec":{{"trigger":{{"repair":"{}"}}}}}}'"#,
            run.target_cluster,
            sync.app_restore(run),
            meta::namespace(&sync.metadata),
            sync.name(),
            self.now
        );
        self.warn(condition::STANDBY_TORN, Some(message));
    }

    /// Ends a run that found no PVC.
    pub(super) fn skip(&mut self, run: Run) {
        let why = format!(
            "The instance has no PVC on cluster {}, so there is no data to sync.",
            run.source_cluster
        );
        self.succeed(run, RunResult::Skipped);
        self.set(condition::NO_DATA_VOLUMES, true, reason::NO_PVC_FOUND, &why);
    }

    pub(super) fn succeed(&mut self, run: Run, result: RunResult) {
        // The last success describes the standby, which such a run has not changed.
        if self.observed.only_backs_up(&run) {
            return self.end(run, result, None);
        }
        // A run each minute would drown all other events.
        if self.out.status.consecutive_failures > 0 || self.out.status.last_success.is_none() {
            let news = format!(
                "Synced from {} to {}. Recovery point: {}.",
                run.source_cluster, run.target_cluster, run.backup_time.0
            );
            self.out.notes.push(Note::normal("Synced", news));
        }
        self.warn(condition::LATER_OBJECTS, self.observed.points.left.clone());
        self.end(run, result, None);
        let status = &mut self.out.status;
        (status.consecutive_failures, status.next_retry_time) = (0, None);
        (status.last_sync_time, status.last_success) =
            (Some(Time(self.now)), status.history.last().cloned());
    }

    pub(super) fn supersede(&mut self, run: Run) {
        let why = "A failover or repair superseded the sync before it restored anything. The standby is unchanged.";
        self.out.status.next_retry_time = Some(Time(self.now));
        self.end(run, RunResult::Failed, Some((reason::SUPERSEDED, why)));
    }

    pub(super) fn fail(&mut self, run: Run, reason: &str, why: &str) {
        let status = &mut self.out.status;
        let retry = self.now
            + (FIRST_RETRY * (1 << status.consecutive_failures.clamp(0, 10))).min(LONGEST_RETRY);
        status.consecutive_failures = status.consecutive_failures.saturating_add(1);
        status.next_retry_time = Some(Time(retry));
        self.out.notes.push(Note::warning(reason, why));
        let message = format!("The sync failed and will be retried unless paused. {why}");
        self.end(run, RunResult::Failed, Some((reason, &message)));
    }

    fn end(&mut self, mut run: Run, result: RunResult, failure: Option<(&str, &str)>) {
        let (why, message) = failure.unwrap_or_default();
        self.out.status.idle_claims.clear();
        self.out.status.backup_retries = None;
        self.out.status.from_snapshots = false;
        let in_backup = [reason::BACKUP_FAILED, reason::VOLUMES_NOT_BACKED_UP].contains(&why);
        self.set(condition::SYNC_FAILED, failure.is_some(), why, message);
        self.set(condition::BACKUP_FAILED, in_backup, why, message);
        self.set(
            condition::RESTORE_FAILED,
            failure.is_some() && !in_backup && run.restore_name.is_some(),
            why,
            message,
        );
        let status = &mut self.out.status;
        if run.backup_name.is_some() {
            conditions::remove(&mut status.conditions, condition::NO_DATA_VOLUMES);
        }
        status.state = Some(if failure.is_some() {
            SyncState::Failed
        } else {
            SyncState::Ready
        });
        (status.reason, status.message) = failure
            .map(|(why, message)| (why.into(), message.into()))
            .unzip();
        status.overruns += i64::from(
            self.observed
                .sync
                .tick(run.start_time.0)
                .is_some_and(|tick| tick <= self.now),
        );
        run.duration = Some(format!(
            "{}s",
            self.now.duration_since(run.start_time.0).as_secs()
        ));
        (run.completion_time, run.status, run.reason) =
            (Some(Time(self.now)), Some(result), status.reason.clone());
        status.run = None;
        status.history.push(run);
        let surplus = status
            .history
            .len()
            .saturating_sub(self.observed.settings.history_retention);
        status.history.drain(..surplus);
        self.out.requeue = Some(Duration::ZERO);
    }

    fn set(&mut self, type_: &str, holds: bool, reason: &str, message: &str) {
        let all = &mut self.out.status.conditions;
        if holds {
            conditions::set(all, type_, Truth::True, reason, message, None, self.now);
        } else {
            conditions::remove(all, type_);
        }
    }
}

fn is_skipped(volume: &Volume) -> bool {
    !volume.state.is_carried() && volume.state != VolumeState::Excluded
}

fn why_skipped(volume: &Volume) -> String {
    let why = match volume.state {
        VolumeState::PodNotRunning => format!(
            "pod {} was not running",
            volume.pod.as_deref().unwrap_or_default()
        ),
        VolumeState::NotMounted => "no pod mounts it".into(),
        _ => "skipped by Velero, as are block and hostPath volumes".into(),
    };
    format!("{} ({why})", claim_name(volume))
}
