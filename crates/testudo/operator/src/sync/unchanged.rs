//! Compares the objects of a last sync with those of the final sync. See [`farshore_testudo_core::sync::unchanged`].

use farshore_common::Cause;
use farshore_testudo_api::sync::Run;
use farshore_testudo_api::{AppRestore, DisasterInstance};
use farshore_testudo_core::sync::Observed;
use farshore_testudo_core::sync::unchanged::Comparison;

use crate::app_restore::stored::Stored;
use crate::{Context, application, served};

/// False also if something cannot be read: the run then restores its backup, and reports what is wrong.
pub(super) async fn is_unchanged(cx: &Context, seen: &Observed) -> bool {
    let Some((before, run)) = seen.runs_to_compare() else {
        return false;
    };
    cx.confirm().await;
    compare(&cx.unwatched(), seen, before, run)
        .await
        .inspect_err(|why| tracing::warn!(%why, "the backups were not compared"))
        .unwrap_or(false)
}

async fn compare(cx: &Context, seen: &Observed, before: &Run, run: &Run) -> Result<bool, Cause> {
    let restore = cx
        .named::<AppRestore>(before.restore_name.as_deref())
        .await?;
    if !restore.is_some_and(|it| seen.has_brought_all(before, &it)) {
        return Ok(false);
    }
    let instances = cx.hub::<DisasterInstance>();
    let instance = instances.get(&seen.sync.instance).await?;
    let source = cx.cluster(&run.source_cluster).await;
    let kinds = application::further_kinds(&source, instance.as_ref()).await?;
    let comparison = Comparison {
        table: &served::table(cx).await,
        kinds: &kinds.usable,
    };
    let running = Stored::of_run(cx, before).contents().await;
    let stopped = Stored::of_run(cx, run).contents().await;
    Ok(comparison.is_unchanged(
        &running.map_err(|fault| fault.cause)?,
        &stopped.map_err(|fault| fault.cause)?,
    ))
}
