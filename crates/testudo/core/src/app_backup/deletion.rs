//! Which backups go with a deleted AppBackup. A GitOps tool prunes it without asking, together with the application.

use farshore_common::last_copy::{Discard, OtherCopy, may_discard};
use farshore_common::{Seen, meta};
use farshore_testudo_api::app_backup::{AppBackup, BackupState};
use farshore_testudo_api::meta::annotations::DELETE_BACKUPS;
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::{names, velero};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::{Backup, manifests, name_of};

/// Whether an instance or an AppBackup is to take its backups along.
pub fn has_consent(metadata: &ObjectMeta) -> bool {
    meta::annotation(metadata, DELETE_BACKUPS) == "true"
}

/// Selects the Backups on a cluster that the deletion is about. A sync has taken over those of its predecessors.
pub fn selector(app: &AppBackup, cluster: &str) -> String {
    if meta::label(&app.metadata, labels::OWNER_KIND).is_empty() {
        return manifests::selector(app, cluster);
    }
    selector_by_name(name_of(app), cluster)
}

/// Selects the Backups that any AppBackup of this name took of a cluster.
pub fn selector_by_name(app: &str, cluster: &str) -> String {
    format!(
        "{}={},{}={}",
        labels::APP_BACKUP_CLUSTER,
        names::label(cluster),
        labels::APP_BACKUP_NAME,
        names::label(app)
    )
}

/// Whether a Backup is removed with its AppBackup.
pub fn is_removed(app: &AppBackup, backup: &Backup) -> bool {
    let state = app.record(backup.name()).map(|it| it.managed_status);
    let holds_data = match backup.status.phase() {
        velero::COMPLETED | "Finalizing" => true,
        // One that was still running has failed because the deletion canceled it.
        "PartiallyFailed" => !matches!(state, Some(BackupState::InProgress)),
        _ => false,
    };
    let discard = Discard {
        other_cluster: &app.spec.cluster,
        // The application has overwritten or deleted its earlier data, if it still exists at all.
        other: &Seen::Present(OtherCopy::LacksWrites),
        has_point: false,
        has_consent: has_consent(&app.metadata),
    };
    !holds_data || may_discard(&discard).is_ok()
}
