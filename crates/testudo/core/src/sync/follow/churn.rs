//! Objects that leave the backup in normal operation. Their deletion is no accident, and a leftover changes nothing for
//! the application. So they follow even if `propagateDeletions` is false, and raise no condition.

use farshore_common::object::{controller, items, name, namespace, uid};
use farshore_common::once::has_ended;
use serde_json::Value;

use super::Observed;
use super::record::{Id, JOBS};

/// Whether an object that has left the backup is a Job, was replaced by a later version, or was removed by its controller.
pub(super) fn is_routine(seen: &Observed, id: &Id) -> bool {
    id.resource == JOBS
        || ((has_successor(seen, id) || is_derived(seen, id)) && !is_named(seen, id))
}

/// Whether it is a custom resource that its controller would recreate. A generated Secret would get another password, and
/// a finalizer can delete what both clusters share.
fn is_derived(seen: &Observed, id: &Id) -> bool {
    let entry = seen.record.objects.get(id);
    let owner = entry.and_then(|entry| entry.controller.as_deref());
    let live = seen.live(id).unwrap_or(&Value::Null);
    id.is_custom()
        && items(&live["metadata"]["finalizers"]).next().is_none()
        && owner.is_some_and(|it| seen.contents.all().any(|(_, saved)| uid(saved) == it))
}

/// Whether a spec in the backup still has its name. A hash does not tell which of two versions is the later one. Old
/// ReplicaSets and Jobs that have ended do not count.
fn is_named(seen: &Observed, id: &Id) -> bool {
    seen.contents.all().any(|(resource, saved)| {
        let is_history = match &*resource {
            "replicasets.apps" | "replicationcontrollers" | "pods" => controller(saved).is_some(),
            JOBS => has_ended(saved),
            _ => false,
        };
        !is_history && namespace(saved) == id.namespace && has_text(&saved["spec"], &id.name)
    })
}

fn has_text(value: &Value, text: &str) -> bool {
    match value {
        Value::Array(all) => all.iter().any(|it| has_text(it, text)),
        Value::Object(all) => all.values().any(|it| has_text(it, text)),
        _ => value.as_str() == Some(text),
    }
}

fn has_successor(seen: &Observed, id: &Id) -> bool {
    let mut saved = seen.contents.resource(&id.resource).iter();
    matches!(&*id.resource, "configmaps" | "secrets")
        && saved.any(|it| namespace(it) == id.namespace && succeeds(name(it), &id.name))
}

fn succeeds(new: &str, old: &str) -> bool {
    match (helm_revision(new), helm_revision(old)) {
        // Helm goes by the highest revision, so one from before a reinstallation does matter.
        (Some(new), Some(old)) => new.0 == old.0 && new.1 > old.1,
        _ => without_hash(old).is_some_and(|stem| without_hash(new) == Some(stem)),
    }
}

/// The release and the revision in the name of one of Helm's records.
fn helm_revision(name: &str) -> Option<(&str, u64)> {
    let (release, revision) = name
        .strip_prefix("sh.helm.release.v1.")?
        .rsplit_once(".v")?;
    Some((release, revision.parse().ok()?))
}

/// A name that Kustomize has generated, without its suffix.
fn without_hash(name: &str) -> Option<&str> {
    let (stem, hash) = name.rsplit_once('-')?;
    let fits = hash.len() == 10 && hash.chars().all(|c| "2456789bcdfghkmt".contains(c));
    (fits && hash.contains(char::is_alphabetic)).then_some(stem)
}
