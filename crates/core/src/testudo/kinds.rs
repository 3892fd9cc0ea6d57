//! The kinds of Kubernetes and Velero that the operator reads or writes.

pub use crate::kind::Kind;

macro_rules! kinds {
    ($($name:ident = $api_version:literal $kind:literal $plural:literal;)+) => {$(
        #[doc = concat!($kind, " of `", $api_version, "`.")]
        pub const $name: Kind = Kind { api_version: $api_version, kind: $kind, plural: $plural };
    )+};
}

kinds! {
    NAMESPACE = "v1" "Namespace" "namespaces";
    NODE = "v1" "Node" "nodes";
    POD = "v1" "Pod" "pods";
    PERSISTENT_VOLUME_CLAIM = "v1" "PersistentVolumeClaim" "persistentvolumeclaims";
    PERSISTENT_VOLUME = "v1" "PersistentVolume" "persistentvolumes";
    CONFIG_MAP = "v1" "ConfigMap" "configmaps";
    SERVICE = "v1" "Service" "services";
    SECRET = "v1" "Secret" "secrets";
    DEPLOYMENT = "apps/v1" "Deployment" "deployments";
    STATEFUL_SET = "apps/v1" "StatefulSet" "statefulsets";
    DAEMON_SET = "apps/v1" "DaemonSet" "daemonsets";
    CRON_JOB = "batch/v1" "CronJob" "cronjobs";
    JOB = "batch/v1" "Job" "jobs";
    STORAGE_CLASS = "storage.k8s.io/v1" "StorageClass" "storageclasses";
    INGRESS = "networking.k8s.io/v1" "Ingress" "ingresses";
    INGRESS_CLASS = "networking.k8s.io/v1" "IngressClass" "ingressclasses";
    BACKUP = "velero.io/v1" "Backup" "backups";
    SCHEDULE = "velero.io/v1" "Schedule" "schedules";
    RESTORE = "velero.io/v1" "Restore" "restores";
    BACKUP_STORAGE_LOCATION = "velero.io/v1" "BackupStorageLocation" "backupstoragelocations";
    DELETE_BACKUP_REQUEST = "velero.io/v1" "DeleteBackupRequest" "deletebackuprequests";
    POD_VOLUME_BACKUP = "velero.io/v1" "PodVolumeBackup" "podvolumebackups";
    POD_VOLUME_RESTORE = "velero.io/v1" "PodVolumeRestore" "podvolumerestores";
    DATA_UPLOAD = "velero.io/v2alpha1" "DataUpload" "datauploads";
    DATA_DOWNLOAD = "velero.io/v2alpha1" "DataDownload" "datadownloads";
    SERVER_STATUS_REQUEST = "velero.io/v1" "ServerStatusRequest" "serverstatusrequests";
}

/// Velero's name for a kind: `services`, `deployments.apps`.
pub fn group_resource(kind: Kind) -> String {
    match kind.api_version.split_once('/') {
        Some((group, _)) => format!("{}.{group}", kind.plural),
        None => kind.plural.into(),
    }
}
