//! How the last sync of a lossless failover differs from other runs.
//!
//! The application has stopped, and source pods mount its PVCs in place of its own. They have none of its labels, so that no
//! Service selects them and no controller adopts them. Every selector that was written for the application's pods must
//! therefore be adapted. A sync from snapshots has such pods too.

use std::collections::BTreeMap;

use farshore_common::object::{annotation, items, label, name, namespace};
use farshore_common::projection::Pod;
use farshore_testudo_api::app_restore::{AppRestoreSpec, Volume};
use farshore_testudo_api::names;
use farshore_testudo_api::restore_policy::ResourceModifierRule;
use farshore_testudo_api::velero::BackupSpec;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use regex::Regex;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::app_restore::{Plan, only_for, spare_from_hooks};
use crate::kinds::POD;
use crate::selectors::require;
use crate::volumes::{LAST_SYNC_LABEL, LAST_SYNC_POD};

/// Start of the name of a source pod whose PVCs no pod of the application had mounted.
pub(crate) const IDLE: &str = "last-sync-idle-";
/// The same in a sync of live files.
pub(super) const IDLE_LIVE: &str = "sync-idle-";
/// The same in a sync from snapshots.
pub(super) const IDLE_CLONE: &str = "snapshot-idle-";

/// Annotation of a source pod: the name of the pod that it replaces. Empty if it replaces none.
pub(super) const REPLACES: &str = "testudo.softcdata.com/replaces";
/// Label of a source pod whose original has a backup hook. What that has dumped is older than the volume, so no restore hook
/// may load it.
pub(crate) const HOOK_SKIPPED: &str = "testudo.softcdata.com/backup-hook-skipped";

/// The label `trafficless-run` of an instance's source pods. It names no AppRestore, so a later restore into their
/// namespace deletes any that are left.
pub fn run(instance: &str) -> String {
    names::label(&format!("last-sync-{instance}"))
}

/// Whether it is a source pod of this instance.
pub(crate) fn is_source_pod(pod: &Pod, instance: &str) -> bool {
    label(pod, LAST_SYNC_LABEL) == names::label(instance)
}

/// Whether only a source pod has mounted this PVC. Runs without those are expected to find it without a pod.
pub(crate) fn was_idle(volume: &Volume) -> bool {
    volume.pod.as_ref().is_some_and(|pod| {
        [IDLE, IDLE_LIVE, IDLE_CLONE]
            .iter()
            .any(|it| pod.starts_with(it))
    })
}

/// Whether a PVC was read through a pod of the application, in which backup hooks can run.
pub(crate) fn was_live(volume: &Volume) -> bool {
    let pod = volume.pod.as_deref().unwrap_or_default();
    let is_ours = [LAST_SYNC_POD, IDLE_CLONE, IDLE_LIVE]
        .iter()
        .any(|it| pod.starts_with(it));
    volume.state.is_carried() && !is_ours && !was_cloned_in_use(volume)
}

/// Whether a PVC was read from a snapshot that was taken under a pod of the application. The name of a clone's pod continues
/// with its run's time, which tells it from an application's `snapshot-service-0`.
pub(crate) fn was_cloned_in_use(volume: &Volume) -> bool {
    let rest = (volume.pod.as_deref()).and_then(|pod| pod.strip_prefix("snapshot-"));
    let time = rest.and_then(|it| it.split_once('-')).map(|it| it.0);
    volume.state.is_carried() && time.is_some_and(|it| u32::from_str_radix(it, 16).is_ok())
}

/// The key under which a source pod has the value of one of the application's labels.
pub(crate) fn renamed(key: &str) -> String {
    format!(
        "testudo.softcdata.com/label-{:.16}",
        hex::encode(Sha256::digest(key))
    )
}

/// Adds the source pods to a backup, and drops its hooks: the containers that they run in are gone.
pub(crate) fn adapt_backup(backup: &mut BackupSpec, instance: &str) {
    backup.hooks = None;
    select_source_pods(backup, instance);
}

/// Adds the source pods to a backup that has a selector.
pub(super) fn select_source_pods(backup: &mut BackupSpec, instance: &str) {
    let own = backup
        .label_selector
        .take_if(|own| *own != LabelSelector::default());
    if let Some(own) = own {
        let pods = LabelSelector {
            match_labels: Some(BTreeMap::from([(
                LAST_SYNC_LABEL.into(),
                names::label(instance),
            )])),
            match_expressions: None,
        };
        backup.or_label_selectors = vec![own, pods];
    }
}

/// Makes a restore's modifier rules and hooks select each source pod as they would the pod that it replaces.
/// Labels and names are adapted in rules for `pods`. A rule by `matches` or for a wildcard resource sees these pods as they are.
pub fn adapt_restore(restore: &mut AppRestoreSpec, plan: &Plan) {
    let has_none = (plan.contents.of(POD).iter()).all(|pod| label(pod, LAST_SYNC_LABEL).is_empty());
    if restore.standby.is_none() || has_none || crate::migrate::is_adapted(restore) {
        return;
    }
    let rules = std::mem::take(&mut restore.resource_modifier_rules);
    let pods = plan.contents.of(POD);
    for rule in rules.into_iter().flat_map(|it| by_original_names(it, pods)) {
        match &rule.conditions.label_selector {
            Some(selector) if rule.conditions.group_resource == "pods" => {
                for selector in split(selector) {
                    let mut rule = rule.clone();
                    rule.conditions.label_selector = Some(selector);
                    restore.resource_modifier_rules.push(rule);
                }
            }
            _ => restore.resource_modifier_rules.push(rule),
        }
    }
    let Some(hooks) = restore.template.hooks.as_mut().filter(|h| h.is_object()) else {
        return;
    };
    let mut all = Vec::new();
    for hook in items(&hooks["resources"]) {
        match serde_json::from_value(hook["labelSelector"].clone()) {
            Ok(selector) => all.extend(split(&selector).map(|selector| {
                let mut hook = hook.clone();
                hook["labelSelector"] = json!(selector);
                hook
            })),
            Err(_) => all.push(hook.clone()),
        }
    }
    hooks["resources"] = all.into();
    let skipped = Vec::from_iter(
        pods.iter()
            .filter(|it| !label(*it, HOOK_SKIPPED).is_empty()),
    );
    if !skipped.is_empty() {
        spare_from_hooks(restore, HOOK_SKIPPED, &skipped);
    }
}

/// A rule that selects pods by name becomes one for each pod that has such a name, or replaces one that had.
fn by_original_names(rule: ResourceModifierRule, pods: &[Value]) -> Vec<ResourceModifierRule> {
    let only = &rule.conditions;
    let pattern = only.resource_name_regex.as_deref().map(Regex::new);
    let (Some(Ok(pattern)), "pods") = (pattern, only.group_resource.as_str()) else {
        return vec![rule];
    };
    let is_meant = |pod: &&Value| {
        let original = Some(annotation(*pod, REPLACES)).filter(|it| !it.is_empty());
        pattern.is_match(original.unwrap_or(name(*pod)))
            && (only.namespaces.is_empty()
                || only.namespaces.iter().any(|it| it == namespace(*pod)))
    };
    let meant = pods.iter().filter(is_meant);
    meant.map(|pod| only_for(pod, rule.clone())).collect()
}

/// One selector for source pods and one for all others. No pod matches both.
fn split(selector: &LabelSelector) -> [LabelSelector; 2] {
    let mut sources = selector.clone();
    if let Some(labels) = &mut sources.match_labels {
        *labels = (labels.iter())
            .map(|(key, value)| (renamed(key), value.clone()))
            .collect();
    }
    for expression in sources.match_expressions.iter_mut().flatten() {
        expression.key = renamed(&expression.key);
    }
    [(sources, "Exists"), (selector.clone(), "DoesNotExist")].map(|(mut selector, operator)| {
        require(&mut selector, LAST_SYNC_LABEL, operator, &[]);
        selector
    })
}

#[cfg(test)]
mod tests {
    use farshore_common::object::matches;

    use super::*;

    #[test]
    fn a_source_pod_is_selected_once_and_only_where_its_original_was() {
        let pods = |app: &str| {
            [
                json!({"app": app}),
                json!({renamed("app"): app, LAST_SYNC_LABEL: "shop"}),
            ]
            .map(|labels| json!({"metadata": {"labels": labels}}))
        };
        for selector in [
            json!({"matchLabels": {"app": "db"}}),
            json!({"matchExpressions": [{"key": "app", "operator": "NotIn", "values": ["web"]}]}),
        ] {
            let halves = split(&serde_json::from_value(selector).unwrap());
            let hits =
                |pod: serde_json::Value| halves.iter().filter(|half| matches(half, &pod)).count();
            assert_eq!(pods("db").map(hits), [1, 1]);
            assert_eq!(pods("web").map(hits), [0, 0]);
        }
    }
}
