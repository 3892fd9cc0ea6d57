//! DataSync and ResourceSync: when a run starts, and its way through an AppBackup and an AppRestore.
//!
//! A run is in status before anything is made for it, and the names of what is made follow from it. So an operator that
//! dies finds the same backup and the same restore again.

mod advance;
pub mod downtime;
pub mod first_backup;
pub mod follow;
pub mod last;
pub mod live;
mod outcome;
pub mod points;
pub mod record;
pub mod retention;
pub mod snapshots;
mod source_marks;
pub(crate) mod source_pod;
mod start;
pub mod templates;
#[cfg(test)]
mod tests;
mod trigger;
pub mod unchanged;
mod volume_policy;

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_common::meta;
use farshore_common::progress::Progress;
use farshore_common::{Note, conditions};
use farshore_testudo_api::app_backup::{AppBackup, AppBackupSpec, PODS_MAY_BE_FROZEN};
use farshore_testudo_api::app_restore::{AppRestore, AppRestoreSpec, Part};
use farshore_testudo_api::config::DisasterConfigSpec;
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::names;
use farshore_testudo_api::sync::{
    Cause, DataSync, ResourceSync, Run, SyncStatus, TrafficlessConfig, Trigger, condition,
};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
pub use start::Inventory;

use super::readiness::{Fault, Report};
use super::settings::Settings;
use crate::modifiers::Direction;
use crate::sites::{Mapping, Sites};

/// A DataSync or a ResourceSync.
#[derive(Clone, Debug)]
pub struct AnySync {
    /// Which of the two.
    pub part: Part,
    /// Its metadata.
    pub metadata: ObjectMeta,
    /// Name of its DisasterInstance.
    pub instance: String,
    /// Its status.
    pub status: SyncStatus,
    trigger: Trigger,
    paused: bool,
    keep_backups: Option<i32>,
    trafficless: Option<TrafficlessConfig>,
    excluded: Vec<String>,
}

impl From<DataSync> for AnySync {
    fn from(sync: DataSync) -> Self {
        Self {
            part: Part::Data,
            metadata: sync.metadata,
            instance: sync.spec.instance,
            status: sync.status.unwrap_or_default(),
            trigger: sync.spec.trigger,
            paused: sync.spec.paused,
            keep_backups: sync.spec.keep_backups,
            trafficless: sync.spec.trafficless_config,
            excluded: Vec::new(),
        }
    }
}

impl From<ResourceSync> for AnySync {
    fn from(sync: ResourceSync) -> Self {
        Self {
            part: Part::Resources,
            metadata: sync.metadata,
            instance: sync.spec.instance,
            status: sync.status.unwrap_or_default(),
            trigger: sync.spec.trigger,
            paused: sync.spec.paused,
            keep_backups: sync.spec.keep_backups,
            trafficless: None,
            excluded: sync.spec.exclude_resources,
        }
    }
}

impl AnySync {
    /// Its name.
    pub fn name(&self) -> &str {
        meta::name(&self.metadata)
    }

    /// Its kind.
    pub fn kind(&self) -> &'static str {
        crate::kinds::sync(self.part).kind
    }

    /// The labels of what it makes.
    pub fn labels(&self) -> BTreeMap<&'static str, String> {
        BTreeMap::from([
            (labels::ORIGIN, labels::ORIGIN_INSTANCE.into()),
            (labels::OWNER_KIND, self.kind().to_lowercase()),
            (labels::OWNER_NAME, names::label(self.name())),
        ])
    }

    /// Name of its AppBackup.
    pub fn app_backup(&self) -> String {
        match self.part {
            Part::Data => names::data_backup(self.name()),
            Part::Resources => names::resource_backup(self.name()),
        }
    }

    /// Name of the AppRestore of a run, whether or not it exists yet.
    pub fn app_restore(&self, run: &Run) -> String {
        let mut backup = run.backup_name.clone().unwrap_or_default();
        if run.trigger == Cause::Repair {
            backup += &run.start_time.0.to_string();
        }
        match self.part {
            Part::Data => names::data_restore(self.name(), &backup),
            Part::Resources => names::resource_restore(self.name(), &backup),
        }
    }

    /// Name of a run's [`Observed::second_restore`].
    pub fn second_restore(&self, run: &Run) -> String {
        format!("{}-2", self.app_restore(run))
    }
}

/// What the decision needs.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The sync.
    pub sync: AnySync,
    /// The progress of [`Self::restore`] if that exists, else of [`Self::backup`].
    pub progress: Option<Progress>,
    /// When it was looked at. What is read depends on what is due, so the decision goes by the same moment.
    pub now: Timestamp,
    /// The operator's limits.
    pub settings: Settings,
    /// Its instance, if that exists.
    pub instance: Option<DisasterInstance>,
    /// The instance's DisasterConfig, if that exists.
    pub config: Option<DisasterConfigSpec>,
    /// Read with the config.
    pub sites: Sites,
    /// Its AppBackup, if that exists.
    pub backup: Option<AppBackup>,
    /// The AppRestore of the run in progress, if that exists.
    pub restore: Option<AppRestore>,
    /// The AppRestore that repeats it, if that exists. It links owners, and restores [`crate::field_managers`].
    pub second_restore: Option<AppRestore>,
    /// Whether the run needs that one.
    pub restores_again: bool,
    /// Both clusters, or why no run can begin. Read only when a run with a backup is [`Self::due`].
    pub inventory: Option<Result<Inventory, Fault>>,
    /// The trigger of the [`last`] sync that a lossless failover waits for.
    pub last_sync: Option<String>,
    /// That failover.
    pub failover: unchanged::Failover,
    /// The instance's recovery points.
    pub points: points::Points,
    /// Whether the run in progress, or the one that is due, copies from snapshots.
    pub from_snapshots: bool,
    /// The source, or why a request to it failed. Read only if [`Decision::asks_for_source`].
    pub source: Option<Result<snapshots::Source, farshore_common::Cause>>,
    /// Whether its instance copies the PVCs that no pod mounts.
    pub copies_unmounted: bool,
    /// Whether its instance's `spec.runRestoreHooks` is not false.
    pub runs_restore_hooks: bool,
    /// The source, or why it could not be read. Read only if [`Self::needs_live_source`].
    pub live: Option<Result<live::Source, farshore_common::Cause>>,
}

impl Observed {
    /// Source and target: the instance's roles, else those of its DisasterConfig.
    pub fn direction(&self) -> Option<(&str, &str)> {
        let fallback = self
            .config
            .as_ref()
            .map(|c| (&*c.source_cluster, &*c.target_cluster));
        self.instance.as_ref()?.roles().or(fallback)
    }

    /// How classes are mapped from the source to the target.
    pub fn mapping(&self) -> Option<Mapping<'_>> {
        let (source, _) = self.direction()?;
        Some(Mapping {
            sites: &self.sites,
            policy: self.instance.as_ref()?.spec.restore_policy.as_ref(),
            direction: Direction::in_config(self.config.as_ref()?, source).ok()?,
        })
    }

    /// The settings of the pods that a run creates on its source.
    fn source_pods(&self, run: &Run) -> TrafficlessConfig {
        let instance = self.instance.as_ref();
        self.sites.trafficless(
            &run.source_cluster,
            self.sync.trafficless.as_ref(),
            self.config.as_ref(),
            instance.and_then(|instance| instance.spec.restore_policy.as_ref()),
        )
    }

    /// Whether this value of `trigger.manual` asks for a last sync, which runs although the standby is locked.
    fn is_last_sync(&self, manual: &Option<String>) -> bool {
        manual.is_some() && *manual == self.last_sync
    }

    /// Whether a run backs up clones. A last sync needs none: nothing writes, and they would add to the downtime.
    fn takes_snapshots(&self, run: &Run) -> bool {
        self.from_snapshots && !run.is_of_point() && !self.is_last_sync(&run.manual)
    }

    /// Whether this sync has requested no backup in its config's repository. A rebuilt hub has its last run, but not its
    /// AppBackup.
    pub fn has_no_backup(&self) -> bool {
        let repository = self.config.as_ref().map(|it| it.repository());
        let requested =
            (self.backup.as_ref()).and_then(|it| it.spec.template.storage_location.as_deref());
        let last = (self.sync.status.last_success.as_ref()).filter(|run| run.backup_name.is_some());
        let mut used = requested
            .into_iter()
            .chain(last.map(|run| run.storage_repository.as_str()));
        !used.any(|it| Some(it) == repository)
    }

    /// Whether a failover has taken the standby.
    pub fn is_locked(&self) -> bool {
        self.instance
            .as_ref()
            .is_some_and(DisasterInstance::standby_locked)
    }
}

/// A write to the hub.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Gives the AppBackup this spec.
    RequestBackup(Box<AppBackupSpec>),
    /// Creates the AppRestore of this name.
    CreateRestore(String, Box<AppRestoreSpec>),
    /// Cancels the AppRestore of this name, unless Velero has begun it.
    Withdraw(String),
    /// Takes the replicas of a backup into the record, as [`record::updated`] says.
    Record(BTreeMap<String, i32>),
}

/// What to do. The step comes before the status.
#[derive(Clone, Debug, Default)]
pub struct Decision {
    /// The write, if one is needed.
    pub step: Option<Step>,
    /// Snapshots, clones and pods to create on the source of the run, in this order.
    pub create: Vec<(crate::kinds::Kind, serde_json::Value)>,
    /// Source pods to delete there.
    pub delete: Vec<crate::application::TrafficlessPod>,
    /// The ConfigMap with the volume policy that the step needs there.
    pub volume_policy: Option<serde_json::Value>,
    /// Whether to decide again, with [`Observed::source`].
    pub asks_for_source: bool,
    /// The new status.
    pub status: SyncStatus,
    /// Events.
    pub notes: Vec<Note>,
    /// When to look again at the latest.
    pub requeue: Option<Duration>,
}

/// The next step and status of a sync.
pub fn decide(observed: &Observed) -> Decision {
    let (sync, now) = (&observed.sync, observed.now);
    let mut pass = Pass {
        observed,
        now: meta::time(now).0,
        out: Decision {
            status: sync.status.clone(),
            ..Decision::default()
        },
    };
    (pass.out.status.progress, pass.out.status.obstacle) = (None, None);
    match sync.invalid_trigger() {
        Some(message) => {
            let reason = condition::INVALID_TRIGGER;
            let mut report = Report::new(&mut pass.out.status.conditions, &sync.metadata, pass.now);
            if report.set(condition::INVALID_TRIGGER, true, reason, &message) {
                pass.out
                    .notes
                    .push(Note::warning(condition::INVALID_TRIGGER, message));
            }
        }
        None => pass.warn(condition::INVALID_TRIGGER, None),
    }
    let frozen = observed.backup.as_ref().and_then(AppBackup::frozen_pods);
    pass.warn(PODS_MAY_BE_FROZEN, frozen.map(Into::into));
    match (sync.status.run.clone(), observed.due()) {
        (Some(run), _) => {
            pass.out.status.undo_volumes.clear();
            pass.advance(run)
        }
        (None, Some(cause)) => {
            pass.out.status.undo_volumes.clear();
            pass.start(cause)
        }
        (None, None) => {
            pass.out.requeue = observed
                .next_run()
                .map(|(at, _)| super::schedule::until(at, now))
        }
    }
    conditions::observed(&mut pass.out.status.conditions, sync.metadata.generation);
    pass.out
}

/// One look at a sync.
struct Pass<'a> {
    observed: &'a Observed,
    now: Timestamp,
    out: Decision,
}

impl Pass<'_> {
    /// A condition that is there only while it has something to say, and an event when it comes.
    fn warn(&mut self, type_: &str, message: Option<String>) {
        let mut report = Report::new(
            &mut self.out.status.conditions,
            &self.observed.sync.metadata,
            self.now,
        );
        report.warn(type_, message);
        self.out.notes.extend(report.notes);
    }
}
