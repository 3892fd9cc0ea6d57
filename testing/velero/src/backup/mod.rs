//! The phases of a Backup.

mod items;
mod pods;
mod policy;
mod scope;
mod volumes;

use serde_json::{Value, json};

use crate::api::{Result, unless};
use crate::archive::{self, FORMAT_VERSION};
use crate::discovery::Resources;
use crate::filter;
use crate::object::{Object, STORAGE_LOCATION, duration, label_value, stamp};
use crate::process::{BACKUPS, Controller, LOCATIONS, Process, fail};
use crate::results::{count, final_phase};
use crate::store::{Store, backup_file, backup_metadata};
use crate::{Version, lock};

use items::Run;
use policy::Policy;

pub const CONTROLLER: Controller = Controller {
    needs_work: |backup| is_waiting(backup) || backup.phase().starts_with("Finalizing"),
    work: |server, backup| {
        if is_waiting(&backup) {
            Box::pin(take_turn(server, backup))
        } else {
            Box::pin(finalize(server, backup))
        }
    },
};

/// Velero renumbers the whole queue for each backup, which takes quadratically many writes. Only its head is renumbered here.
const RENUMBERED: usize = 3;

fn is_waiting(backup: &Value) -> bool {
    backup.is_new() || matches!(backup.phase(), "Queued" | "ReadyToStart")
}

async fn take_turn(server: &Process, backup: Value) -> Result {
    let queues = server.switches().version > Version::V1_17;
    server.dwell(&backup).await;
    let position = {
        let mut queue = lock(&server.backup_queue);
        queue.push(backup.name().into());
        queue.len()
    };
    if queues
        && backup.is_new()
        && let Ok(queued) = server
            .api
            .report(
                &backup,
                json!({"phase": "Queued", "queuePosition": position}),
            )
            .await
    {
        server.dwell(&queued).await;
    }
    let _turn = server.backup_turn.lock().await;
    lock(&server.backup_queue).retain(|name| name != backup.name());
    let Some(backup) = server.live(&backup).await.filter(is_waiting) else {
        return Ok(());
    };
    if queues {
        let ready = server
            .api
            .report(
                &backup,
                json!({"phase": "ReadyToStart", "queuePosition": null}),
            )
            .await?;
        let head: Vec<_> = lock(&server.backup_queue)
            .iter()
            .take(RENUMBERED)
            .cloned()
            .collect();
        for (place, name) in head.iter().enumerate() {
            unless(
                404,
                server
                    .api
                    .patch(
                        &server.own(BACKUPS),
                        name,
                        &json!({"status": {"queuePosition": place + 1}}),
                    )
                    .await,
            )?;
        }
        server.dwell(&ready).await;
    }
    let resources = server.resources().await?;
    let policy = Policy::of(server, &backup).await;
    let backup = server
        .api
        .change(&backup, admit(server, &backup, &resources, &policy))
        .await?;
    let (Ok(policy), "InProgress") = (policy, backup.phase()) else {
        return Ok(());
    };
    match Box::pin(run(server, &backup, &resources, policy)).await {
        Ok(status) => server.api.report(&backup, status).await.map(drop),
        Err(error) => fail(server, &backup, &error.message).await,
    }
}

/// The patch that fills in the server's defaults and starts the Backup or fails its validation.
fn admit(
    server: &Process,
    backup: &Value,
    resources: &Resources,
    policy: &Result<Policy>,
) -> Value {
    let default = server.select(LOCATIONS, &|location| location["spec"]["default"] == true);
    let mut spec = json!({
        "ttl": "720h0m0s", "csiSnapshotTimeout": "10m0s", "itemOperationTimeout": "4h0m0s", "includedNamespaces": ["*"],
        "storageLocation": default.first().map_or("default", |location| location.name()),
        "defaultVolumesToFsBackup": false, "snapshotMoveData": false, "volumeGroupSnapshotLabelKey": "velero.io/volume-group",
    });
    for (field, value) in backup["spec"].as_object().into_iter().flatten() {
        if *value != "" && *value != "0s" && *value != json!([]) {
            spec[field] = value.clone();
        }
    }
    let mut errors = refusals(server, backup, spec.text("storageLocation"));
    errors.extend(filter::validate(&spec, "backup"));
    errors.extend(scope::complete(&mut spec));
    if spec["snapshotMoveData"] == true {
        errors.push("the simulated Velero has no CSI data movement: use file-system backup".into());
    }
    errors.extend(policy.as_ref().err().map(ToString::to_string));
    let mut status = if errors.is_empty() {
        json!({"phase": "InProgress", "startTimestamp": server.stamp()})
    } else {
        json!({"phase": "FailedValidation", "validationErrors": errors})
    };
    status["version"] = 1.into();
    status["formatVersion"] = FORMAT_VERSION.into();
    status["expiration"] = duration(spec.text("ttl"))
        .and_then(|ttl| (server.now)().checked_add(ttl).ok())
        .map(stamp)
        .into();
    let metadata = json!({
        "labels": {STORAGE_LOCATION: label_value(spec.text("storageLocation"))},
        "annotations": {
            "velero.io/source-cluster-k8s-gitversion": resources.kubernetes["gitVersion"],
            "velero.io/source-cluster-k8s-major-version": resources.kubernetes["major"],
            "velero.io/source-cluster-k8s-minor-version": resources.kubernetes["minor"],
            "velero.io/resource-timeout": "10m0s",
        },
    });
    json!({"metadata": metadata, "spec": spec, "status": status})
}

/// Why a location takes no backup.
fn refusals(server: &Process, backup: &Value, name: &str) -> Vec<String> {
    let Some(location) = server.cached(LOCATIONS, name) else {
        let default = match backup.text("spec.storageLocation") {
            "" => format!("server default {name} does not exist"),
            _ => format!("default {name} was not found"),
        };
        return vec![format!(
            "an existing backup storage location was not specified at backup creation time and the {default}. Please address this issue \
             (see `velero backup-location -h` for options) and create a new backup. Error: BackupStorageLocation.velero.io {name:?} not found"
        )];
    };
    let mut reasons = Vec::new();
    if location.text("spec.accessMode") == "ReadOnly" {
        reasons.push(format!("backup can't be created because backup storage location {name} is currently in read-only mode"));
    }
    if location.phase() != "Available" {
        reasons.push(format!(
            "backup can't be created because BackupStorageLocation {name} is in Unavailable status."
        ));
    }
    reasons
}

/// Takes the backup and uploads it. Returns the status with which finalizing begins.
async fn run(
    server: &Process,
    backup: &Value,
    resources: &Resources,
    policy: Policy,
) -> Result<Value> {
    let (name, store) = (
        backup.name(),
        Store::named(server, backup.text("spec.storageLocation"))?,
    );
    let stored = unless(404, store.get(&backup_metadata(name)).await);
    if stored
        .map_err(|error| {
            format!("error checking if backup already exists in object storage: {error}")
        })?
        .is_some()
    {
        return Err("backup already exists in object storage".to_owned().into());
    }
    let mut run = Run::new(server, backup, resources, policy);
    let collected = run.collect().await?;
    let progress = json!({"progress": {"totalItems": count(collected.len())}});
    unless(404, server.api.report(backup, progress).await)?;
    run.back_up(collected).await?;
    let total = count(run.items.len());
    let progress = json!({"progress": {"totalItems": total, "itemsBackedUp": total}});
    // Deleting a Backup does not stop it: its files are uploaded, and backup sync sees to the rest.
    let mut stored =
        unless(404, server.api.report(backup, progress).await)?.unwrap_or_else(|| backup.clone());
    server.dwell(backup).await;
    let copies = run.finish_volumes().await;
    server.detour(backup).await?;
    let volume_info = run.volume_info(&copies);
    json_patch::merge(&mut stored["status"], &run.results.status());

    // The log is uploaded on a best-effort basis.
    let _ = store
        .put(&backup_file(name, "-logs.gz"), run.results.log().into())
        .await;
    store.put(&backup_metadata(name), encode(stored)).await?;
    let listed = archive::resource_list(
        run.items
            .values()
            .map(|object| (object, object.namespace(), "")),
    );
    let files = [
        (
            ".tar.gz",
            archive::pack(
                run.items
                    .iter()
                    .filter(|(id, _)| !run.unwritten.contains(id)),
            )
            .map_err(|error| error.to_string())?,
        ),
        // Go writes a list to which nothing was appended as null.
        (
            "-podvolumebackups.json.gz",
            json!((!copies.is_empty()).then_some(&copies))
                .to_string()
                .into(),
        ),
        ("-resource-list.json.gz", listed.into()),
        ("-results.gz", run.results.file().into()),
        ("-volumeinfo.json.gz", volume_info.to_string().into()),
        ("-volumesnapshots.json.gz", "null".into()),
        ("-itemoperations.json.gz", "[]".into()),
    ];
    for (suffix, bytes) in files {
        if let Err(error) = store.put(&backup_file(name, suffix), bytes).await {
            store.delete(&backup_file(name, ".tar.gz")).await?;
            store.delete(&backup_metadata(name)).await?;
            return Err(error);
        }
    }
    Ok(run.results.status())
}

/// `velero-backup.json`, with the empty fields that Go's type adds.
fn encode(mut backup: Value) -> Vec<u8> {
    json_patch::merge(&mut backup["spec"], &json!({"hooks": {}, "metadata": {}}));
    for resource in backup.list_mut("spec.hooks.resources") {
        for stage in ["pre", "post"] {
            for hook in resource
                .list_mut(stage)
                .iter_mut()
                .filter(|hook| !hook.has("exec.timeout"))
            {
                hook["exec"]["timeout"] = "0s".into();
            }
        }
    }
    backup.to_string().into()
}

async fn finalize(server: &Process, mut backup: Value) -> Result {
    server.dwell(&backup).await;
    let status =
        json!({"phase": final_phase(backup.phase()), "completionTimestamp": server.stamp()});
    json_patch::merge(&mut backup["status"], &status);
    let store = Store::named(server, backup.text("spec.storageLocation"))?;
    let uploaded = store
        .put(&backup_metadata(backup.name()), encode(backup.clone()))
        .await;
    uploaded.map_err(|error| format!("error uploading backup json: {error}"))?;
    server.api.report(&backup, status).await.map(drop)
}
