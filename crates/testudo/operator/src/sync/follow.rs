//! Lets the standby follow the source where a restore of resources does not. See [`farshore_testudo_core::sync::follow`].

use std::collections::BTreeMap;

use farshore_common::projection::Claim;
use farshore_common::{Cause, CauseKind, Note, Seen, conditions};
use farshore_testudo_api::DisasterInstance;
use farshore_testudo_api::app_restore::{AppRestoreSpec, OWNERS_PENDING, Part, RestorePhase};
use farshore_testudo_api::sync::condition::{OBJECTS_OUTDATED, STALE_OBJECTS};
use farshore_testudo_api::{AppRestore, names};
use farshore_testudo_core::app_restore::ROUTES;
use farshore_testudo_core::app_restore::endpoints::ENDPOINTS;
use farshore_testudo_core::app_restore::skeleton::WORKLOADS;
use farshore_testudo_core::kinds::{self, Kind, group_resource};
use farshore_testudo_core::sync::follow::{CONDITIONS, Id, Observed, Record, Step, decide, scope};
use farshore_testudo_core::sync::{self, AnySync};
use kube::{Resource, ResourceExt};
use serde_json::json;

use crate::app_restore::stored::{self, Stored};
use crate::restored_objects::{read_record, record_name};
use crate::{ClusterClient, Context, field_managers};

/// Runs when the restore of a ResourceSync has ended, and adds what still differs to that restore's differences. It fails
/// no run, and leaves a standby alone that a failover has taken. Returns events.
pub(super) async fn after_restore(cx: &Context, observed: &mut sync::Observed) -> Vec<Note> {
    let ended = observed.restore.as_ref().filter(|r| r.phase().has_ended());
    let Some(restore) = ended.filter(|_| observed.sync.part == Part::Resources) else {
        return Vec::new();
    };
    if (observed.second_restore.as_ref()).is_some_and(|it| !it.phase().has_ended()) {
        return Vec::new();
    }
    let before = &observed.sync.status.conditions;
    let mut differences: BTreeMap<String, String> = (CONDITIONS.iter())
        .filter_map(|&type_| {
            Some((
                type_.into(),
                conditions::get(before, type_)?.message.clone(),
            ))
        })
        .collect();
    let (mut notes, mut is_compared) = (Vec::new(), false);
    let target = observed.direction().map(|(_, target)| target);
    let is_point =
        (observed.sync.status.run.as_ref()).is_some_and(|run| observed.points.wants(run));
    if (is_point || !observed.is_locked()) && target == Some(&restore.spec.cluster) {
        cx.confirm().await;
        match follow(&cx.unwatched(), observed, restore, is_point).await {
            Ok(Followed::Done(found, events)) => {
                (differences, notes, is_compared) = (found, events, true)
            }
            Ok(Followed::RestoreAgain) => {
                observed.restores_again = true;
                return Vec::new();
            }
            Err(why) if restore.phase() == RestorePhase::Succeeded => {
                let cluster = &restore.spec.cluster;
                let message = format!(
                    "Cannot compare cluster {cluster} with the backup: {why}. The next sync tries again."
                );
                differences.insert(OBJECTS_OUTDATED.into(), message);
            }
            Ok(Followed::NotRestored) | Err(_) => {}
        }
    }
    if let Some(status) = observed.restore.as_mut().and_then(|r| r.status.as_mut()) {
        if is_compared {
            // The AppRestore has listed them before any was deleted, and without asking the source.
            status.differences.remove(STALE_OBJECTS);
        }
        status.differences.extend(differences);
    }
    notes
}

enum Followed {
    /// What still differs, and events.
    Done(BTreeMap<String, String>, Vec<Note>),
    /// Nothing is recorded yet: the run needs its second restore first.
    RestoreAgain,
    /// Of a restore that failed, only what it created is recorded.
    NotRestored,
}

async fn follow(
    cx: &Context,
    observed: &sync::Observed,
    restore: &AppRestore,
    is_point: bool,
) -> Result<Followed, Cause> {
    let (sync, spec) = (&observed.sync, &restore.spec);
    let started = restore
        .status
        .as_ref()
        .is_some_and(|s| s.restore_status.is_some());
    let (Some(repository), Some(source), Some(backup), true) = (
        &spec.storage_repository,
        &spec.source_cluster,
        &observed.backup,
        started,
    ) else {
        return Ok(Followed::NotRestored);
    };
    let stored = Stored {
        cx,
        repository: repository.clone(),
        source: source.clone(),
        backup: &spec.backup_source,
    };
    let contents = stored.contents().await.map_err(|fault| fault.cause)?;
    let velero_restore = names::restore(&restore.name_any());
    let results = stored::results(cx, repository, source, &velero_restore).await;
    let results = results.known()?.unwrap_or_default();
    let mut record = read_record(cx, sync.name()).await?;
    let has_orphans =
        (restore.status.as_ref()).is_some_and(|it| it.differences.contains_key(OWNERS_PENDING));
    if restore.phase() == RestorePhase::Succeeded
        && observed.second_restore.is_none()
        && spec.template.existing_resource_policy.as_deref() == Some("update")
        && (has_orphans || record.is_reapplied(&contents))
    {
        return Ok(Followed::RestoreAgain);
    }
    record.take(scope(&backup.spec.template), spec, &contents, &results);
    if restore.phase() != RestorePhase::Succeeded {
        return write_record(cx, sync, &record)
            .await
            .map(|()| Followed::NotRestored);
    }
    let settings = cx.hub::<DisasterInstance>().get(&sync.instance).await?;
    let mut seen = Observed {
        restore: spec.clone(),
        contents,
        results,
        record,
        selector: sync::templates::own_selector(&backup.spec.template).cloned(),
        is_point,
        instance: (settings.as_ref().map(|it| it.meta().clone())).unwrap_or_default(),
        deletes: settings.is_some_and(|settings| settings.spec.propagates_deletions()),
        ..Observed::default()
    };
    let (primary, standby) = (cx.cluster(source).await, cx.cluster(&spec.cluster).await);
    for (name, cluster) in [(source, &primary), (&spec.cluster, &standby)] {
        seen.velero_namespaces
            .insert(name.clone(), cluster.namespace.clone());
    }
    read_standby(&standby, spec, &mut seen).await?;
    for id in seen.to_confirm() {
        let objects = match listed().find(|kind| group_resource(*kind) == id.resource) {
            // The record may not know these.
            Some(kind) => primary.json(kind, &id.namespace),
            None => primary.of_resource(id.plural(), &seen.record.manifest(&id)),
        };
        let found = objects.look_metadata(&id.name).await;
        let is_down = found.unknown().is_some_and(is_unreachable);
        seen.source.insert(id, found);
        if is_down {
            break;
        }
    }
    let mut decision = decide(&seen);
    if let Some(record) = decision.first_record.take() {
        write_record(cx, sync, &record).await?;
        seen.record = record;
    }
    for (id, step) in &decision.steps {
        let objects = standby.of_resource(id.plural(), &seen.record.manifest(id));
        let done = match step {
            Step::Patch(patch) => objects.merge(&id.name, patch).await,
            Step::GiveUpFields(applier) => {
                // The next run tries again, and the account's values are right either way.
                _ = field_managers::of_account(&standby, &id.namespace, &id.name, applier).await;
                Ok(())
            }
            Step::Delete(_) if seen.has_refused_owner(id) => {
                seen.refused.insert(id.clone(), "its owner stays".into());
                continue;
            }
            Step::Delete(uid) if id.is_custom() => objects.delete_orphaning(&id.name, uid).await,
            Step::Delete(uid) => objects.delete_uid(&id.name, uid).await,
        };
        match done.map_err(Cause::from) {
            Err(why) if is_unreachable(&why) => return Err(why),
            Err(why) => _ = seen.refused.insert(id.clone(), why),
            Ok(()) => {}
        }
    }
    if !seen.refused.is_empty() {
        decision = decide(&seen);
    }
    write_record(cx, sync, &decision.record).await?;
    Ok(Followed::Done(decision.differences, decision.notes))
}

fn is_unreachable(cause: &Cause) -> bool {
    cause.kind == CauseKind::Unreachable
}

/// Every credential may list these.
fn listed() -> impl Iterator<Item = Kind> {
    WORKLOADS.into_iter().chain(ROUTES)
}

async fn read_standby(
    standby: &ClusterClient,
    restore: &AppRestoreSpec,
    seen: &mut Observed,
) -> Result<(), Cause> {
    for namespace in &restore.template.included_namespaces {
        for kind in listed() {
            for mut object in standby.json(kind, namespace).list("").await? {
                object["apiVersion"] = kind.api_version.into();
                object["kind"] = kind.kind.into();
                let id = Id::of(&group_resource(kind), &object);
                seen.standby.insert(id, Seen::Present(object));
            }
        }
        if seen.may_delete() {
            let claims = standby.view::<Claim>(kinds::PERSISTENT_VOLUME_CLAIM, namespace);
            seen.claims.extend(claims.list("").await?);
        }
    }
    for id in seen.to_read() {
        let objects = standby.of_resource(id.plural(), &seen.record.manifest(&id));
        let found = match &*id.resource {
            resource if listed().any(|kind| group_resource(kind) == resource) => continue,
            // By its path, because other reads drop the field managers.
            "namespaces" => {
                let found = standby
                    .at(&format!("/api/v1/namespaces/{}", id.name))
                    .await?;
                found.map_or(Seen::Absent, Seen::Present)
            }
            "serviceaccounts" => match standby
                .at(&field_managers::account_path(&id.namespace, &id.name))
                .await
            {
                Ok(found) => found.map_or(Seen::Absent, Seen::Present),
                Err(why) => Seen::Unknown(why),
            },
            // The record may not know these.
            "endpoints" => standby.json(ENDPOINTS, &id.namespace).look(&id.name).await,
            // It may be a Secret.
            _ => {
                (objects.look_metadata(&id.name).await).map_into(|found| json!({"metadata": found}))
            }
        };
        if let Some(why) = found.unknown().filter(|why| is_unreachable(why)) {
            return Err(why.clone());
        }
        seen.standby.insert(id, found);
    }
    Ok(())
}

async fn write_record(cx: &Context, sync: &AnySync, record: &Record) -> Result<(), Cause> {
    let data = json!({"record": json!(record).to_string()});
    Ok(super::write_record(cx, sync, &record_name(sync.name()), data).await?)
}
