//! Objects that have left the backup. A deletion at the source may be the disaster, so they are only named, unless the user
//! has opted in or it is routine, and every doubt is excluded.

use std::collections::BTreeSet;

use farshore_common::object::{Owner, is_deleted, items, namespace, owners, text, uid};
use farshore_common::{CauseKind, Note, Seen};
use serde_json::Value;

use super::churn::is_routine;
use super::record::{self, Id, JOBS, list, saved};
use super::{Decision, Observed, Step};
use crate::app_restore::{is_restored_by, skeleton};
use crate::kinds;

const STATEFUL_SETS: &str = "statefulsets.apps";
/// The workloads whose absence makes a backup an empty one.
const LASTING: [&str; 3] = ["deployments.apps", STATEFUL_SETS, "daemonsets.apps"];

/// Whether a controller on the standby looks after an object, or it is on its way out. An owner from a restore does not
/// count: its controller may be held.
fn is_settled(seen: &Observed, id: &Id, live: &Value) -> bool {
    let is_linked = is_created(seen, id) && seen.record.objects.get(id).is_some_and(|it| it.linked);
    is_deleted(live) || !(owners(live).is_empty() || is_linked)
}

/// What is or may be on the standby and is not in the backup, workloads first.
fn stale(seen: &Observed) -> Vec<Id> {
    let saved = saved(&seen.contents);
    let mut all = seen.record.gone(&seen.contents);
    // Restores from before there was a record have left only their label.
    let is_labelled = |id: &&Id| {
        let live = seen.live(id);
        !saved.contains(id) && live.is_some_and(|live| is_restored_by(&seen.restore, live))
    };
    all.extend(seen.standby.keys().filter(is_labelled).cloned());
    let mut all: Vec<Id> = all.into_iter().collect();
    all.retain(|id| match seen.standby.get(id) {
        // A restore has given it that owner, whose controller may be held.
        Some(Seen::Present(live)) if id.is_custom() && is_routine(seen, id) => !is_deleted(live),
        Some(Seen::Present(live)) => !is_settled(seen, id, live),
        Some(Seen::Unknown(_)) => true,
        Some(Seen::Absent) | None => false,
    });
    all.sort_by_key(|id| !LASTING.contains(&&*id.resource));
    all
}

/// The namespaces that have lost all their workloads or, if they had none, all that the restores created.
fn emptied(seen: &Observed) -> BTreeSet<&str> {
    let saved = saved(&seen.contents);
    let namespaces = |in_backup: bool, counts: &dyn Fn(&Id) -> bool| -> BTreeSet<&str> {
        let all = seen.record.objects.keys();
        all.filter(|id| saved.contains(id) == in_backup && counts(id))
            .map(|id| &*id.namespace)
            .collect()
    };
    let lasting = |id: &Id| LASTING.contains(&&*id.resource);
    let created = |id: &Id| is_created(seen, id);
    let without_objects = &namespaces(false, &created) - &namespaces(true, &created);
    &(&namespaces(false, &lasting) | &without_objects) - &namespaces(true, &lasting)
}

fn is_created(seen: &Observed, id: &Id) -> bool {
    seen.record.is_created(id, &seen.restore.cluster)
}

/// Whether a PVC could go with an object. An operator can delete one through a finalizer, or through a chain of owners.
fn takes_a_claim(seen: &Observed, id: &Id, live: &Value) -> bool {
    let claims = || {
        seen.claims
            .iter()
            .filter(|claim| namespace(claim) == id.namespace)
    };
    let sets = (seen.standby.keys())
        .filter(|set| set.resource == STATEFUL_SETS && set.namespace == id.namespace)
        .filter_map(|set| seen.live(set));
    let is_custom = |owner: Owner| !matches!(owner.api_version, "v1" | "apps/v1");
    let mut all_owners = (claims().flat_map(|it| owners(it))).chain(sets.flat_map(|it| owners(it)));
    let has_finalizer = items(&live["metadata"]["finalizers"]).next().is_some();
    claims().next().is_some()
        && (live["spec"]["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] == "Delete"
            || (id.is_custom() && has_finalizer)
            || all_owners
                .any(|owner| owner.uid == uid(live) || (id.is_custom() && is_custom(owner))))
}

/// Why an object stays, whatever the source has.
fn objection(seen: &Observed, emptied: &BTreeSet<&str>, id: &Id) -> Option<&'static str> {
    let Some(live) = seen.live(id) else {
        return Some("could not be read");
    };
    if !is_created(seen, id) || !is_restored_by(&seen.restore, live) {
        Some("not created by this sync, or no longer selected")
    } else if emptied.contains(&*id.namespace) {
        Some("the whole application has left the backup")
    } else if takes_a_claim(seen, id, live) {
        Some("a PVC could be deleted with it")
    } else if live["spec"]["replicas"].as_i64() > Some(0)
        || (id.resource == JOBS && skeleton::replicas(kinds::JOB, live) > 0)
    {
        Some("it is running")
    } else {
        None
    }
}

pub(super) fn deletable(seen: &Observed) -> Vec<Id> {
    let (mut all, emptied) = (stale(seen), emptied(seen));
    all.retain(|id| {
        (seen.deletes || is_routine(seen, id)) && objection(seen, &emptied, id).is_none()
    });
    all
}

/// Returns the sentences about what stays.
pub(super) fn follow(seen: &Observed, out: &mut Decision) -> Vec<String> {
    let (cluster, source) = (&*seen.restore.cluster, seen.source_cluster());
    let (stale, emptied) = (stale(seen), emptied(seen));
    for id in seen.record.gone(&seen.contents) {
        if !stale.contains(&id) {
            out.record.objects.remove(&id);
        }
    }
    let (mut left, mut deleted, mut grant) = (Vec::new(), Vec::new(), None);
    for id in stale {
        let live = seen.live(&id).unwrap_or(&Value::Null);
        let entry = seen.record.objects.get(&id);
        let kind = entry.map_or(text(&live["kind"]), |entry| &entry.kind);
        let object = format!("{kind} {}/{}", id.namespace, id.name);
        let failures = [
            (cluster, seen.standby.get(&id).and_then(Seen::unknown)),
            (source, seen.source.get(&id).and_then(Seen::unknown)),
            (cluster, seen.refused.get(&id)),
        ];
        let routine = is_routine(seen, &id);
        for (cluster, cause) in failures {
            let is_forbidden = cause.is_some_and(|cause| cause.kind == CauseKind::Forbidden);
            if is_forbidden && routine {
                // They would fill the record, and each costs a request in every sync.
                out.record.objects.remove(&id);
            } else if is_forbidden {
                grant.get_or_insert(format!(
                    "Testudo lacks the permission to follow {} on cluster {cluster}, and lists them until it has it. Run: {}",
                    id.resource,
                    record::grant(&id, cluster, &seen.velero_namespaces)
                ));
            }
        }
        if !seen.deletes && !routine {
            left.push(object);
            continue;
        }
        let why = match (objection(seen, &emptied, &id), seen.source.get(&id)) {
            (Some(why), _) => why,
            (None, Some(Seen::Present(()))) => {
                out.record.release(&id);
                "the source still has it"
            }
            (None, Some(Seen::Unknown(_)) | None) => "the source could not confirm the deletion",
            (None, Some(Seen::Absent)) if seen.refused.contains_key(&id) => "its deletion failed",
            (None, Some(Seen::Absent)) => {
                out.record.objects.remove(&id);
                let uid = text(&live["metadata"]["uid"]);
                out.steps.push((id, Step::Delete(uid.into())));
                deleted.push(object);
                continue;
            }
        };
        left.extend((!routine).then(|| format!("{object} ({why})")));
    }
    if !deleted.is_empty() {
        let news = format!(
            "Deleted on cluster {cluster}, as on {source}: {}.",
            list(&deleted)
        );
        out.notes.push(Note::normal("DeletionsPropagated", news));
    }
    let named = (!left.is_empty()).then(|| format!(
        "Cluster {cluster} has objects that are no longer in the backup: {}. Delete them there, unless they were deleted from the source by accident.",
        list(&left)
    ));
    named.into_iter().chain(grant).collect()
}
