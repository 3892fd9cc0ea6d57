//! Reads and deletes the AppBackups of a reprotect's undo point.

use farshore_testudo_api::AppBackup;
use farshore_testudo_api::operation::{DisasterOperation, StepName};
use farshore_testudo_core::operation::source_pods::OPERATION;
use farshore_testudo_core::operation::step_at_work;
use farshore_testudo_core::operation::undo_point::{Observed, data_backup};
use kube::ResourceExt;

use crate::app_restore::stored::Stored;
use crate::{Context, Result};

async fn backups(cx: &Context, operation: &DisasterOperation) -> Result<Vec<AppBackup>> {
    let own = format!("{OPERATION}={}", operation.uid().unwrap_or_default());
    cx.hub::<AppBackup>().list(&own).await
}

pub(super) async fn observe(cx: &Context, operation: &DisasterOperation) -> Result<Observed> {
    let mut seen = Observed::default();
    let is_due = operation.status.as_ref().is_some_and(|status| {
        status.undo_point.is_none()
            && step_at_work(status).is_some_and(|step| step.name == StepName::UndoPoint)
    });
    if !is_due {
        return Ok(seen);
    }
    seen.backups = backups(cx, operation).await?;
    if let Some(run) = data_backup(operation, &seen.backups) {
        seen.contents = Some(Stored::of_run(cx, &run).contents().await);
    }
    Ok(seen)
}

/// Their completed backups stay. An operation may be kept for ever, and they would keep their Cluster from being deleted.
pub(super) async fn delete_app_backups(cx: &Context, operation: &DisasterOperation) -> Result<()> {
    for backup in backups(cx, operation).await? {
        if backup.metadata.deletion_timestamp.is_none() {
            cx.hub::<AppBackup>().delete(&backup.name_any()).await?;
        }
    }
    Ok(())
}
