//! Pods that a backup may have left frozen. Velero runs no post hook after it has restarted, after its wait for the volumes
//! has timed out, or after a pre hook has failed with `onError: Fail`. It reports only how many hooks it ran.

use std::collections::BTreeSet;

use farshore_common::object::{self, annotation, items, name, namespace, path, phase, text};
use farshore_common::projection::Pod;
use farshore_common::text::shell;
use farshore_common::words;
use farshore_testudo_api::app_backup::{AppBackupStatus, BackupRecord, BackupState};
use farshore_testudo_api::velero::BackupSpec;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::Value;

use super::Observed;
use crate::selectors;

/// The annotation of a pod with the command of its post hook.
const POST_COMMAND: &str = "post.hook.backup.velero.io/command";

/// The latest backup that came as far as its hooks, unless it completed.
pub(super) fn doubtful<'a>(
    status: &'a AppBackupStatus,
    seen: &Observed,
) -> Option<&'a BackupRecord> {
    let app = &seen.app;
    // Velero counts the objects before it runs a hook.
    let failed_early = |r: &BackupRecord| {
        let velero = r.velero_status.as_ref();
        velero.is_some_and(|v| v.progress.is_none() && v.hook_status.is_none())
    };
    let latest = status.history.iter().find(|r| {
        r.cluster == app.spec.cluster
            && r.managed_status != BackupState::InProgress
            && r.start_timestamp.is_some()
            && (r.managed_status == BackupState::Completed || !failed_early(r))
    })?;
    // An old failure is the latest again when the backups after it have expired.
    let current = app.frozen_pods().is_some()
        || seen.backup(&latest.name).is_some()
        || seen.was_running(&latest.name);
    (current && latest.managed_status != BackupState::Completed && takes_pods(&app.spec.template))
        .then_some(latest)
}

fn takes_pods(spec: &BackupSpec) -> bool {
    let has = |lists: [&Vec<String>; 2]| {
        let mut all = lists.into_iter().flatten();
        all.any(|r| ["pods", "pod", "po", "*"].contains(&r.to_lowercase().as_str()))
    };
    let included = [
        &spec.included_resources,
        &spec.included_namespace_scoped_resources,
    ];
    let excluded = [
        &spec.excluded_resources,
        &spec.excluded_namespace_scoped_resources,
    ];
    (included.iter().all(|list| list.is_empty()) || has(included)) && !has(excluded)
}

/// Names those of `pods` whose post hooks this backup may have left out, with the commands that print those hooks.
/// A hook is never quoted: it may have a password, and the hub has more readers than the pod's namespace.
pub(super) fn frozen(record: &BackupRecord, seen: &Observed, pods: &[Pod]) -> Option<String> {
    let template = &seen.app.spec.template;
    // The template may have been corrected since.
    let spec = match seen.backup(&record.name) {
        Some(backup) => backup.spec.hooks.as_ref(),
        None => template.hooks.as_ref(),
    };
    let spec = spec.unwrap_or(&Value::Null);
    let hooked: Vec<(&Pod, usize, usize)> = pods
        .iter()
        .filter(|pod| phase(pod) == "Running" && selects(template, pod))
        .filter(|pod| existed_at(pod, record.completion_timestamp.as_ref()))
        .map(|pod| (pod, count(spec, pod, "pre"), count(spec, pod, "post")))
        .collect();
    let expected: usize = hooked.iter().map(|(_, pre, post)| pre + post).sum();
    let ran = record.velero_status.as_ref();
    if ran.and_then(|v| v.hook_status.as_ref()).is_some_and(|ran| {
        ran.hooks_failed.unwrap_or(0) == 0 && ran.hooks_attempted.unwrap_or(0) >= expected as i64
    }) {
        return None;
    }
    let suspects: Vec<_> = hooked
        .iter()
        .filter(|(_, pre, post)| *pre > 0 && *post > 0)
        .collect();
    let first = suspects.iter().take(3);
    let commands = BTreeSet::from_iter(first.map(|(pod, ..)| show_command(record, seen, pod)));
    (!suspects.is_empty()).then(|| {
        format!(
            "Pod {} on cluster {} may still be frozen: the post hooks of Backup {} may have failed or not run. The following prints the post hooks; run each in its pod. Run: {}",
            words::list_by(&suspects, |(pod, ..)| path(pod)),
            record.cluster,
            record.name,
            Vec::from_iter(commands).join("; ")
        )
    })
}

fn existed_at(pod: &Pod, at: Option<&Time>) -> bool {
    object::creation_time(pod)
        .zip(at)
        .is_none_or(|(created, at)| created <= at.0)
}

fn selects(spec: &BackupSpec, pod: &Pod) -> bool {
    let (included, excluded) = (&spec.included_namespaces, &spec.excluded_namespaces);
    in_namespaces(included, excluded, pod)
        && object::label(pod, "velero.io/exclude-from-backup") != "true"
        && selectors::select(&spec.label_selector, &spec.or_label_selectors, pod)
}

/// A pattern is taken by its beginning: a pod too many is named, never one too few.
fn in_namespaces<S: AsRef<str>>(included: &[S], excluded: &[S], pod: &Pod) -> bool {
    let fits = |pattern: &S| match pattern.as_ref().split_once(['*', '?', '[']) {
        Some((head, _)) => namespace(pod).starts_with(head),
        None => namespace(pod) == pattern.as_ref(),
    };
    (included.is_empty() || included.iter().any(fits))
        && excluded.iter().all(|name| name.as_ref() != namespace(pod))
}

/// The number of hooks of a stage. One in the pod's annotations replaces those of the spec.
fn count(spec: &Value, pod: &Pod, stage: &str) -> usize {
    let has = |prefix: &str| {
        !annotation(pod, &format!("{prefix}hook.backup.velero.io/command")).is_empty()
    };
    if has(&format!("{stage}.")) || (stage == "pre" && has("")) {
        return 1;
    }
    let texts = |list: &Value| -> Vec<String> { items(list).map(|t| text(t).into()).collect() };
    let applies = |group: &&Value| {
        let selector = serde_json::from_value(group["labelSelector"].clone()).unwrap_or_default();
        let (included, excluded) = (&group["includedNamespaces"], &group["excludedNamespaces"]);
        in_namespaces(&texts(included), &texts(excluded), pod) && object::matches(&selector, pod)
    };
    items(&spec["resources"])
        .filter(applies)
        .flat_map(|group| items(&group[stage]))
        .count()
}

/// The command that prints the post hooks of a pod.
fn show_command(record: &BackupRecord, seen: &Observed, pod: &Pod) -> String {
    let get = |kind: &str, object: &str, field: &str| {
        format!("get {kind} {} -o 'jsonpath={{{field}}}'", shell(object))
    };
    if !annotation(pod, POST_COMMAND).is_empty() {
        let field = format!(".metadata.annotations.{}", POST_COMMAND.replace('.', r"\."));
        return words::kubectl(
            &record.cluster,
            namespace(pod),
            &get("pod", name(pod), &field),
        );
    }
    if seen.backup(&record.name).is_some() {
        let arguments = get("backups.velero.io", &record.name, ".spec.hooks");
        return words::kubectl(&record.cluster, &seen.velero_namespace, &arguments);
    }
    let own = &seen.app.metadata;
    let arguments = get("appbackup", name(own), ".spec.template.hooks");
    format!("kubectl -n {} {arguments}", shell(namespace(own)))
}
