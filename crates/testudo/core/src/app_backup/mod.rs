//! An AppBackup. A request becomes an entry of the history before anything is created, and every entry ends: whoever
//! asked waits for that alone.

pub mod deletion;
mod history;
mod hooks;
pub mod manifests;
#[cfg(test)]
mod tests;
pub mod volumes;

use std::collections::BTreeMap;
use std::time::Duration;

use farshore_common::projection::Pod;
use farshore_common::text::given;
use farshore_common::{Cause, Note, Seen, meta, object};
use farshore_testudo_api::app_backup::{
    AppBackup, AppBackupPhase, AppBackupStatus, BackupAction, BackupActionType, BackupRecord,
    BackupState, PODS_MAY_BE_FROZEN,
};
use farshore_testudo_api::{DisasterPolicy, names, velero};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use serde::Deserialize;
use serde_json::{Value, json};

use self::history::{CANCELED, REQUESTED, TIMED_OUT};
use super::copies::Backlog;
use super::schedule;
use super::settings::Settings;

/// Time between looks while a backup runs, something is being removed, or a schedule is kept.
const POLL: Duration = Duration::from_secs(30);

/// What is read of a Velero Backup.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Backup {
    /// Its metadata.
    pub metadata: ObjectMeta,
    /// Its spec.
    #[serde(default)]
    pub spec: velero::BackupSpec,
    /// Its status.
    #[serde(default)]
    pub status: velero::Status,
}

impl Backup {
    /// Its name.
    pub fn name(&self) -> &str {
        meta::name(&self.metadata)
    }

    /// Whether it is in Velero's queue, and of another application than this AppBackup.
    pub fn waits_behind(&self, app: &AppBackup) -> bool {
        history::is_queued(self.status.phase())
            && self.spec.included_namespaces != app.spec.template.included_namespaces
    }

    /// The next step towards removing it with its data. Deleting the object alone would leave the data, from which Velero
    /// makes the object anew.
    pub fn removal(&self) -> Step {
        match self.status.phase() {
            // Not ReadyToStart: Velero 1.18 would keep the place of a deleted one, and start no other until it restarts.
            "" | "New" | "Queued" | "FailedValidation" => {
                Step::Withdraw(self.name().into(), self.metadata.resource_version.clone())
            }
            phase if velero::has_ended(phase) || phase == "Deleting" => {
                Step::Delete(manifests::delete_request(self))
            }
            _ => Step::CancelVolumes(self.name().into()),
        }
    }
}

/// An AppBackup and what it has on its cluster.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The AppBackup.
    pub app: AppBackup,
    /// Read only if [`Decision::asks_for_backlog`].
    pub backlog: Option<Backlog>,
    /// The policy that it names, if that exists.
    pub policy: Option<DisasterPolicy>,
    /// Its Backups.
    pub backups: Seen<Vec<Backup>>,
    /// Its Schedule.
    pub schedule: Seen<Value>,
    /// Why Velero cannot take a backup now: it does not run, or the location cannot be used.
    pub obstacle: Option<Cause>,
    /// The operator's limits.
    pub settings: Settings,
    /// Velero's namespace on its cluster.
    pub velero_namespace: String,
    /// The PodVolumeBackups of those Backups that are running or have just ended.
    pub volumes: Vec<Value>,
    /// The DataUploads of the running Backups that use Velero's data mover.
    pub uploads: Vec<Value>,
    /// The results files of the Backups that have just ended with errors.
    pub results: BTreeMap<String, Seen<Value>>,
    /// Whether Backups of other applications are queued. Read only if [`Decision::asks_for_queue`].
    pub others_wait: bool,
    /// The pods in its namespaces. Read only if [`Decision::asks_for_pods`].
    pub pods: Option<Vec<Pod>>,
}

impl Observed {
    fn backup(&self, name: &str) -> Option<&Backup> {
        self.backups.present()?.iter().find(|b| b.name() == name)
    }

    /// Whether the stored history does not know the end of a backup yet.
    pub fn was_running(&self, name: &str) -> bool {
        match self.app.record(name) {
            Some(record) => record.managed_status == BackupState::InProgress,
            None => self.backup(name).is_some_and(|backup| {
                let history = self.app.status.iter().flat_map(|s| &s.history);
                let oldest = history.last().and_then(|r| r.request_timestamp.as_ref());
                backup.metadata.creation_timestamp.as_ref() > oldest
            }),
        }
    }
}

/// A write to Velero's namespace.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Creates this Backup.
    Create(Value),
    /// Deletes a Backup that has stored nothing, if it still has this resourceVersion.
    Withdraw(String, Option<String>),
    /// Stops the PodVolumeBackups of a running Backup, which then ends and frees Velero's queue.
    CancelVolumes(String),
    /// Patches the PodVolumeBackup of this name.
    PatchVolume(String, Value),
    /// Creates this DeleteBackupRequest, again if Velero has refused it.
    Delete(Value),
    /// Applies this Schedule.
    Schedule(Value),
    /// Deletes the Schedule of this name.
    Unschedule(String),
}

/// What to do. The status is written before the steps.
#[derive(Clone, Debug, Default)]
pub struct Decision {
    /// The status.
    pub status: AppBackupStatus,
    /// Whether to decide again, with [`Observed::backlog`].
    pub asks_for_backlog: bool,
    /// The steps.
    pub steps: Vec<Step>,
    /// Events.
    pub notes: Vec<Note>,
    /// When to look again if nothing changes.
    pub requeue: Option<Duration>,
    /// Whether to decide again, with [`Observed::pods`].
    pub asks_for_pods: bool,
    /// Whether to decide again, with [`Observed::others_wait`].
    pub asks_for_queue: bool,
}

/// Whether Velero takes its backups on a schedule.
pub fn is_scheduled(app: &AppBackup) -> bool {
    policy_of(app).is_some() || !matches!(app.spec.schedule.as_str(), "" | "@manual")
}

/// Name of its DisasterPolicy.
pub fn policy_of(app: &AppBackup) -> Option<&str> {
    given(&app.spec.disaster_policy)
}

/// Name of its StorageRepository.
pub fn repository_of(app: &AppBackup) -> &str {
    app.spec
        .template
        .storage_location
        .as_deref()
        .unwrap_or("default")
}

/// Whether something may be created that needs a BackupStorageLocation.
pub fn needs_location(app: &AppBackup) -> bool {
    let mut history = app.status.iter().flat_map(|s| &s.history);
    is_scheduled(app) || new_action(app).is_some() || history.any(|r| r.phase == REQUESTED)
}

fn name_of(app: &AppBackup) -> &str {
    meta::name(&app.metadata)
}

/// The action that has not been taken on; without any, the one backup of an object that has no schedule.
fn new_action(app: &AppBackup) -> Option<BackupAction> {
    let last = app.status.as_ref().and_then(|s| s.last_action.as_ref());
    if let Some(action) = &app.spec.action {
        // Status keeps whole seconds.
        let key = |a: &BackupAction| (a.request_at.0.as_second(), a.type_, a.target_backup.clone());
        let new = last.is_none_or(|last| key(last) != key(action) && key(last).0 <= key(action).0);
        return new.then(|| action.clone());
    }
    let has_run = app
        .status
        .as_ref()
        .is_some_and(|s| s.has_run_initial_backup);
    let initial = BackupAction {
        type_: BackupActionType::Backup,
        request_at: app.metadata.creation_timestamp.clone()?,
        target_backup: None,
    };
    (!has_run && !is_scheduled(app) && app.spec.skip_immediately != Some(true)).then_some(initial)
}

/// Decides about an AppBackup that is not being deleted.
pub fn decide(seen: &Observed, now: Timestamp) -> Decision {
    let app = &seen.app;
    let mut decision = Decision {
        status: app.status.clone().unwrap_or_default(),
        ..Decision::default()
    };
    let obstacle = seen.backups.unknown().or(seen.obstacle.as_ref());
    let wanted = manifests::validate(app).and_then(|()| manifests::schedule(seen, now));

    let status = &mut decision.status;
    status.stalled_since = obstacle.map(|_| status.stalled_since.take().unwrap_or(Time(now)));
    history::follow(status, seen, now);
    if let Some(action) = new_action(app) {
        decision
            .notes
            .extend(accept_action(action, status, seen, now));
    }
    if let Err(why) = &wanted {
        for record in status.history.iter_mut().filter(|r| r.phase == REQUESTED) {
            history::end(record, "FailedValidation", why, seen, now);
        }
    }
    history::trim(status);
    decision.asks_for_backlog = history::record_progress(status, seen, now);
    let deadline = history::expire(status, seen, obstacle, now);
    report_hooks(&mut decision, seen);
    let status = &mut decision.status;
    decision.asks_for_queue = history::running(status).any(|record| {
        history::idle(record, seen).is_some_and(|(since, _)| now >= since + volumes::IDLE_LIMIT)
    });
    decision.notes.extend(history::failures(app, status));
    summarize(status, seen, wanted.as_ref().err(), obstacle);

    decision.steps = removals(status, seen);
    for record in history::running(status).filter(|r| r.phase == "InProgress") {
        let copies = volumes::of(&seen.volumes, &record.name).into_iter();
        decision.steps.extend(copies.filter_map(|copy| {
            Some(Step::PatchVolume(
                object::name(copy).into(),
                volumes::release(copy)?,
            ))
        }));
    }
    decision.steps.extend(fail_uncanceled(status, seen, now));
    let polled = is_scheduled(app)
        || deadline.is_some()
        || obstacle.is_some()
        || !decision.steps.is_empty()
        || status.frozen_pods.is_some()
        || decision.asks_for_queue
        || (decision.asks_for_pods && seen.pods.is_none());
    decision.requeue = deadline
        .map(|at| schedule::until(at, now))
        .into_iter()
        .chain(polled.then_some(POLL))
        .min();
    if let Ok(wanted) = wanted {
        decision.steps.extend(keep_schedule(status, seen, wanted));
    }
    if obstacle.is_none() {
        let requested = status.history.iter().filter(|r| r.phase == REQUESTED);
        decision
            .steps
            .extend(requested.map(|r| Step::Create(manifests::backup(seen, &r.name))));
    }
    if !decision.steps.is_empty() && !status.clusters.contains(&app.spec.cluster) {
        status.clusters.push(app.spec.cluster.clone());
    }
    decision
}

/// Reports the pods that may be frozen, until a backup has run all its hooks or those pods are gone.
fn report_hooks(decision: &mut Decision, seen: &Observed) {
    let Some(record) = hooks::doubtful(&decision.status, seen).cloned() else {
        decision.status.frozen_pods = None;
        return;
    };
    decision.asks_for_pods = true;
    decision.status.frozen_pods = match &seen.pods {
        Some(pods) => hooks::frozen(&record, seen, pods),
        None => seen.app.frozen_pods().map(Into::into),
    };
    let (name, Some(frozen)) = (record.name, &decision.status.frozen_pods) else {
        return;
    };
    if seen.app.frozen_pods() != Some(frozen) {
        decision
            .notes
            .push(Note::warning(PODS_MAY_BE_FROZEN, frozen.as_str()));
    }
    // The failure of a sync or an operation is made from this message.
    let history = decision.status.history.iter_mut();
    for record in history.filter(|r| r.name == name && seen.was_running(&name)) {
        record.message = (record.message.take()).map(|failure| format!("{failure}\n{frozen}"));
    }
}

/// Puts an action into the status. A note says that it has nothing to act on.
fn accept_action(
    action: BackupAction,
    status: &mut AppBackupStatus,
    seen: &Observed,
    now: Timestamp,
) -> Option<Note> {
    let (app, target) = (&seen.app, action.target_backup.as_deref());
    if app.spec.action.is_some() {
        status.last_action = Some(action.clone());
    }
    if matches!(
        action.type_,
        BackupActionType::Backup | BackupActionType::Retry
    ) {
        let name = names::backup(name_of(app), action.request_at.0);
        if status.history.iter().all(|r| r.name != name) {
            // Requests that pile up in an outage would all back up the same moment.
            for record in status.history.iter_mut().filter(|r| r.phase == REQUESTED) {
                history::end(record, CANCELED, "a newer request replaced it", seen, now);
            }
            status
                .history
                .insert(0, history::requested(&name, app, now));
        }
        return None;
    }
    let cancels = action.type_ == BackupActionType::Cancel;
    let mut hit = !cancels
        && seen
            .backups
            .present()
            .is_none_or(|all| all.iter().any(|b| Some(b.name()) == target));
    for record in history::running(status).filter(|r| target.map_or(cancels, |name| name == r.name))
    {
        history::end(record, CANCELED, "spec.action canceled it", seen, now);
        hit = true;
    }
    let message = format!(
        "{} was ignored: this AppBackup has no matching backup on cluster {}. Check spec.action.targetBackup.",
        action.type_, app.spec.cluster
    );
    (!hit).then(|| Note::warning("ActionIgnored", message))
}

/// Steps that remove the backups that were given up, or whose deletion was asked for.
fn removals(status: &AppBackupStatus, seen: &Observed) -> Vec<Step> {
    let delete = status
        .last_action
        .as_ref()
        .filter(|a| a.type_ == BackupActionType::Delete);
    let given_up = |r: &&BackupRecord| [CANCELED, TIMED_OUT].contains(&r.phase.as_str());
    let mut unwanted: Vec<&str> = status
        .history
        .iter()
        .filter(given_up)
        .map(|r| r.name.as_str())
        .collect();
    unwanted.extend(delete.and_then(|a| a.target_backup.as_deref()));
    let backups = seen.backups.present().into_iter().flatten();
    backups
        .filter(|b| unwanted.contains(&b.name()))
        .map(Backup::removal)
        .collect()
}

/// A node agent that is down or older than 1.17 cancels nothing, and Velero would wait for it with all other backups.
fn fail_uncanceled(status: &AppBackupStatus, seen: &Observed, now: Timestamp) -> Vec<Step> {
    let overdue = status.history.iter().filter(|record| {
        [CANCELED, TIMED_OUT].contains(&record.phase.as_str())
            && now >= meta::time_or(&record.completion_timestamp, now) + volumes::IDLE_LIMIT
    });
    let copies = overdue.flat_map(|record| volumes::of(&seen.volumes, &record.name));
    copies.filter_map(abandon).collect()
}

/// The step that fails a PodVolumeBackup, unless it has ended.
pub fn abandon(copy: &Value) -> Option<Step> {
    if velero::has_ended(object::phase(copy)) {
        return None;
    }
    let patch = volumes::fail(copy, "Testudo stopped the backup");
    Some(Step::PatchVolume(object::name(copy).into(), patch))
}

/// `scheduleStatus` is there from before the Schedule is created until it is seen gone, so none is forgotten.
fn keep_schedule(
    status: &mut AppBackupStatus,
    seen: &Observed,
    wanted: Option<Value>,
) -> Option<Step> {
    if seen.schedule.unknown().is_some() {
        return None;
    }
    let live = seen.schedule.present();
    let told = live.and_then(|live| live.get("status")).cloned();
    status.schedule_status =
        (live.is_some() || wanted.is_some()).then(|| told.unwrap_or(json!({})));
    match wanted {
        Some(wanted) => {
            (live.is_some() || seen.obstacle.is_none()).then_some(Step::Schedule(wanted))
        }
        None => live.map(|_| Step::Unschedule(names::schedule(name_of(&seen.app)))),
    }
}

fn summarize(
    status: &mut AppBackupStatus,
    seen: &Observed,
    invalid: Option<&String>,
    obstacle: Option<&Cause>,
) {
    let latest = status.history.first();
    status.has_run_initial_backup |= latest.is_some() || is_scheduled(&seen.app);
    status.latest_backup_status = latest.map(|r| r.managed_status);
    if let Some(backups) = seen.backups.present() {
        status.total_backups = backups.len() as i64;
        status.backup_status = latest.and_then(|r| Some(seen.backup(&r.name)?.status.clone()));
    }
    let refused = seen
        .schedule
        .present()
        .map(|live| &live["status"])
        .filter(|s| s["phase"] == "FailedValidation");
    let refused =
        refused.map(|s| format!("Velero rejected the schedule: {}", s["validationErrors"]));
    let failed = latest
        .filter(|r| r.managed_status == BackupState::Failed)
        .map(history::failure);
    let (phase, told) = match (invalid.cloned().or(refused), obstacle) {
        (Some(why), _) => (AppBackupPhase::Failed, Some(("InvalidSpec".into(), why))),
        (None, Some(why)) => (
            AppBackupPhase::Pending,
            Some(("ReconcileError".into(), why.to_string())),
        ),
        (None, None) => (
            AppBackupPhase::Ready,
            failed
                .map(|note| (note.reason, note.message))
                .or_else(|| manifests::warning(seen)),
        ),
    };
    status.status = Some(phase);
    (status.reason, status.message) = told.unzip();
}
