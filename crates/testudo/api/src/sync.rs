//! DataSync and ResourceSync: the periodic backup and restore of an instance's volumes and of its other objects.

use std::collections::BTreeMap;

use farshore_common::progress::Progress;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::app_restore::Volume;
use super::velero::HookStatus;

/// Condition types of a sync. Each is there only while it is True.
pub mod condition {
    pub const SYNC_FAILED: &str = "SyncFailed";
    pub const BACKUP_FAILED: &str = "BackupFailed";
    pub const RESTORE_FAILED: &str = "RestoreFailed";
    pub const NO_DATA_VOLUMES: &str = "NoDataVolumes";
    /// Names the PVCs of which the last backup has no data.
    pub const VOLUMES_SKIPPED: &str = "VolumesSkipped";
    /// Names the PVCs that may hold files which the backup does not have.
    pub const STALE_FILES: &str = "StaleFiles";
    /// Names the objects from after a restored recovery point that could not be deleted.
    pub const LATER_OBJECTS: &str = "LaterObjects";
    /// A restore wrote to the standby's volumes and did not succeed.
    pub const STANDBY_TORN: &str = "StandbyTorn";
    /// Velero warned while it restored resources, as it does when it cannot update one.
    pub const RESTORE_WARNINGS: &str = "RestoreWarnings";
    pub const INVALID_TRIGGER: &str = "InvalidTrigger";
    /// Names the Kopia repositories whose names keep the source's Velero from maintaining them.
    pub const REPOSITORY_NAME_TOO_LONG: &str = "RepositoryNameTooLong";
    /// Names what an earlier run put on the standby and the backup no longer has.
    pub const STALE_OBJECTS: &str = "StaleObjects";
    /// Names the resources of the backup that the standby's API server does not serve.
    pub const RESOURCES_NOT_SERVED: &str = "ResourcesNotServed";
    /// Names the PVCs that are smaller on the standby than at the source.
    pub const VOLUMES_TOO_SMALL: &str = "VolumesTooSmall";
    /// Names the PVCs that pods mount and neither the backup nor the standby has.
    pub const CLAIMS_MISSING: &str = "ClaimsMissing";
    /// Names the volumes without a PVC that may hold lasting data. No sync copies them.
    pub const INLINE_VOLUMES: &str = "InlineVolumes";
    /// Those that come from `status.differences` of an AppRestore.
    pub const DIFFERENCES: [&str; 5] = [
        CLAIMS_MISSING,
        INLINE_VOLUMES,
        STALE_OBJECTS,
        RESOURCES_NOT_SERVED,
        VOLUMES_TOO_SMALL,
    ];
    /// Names the objects that Velero could not bring up to date.
    pub const OBJECTS_OUTDATED: &str = "ObjectsOutdated";
    /// Names the labels and annotations of a namespace that do not follow the source's.
    pub const NAMESPACE_DIFFERS: &str = "NamespaceDiffers";
    /// Names the PVCs that are bound where their pod cannot run.
    pub const VOLUMES_MISPLACED: &str = "VolumesMisplaced";
    /// Names the pods whose annotations have an exec hook of a restore.
    pub const RESTORE_HOOKS_IGNORED: &str = "RestoreHooksIgnored";
    /// Names the kinds of workload in the backup that a failover cannot start on the standby.
    pub const WORKLOADS_NOT_HELD: &str = "WorkloadsNotHeld";

    /// All that name a difference between the standby and the source.
    pub fn differences() -> impl Iterator<Item = &'static str> {
        DIFFERENCES.into_iter().chain([
            OBJECTS_OUTDATED,
            NAMESPACE_DIFFERS,
            VOLUMES_MISPLACED,
            RESTORE_HOOKS_IGNORED,
            WORKLOADS_NOT_HELD,
        ])
    }
}

/// Reasons in the status of a sync, beside those of its AppRestore.
pub mod reason {
    pub const BACKUP_FAILED: &str = "BackupFailed";
    pub const DEPENDENCY_FAILED: &str = "DependencyFailed";
    pub const SOURCE_NOT_READY: &str = "SourceVeleroRuntimeNotReady";
    pub const TARGET_NOT_READY: &str = "TargetVeleroRuntimeNotReady";
    /// A first backup would cross the network unencrypted.
    pub const PLAIN_HTTP: &str = "PlainHTTP";
    /// A first backup would be under a password that is public, unchecked, or not the standby's.
    pub const REPOSITORY_PASSWORD: &str = "RepositoryPassword";
    pub const NO_PVC_FOUND: &str = "NoPVCFound";
    /// The backup lacks the data of a PVC that the application uses.
    pub const VOLUMES_NOT_BACKED_UP: &str = "VolumesNotBackedUp";
    /// The run gave way to a failover or a repair before it restored anything.
    pub const SUPERSEDED: &str = "Superseded";
    /// The hub was lost before it confirmed the run's restore.
    pub const RESTORE_INTERRUPTED: &str = "RestoreInterrupted";
}

/// Syncs the volumes of a DisasterInstance from its primary to its secondary cluster, using Velero's file-system backup.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "testudo.softcdata.com",
    version = "v1",
    kind = "DataSync",
    plural = "datasyncs",
    shortname = "ds",
    namespaced,
    status = "SyncStatus",
    derive = "PartialEq",
    printcolumn(name = "Instance", type_ = "string", json_path = ".spec.instance"),
    printcolumn(name = "State", type_ = "string", json_path = ".status.state"),
    printcolumn(name = "LastSync", type_ = "date", json_path = ".status.lastSyncTime"),
    printcolumn(name = "Paused", type_ = "boolean", json_path = ".spec.paused"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.reason"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct DataSyncSpec {
    /// The DisasterInstance, in the same namespace.
    #[schemars(length(min = 1))]
    pub instance: String,
    /// What starts a run.
    #[serde(default)]
    pub trigger: Trigger,
    /// Stops scheduled runs and retries. A running sync continues, and manual triggers still work.
    #[serde(default)]
    pub paused: bool,
    /// Number of latest runs whose backup and AppRestore are kept. Default 7. The last successful run is always kept, and one
    /// backup per hour is kept for a day.
    #[schemars(range(min = 1, max = 100))]
    pub keep_backups: Option<i32>,
    /// The pods through which the volumes are written on the standby.
    pub trafficless_config: Option<TrafficlessConfig>,
}

/// Syncs the objects of a DisasterInstance, except pods and volumes, to its secondary cluster. Workloads are restored in a
/// stopped state.
#[serde_with::skip_serializing_none]
#[derive(CustomResource, KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "testudo.softcdata.com",
    version = "v1",
    kind = "ResourceSync",
    plural = "resourcesyncs",
    shortname = "rs",
    namespaced,
    status = "SyncStatus",
    derive = "PartialEq",
    printcolumn(name = "Instance", type_ = "string", json_path = ".spec.instance"),
    printcolumn(name = "State", type_ = "string", json_path = ".status.state"),
    printcolumn(name = "LastSync", type_ = "date", json_path = ".status.lastSyncTime"),
    printcolumn(name = "Paused", type_ = "boolean", json_path = ".spec.paused"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.reason"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    )
)]
#[serde(rename_all = "camelCase")]
pub struct ResourceSyncSpec {
    /// The DisasterInstance, in the same namespace.
    #[schemars(length(min = 1))]
    pub instance: String,
    /// What starts a run.
    #[serde(default)]
    pub trigger: Trigger,
    /// Stops scheduled runs and retries. A running sync continues, and manual triggers still work.
    #[serde(default)]
    pub paused: bool,
    /// Number of latest runs whose backup and AppRestore are kept. Default 7. The last successful run is always kept, and one
    /// backup per hour is kept for a day.
    #[schemars(range(min = 1, max = 100))]
    pub keep_backups: Option<i32>,
    /// Additional resources to exclude, such as `ingresses.networking.k8s.io`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exclude_resources: Vec<String>,
    /// Only its defaults are accepted.
    pub standby_modifier: Option<StandbyModifier>,
}

/// What starts a run.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Trigger {
    /// Five-field cron expression. The instance copies it from its policy.
    pub schedule: Option<String>,
    /// IANA time zone of the schedule; UTC when absent.
    pub time_zone: Option<String>,
    /// RFC 3339 timestamp. Each new value starts a run, after the one in progress.
    pub manual: Option<String>,
    /// Each new value restores the backup in status.torn again. The source cluster is not needed.
    pub repair: Option<String>,
}

/// The pods through which volumes are written.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TrafficlessConfig {
    /// An image with the BusyBox tools. Its registry is mapped for each cluster, as the application's is. Default: each Cluster's site.helperImage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// The pod's command. Default `sleep 3600`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub command: Vec<String>,
    /// Has no effect: all labels of the application are removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remove_labels: Vec<String>,
}

/// How workloads are kept stopped on the standby.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct StandbyModifier {
    /// Must be true.
    #[x_kube(validation = ("self", "a standby must be at zero replicas: each sync overwrites its volumes"))]
    pub scale_to_zero: Option<bool>,
    /// Cannot be changed: replicas are recorded in the ConfigMap `replicas-<name>`.
    #[x_kube(validation = ("self == 'testudo.softcdata.com/original-replica-count'", "replicas are recorded in the ConfigMap replicas-<name>: leave this field out"))]
    pub original_replica_annotation: Option<String>,
}

string_enum! {
    /// State of a sync. Ready means that the last run was verified.
    pub enum SyncState { Ready = "Ready", InProgress = "InProgress", Failed = "Failed" }
}

/// The runs of a sync.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SyncStatus {
    /// The state; absent before the first run.
    pub state: Option<SyncState>,
    /// Why the last run failed.
    pub reason: Option<String>,
    /// What keeps the restore of the current run from making progress.
    pub obstacle: Option<String>,
    /// Current progress, or why the run failed.
    pub message: Option<String>,
    /// When the last successful run ended.
    pub last_sync_time: Option<Time>,
    /// The latest Velero Backup, regardless of its outcome.
    pub last_backup_name: Option<String>,
    /// The latest AppRestore, regardless of its outcome.
    pub last_restore_name: Option<String>,
    /// The run in progress.
    pub run: Option<Run>,
    /// The last verified run: the recovery point.
    pub last_success: Option<Run>,
    /// The run that left the volumes on its target partly written. Cleared when a restore there succeeds.
    pub torn: Option<Run>,
    /// The runs that have ended, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<Run>,
    /// State of every PVC after the last restore.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<Volume>,
    /// Failed runs since the last success.
    #[serde(default)]
    pub consecutive_failures: i32,
    /// When a failed run is retried, unless the sync is paused.
    pub next_retry_time: Option<Time>,
    /// Number of runs that lasted past the next scheduled time, which was then skipped.
    #[serde(default)]
    pub overruns: i64,
    /// The last value of trigger.manual for which a run was started.
    pub observed_manual: Option<String>,
    /// The last processed value of trigger.repair.
    pub observed_repair: Option<String>,
    /// Failures and warnings. Each is present only while it applies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// Progress of the run's backup, and then of its restore.
    pub progress: Option<Progress>,
    /// What the downtime of a lossless failover is predicted from.
    pub timing: Option<SyncTiming>,
    /// The PVCs in the backup of a restore's undo point, until the next run. That backup is not restored, so a PVC with
    /// data is `Pending`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub undo_volumes: Vec<Volume>,
    /// The PVCs that only Jobs use, or nothing, as `namespace/name`. The run in progress does not fail without them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub idle_claims: Vec<String>,
    /// How often the run in progress has begun its backup again, because a pod started or ended on one of those PVCs.
    pub backup_retries: Option<i32>,
    /// Whether the run in progress copies from snapshots.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub from_snapshots: bool,
    /// The PVCs that the last sync before a failover did not copy, as `namespace/name`. The former primary has their data,
    /// so a sync copies each only once a pod of the application mounts it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub claims_left_behind: Vec<String>,
    /// The clusters that may have its snapshots, clones and source pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub snapshot_clusters: Vec<String>,
    /// The objects from after a restored recovery point, until the former primary has none of them.
    pub later_objects: Option<LaterObjects>,
}

/// What a backup had and a restored recovery point has not.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LaterObjects {
    /// The primary at the time of the restore.
    pub cluster: String,
    /// The time of the point's backup.
    pub after: Time,
    /// The objects to delete, by `resource/namespace/name`.
    pub objects: BTreeMap<String, LaterObject>,
}

/// An object from after a restored recovery point.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LaterObject {
    /// Its API version.
    pub api_version: String,
    /// Its kind.
    pub kind: String,
    /// Whether a sync or the undo point has copied it. Otherwise it is reported, and not deleted.
    pub copied: bool,
}

/// How long the parts of a sync take, without the time in Velero's queues.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SyncTiming {
    /// The first backup of the present primary, which reads and uploads every file.
    pub first_backup_seconds: i64,
    /// The latest successful backup after that, or 0.
    pub backup_seconds: i64,
    /// The latest successful restore.
    pub restore_seconds: i64,
}

impl SyncStatus {
    /// The latest run that began while trigger.manual had this value, and has ended. Its backup was requested after the
    /// value was written, whatever any clock says.
    pub fn answer_to(&self, manual: &str) -> Option<&Run> {
        let mut latest_first = self.history.iter().rev();
        latest_first.find(|run| run.manual.as_deref() == Some(manual))
    }

    /// The run that has left the volumes on this cluster partly written.
    pub fn torn_on(&self, cluster: &str) -> Option<&Run> {
        self.torn.iter().find(|run| run.target_cluster == cluster)
    }

    /// Whether the standby holds a recovery point instead of the latest backup.
    pub fn has_gone_back(&self) -> bool {
        self.last_success.as_ref().is_some_and(Run::is_of_point)
    }

    /// The conditions that report how the standby differs from the source.
    pub fn differences(&self) -> impl Iterator<Item = &Condition> {
        let types =
            || condition::differences().chain([condition::STALE_FILES, condition::LATER_OBJECTS]);
        (self.conditions.iter()).filter(move |c| types().any(|type_| c.type_ == type_))
    }
}

string_enum! {
    /// What started a run.
    pub enum Cause { Initial = "Initial", Schedule = "Schedule", Manual = "Manual", Retry = "Retry", Repair = "Repair" }
}

string_enum! {
    /// How a run ended. Skipped is a success: there was no PVC to copy.
    pub enum RunResult { Completed = "Completed", Failed = "Failed", Skipped = "Skipped" }
}

/// One backup and its restore.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Run {
    /// What started the run.
    pub trigger: Cause,
    /// The value of trigger.manual when the run started.
    pub manual: Option<String>,
    /// The Cluster that is backed up.
    pub source_cluster: String,
    /// The Cluster that is restored to.
    pub target_cluster: String,
    /// The StorageRepository that holds the backup.
    pub storage_repository: String,
    /// When the run started.
    pub start_time: Time,
    /// When the backup was requested. It contains all data written before this time.
    pub backup_time: Time,
    /// When the run ended.
    pub completion_time: Option<Time>,
    /// Duration of the run, such as `95s`.
    pub duration: Option<String>,
    /// The Velero Backup.
    pub backup_name: Option<String>,
    /// The AppRestore.
    pub restore_name: Option<String>,
    /// Objects in the backup.
    pub backup_resource_count: Option<i64>,
    /// Objects restored.
    pub restore_resource_count: Option<i64>,
    /// Hooks of the backup.
    pub backup_hook_status: Option<HookStatus>,
    /// Hooks of the restore.
    pub restore_hook_status: Option<HookStatus>,
    /// Bytes in the volumes that were verified.
    pub bytes: Option<i64>,
    /// Result of the run.
    pub status: Option<RunResult>,
    /// Why the run failed.
    pub reason: Option<String>,
}

impl Run {
    /// A run that starts at this time, and has no repository and no backup yet.
    pub fn new(trigger: Cause, source: &str, target: &str, start: Time) -> Self {
        Self {
            trigger,
            manual: None,
            source_cluster: source.into(),
            target_cluster: target.into(),
            storage_repository: String::new(),
            start_time: start.clone(),
            backup_time: start,
            completion_time: None,
            duration: None,
            backup_name: None,
            restore_name: None,
            backup_resource_count: None,
            restore_resource_count: None,
            backup_hook_status: None,
            restore_hook_status: None,
            bytes: None,
            status: None,
            reason: None,
        }
    }

    /// Whether it restores a recovery point: it takes no backup, and answers an operation.
    pub fn is_of_point(&self) -> bool {
        self.trigger == Cause::Repair && self.manual.is_some()
    }

    /// Whether it synced to this cluster, and did not start before `since`.
    pub fn is_for(&self, cluster: &str, since: Option<&Time>) -> bool {
        self.target_cluster == cluster && Some(&self.start_time) >= since
    }

    /// Whether it ended, and well.
    pub fn succeeded(&self) -> bool {
        matches!(self.status, Some(RunResult::Completed | RunResult::Skipped))
    }
}
