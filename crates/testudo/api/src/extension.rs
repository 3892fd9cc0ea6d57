//! The later fields of each kind. See [`farshore_common::extension`] for why they are not in the released structs.

use std::collections::BTreeMap;

pub use farshore_common::extension::Extended;
use farshore_common::extension::{Extensible, NoFields};
use farshore_common::progress::Progress;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::app_restore::Volume;
use crate::cluster_settings::ClusterSettingsSpec;
use crate::hold_settings::HoldEntry;
use crate::points::{
    InstancePoints, KeepPoint, KeptPoint, PointClaims, PointSettings, PointsSpec, PointsStatus,
    Thinning,
};
use crate::upstream_fields::{BackupTemplateFields, RestoreTemplateFields};

impl Extensible for crate::Cluster {
    type SpecExtension = ClusterSpecExtension;
    type StatusExtension = NoFields;
}

/// The later fields of a Cluster's spec.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ClusterSpecExtension {
    /// Where Velero runs.
    #[serde(flatten)]
    pub settings: ClusterSettingsSpec,
}

impl Extensible for crate::DisasterInstance {
    type SpecExtension = InstanceSpecExtension;
    type StatusExtension = InstanceStatusExtension;
}

/// The later fields of a DisasterInstance's spec.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct InstanceSpecExtension {
    /// Deletes an object on the standby when it is deleted on the primary. Only objects that a sync has created are
    /// deleted and, after a failover, their originals. A PVC or a namespace never is. The default is true. With false, a
    /// failover brings deleted objects back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub propagate_deletions: Option<bool>,
    /// Custom resources that are treated as workloads: kept stopped on the standby, and stopped and started by a
    /// failover. Some operators delete the PVCs of replicas that are scaled away. Check yours before you list its kind.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub hold_kinds: Vec<HoldEntry>,
    /// Whether each PVC is copied from a CSI snapshot, so that it is crash-consistent without hooks. By default a sync does
    /// that if every PVC's driver has a VolumeSnapshotClass with deletionPolicy Delete, and no pod has a hook. With true, it
    /// fails otherwise. With false, it always copies live files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sync_from_snapshots: Option<bool>,
    /// Keeps the backups of successful syncs as recovery points, which you can drill and restore. Velero does not expire
    /// them. Removing this field discards the points.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery_points: Option<PointSettings>,
    /// Changes how recovery points thin out with age. Beyond these ages, the first point of each week stays until the retention
    /// ends. Without this field, `all` is `0s`. A change also applies to the points that exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery_point_thinning: Option<Thinning>,
    /// Whether a sync mounts the PVCs that no pod mounts, to copy them. The default is true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy_unmounted_volumes: Option<bool>,
    /// Whether the command in a pod's annotation `post.hook.restore.velero.io/command` runs once, when a failover or drill has
    /// started the pod from a backup whose backup hooks ran. By default it does, if the credential has the permission for
    /// `pods/exec`. With true, a planned failover that needs the hooks is refused without that permission.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run_restore_hooks: Option<bool>,
}

/// The later fields of a DisasterInstance's status.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct InstanceStatusExtension {
    /// Progress of the syncs, until the standby has its first complete backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
    /// The recovery points, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recovery_points: Vec<KeptPoint>,
    /// The points whose backups are missing from the bucket, oldest first. One whose files return is listed again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_recovery_points: Vec<KeptPoint>,
    /// When spec.recoveryPoints was set. Earlier backups become no points, because Velero expires them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery_points_since: Option<Time>,
    /// The PVCs of the recovery points. Points with the same PVCs share an entry. Those of release 0.2.0 have none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recovery_point_claims: Vec<PointClaims>,
    /// The recovery points that were taken on demand, by name. Each stays until there is a point after this time.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub on_demand_points: BTreeMap<String, Time>,
    /// The recovery point of a restore that is running or has stopped halfway.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restoring_point: Option<String>,
    /// How long the backup of a lossless failover's last sync is expected to take. Recovery plans predict from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_backup_seconds: Option<i64>,
    /// The same for its restore, without waiting for those of other instances.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_restore_seconds: Option<i64>,
}

impl InstanceSpecExtension {
    /// Whether deletions on the primary reach the standby.
    pub fn propagates_deletions(&self) -> bool {
        self.propagate_deletions.unwrap_or(true)
    }

    /// Whether syncs copy the PVCs that no pod mounts.
    pub fn copies_unmounted_volumes(&self) -> bool {
        self.copy_unmounted_volumes.unwrap_or(true)
    }
}

/// The released view has the rules for which points can be tested and restored.
impl From<&Extended<crate::DisasterInstance>> for InstancePoints {
    fn from(instance: &Extended<crate::DisasterInstance>) -> Self {
        let later = &instance.extension;
        Self {
            metadata: instance.metadata.clone(),
            spec: PointsSpec {
                recovery_points: later.spec.recovery_points.clone(),
            },
            status: PointsStatus {
                released: instance.status.clone().unwrap_or_default(),
                recovery_points: later.status.recovery_points.clone(),
                recovery_points_since: later.status.recovery_points_since.clone(),
            },
        }
    }
}

impl Extensible for crate::DataSync {
    type SpecExtension = NoFields;
    type StatusExtension = SyncStatusExtension;
}

/// The later fields of a DataSync's or ResourceSync's status.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct SyncStatusExtension {
    /// Progress of the run's backup, and then of its restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
    /// What the downtime of a lossless failover is predicted from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timing: Option<SyncTiming>,
    /// The PVCs in the backup of a restore's undo point, until the next run. That backup is not restored, so a PVC with
    /// data is `Pending`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub undo_volumes: Vec<Volume>,
    /// The PVCs that only Jobs use, or nothing, as `namespace/name`. The run in progress does not fail without them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub idle_claims: Vec<String>,
    /// How often the run in progress has begun its backup again, because a pod started or ended on one of those PVCs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_retries: Option<i32>,
    /// Whether the run in progress copies from snapshots.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub from_snapshots: bool,
    /// The PVCs that the last sync before a failover did not copy, as `namespace/name`. The former primary has their data,
    /// so a sync copies each only once a pod of the application mounts it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub claims_left_behind: Vec<String>,
}

/// How long the parts of a sync take, without the time in Velero's queues.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct SyncTiming {
    /// The first backup of the present primary, which reads and uploads every file.
    pub first_backup_seconds: i64,
    /// The latest successful backup after that, or 0.
    pub backup_seconds: i64,
    /// The latest successful restore.
    pub restore_seconds: i64,
}

impl Extensible for crate::ResourceSync {
    type SpecExtension = NoFields;
    type StatusExtension = SyncStatusExtension;
}

impl Extensible for crate::AppBackup {
    type SpecExtension = BackupSpecExtension;
    type StatusExtension = BackupStatusExtension;
}

/// The later fields of an AppBackup's spec.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct BackupSpecExtension {
    /// The later fields of Velero's spec.
    #[serde(default)]
    pub template: BackupTemplateFields,
}

/// The later fields of an AppBackup's status.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct BackupStatusExtension {
    /// Progress of the oldest running backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
    /// While it is queued: the bytes that Velero's other running copies have left.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_ahead: Option<i64>,
}

impl Extensible for crate::AppRestore {
    type SpecExtension = RestoreSpecExtension;
    type StatusExtension = RestoreStatusExtension;
}

/// The later fields of an AppRestore's spec.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RestoreSpecExtension {
    /// The later fields of Velero's spec.
    #[serde(default)]
    pub template: RestoreTemplateFields,
}

/// The later fields of an AppRestore's status.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RestoreStatusExtension {
    /// Progress of all volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
    /// While it is queued: the bytes that Velero's other running copies have left.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_ahead: Option<i64>,
}

impl Extensible for crate::DisasterOperation {
    type SpecExtension = OperationSpecExtension;
    type StatusExtension = OperationStatusExtension;
}

/// The later fields of a DisasterOperation's spec.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct OperationSpecExtension {
    /// The name of one of the instance's status.recoveryPoints. A drill starts a copy of it. The operation
    /// `restore` makes it production, on the point's site.
    #[schemars(length(min = 1, max = 63))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub point: Option<String>,
    /// For `synconce`: its recovery point is not thinned out. The instance needs `spec.recoveryPoints`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_point: Option<KeepPoint>,
}

/// The later fields of a DisasterOperation's status.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct OperationStatusExtension {
    /// Progress of the latest backup or restore that it has waited for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
    /// How long the last sync of a lossless failover takes, as predicted before the stop.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub predicted_sync_seconds: Option<i64>,
    /// The longest that the last sync was expected to take when the failover began. A later prediction does not extend the
    /// deadline that follows from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub longest_sync_seconds: Option<i64>,
    /// While the application is stopped: when the current step times out, whatever its progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback_deadline: Option<Time>,
    /// Whether it began with restore hooks as the default. One that did not runs them only with spec.runRestoreHooks: true.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restore_hooks_by_default: bool,
    /// The restore hooks of the pods that it has started.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restore_hooks: Vec<RestoreHook>,
}

/// The restore hook of one pod.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RestoreHook {
    /// The pod, as `namespace/name`.
    pub pod: String,
    /// The pod's workload.
    pub workload: String,
    /// Whether the command has run.
    pub state: HookState,
    /// Why it failed or was skipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Whether its failure fails the operation, as the pod's annotation `on-error: Fail` asks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub required: bool,
}

/// The state of a restore hook. No hook is started twice.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum HookState {
    #[default]
    Running,
    Succeeded,
    Failed,
    Skipped,
}

impl Extensible for crate::DisasterDrill {
    type SpecExtension = DrillSpecExtension;
    type StatusExtension = DrillStatusExtension;
}

/// The later fields of a DisasterDrill's spec.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DrillSpecExtension {
    /// The name of one of the instance's status.recoveryPoints. A drill starts a copy of it. The operation
    /// `restore` makes it production, on the point's site.
    #[schemars(length(min = 1, max = 63))]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub point: Option<String>,
}

/// The later fields of a DisasterDrill's status.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DrillStatusExtension {
    /// Progress of its restores.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::DisasterInstance;

    #[test]
    fn later_fields_are_read_and_written_with_the_object() {
        let mut stored =
            json!({"metadata": {"name": "shop"}, "spec": {"config": "c", "namespaces": ["shop"]}});
        let read = Extended::<DisasterInstance>::deserialize(&stored).unwrap();
        assert_eq!(json!(read), json!(read.object));

        stored = json!(read);
        // An empty object turns the points on.
        stored["spec"]["recoveryPoints"] = json!({});
        stored["spec"]["holdKinds"] = json!([{"resource": "a.example.com", "fields": [{"path": "/spec/paused", "value": "true"}]}]);
        stored["status"] =
            json!({"primaryCluster": "east", "recoveryPointsSince": "2026-01-01T00:00:00Z"});
        let read: Extended<DisasterInstance> = serde_json::from_str(&stored.to_string()).unwrap();
        assert_eq!(json!(read)["spec"], stored["spec"]);
        let released = InstancePoints::deserialize(&stored).unwrap();
        assert_eq!(json!(read)["status"], json!(released.status));
        assert_eq!(InstancePoints::from(&read), released);

        stored["spec"]["holdKinds"] = json!("all");
        assert!(Extended::<DisasterInstance>::deserialize(&stored).is_err());
    }
}
