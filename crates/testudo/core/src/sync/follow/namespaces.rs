//! The labels and annotations of a Namespace, which Velero copies only when it creates one.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::CauseKind;
use farshore_common::object::{items, text};
use farshore_common::text::shell;
use farshore_testudo_api::meta::MANAGER;
use serde_json::{Value, json};

use super::record::{self, Fields, Id, NAMESPACES, list};
use super::{Decision, Observed, Step};
use crate::app_restore::digest;
use crate::assigned::is_assigned;

/// OpenShift's controller of Pod Security labels.
const LABEL_SYNCER: &str = "pod-security-admission-label-synchronization-controller";

/// The labels or annotations that a drill's namespace takes from the application's. With a GitOps tool's label it would be
/// pruned.
pub fn for_drill(of_application: Option<&BTreeMap<String, String>>) -> BTreeMap<String, String> {
    let mut all = of_application.cloned().unwrap_or_default();
    all.retain(|key, _| !is_assigned(key));
    all
}

/// Each `label` and `annotation` of an object, with its key and value.
pub(super) fn metadata(object: &Value) -> impl Iterator<Item = (&'static str, &str, &str)> {
    ["label", "annotation"].into_iter().flat_map(|map| {
        let entries = object["metadata"][format!("{map}s")].as_object();
        (entries.into_iter().flatten()).map(move |(key, value)| (map, &**key, text(value)))
    })
}

fn is_set_by(live: &Value, map: &str, key: &str, is_manager: fn(&str) -> bool) -> bool {
    items(&live["metadata"]["managedFields"]).any(|entry| {
        let fields = &entry["fieldsV1"]["f:metadata"][format!("f:{map}s")];
        is_manager(text(&entry["manager"])) && fields.get(format!("f:{key}")).is_some()
    })
}

/// One namespace, compared.
#[derive(Default)]
struct Comparison {
    /// For its `metadata`.
    patch: Value,
    /// The keys that the patch changes.
    changed: Vec<String>,
    /// The keys that somebody else has set on the standby, to a value that the source does not have.
    foreign: Vec<String>,
    recorded: Fields,
}

fn compare(saved: &Value, live: &Value, before: &Fields) -> Comparison {
    let keys: BTreeSet<_> = (metadata(saved).chain(metadata(live)))
        .map(|(map, key, _)| (map, key))
        .filter(|(map, key)| !is_assigned(key) && !is_set_by(live, map, key, |m| m == LABEL_SYNCER))
        .collect();
    let mut out = Comparison::default();
    for (map, key) in keys {
        let (field, maps) = (format!("{map} {key}"), format!("{map}s"));
        let [wanted, has] = [saved, live].map(|object| object["metadata"][&maps][key].as_str());
        let is_ours = is_set_by(live, map, key, |m| m == MANAGER || m.starts_with("velero"));
        // As on a former primary, where the user has set every key.
        let was_in_step = has.is_some_and(|has| before.get(&field) == Some(&digest(has)));
        let kept = wanted.or(has.filter(|_| was_in_step && !is_ours));
        out.recorded
            .extend(kept.map(|value| (field.clone(), digest(value))));
        if wanted == has {
            continue;
        }
        if is_ours || has.is_none() || (was_in_step && wanted.is_some()) {
            out.patch[&maps][key] = json!(wanted);
            out.changed.push(field);
        } else if kept.is_some() {
            out.foreign.push(field);
        }
    }
    out
}

/// Returns the sentences about what does not follow.
pub(super) fn follow(seen: &Observed, out: &mut Decision) -> Vec<String> {
    let cluster = &seen.restore.cluster;
    let may_update = seen.restore.template.existing_resource_policy.as_deref() == Some("update");
    let mut sentences = Vec::new();
    for saved in seen.contents.resource(NAMESPACES) {
        let id = Id::of(NAMESPACES, saved);
        let (Some(entry), Some(live)) = (out.record.objects.get_mut(&id), seen.live(&id)) else {
            continue;
        };
        let mut found = compare(saved, live, &entry.fields.clone().unwrap_or_default());
        let differs = |keys: &[String]| {
            let namespace = &id.name;
            format!(
                "Namespace {namespace} on cluster {cluster} differs from the source's in {}",
                list(keys)
            )
        };
        if !found.foreign.is_empty() {
            sentences.push(format!(
                "{}, which Testudo did not set. Remove a key there to have it follow. Run: kubectl --context {} edit namespace {}",
                differs(&found.foreign),
                shell(cluster),
                shell(&id.name)
            ));
        }
        match seen.refused.get(&id) {
            Some(cause) if cause.kind == CauseKind::Forbidden => sentences.push(format!(
                "{}: {cause}. If Testudo lacks the permission, grant it. Run: {}",
                differs(&found.changed),
                record::grant(&id, cluster, &seen.velero_namespaces)
            )),
            Some(cause) => sentences.push(format!("{}: {cause}.", differs(&found.changed))),
            None if !may_update && !found.changed.is_empty() => sentences.push(format!(
                "{}, because the instance's existingResourcePolicy is None.",
                differs(&found.changed)
            )),
            None => {
                entry.fields = Some(found.recorded);
                if !found.changed.is_empty() {
                    found.patch["resourceVersion"] = live["metadata"]["resourceVersion"].clone();
                    out.steps
                        .push((id, Step::Patch(json!({"metadata": found.patch}))));
                }
            }
        }
    }
    sentences
}
