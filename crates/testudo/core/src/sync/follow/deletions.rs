//! Objects that have left the backup. A deletion at the source may be the disaster, so they are only named, unless the user
//! has opted in or it is routine, and every doubt is excluded.
//!
//! Only the source can tell whether one was deleted: a backup also lacks the kinds that Velero has not discovered yet.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use farshore_common::inventory::{self, Item, Rule};
use farshore_common::object::{
    Object, Owner, is_deleted, items, label, matches, namespace, owners, text, uid,
};
use farshore_common::{CauseKind, Note, Seen};
use serde_json::Value;

use super::churn::is_routine;
use super::record::{self, Id, JOBS, list, saved};
use super::{Decision, Observed, Step};
use crate::app_restore::{digest, is_restored_by, skeleton};
use crate::kinds;
use crate::sync::source_pod::EXCLUDED;

const STATEFUL_SETS: &str = "statefulsets.apps";
/// The workloads whose absence makes a backup an empty one.
const LASTING: [&str; 3] = ["deployments.apps", STATEFUL_SETS, "daemonsets.apps"];

/// Whether a controller on the standby looks after an object, or it is on its way out. An owner from a restore does not
/// count: its controller may be held.
fn is_settled(seen: &Observed, id: &Id, live: &Value) -> bool {
    let is_linked = (is_created(seen, id) || is_original(seen, id, live))
        && seen.record.objects.get(id).is_some_and(|it| it.linked);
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

/// The namespaces that have lost all their workloads or, if they had none, all that the restores have copied.
fn emptied(seen: &Observed) -> BTreeSet<&str> {
    let saved = saved(&seen.contents);
    let namespaces = |in_backup: bool, counts: &dyn Fn(&Id) -> bool| -> BTreeSet<&str> {
        let all = seen.record.objects.keys();
        all.filter(|id| saved.contains(id) == in_backup && counts(id))
            .map(|id| &*id.namespace)
            .collect()
    };
    let lasting = |id: &Id| LASTING.contains(&&*id.resource);
    let cluster = &seen.restore.cluster;
    let copied = |id: &Id| is_created(seen, id) || seen.record.original(id, cluster).is_some();
    let without_objects = &namespaces(false, &copied) - &namespaces(true, &copied);
    &(&namespaces(false, &lasting) | &without_objects) - &namespaces(true, &lasting)
}

fn is_created(seen: &Observed, id: &Id) -> bool {
    seen.record.is_created(id, &seen.restore.cluster)
}

/// Whether it is the very object that a sync has copied from this cluster before a failover. It is the user's, so no routine
/// deletion takes it.
fn is_original(seen: &Observed, id: &Id, live: &Value) -> bool {
    seen.deletes && seen.record.original(id, &seen.restore.cluster) == Some(&digest(uid(live)))
}

/// Whether a PVC could go with an object. An operator can delete one through a finalizer, or through a chain of owners.
fn takes_a_claim(seen: &Observed, id: &Id, live: &Value) -> bool {
    let claims = || {
        seen.claims
            .iter()
            .filter(|claim| namespace(claim) == id.namespace)
    };
    let owns_a_claim = |it: &Value| {
        claims()
            .flat_map(|it| owners(it))
            .any(|by| by.uid == uid(it))
    };
    let sets = (seen.standby.keys())
        .filter(|set| set.namespace == id.namespace)
        .filter_map(|set| {
            seen.live(set)
                .filter(|it| set.resource == STATEFUL_SETS || owns_a_claim(it))
        });
    let is_custom = |owner: Owner| !matches!(owner.api_version, "v1" | "apps/v1");
    let mut all_owners = (claims().flat_map(|it| owners(it))).chain(sets.flat_map(|it| owners(it)));
    claims().next().is_some()
        && (live["spec"]["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] == "Delete"
            || has_operators_finalizer(id, live)
            || all_owners
                .any(|owner| owner.uid == uid(live) || (id.is_custom() && is_custom(owner))))
}

fn has_operators_finalizer(id: &Id, live: &Value) -> bool {
    id.is_custom() && items(&live["metadata"]["finalizers"]).next().is_some()
}

/// Whether a workload that runs on the standby refers to an object. The instance's own do not run there.
fn is_in_use(seen: &Observed, object: &inventory::Id) -> bool {
    let workloads = (seen.standby.keys())
        .filter(|id| id.namespace == object.namespace && LASTING.contains(&&*id.resource))
        .filter_map(|id| seen.live(id));
    let runs = |it: &&Value| {
        let counts = [&it["spec"]["replicas"], &it["status"]["numberReady"]];
        counts.iter().any(|count| count.as_i64() > Some(0))
    };
    workloads
        .filter(runs)
        .filter_map(|it| Item::read(&Arc::default(), &Rule::default(), it))
        .any(|it| it.links.contains(object))
}

/// Why an object stays, whatever the source has.
fn objection(seen: &Observed, emptied: &BTreeSet<&str>, id: &Id) -> Option<&'static str> {
    let Some(live) = seen.live(id) else {
        return Some("could not be read");
    };
    let is_copy = is_created(seen, id) && is_restored_by(&seen.restore, live);
    let entry = seen.record.objects.get(id);
    let kind = entry.map_or(text(&live["kind"]), |entry| &entry.kind);
    let object = inventory::Id::new(kind, &id.namespace, &id.name);
    if !is_copy && (!is_original(seen, id, live) || is_left_out(seen, live)) {
        Some("not created by this sync, or no longer selected")
    } else if !is_copy && inventory::is_accepted(&seen.instance, &object) {
        Some("its difference is accepted")
    } else if emptied.contains(&*id.namespace) {
        Some("the whole application has left the backup")
    } else if takes_a_claim(seen, id, live) {
        Some("a PVC could be deleted with it")
    } else if !is_copy && has_operators_finalizer(id, live) {
        Some("its finalizer could delete data")
    } else if live["spec"]["replicas"].as_i64() > Some(0)
        || (id.resource == JOBS && skeleton::replicas(kinds::JOB, live) > 0)
    {
        Some("it is running")
    } else if is_in_use(seen, &object) {
        Some("a running workload uses it")
    } else {
        None
    }
}

pub(super) fn to_confirm(seen: &Observed) -> Vec<Id> {
    let (mut all, emptied) = (stale(seen), emptied(seen));
    all.retain(|id| {
        let routine = is_routine(seen, id);
        let is_deletable = (seen.deletes || routine) && objection(seen, &emptied, id).is_none();
        is_deletable || !(routine || seen.is_point)
    });
    all
}

/// Whether its labels keep an object out of a backup. It is the user's from then on, and so is its copy.
fn is_left_out(seen: &Observed, object: &dyn Object) -> bool {
    label(object, EXCLUDED) == "true" || seen.selector.iter().any(|it| !matches(it, object))
}

/// What stays on the standby, as the messages name it.
#[derive(Default)]
struct Left {
    /// The source no longer has these.
    deleted: Vec<String>,
    /// It still has these.
    not_carried: Vec<String>,
    unconfirmed: Vec<String>,
    /// For each cluster, the first permission that is missing.
    grants: BTreeMap<String, String>,
}

impl Left {
    fn sentences(self, cluster: &str, source: &str) -> Vec<String> {
        let mut all = Vec::new();
        if !self.deleted.is_empty() {
            all.push(format!(
                "Cluster {cluster} has objects that are no longer in the backup: {}. Delete them there, unless they were deleted from the source by accident.",
                list(&self.deleted)
            ));
        }
        if !self.not_carried.is_empty() {
            all.push(format!(
                "Objects of cluster {source} are not carried yet, because the backup lacks them: {}. Velero takes up to five minutes to discover a new CRD, so sync again. If you have excluded them, delete their copies on cluster {cluster}.",
                list(&self.not_carried)
            ));
        }
        if !self.unconfirmed.is_empty() {
            all.push(format!(
                "The backup lacks objects that cluster {cluster} may have, and cluster {source} has not confirmed their deletion: {}. The next sync checks again.",
                list(&self.unconfirmed)
            ));
        }
        all.extend(self.grants.into_values());
        all
    }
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
    let (mut left, mut deleted) = (Left::default(), Vec::new());
    for id in stale {
        let live = seen.live(&id).unwrap_or(&Value::Null);
        let entry = seen.record.objects.get(&id);
        let kind = entry.map_or(text(&live["kind"]), |entry| &entry.kind);
        let object = format!("{kind} {}/{}", id.namespace, id.name);
        let on_source = seen.source.get(&id);
        let failures = [
            (cluster, seen.standby.get(&id).and_then(Seen::unknown)),
            (source, on_source.and_then(Seen::unknown)),
            (cluster, seen.refused.get(&id)),
        ];
        let routine = is_routine(seen, &id);
        for (cluster, cause) in failures {
            let is_forbidden = cause.is_some_and(|cause| cause.kind == CauseKind::Forbidden);
            if is_forbidden && routine {
                // They would fill the record, and each costs a request in every sync.
                out.record.objects.remove(&id);
            } else if is_forbidden {
                left.grants.entry(cluster.into()).or_insert(format!(
                    "Testudo lacks the permission to follow {} on cluster {cluster}, and lists them until it has it. Run: {}",
                    id.resource,
                    record::grant(&id, cluster, &seen.velero_namespaces)
                ));
            }
        }
        let refusal = seen.refused.get(&id).map(|_| "its deletion failed");
        let why = objection(seen, &emptied, &id).or(refusal);
        let named = match on_source {
            Some(Seen::Absent) if (seen.deletes || routine) && why.is_none() => {
                out.record.objects.remove(&id);
                out.steps.push((id, Step::Delete(uid(live).into())));
                deleted.push(object);
                continue;
            }
            Some(Seen::Absent) => &mut left.deleted,
            _ if seen.is_point => &mut left.deleted,
            Some(Seen::Present(there)) if !is_deleted(there) => {
                out.record.keep(&id);
                if is_left_out(seen, there) {
                    out.record.release(&id);
                }
                &mut left.not_carried
            }
            Some(Seen::Present(_) | Seen::Unknown(_)) | None => &mut left.unconfirmed,
        };
        let is_wanted = seen.deletes && (seen.is_point || matches!(on_source, Some(Seen::Absent)));
        match why {
            _ if routine => {}
            Some(why) if is_wanted => named.push(format!("{object} ({why})")),
            _ => named.push(object),
        }
    }
    if !deleted.is_empty() {
        let news = format!(
            "Deleted on cluster {cluster}, as on {source}: {}.",
            list(&deleted)
        );
        out.notes.push(Note::normal("DeletionsPropagated", news));
    }
    left.sentences(cluster, source)
}
