//! Keeps the record of an application's needs: a ConfigMap on the hub, which only its instance writes.

use farshore_common::Cause;
use farshore_runtime::needs::is_openshift;
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::sync::Run;
use farshore_testudo_api::{AppRestore, names};
use farshore_testudo_core::application::Application;
use farshore_testudo_core::instance::Syncs;
use farshore_testudo_core::readiness::unavailable;
use farshore_testudo_core::recoverable::{BackupNeeds, Launch, Needs, SourceNeeds, kinds};
use futures::try_join;
use kube::ResourceExt;
use serde_json::json;

use super::reader::Reader;
use super::{objects, skipped};
use crate::app_restore::stored::unpack;
use crate::context::owned_by;
use crate::{Context, Result, served};

/// When the source and the backup are read.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Refresh {
    /// Not now: either may be lost.
    Never,
    /// If the record is out of date, which is then written.
    Outdated,
    /// The source in any case. The record stays as it is.
    Now,
}

fn record_name(instance: &DisasterInstance) -> String {
    names::label(&format!("needs-{}", instance.name_any()))
}

/// The recorded [`SourceNeeds::unheld_owners`].
pub(crate) async fn unheld_owners(
    cx: &Context,
    instance: &DisasterInstance,
) -> Result<Vec<String>> {
    let stored = cx.record::<Needs>(&record_name(instance), "needs").await?;
    let source = stored.and_then(|needs| needs.source);
    Ok(source.unwrap_or_default().unheld_owners)
}

/// The needs, and why they are not up to date if a read failed. `running` is the application, if it has just been read.
pub(super) async fn load(
    cx: &Context,
    instance: &DisasterInstance,
    syncs: &Syncs,
    (source, running): (&str, Option<&Application>),
    refresh: Refresh,
) -> Result<(Needs, Option<Cause>)> {
    let name = record_name(instance);
    let stored = cx.record::<Needs>(&name, "needs").await?;
    let stored = stored
        .filter(|needs| needs.cluster == source)
        .unwrap_or(Needs {
            cluster: source.into(),
            ..Needs::default()
        });
    if refresh == Refresh::Never {
        let never_read = stored
            .source
            .is_none()
            .then(|| format!("cluster {source} has not been read yet").into());
        return Ok((stored, never_read));
    }
    let (mut needs, mut unread) = (stored.clone(), None);
    let ended = syncs.both().map(|sync| {
        sync.status
            .history
            .last()
            .and_then(|run| run.completion_time.as_ref())
    });
    let runs = json!(Vec::from_iter(ended)).to_string();
    if refresh == Refresh::Now
        || !needs
            .source
            .as_ref()
            .is_some_and(|read| read.is_current(&runs))
    {
        if refresh == Refresh::Outdated {
            // The write would otherwise have these reads repeated.
            cx.confirm().await;
        }
        match Box::pin(of_source(cx, instance, syncs, source, running)).await {
            Ok(read) => needs.source = Some(SourceNeeds { runs, ..read }),
            Err(why) => unread = Some(unavailable(source, &why)),
        }
    }
    if refresh == Refresh::Outdated && unread.is_none() {
        let read = skipped::update(cx, instance, &syncs.data.status, source, &mut needs.skipped);
        let failure = Box::pin(read).await.err();
        unread = failure.map(|why| unavailable(source, &why));
    }
    // Also a run that failed: what it could not restore is what is missing.
    let status = &syncs.resources.status;
    let mut tried = status.last_success.iter().chain(&status.history);
    let latest = tried.rfind(|run| run.target_cluster != source && run.restore_name.is_some());
    if let Some(run) = latest
        && run.restore_name.as_ref() != needs.backup.as_ref().map(|backup| &backup.restore)
    {
        match Box::pin(of_backup(cx, run)).await {
            Ok(read) => needs.backup = read.or(needs.backup),
            Err(why) => unread = Some(why),
        }
    }
    if refresh == Refresh::Outdated && unread.is_none() {
        // An inventory that cannot be read leaves the last result.
        match Box::pin(objects::compare(cx, instance, syncs, &needs)).await {
            Ok(Some(comparison)) => needs.comparison = comparison,
            Ok(None) => {}
            Err(why) => tracing::warn!(%why, "the sites were not compared"),
        }
    }
    if refresh == Refresh::Outdated && needs != stored {
        let data = json!({"needs": json!(needs).to_string()});
        let record = json!({"metadata": owned_by(instance, &name), "data": data});
        let record = kinds::CONFIG_MAP.manifest(record);
        // The instance must go on giving operations their turn, whatever the hub says to a ConfigMap.
        if let Err(why) = cx.hub_json(kinds::CONFIG_MAP).apply(&record).await {
            unread = Some(why.into());
        }
    }
    Ok((needs, unread))
}

async fn of_source(
    cx: &Context,
    instance: &DisasterInstance,
    syncs: &Syncs,
    source: &str,
    running: Option<&Application>,
) -> Result<SourceNeeds, Cause> {
    let application = super::look(cx, source, instance, running).await?;
    let reader = Reader::new(cx.cluster(source).await);
    let (objects, mut bindings, of_namespaces) = try_join!(
        reader.objects(instance, Launch::running(&application)),
        reader.any(kinds::CLUSTER_ROLE_BINDING, &[""]),
        reader.any(kinds::ROLE_BINDING, &[""]),
    )?;
    bindings.extend(of_namespaces);
    let mut needs = SourceNeeds::of(instance, &objects, &bindings, &syncs.data.status.volumes);
    let mut references = objects.references();
    references.extend(needs.roles());
    needs.note_absent(&objects, &reader.absent(references, &objects).await?);
    if application.autoscalers_unread {
        reader.deny("list horizontalpodautoscalers");
    }
    let served = served::kinds(cx, &reader.cluster, served::USUAL_AGE).await;
    let user_ranges =
        crate::application::user_ranges(cx, source, &instance.spec.namespaces).await?;
    let is_openshift = !user_ranges.is_empty() && is_openshift(&reader.cluster).await?;
    Ok(SourceNeeds {
        user_ranges,
        is_openshift: Some(is_openshift),
        unholdable: served.map(|it| it.unholdable.clone()).unwrap_or_default(),
        unheld: application.unheld(source),
        unheld_owners: application.unheld_owners(),
        denied: reader.denied(),
        ..needs
    })
}

/// None if the run's AppRestore or backup has been deleted.
async fn of_backup(cx: &Context, run: &Run) -> Result<Option<BackupNeeds>, Cause> {
    let name = run.restore_name.as_deref().unwrap_or_default();
    let Some(restore) = cx.hub::<AppRestore>().get(name).await? else {
        return Ok(None);
    };
    let backup = &restore.spec.backup_source;
    let key = format!("{}/backups/{backup}/{backup}.tar.gz", run.source_cluster);
    let Some(archive) = cx.stored(&run.storage_repository, &key).await.known()? else {
        return Ok(None);
    };
    let contents =
        unpack(&archive, Vec::new()).map_err(|why| format!("{key} is corrupt ({why})"))?;
    Ok(Some(BackupNeeds::of(name, &restore.spec, contents)))
}
