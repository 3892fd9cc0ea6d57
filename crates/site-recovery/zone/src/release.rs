//! Installs a stack as a Helm release: `helm list`, `helm get manifest` and `helm uninstall` work on what the controller
//! installed, and an upgrade takes away what the new chart has no more.

use farshore_chart::record::{Record, RecordError};
use farshore_common::kind::SECRET;
use farshore_common::object::{name, path, text};
use farshore_runtime::frame::{ClusterClient, Objects};
use farshore_runtime::reconcile::ReconcileError;
use farshore_site_recovery_core::zone::conclude::Stack;
use farshore_site_recovery_core::zone::rollout;
use jiff::Timestamp;
use serde_json::Value;

use crate::wanted::Wanted;
use crate::{Result, manifests};

fn unreadable(error: RecordError) -> ReconcileError {
    ReconcileError::new(format!(
        "{error}; delete it, and the release is recorded again"
    ))
}

/// Applies the manifests whose live object is not as wanted, keeps Helm's record of them, and looks how
/// far the roll-out has come. It does not wait for `excused` agents.
pub async fn install(
    client: &ClusterClient,
    wanted: &Wanted,
    zone: &str,
    excused: usize,
    now: Timestamp,
) -> Result<Stack> {
    let all = &wanted.manifests;
    for manifest in all {
        client.of_manifest(manifest).ensure(manifest).await?;
    }
    let mut pending = Vec::new();
    for manifest in all.iter().filter(|m| m.pointer("/spec/template").is_some()) {
        let kind = text(&manifest["kind"]);
        match client.of_manifest(manifest).get(name(manifest)).await? {
            Some(live) => pending.extend(rollout::pending(&live, excused)),
            None => pending.push(format!("{kind} {} was deleted", path(manifest))),
        }
    }
    keep(client, wanted, zone, now).await?;
    Ok(match pending.is_empty() {
        true => Stack::Running,
        false => Stack::Pending(pending),
    })
}

/// Keeps the record of a release whose objects have been applied: a new revision where it differs from
/// the last one, after the objects that only the last one has were deleted.
async fn keep(client: &ClusterClient, wanted: &Wanted, zone: &str, now: Timestamp) -> Result<()> {
    let mut revisions = revisions(client, wanted).await?;
    let new = Record::first(
        &wanted.chart,
        &wanted.release,
        &wanted.values,
        &wanted.manifests,
        &now.to_string(),
    );
    let last = revisions.last().map(|kept| &kept.record);
    if !last.is_some_and(|last| last.is_deployed() && last.installs_the_same_as(&new)) {
        let new = match last {
            Some(last) => {
                let gone = gone(&last.manifests().map_err(unreadable)?, &wanted.manifests);
                manifests::uninstall(client, &gone, zone).await?;
                new.after(last)
            }
            None => new,
        };
        let (record, found) = (new, false);
        revisions.push(Kept { record, found });
    }
    // The newest first: whoever dies in between leaves two that are deployed, of which Helm takes the
    // later one, as the next look does.
    for (age, kept) in revisions.into_iter().rev().enumerate() {
        let wanted = match age {
            0 if kept.found => continue,
            0 => kept.record,
            _ if kept.record.is_deployed() => kept.record.superseded(),
            _ => continue,
        };
        let secret = wanted.secret();
        client.of_manifest(&secret).ensure(&secret).await?;
    }
    Ok(())
}

/// A revision, and whether Helm finds it as it is: its Secret is there, and labelled.
struct Kept {
    record: Record,
    found: bool,
}

/// Removes the record of a release, the last revision first: what is left is found by the next look.
pub async fn forget(client: &ClusterClient, wanted: &Wanted) -> Result<()> {
    let secrets = secrets(client, wanted);
    for kept in revisions(client, wanted).await?.iter().rev() {
        secrets.delete(&kept.record.secret_name()).await?;
    }
    Ok(())
}

fn secrets(client: &ClusterClient, wanted: &Wanted) -> Objects<Value> {
    client.json(SECRET, &wanted.release.namespace).unwatched()
}

/// All revisions, the first first. Asked for by name, one after the other: to list the Secrets of a
/// namespace is a right that nothing else here needs.
async fn revisions(client: &ClusterClient, wanted: &Wanted) -> Result<Vec<Kept>> {
    let secrets = secrets(client, wanted);
    let mut all = Vec::new();
    loop {
        let name = Record::secret_name_of(&wanted.release.name, all.len() as u64 + 1);
        let found = secrets.get(&name).await?;
        let Some(secret) = found else {
            return Ok(all);
        };
        let record = Record::read(&secret).map_err(unreadable)?;
        let labels = &secret["metadata"]["labels"];
        let wanted = record.labels();
        let found = wanted
            .as_object()
            .is_some_and(|wanted| wanted.iter().all(|(key, value)| labels[key] == *value));
        all.push(Kept { record, found });
    }
}

/// The objects of an earlier revision that the new one does not have.
fn gone(earlier: &[Value], new: &[Value]) -> Vec<Value> {
    let identity = |manifest: &Value| {
        let (group, _) = text(&manifest["apiVersion"])
            .split_once('/')
            .unwrap_or_default();
        (group.to_owned(), manifest["kind"].clone(), path(manifest))
    };
    let stays = |manifest: &&Value| new.iter().any(|n| identity(n) == identity(manifest));
    earlier.iter().filter(|m| !stays(m)).cloned().collect()
}
