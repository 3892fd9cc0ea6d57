//! What is created for an AppBackup.

use farshore_common::meta::uid;
use farshore_common::text::given;
use farshore_common::time;
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::policy::PolicyType;
use farshore_testudo_api::{API_VERSION, AppBackup, names, velero};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::{Backup, Observed, history, is_scheduled, name_of, policy_of, repository_of};
use crate::schedule::{self, Schedule};
use crate::velero_durations;

/// Selects the Backups that an AppBackup took of a cluster. Velero copies those of the other cluster there too.
pub fn selector(app: &AppBackup, cluster: &str) -> String {
    let uid = uid(&app.metadata);
    format!(
        "{}={},{}={uid}",
        labels::APP_BACKUP_CLUSTER,
        names::label(cluster),
        labels::APP_BACKUP_UID
    )
}

/// The command that lists the Backups of the AppBackups with these names, whichever hub had them.
pub fn list_command(apps: &[String]) -> String {
    let values = Vec::from_iter(apps.iter().map(|name| names::label(name)));
    format!(
        "kubectl get backups.velero.io -A -l '{} in ({})'",
        labels::APP_BACKUP_NAME,
        values.join(",")
    )
}

/// Refuses what Velero would take, and do harm with.
pub(super) fn validate(app: &AppBackup) -> Result<(), String> {
    let template = &app.spec.template;
    if template.included_namespaces.is_empty() {
        return Err(
            "template.includedNamespaces is empty. List the namespaces, or use \"*\" for all"
                .into(),
        );
    }
    for (path, text) in [
        ("spec.template.ttl", &template.ttl),
        (
            "spec.template.csiSnapshotTimeout",
            &template.csi_snapshot_timeout,
        ),
        (
            "spec.template.itemOperationTimeout",
            &template.item_operation_timeout,
        ),
    ] {
        let Some(text) = text else { continue };
        time::go_duration(text).map_err(|why| why.in_field(path, text))?;
    }
    velero_durations::check(&json!(template))
}

/// The reason and message of a warning about the schedule in force.
pub(super) fn warning(seen: &Observed) -> Option<(String, String)> {
    let policy = seen.policy.as_ref().map(|it| &it.spec);
    let expression = policy.map_or(&seen.app.spec.schedule, |it| &it.schedule);
    schedule::warning(expression, spec(seen).ttl.as_deref())
}

fn labels_of(app: &AppBackup, type_: &str) -> Value {
    let template = &app.spec.template;
    let given = template
        .metadata
        .as_ref()
        .and_then(|m| m["labels"].as_object());
    let plain = |name: &&str| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    let namespaces: Vec<&str> = template
        .included_namespaces
        .iter()
        .map(String::as_str)
        .filter(plain)
        .collect();
    let mut all = given.cloned().unwrap_or_default();
    for (key, value) in [
        (labels::APP_BACKUP_NAME, name_of(app)),
        (labels::APP_BACKUP_UID, uid(&app.metadata)),
        (labels::APP_BACKUP_NAMESPACES, &namespaces.join(".")),
        (labels::APP_BACKUP_CLUSTER, &app.spec.cluster),
        (labels::APP_BACKUP_TYPE, type_),
    ] {
        all.insert(key.into(), names::label(value).into());
    }
    all.into()
}

fn spec(seen: &Observed) -> velero::BackupSpec {
    let mut spec = seen.app.spec.template.clone();
    spec.storage_location = Some(names::location(
        repository_of(&seen.app),
        &seen.app.spec.cluster,
    ));
    let ttl = seen.policy.as_ref().and_then(|p| given(&p.spec.ttl));
    spec.ttl = ttl.map(String::from).or(spec.ttl);
    spec
}

fn object(kind: &str, name: &str, labels: &Value, spec: &Value) -> Value {
    let metadata = json!({"name": name, "labels": labels});
    json!({"apiVersion": velero::API_VERSION, "kind": kind, "metadata": metadata, "spec": spec})
}

/// A Backup or a Schedule. Velero's own limit for volumes, 4 h, is put behind ours.
fn request(seen: &Observed, kind: &str, name: &str, labels: &Value, spec: &Value) -> Value {
    let mut object = object(kind, name, labels, spec);
    let limit = crate::copies::velero_timeout(history::timeout(seen), None);
    let limit = format!("{}s", limit.as_secs() + 60);
    object["metadata"]["annotations"] = json!({velero::POD_VOLUME_TIMEOUT: limit});
    object
}

pub(super) fn backup(seen: &Observed, name: &str) -> Value {
    let labels = labels_of(&seen.app, "Manual");
    request(
        seen,
        "Backup",
        name,
        &labels,
        &velero_durations::converted(json!(spec(seen))),
    )
}

/// The Schedule, if there shall be one. An error says what is wrong with the spec.
pub(super) fn schedule(seen: &Observed, now: Timestamp) -> Result<Option<Value>, String> {
    let app = &seen.app;
    let policy = seen
        .policy
        .as_ref()
        .map(|p| &p.spec)
        .filter(|p| p.type_ == PolicyType::AutoBackup);
    if let (Some(name), None) = (policy_of(app), policy) {
        return Err(format!(
            "DisasterPolicy {name} of type AutoBackup does not exist. Create it"
        ));
    }
    if !is_scheduled(app) {
        return Ok(None);
    }
    let expression = policy.map_or(&app.spec.schedule, |p| &p.schedule);
    let zone = policy.and_then(|p| given(&p.time_zone));
    Schedule::parse(expression, zone)?;
    let respelled = schedule::for_go(expression);
    if let Some(ttl) = policy.and_then(|p| given(&p.ttl)) {
        time::go_duration(ttl).map_err(|why| why.in_field("the DisasterPolicy's spec.ttl", ttl))?;
    }
    let paused =
        app.spec.paused == Some(true) || policy.is_some_and(|p| p.schedule_at(now).is_none());
    // Velero resets this when it has skipped; set again and again, it would skip every backup.
    let skip = match seen.schedule.present().map(|live| &live["spec"]) {
        Some(live) if paused || live["paused"] != true => live["skipImmediately"].as_bool(),
        _ => app.spec.skip_immediately,
    };
    let labels = labels_of(app, "Schedule");
    let template = velero::BackupSpec {
        metadata: Some(json!({"labels": labels})),
        ..spec(seen)
    };
    let spec = json!({
        "schedule": zone.map_or_else(|| respelled.clone(), |zone| format!("CRON_TZ={zone} {}", schedule::split_zone(&respelled).1)),
        "template": velero_durations::converted(json!(template)),
        "paused": paused,
        "skipImmediately": skip,
        "useOwnerReferencesInBackup": app.spec.use_owner_references_in_backup,
    });
    let name = names::schedule(name_of(app));
    Ok(Some(request(seen, "Schedule", &name, &labels, &spec)))
}

pub(super) fn delete_request(backup: &Backup) -> Value {
    let labels = json!({velero::BACKUP_NAME: names::label(backup.name()), "velero.io/backup-uid": backup.metadata.uid});
    object(
        "DeleteBackupRequest",
        backup.name(),
        &labels,
        &json!({"backupName": backup.name()}),
    )
}

/// The BackupRestoreStatistics of the sync that the AppBackup belongs to, else of itself.
pub fn statistics(app: &AppBackup) -> Value {
    let label = |key| app.metadata.labels.as_ref()?.get(key).map(String::as_str);
    let (kind, name) = match (label(labels::OWNER_KIND), label(labels::OWNER_NAME)) {
        (Some("datasync"), Some(name)) => ("DataSync", name),
        (Some("resourcesync"), Some(name)) => ("ResourceSync", name),
        _ => ("AppBackup", name_of(app)),
    };
    let owner = json!({"apiVersion": API_VERSION, "kind": "AppBackup", "name": name_of(app), "uid": app.metadata.uid});
    json!({
        "apiVersion": API_VERSION,
        "kind": "BackupRestoreStatistics",
        "metadata": {"name": names::statistics(name_of(app)), "ownerReferences": [owner]},
        "spec": {"scopeType": "app", "scopeRef": {"apiVersion": API_VERSION, "kind": kind, "name": name}},
    })
}
