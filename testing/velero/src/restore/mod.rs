//! The phases of a Restore.

pub mod actions;
mod existing;
mod finalizing;
mod items;
mod namespaces;
mod volumes;

use serde_json::{Value, json};

use crate::api::{Result, unless};
use crate::object::{Object, SCHEDULE_NAME, push};
use crate::process::{BACKUPS, Controller, LOCATIONS, Process, fail};
use crate::results::{VELERO, count, final_phase};
use crate::store::{Store, restore_file};
use crate::{Modifiers, filter};

use items::Run;

pub const CONTROLLER: Controller = Controller {
    needs_work: |restore| match restore.is_deleted() {
        true => restore.texts("metadata.finalizers").contains(&FINALIZER),
        false => restore.is_new() || restore.phase().starts_with("Finalizing"),
    },
    work: |server, restore| Box::pin(work(server, restore)),
};

const FINALIZER: &str = "restores.velero.io/external-resources-finalizer";

const NOT_RESTORABLE: [&str; 9] = [
    "nodes",
    "events",
    "events.events.k8s.io",
    "backups.velero.io",
    "restores.velero.io",
    "resticrepositories.velero.io",
    "csinodes.storage.k8s.io",
    "volumeattachments.storage.k8s.io",
    "backuprepositories.velero.io",
];

async fn work(server: &Process, restore: Value) -> Result {
    if !restore.is_deleted() {
        server.dwell(&restore).await;
        if !restore.is_new() {
            let has_backup = server
                .cached(BACKUPS, restore.text("spec.backupName"))
                .is_some();
            let phase = if has_backup {
                final_phase(restore.phase())
            } else {
                "PartiallyFailed"
            };
            let status = json!({"phase": phase, "completionTimestamp": server.stamp()});
            return server.api.report(&restore, status).await.map(drop);
        }
    }
    // The controller has one worker, so even a deletion waits for the Restore that runs.
    let turn = server.restore_turn.lock().await;
    let Some(restore) = server.live(&restore).await else {
        return Ok(());
    };
    if restore.is_deleted() {
        return release(server, &restore).await;
    }
    let modifiers = modifiers(server, &restore).await;
    let restore = server
        .api
        .change(&restore, admit(server, &restore, &modifiers))
        .await?;
    let (Ok(modifiers), "InProgress") = (modifiers, restore.phase()) else {
        return Ok(());
    };
    let mut run = match Run::new(server, &restore, modifiers).await {
        Ok(run) => run,
        Err(error) => {
            return fail(
                server,
                &restore,
                &format!("error downloading backup: {error}"),
            )
            .await;
        }
    };
    Box::pin(run.restore_items()).await;
    // From here on the progress looks complete, although no byte may have been copied.
    let total = count(run.outcomes.len() + run.created_namespaces.len());
    unless(
        404,
        server
            .api
            .report(
                &restore,
                json!({"progress": (!run.items.is_empty()).then(|| json!({"totalItems": total, "itemsRestored": total}))}),
            )
            .await,
    )?;
    server.dwell(&restore).await;
    run.await_volumes().await;
    server.detour(&restore).await?;
    let log = restore_file(restore.name(), "-logs.gz");
    if let Err(error) = run.store.put(&log, run.results.log().into()).await {
        run.results.error(
            VELERO,
            format!("error uploading log file to backup storage: {error}"),
        );
    }
    upload(&run).await;
    let status = run.results.status();
    server.api.report(&restore, status.clone()).await?;
    drop(turn);
    let _turn = server.finalizer_turn.lock().await;
    run.finalize().await;
    if run.results.status() != status {
        upload(&run).await;
        server.api.report(&restore, run.results.status()).await?;
    }
    Ok(())
}

/// Also through a read-only location. A failure does not show in the Restore.
async fn upload(run: &Run<'_>) {
    let (name, volumes) = (run.restore.name(), run.restored_volumes().await);
    for (key, text) in [
        (restore_file(name, "-results.gz"), run.results.file()),
        (
            restore_file(name, "-resource-list.json.gz"),
            run.resource_list(),
        ),
        (restore_file(name, "-itemoperations.json.gz"), "[]".into()),
        (
            format!("restores/{name}/{name}-volumeinfo.json.gz"),
            volumes.to_string(),
        ),
    ] {
        if let Err(error) = run.store.put(&key, text.into()).await {
            return tracing::debug!(%error, key, "Velero could not upload a file of a restore");
        }
    }
}

/// Removes the files of a deleted Restore, and then its finalizer.
async fn release(server: &Process, restore: &Value) -> Result {
    if let Some(backup) = server.cached(BACKUPS, restore.text("spec.backupName")) {
        let store = Store::available(server, backup.text("spec.storageLocation"))?;
        store
            .delete_directory(&format!("restores/{}/", restore.name()))
            .await
            .map_err(|error| error.message)?;
    }
    server
        .api
        .change(
            restore,
            json!({"metadata": {"finalizers": restore.finalizers_without(FINALIZER)}}),
        )
        .await
        .map(drop)
}

async fn modifiers(server: &Process, restore: &Value) -> Result<Modifiers> {
    // Any other kind is ignored without a word.
    if !restore
        .text("spec.resourceModifier.kind")
        .eq_ignore_ascii_case("configmap")
    {
        return Ok(Modifiers::default());
    }
    let name = restore.text("spec.resourceModifier.name");
    let place = format!("configmap {}/{name}", server.namespace);
    let found = server.config_map(name).await;
    let found = found.map_err(|_| format!("failed to get resource modifiers {place}"))?;
    Modifiers::from_config_map(&found).map_err(|why| {
        format!("Error in parsing resource modifiers provided in {place}: {why}").into()
    })
}

/// The patch that completes the spec and starts the Restore or fails its validation.
fn admit(server: &Process, restore: &Value, modifiers: &Result<Modifiers>) -> Value {
    let mut spec = restore["spec"].clone();
    let mut errors = Vec::new();
    for resource in NOT_RESTORABLE {
        if !spec.texts("excludedResources").contains(&resource) {
            push(&mut spec["excludedResources"], resource.into());
        }
        if spec.texts("includedResources").contains(&resource) {
            errors.push(format!("{resource} are non-restorable resources"));
        }
    }
    if matches!(spec.text("itemOperationTimeout"), "" | "0s") {
        spec["itemOperationTimeout"] = "4h0m0s".into();
    }
    errors.extend(filter::validate(&spec, "restore"));
    let policy = spec.text("existingResourcePolicy");
    if !matches!(policy, "" | "none" | "update") {
        errors.push(format!("Invalid ExistingResourcePolicy: {policy}"));
    }
    let hooks = spec
        .list("hooks.resources")
        .iter()
        .flat_map(|hook| hook.list("postHooks"));
    for container in hooks.flat_map(|hook| hook.list("init.initContainers")) {
        if container.text("name").is_empty()
            || container.text("image").is_empty()
            || container.list("command").is_empty()
        {
            errors.push("invalid InitContainer in restore hook, it doesn't have Command, Name or Image field".into());
        }
    }
    match source(server, &spec) {
        Ok(backup) => spec["backupName"] = backup.into(),
        Err(error) => errors.push(error.message),
    }
    errors.extend(modifiers.as_ref().err().map(ToString::to_string));
    let status = if errors.is_empty() {
        json!({"phase": "InProgress", "startTimestamp": server.stamp()})
    } else {
        json!({"phase": "FailedValidation", "validationErrors": errors})
    };
    let mut finalizers = restore.finalizers_without(FINALIZER);
    finalizers.push(FINALIZER);
    json!({"metadata": {"finalizers": finalizers}, "spec": spec, "status": status})
}

/// The name of the backup to restore. The phase of one that is named does not matter.
fn source(server: &Process, spec: &Value) -> Result<String> {
    let (name, schedule) = (spec.text("backupName"), spec.text("scheduleName"));
    if name.is_empty() == schedule.is_empty() {
        return Err("Either a backup or schedule must be specified as a source for the restore, but not both".to_owned().into());
    }
    let backup = if schedule.is_empty() {
        server.cached(BACKUPS, name).ok_or_else(|| {
            format!("Error retrieving backup: can't find backup {}/{name}: Backup.velero.io {name:?} not found", server.namespace)
        })?
    } else {
        let completed = server.select(BACKUPS, &|backup| {
            backup.label(SCHEDULE_NAME) == schedule && backup.phase() == "Completed"
        });
        let newest = completed
            .into_iter()
            .max_by_key(|backup| backup.time("status.startTimestamp"));
        newest.ok_or_else(|| "No completed backups found for schedule".to_owned())?
    };
    let location = backup.text("spec.storageLocation");
    match server.cached(LOCATIONS, location) {
        None => Err(format!(
            "Error retrieving backup: BackupStorageLocation.velero.io {location:?} not found"
        )
        .into()),
        Some(found) if found.phase() != "Available" => {
            Err(format!("The BSL {location} is unavailable, cannot retrieve the backup").into())
        }
        Some(_) => Ok(backup.name().into()),
    }
}
