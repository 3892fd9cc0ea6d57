//! The undo point of a reprotect: a backup of the stopped cluster that is about to be overwritten.
//!
//! After a failover that was not lossless, that cluster has the only copy of its last writes. The operation mounts its PVCs
//! with [`source_pods`], and takes both backups through AppBackups of its own: the syncs run the other way. The standby stays
//! locked until the instance lists the point.

use std::collections::BTreeSet;

use farshore_common::last_copy::{Discard, LastCopy, OtherCopy, may_discard};
use farshore_common::points::{Point, PointReason};
use farshore_common::{ObjectRef, Seen, meta, words};
use farshore_testudo_api::app_backup::{AppBackup, AppBackupSpec, BackupRecord, BackupState};
use farshore_testudo_api::app_restore::reason::STORAGE_UNAVAILABLE;
use farshore_testudo_api::app_restore::{Part, VolumeState};
use farshore_testudo_api::instance::StandbyLock;
use farshore_testudo_api::names;
use farshore_testudo_api::operation::{DisasterOperation, OperationType, StepName, reason};
use farshore_testudo_api::points::{KeptPoint, UndoPoint, retention};
use farshore_testudo_api::sync::{Cause, Run, SyncState};
use jiff::SignedDuration;

use super::source_pods::{self, OPERATION};
use super::step::{Halt, Outcome, Step, fail, refuse, skip, wait_on};
use super::{Action, step_at_work};
use crate::app_restore::{Contents, Plan};
use crate::application::Application;
use crate::instance::points::point_name;
use crate::readiness::Fault;
use crate::sync::{last, templates};
use crate::volumes::claim_path;
use crate::{kinds, queue};

/// How long the point stays at least. Missing writes may be noticed only at the end of a month.
const LIFETIME: SignedDuration = SignedDuration::from_hours(30 * 24);

/// What the step `UndoPoint` goes by, beside the source pods.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    /// The operation's AppBackups.
    pub backups: Vec<AppBackup>,
    /// The [`data_backup`], as the bucket has it.
    pub contents: Option<Result<Contents, Fault>>,
}

/// The cluster whose PVCs a reprotect has to read now, to plan or start its source pods.
pub fn cluster_to_read(operation: &DisasterOperation) -> Option<&str> {
    let status = operation.status.as_ref()?;
    let is_due = match step_at_work(status)?.name {
        StepName::ScaleDownTarget => operation.spec.operation_type == OperationType::Reprotect,
        StepName::UndoPoint => status.undo_point.is_none(),
        _ => false,
    };
    if !is_due {
        return None;
    }
    status.target_cluster.as_deref()
}

/// Whether it has reached the step that creates source pods and AppBackups, which must be cleaned up.
pub fn has_begun(operation: &DisasterOperation) -> bool {
    let mut steps = operation.status.iter().flat_map(|status| &status.steps);
    steps.any(|step| step.name == StepName::UndoPoint && step.start_time.is_some())
}

fn app_backup_name(operation: &DisasterOperation, part: Part) -> String {
    let instance = operation.spec.instance_name.as_deref().unwrap_or_default();
    let attempt = queue::trigger(operation).unwrap_or_default();
    names::undo_backup(&kinds::sync_name(part, instance), &attempt)
}

fn record_of(app: &AppBackup) -> Option<&BackupRecord> {
    app.status.as_ref()?.history.first()
}

/// The completed backup of the volumes, as a run that would restore it where it was taken.
pub fn data_backup(operation: &DisasterOperation, backups: &[AppBackup]) -> Option<Run> {
    let app = meta::named(backups, &app_backup_name(operation, Part::Data))?;
    let record = record_of(app).filter(|it| it.managed_status == BackupState::Completed)?;
    let (cluster, time) = (&app.spec.cluster, record.request_timestamp.clone()?);
    Some(Run {
        backup_name: Some(record.name.clone()),
        storage_repository: app.spec.template.storage_location.clone()?,
        ..Run::new(Cause::Repair, cluster, cluster, time)
    })
}

fn may_write(application: &Application) -> bool {
    application.runs() || !application.pods.is_empty() || !application.unmanaged_pods.is_empty()
}

impl<'a> Step<'a> {
    /// Runs `act` with the target in the place of the source, where source pods run.
    fn on_target<T>(&mut self, act: impl FnOnce(&mut Self) -> T) -> T {
        std::mem::swap(&mut self.source, &mut self.target);
        let result = act(self);
        std::mem::swap(&mut self.source, &mut self.target);
        result
    }

    /// Before a reprotect stops its target. Without a lock, only the running application or the marks of its PVCs have kept
    /// syncs away from what it wrote there.
    pub(super) fn prepare_undo_point(&mut self) -> Outcome<()> {
        if let Some(target) = self.target.seen.present()
            && (may_write(target) || (self.lock().is_none() && target.may_have_own_writes()))
        {
            self.out.status.target_was_running = true;
        }
        let (target, synced) = (
            self.target.seen.present(),
            &self.seen.syncs.data.status.volumes,
        );
        self.out.status.target_was_running |=
            target.is_some_and(|it| it.was_started() || it.other_writer(synced).is_some());
        if !self.out.status.target_was_running {
            return Ok(());
        }
        self.set_lock(Some(StandbyLock::FormerPrimary))?;
        let mut syncs = self.seen.syncs.both();
        if let Some(sync) = syncs.find(|it| it.status.state == Some(SyncState::InProgress)) {
            return self.wait_for(sync, "may still write to the standby");
        }
        self.on_target(Self::record_source_pods)
    }

    /// The step `UndoPoint`.
    pub(super) fn take_undo_point(&mut self) -> Outcome {
        let (source, target) = (self.source.cluster, self.target.cluster);
        if self.may_overwrite(false).is_ok() {
            self.on_target(|step| step.delete_source_pods(|_| true));
            if self.has_consent() {
                return skip(format!(
                    "spec.discardWritesOn is set: the writes that only cluster {target} has are lost."
                ));
            }
            return skip(format!("Cluster {target} has no writes to save."));
        }
        let why = match self.on_target(Self::back_up) {
            Ok(undo) => {
                let name = &undo.point.summary.name;
                if self.may_overwrite(undo.skipped.is_empty()).is_ok() {
                    return Ok(format!("The data of cluster {target} is point {name}."));
                }
                format!("Point {name} lacks PVC {}.", words::list(&undo.skipped))
            }
            Err(Halt::Fail(_, why)) => why,
            Err(Halt::Wait(cause, _) | Halt::Blocked(cause, _)) if self.age >= self.timeout => {
                format!("Timed out: {cause}.")
            }
            Err(halt) => return Err(halt),
        };
        let message = format!(
            "Cluster {target} was not overwritten: it may hold writes that never reached cluster {source}, and they cannot be saved. Fix the cause and reprotect again, or accept their loss with spec.discardWritesOn: {target}. {why}"
        );
        fail(reason::UNDO_POINT_FAILED, message)
    }

    fn has_consent(&self) -> bool {
        self.spec.discard_writes_on.as_deref() == Some(self.target.cluster)
    }

    fn may_overwrite(&self, has_point: bool) -> Result<(), LastCopy> {
        let instance = self.seen.instance.as_ref();
        let is_saved = instance
            .and_then(|it| it.status.as_ref())
            .is_some_and(|it| it.former_primary_is_saved);
        // Without the lock it is a standby, which has only what syncs have brought.
        let other = if self.out.status.target_was_running || (self.lock().is_some() && !is_saved) {
            OtherCopy::LacksWrites
        } else {
            OtherCopy::Complete
        };
        may_discard(&Discard {
            other_cluster: self.source.cluster,
            other: &Seen::Present(other),
            has_point,
            has_consent: self.has_consent(),
        })
    }

    /// Ends when the instance lists a point of the source.
    fn back_up(&mut self) -> Outcome<UndoPoint> {
        let Some(undo) = self.out.status.undo_point.clone() else {
            self.out.status.undo_point = Some(self.await_backups()?);
            return self.await_listing();
        };
        self.delete_source_pods(|_| true);
        if self.instance()?.testable(&undo.point.summary.name).is_err() {
            return self.await_listing();
        }
        Ok(undo)
    }

    fn await_listing<T>(&self) -> Outcome<T> {
        let instance = meta::name(&self.instance()?.metadata);
        let instance = ObjectRef::new("DisasterInstance", self.namespace(), instance);
        wait_on(instance, "is keeping the backups as a point")
    }

    fn await_backups(&mut self) -> Outcome<UndoPoint> {
        let cluster = self.source.cluster;
        if may_write(self.source.application()?) {
            return refuse(format!("The application still runs on cluster {cluster}."));
        }
        let synced = &self.seen.syncs.data.status.volumes;
        if let Some(pod) = self.source.application()?.other_writer(synced) {
            return refuse(format!(
                "{pod} can still write to a PVC on cluster {cluster}."
            ));
        }
        let contents = &self.source_contents()?.contents;
        if contents.claims.is_empty() && contents.workloads.is_empty() {
            return skip(format!("Cluster {cluster} has no workloads and no PVCs."));
        }
        let mut parts = vec![Part::Resources];
        if !self.seen.lossless.recorded.is_empty() {
            parts.push(Part::Data);
        }
        if parts.iter().any(|part| self.app_backup(*part).is_none()) {
            self.start_source_pods()?;
            for part in &parts {
                let backup = self.new_app_backup(*part)?;
                self.out.actions.push(Action::CreateBackup(backup));
            }
        }
        let mut records = Vec::new();
        for part in parts {
            records.push(self.completed(part)?);
        }
        let copied = self.copied_claims()?;
        let skipped = Vec::from_iter(&self.claims_to_save()? - &copied);
        let requested = |record: &BackupRecord| meta::time_or(&record.request_timestamp, self.now);
        let time = records.iter().map(|it| requested(it)).min();
        let time = time.unwrap_or(self.now);
        let name = format!("{}-discarded", point_name(time));
        let mut summary = Point::new(&name, time, PointReason::BeforeDiscard, cluster);
        summary.partial = !skipped.is_empty();
        // Nothing writes during the backups.
        summary.one_moment = true;
        let point = KeptPoint {
            summary,
            source_cluster: cluster.into(),
            storage_repository: self.config()?.spec.repository().into(),
            data_backup: records.get(1).map(|it| it.name.clone()),
            resource_backup: records[0].name.clone(),
            resource_time: meta::time(requested(records[0])),
            scope_hash: self
                .instance()?
                .status
                .as_ref()
                .and_then(|it| it.scope_hash.clone()),
            keep_until: Some(meta::time(time + self.lifetime())),
        };
        Ok(UndoPoint {
            point,
            copied: Vec::from_iter(copied),
            skipped,
        })
    }

    fn lifetime(&self) -> SignedDuration {
        let settings = self
            .seen
            .instance
            .as_ref()
            .and_then(|it| it.spec.recovery_points.as_ref());
        let own = settings.and_then(|it| retention(it, None).ok());
        own.map_or(LIFETIME, |it| it.length().max(LIFETIME))
    }

    fn app_backup(&self, part: Part) -> Option<&'a AppBackup> {
        let name = app_backup_name(&self.seen.operation, part);
        meta::named(&self.seen.undo.backups, &name)
    }

    /// One without an action takes a single backup. Velero expires that, whatever becomes of the instance.
    fn new_app_backup(&self, part: Part) -> Outcome<Box<AppBackup>> {
        let (instance, operation) = (self.instance()?, &self.seen.operation);
        let repository = self.config()?.spec.repository();
        let mut template = templates::backup(part, instance, repository, &self.seen.syncs.excluded);
        template.ttl = Some(format!("{}h", self.lifetime().as_hours() + 1));
        if part == Part::Data {
            last::adapt_backup(&mut template, meta::name(&instance.metadata));
        }
        let spec = AppBackupSpec {
            cluster: self.source.cluster.into(),
            template,
            timeout: templates::backup_timeout(instance),
            ..AppBackupSpec::default()
        };
        let mut backup = Box::new(AppBackup::new(&app_backup_name(operation, part), spec));
        let uid = meta::uid(&operation.metadata);
        backup.metadata.labels = Some([(OPERATION.into(), uid.into())].into());
        Ok(backup)
    }

    fn completed(&self, part: Part) -> Outcome<&'a BackupRecord> {
        match self.app_backup(part).and_then(record_of) {
            Some(record) if record.managed_status == BackupState::Completed => Ok(record),
            Some(record) if record.managed_status != BackupState::InProgress => fail(
                reason::UNDO_POINT_FAILED,
                record.message.clone().unwrap_or_default(),
            ),
            _ => {
                let name = app_backup_name(&self.seen.operation, part);
                let backup = ObjectRef::new("AppBackup", self.namespace(), &name);
                wait_on(backup, &format!("is backing up {}", self.source.cluster))
            }
        }
    }

    /// The PVCs that the backup has data for. Velero reports Completed even if it skips one, so the bucket decides.
    fn copied_claims(&self) -> Outcome<BTreeSet<String>> {
        let Some(run) = data_backup(&self.seen.operation, &self.seen.undo.backups) else {
            return Ok(BTreeSet::new());
        };
        let contents = match &self.seen.undo.contents {
            Some(Ok(contents)) => contents.clone(),
            Some(Err(fault)) if fault.reason != STORAGE_UNAVAILABLE => {
                return fail(fault.reason, format!("{}.", fault.cause));
            }
            _ => {
                let name = &run.storage_repository;
                let repository = ObjectRef::new("StorageRepository", self.namespace(), name);
                return wait_on(repository, "cannot be read");
            }
        };
        let request = templates::Request {
            part: Part::Data,
            instance: self.instance()?,
            config: &self.config()?.spec,
            sites: &self.seen.sites,
            point: &run,
            trafficless: None,
            first: false,
            drill: None,
        };
        let spec = templates::restore(&request).or_else(refuse)?;
        let volumes = Plan::of(&spec, contents).volumes;
        let copied = volumes.iter().filter(|it| it.state == VolumeState::Pending);
        Ok(copied.map(claim_path).collect())
    }

    /// The PVCs that syncs may overwrite: those that Velero can read, and those that it has copied before.
    fn claims_to_save(&self) -> Outcome<BTreeSet<String>> {
        let planner = self.planner()?;
        let plan = planner.plan(self.source_contents()?, false, &self.seen.lossless.recorded);
        let mut claims = BTreeSet::from_iter(plan.pods.iter().flat_map(source_pods::copied_claims));
        claims.extend(plan.left_behind.into_iter().filter(|claim| {
            let (namespace, name) = claim.split_once('/').unwrap_or_default();
            planner.was_copied(namespace, name)
        }));
        Ok(claims)
    }
}
