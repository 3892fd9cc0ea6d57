//! Velero's kinds.

use farshore_common::kind::Kind;
use farshore_common::kinds;

kinds! {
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
