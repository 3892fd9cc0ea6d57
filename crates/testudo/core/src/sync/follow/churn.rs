//! Objects that leave the backup in normal operation. Their deletion is no accident, and a leftover changes nothing for
//! the application. So they follow without `propagateDeletions`, and are never reported.

use farshore_common::object::{name, namespace, uid};

use super::Observed;
use super::record::{Id, JOBS};

/// Whether an object that has left the backup is a Job, was replaced by a later version, or was removed by its controller.
pub(super) fn is_routine(seen: &Observed, id: &Id) -> bool {
    let entry = seen.record.objects.get(id);
    let controller = entry.and_then(|entry| entry.controller.as_deref());
    id.resource == JOBS
        || has_successor(seen, id)
        || controller.is_some_and(|it| seen.contents.all().any(|(_, saved)| uid(saved) == it))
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
    let (release, revision) = name.strip_prefix("sh.helm.release.v1.")?.rsplit_once(".v")?;
    Some((release, revision.parse().ok()?))
}

/// A name that Kustomize has generated, without its suffix.
fn without_hash(name: &str) -> Option<&str> {
    let (stem, hash) = name.rsplit_once('-')?;
    let fits = hash.len() == 10 && hash.chars().all(|c| "2456789bcdfghkmt".contains(c));
    (fits && hash.contains(char::is_alphabetic)).then_some(stem)
}
