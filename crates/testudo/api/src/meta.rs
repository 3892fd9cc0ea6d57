//! Labels, annotations, finalizers, namespaces and the image.

/// Where the operator is installed, unless told otherwise. Its namespaced objects live beside it.
pub const NAMESPACE: &str = "disaster-system";
/// Field manager of everything that the operator writes, and value of the `managed-by` labels.
pub const MANAGER: &str = "disaster-operator";
/// Lease of the operator, in its namespace.
pub const LEASE: &str = "testudo-operator";
/// The operator's image, without a tag.
pub const IMAGE: &str = "farshore/testudo-operator";

/// Labels. A name that becomes a value passes [`super::names::label`].
pub mod labels {
    /// [`ORIGIN_INSTANCE`] on the AppBackups and AppRestores of syncs.
    pub const ORIGIN: &str = "testudo.softcdata.com/app-resource-origin";
    /// The value of [`ORIGIN`].
    pub const ORIGIN_INSTANCE: &str = "disaster-instance";
    /// `datasync` or `resourcesync`, on the same.
    pub const OWNER_KIND: &str = "testudo.softcdata.com/app-resource-owner-kind";
    /// Name of the sync, on the same.
    pub const OWNER_NAME: &str = "testudo.softcdata.com/app-resource-owner-name";
    /// On a Velero Backup: name of its AppBackup.
    pub const APP_BACKUP_NAME: &str = "testudo.softcdata.com/app-backup-name";
    /// On a Velero Backup: UID of its AppBackup.
    pub const APP_BACKUP_UID: &str = "testudo.softcdata.com/app-backup-uid";
    /// On a Velero Backup: its namespaces, joined with dots.
    pub const APP_BACKUP_NAMESPACES: &str = "testudo.softcdata.com/app-backup-include-namespace";
    /// On a Velero Backup: the cluster that it was taken of.
    pub const APP_BACKUP_CLUSTER: &str = "testudo.softcdata.com/app-backup-cluster";
    /// On a Velero Backup: `Manual` or `Schedule`.
    pub const APP_BACKUP_TYPE: &str = "testudo.softcdata.com/app-backup-type";
    /// On a Velero Restore: name of its AppRestore.
    pub const APP_RESTORE_NAME: &str = "testudo.softcdata.com/app-restore-name";
    /// On a Velero Restore: UID of its AppRestore.
    pub const APP_RESTORE_UID: &str = "testudo.softcdata.com/app-restore-uid";
    /// On a ConfigMap of resource modifiers: UID of its AppRestore.
    pub const MODIFIERS_UID: &str = "apprestore.testudo.softcdata.com/uid";
    /// [`super::MANAGER`], on the same.
    pub const MANAGED_BY: &str = "managed-by";
    /// On a BackupStorageLocation: name of its StorageRepository.
    pub const STORAGE_REPOSITORY: &str = "testudo.softcdata.com/storage-repository";
    /// "true" on a pod that only receives data.
    pub const TRAFFICLESS: &str = "trafficless";
    /// On a trafficless pod: the restore that made it.
    pub const TRAFFICLESS_RUN: &str = "testudo.softcdata.com/trafficless-run";
    /// On what a drill makes: its name.
    pub const DRILL: &str = "testudo.softcdata.com/drill";
    /// Name of the DisasterInstance.
    pub const INSTANCE: &str = "testudo.softcdata.com/instance";
    /// "true" on the ConfigMap with the recovery points of a deleted instance.
    pub const ORPHANED_POINTS: &str = "testudo.softcdata.com/orphaned-points";
    /// On a drill's AppRestore: `resource` or `data`.
    pub const RESTORE_TYPE: &str = "testudo.softcdata.com/restore-type";
}

/// Annotations.
pub mod annotations {
    /// On a workload that a failover scaled down: the replicas that it had.
    pub const ORIGINAL_REPLICAS: &str = "testudo.softcdata.com/original-replicas";
    /// Beside it on a StatefulSet: `Delete`, if it deleted the PVCs of pods that were scaled away.
    pub const ORIGINAL_WHEN_SCALED: &str = "testudo.softcdata.com/original-when-scaled";
    /// On an object that `holdKinds[].fields` have stopped: the values that they had, as JSON.
    pub const ORIGINAL_FIELDS: &str = "testudo.softcdata.com/original-fields";
    /// On a standby's PVC: the keys of the labels that a sync has set after its creation, with commas between them.
    pub const SYNCED_LABELS: &str = "testudo.softcdata.com/synced-labels";
    /// On a standby's Job: the UID of the Job that it was restored from.
    pub const SOURCE_UID: &str = "testudo.softcdata.com/source-uid";
    /// On a standby's CronJob: its `status.lastScheduleTime` in the backup.
    pub const LAST_SCHEDULE_TIME: &str = "testudo.softcdata.com/last-schedule-time";
    /// On a DisasterDrill: a moment after its end runs it again.
    pub const RESTART_TIMESTAMP: &str = "testudo.softcdata.com/restart-timestamp";
    /// "true" on a DisasterOperation: as `spec.skipScaleDownSource`.
    pub const SKIP_SCALE_DOWN_SOURCE: &str = "testudo.softcdata.com/skip-scale-down-source";
    /// "true" on the failover that follows a restore: it supersedes no other operation, and a reprotect follows it.
    pub const FAILBACK: &str = "testudo.softcdata.com/failback";
    /// On a DisasterInstance: further CSI drivers that can mount a volume read-only beside a pod that writes to it.
    pub const SHARED_MOUNT_DRIVERS: &str = "testudo.softcdata.com/shared-mount-drivers";
    /// "true" on an object that is being deleted: its finalizer waits for nothing.
    pub const FORCE_DELETE: &str = "testudo.softcdata.com/force-delete";
    /// "true" on a DisasterInstance or an AppBackup: deleting it also deletes its backups.
    pub const DELETE_BACKUPS: &str = "testudo.softcdata.com/delete-backups";
    /// On a Cluster: a StorageRepository for which it shall get a BackupStorageLocation. Removed when done.
    pub const ENSURE_STORAGE: &str = "testudo.softcdata.com/ensure-storage";
    /// Beside it: the cluster whose backups that location shows; this one when absent.
    pub const ENSURE_STORAGE_SOURCE: &str = "testudo.softcdata.com/ensure-storage-source-cluster";
}

/// Finalizers.
pub mod finalizers {
    /// Of a StorageRepository.
    pub const STORAGE: &str = "testudo.softcdata.com/storage-finalizer";
    /// Of a DisasterConfig.
    pub const CONFIG: &str = "testudo.softcdata.com/config-finalizer";
    /// Of a DisasterInstance.
    pub const INSTANCE: &str = "testudo.softcdata.com/disasterinstance-finalizer";
    /// Of a DataSync.
    pub const DATA_SYNC: &str = "testudo.softcdata.com/datasync-finalizer";
    /// Of a ResourceSync.
    pub const RESOURCE_SYNC: &str = "testudo.softcdata.com/resourcesync-finalizer";
    /// Of every other kind that has one.
    pub const COMMON: &str = "testudo.softcdata.com/finalizer";
}
