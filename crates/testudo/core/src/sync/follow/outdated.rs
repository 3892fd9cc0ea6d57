//! Objects that are on the standby in an older form.

use farshore_common::object::{items, name, path, text};
use serde_json::{Value, json};

use super::namespaces::metadata;
use super::record::{ACCOUNTS, Fields, Id, JOBS, actions, list};
use super::{Decision, Observed, Step};
use crate::app_restore::{digest, endpoints, is_earlier, skeleton};
use crate::assigned::is_assigned;
use crate::field_managers::{appliers, give_up};
use crate::kinds::JOB;

const AUTOMOUNT: &str = "automountServiceAccountToken";

/// Updates the ServiceAccounts, and returns the sentences about what stays outdated.
pub(super) fn follow(seen: &Observed, out: &mut Decision) -> Vec<String> {
    let (cluster, record) = (&seen.restore.cluster, &mut out.record);
    // The update of a Job is refused even if nothing has changed, since its selector has.
    let mut outdated: Vec<String> = (actions(&seen.results).into_iter())
        .filter(|((kind, _), action)| *action == "failed" && *kind != "batch/v1/Job")
        .map(|((kind, path), _)| {
            let kind = kind.rsplit('/').next().unwrap_or_default();
            format!("{kind} {path} (the update was refused, as that of an immutable field is)")
        })
        .collect();
    if seen.restore.template.existing_resource_policy.as_deref() != Some("update") {
        return Vec::from_iter((!outdated.is_empty()).then(|| format!(
            "No object that exists on cluster {cluster} is updated. To change that, remove restorePolicy.execution.existingResourcePolicy from the instance."
        )));
    }
    for job in seen.contents.resource(JOBS) {
        let id = Id::of(JOBS, job);
        let Some(entry) = record.objects.get_mut(&id) else {
            continue;
        };
        let now = Fields::from([(
            "pods".into(),
            digest(&job["spec"]["template"]["spec"].to_string()),
        )]);
        // No failover starts one that has ended.
        if *entry.fields.get_or_insert_with(|| now.clone()) != now
            && !skeleton::has_ended(job)
            && seen.live(&id).is_some()
        {
            outdated.push(format!("Job {} (its pod template is immutable)", path(job)));
        } else if skeleton::recorded(JOB, job).is_some()
            && seen.live(&id).is_some_and(|live| is_earlier(live, job))
        {
            outdated.push(format!("Job {} (an earlier one of that name)", path(job)));
        }
    }
    for account in seen.contents.resource(ACCOUNTS) {
        let id = Id::of(ACCOUNTS, account);
        if let Some(entry) = record.objects.get_mut(&id) {
            let (ours, keys) = behind(seen, &id, account, &mut entry.fields);
            if let Some(live) = seen.live(&id).filter(|_| !ours.is_empty()) {
                let patch = update(account, live, &ours);
                out.steps.push((id.clone(), Step::Patch(patch)));
            }
            if let (Some(live), Some(applier)) = (seen.live(&id), appliers(account).first()) {
                let applier = text(&applier["manager"]);
                if !ours.is_empty() || give_up(live, Some(applier)).is_some() {
                    out.steps
                        .push((id.clone(), Step::GiveUpFields(applier.into())));
                }
            }
            if !keys.is_empty() {
                outdated.push(format!(
                    "ServiceAccount {} ({})",
                    path(account),
                    keys.join(", ")
                ));
            }
        }
    }
    Vec::from_iter((!outdated.is_empty()).then(|| format!(
        "Cluster {cluster} has objects that Velero cannot update: {}. Delete them there, and the next sync recreates them; or edit them there.",
        list(&outdated)
    )))
}

/// The Endpoints that the backup's selector may have missed, although it took their Service.
pub(super) fn unselected_endpoints(seen: &Observed) -> impl Iterator<Item = Id> {
    let services = endpoints::lacking(&seen.contents).filter(|_| seen.selector.is_some());
    services.map(|service| Id::of(endpoints::ENDPOINTS.plural, service))
}

/// Returns the sentence about those that the standby does not have either.
pub(super) fn without_backends(seen: &Observed) -> Vec<String> {
    let services: Vec<String> = unselected_endpoints(seen)
        .filter(|id| seen.live(id).is_none())
        .map(|id| format!("{}/{}", id.namespace, id.name))
        .collect();
    Vec::from_iter((!services.is_empty()).then(|| format!(
        "Cluster {} has no backends for these Services without a selector: {}. Give their Endpoints or EndpointSlices the labels of the instance's labelSelector.",
        seen.restore.cluster,
        list(&services)
    )))
}

fn fields(account: &Value) -> Fields {
    let mut fields: Fields = metadata(account)
        .filter(|(_, key, _)| !is_assigned(key))
        .map(|(map, key, value)| (format!("{map} {key}"), digest(value)))
        .collect();
    // OpenShift gives each account a pull secret of its own.
    let generated = format!("{}-dockercfg-", name(account));
    let secrets = items(&account["imagePullSecrets"]).map(|secret| text(&secret["name"]));
    for secret in secrets.filter(|secret| !secret.starts_with(&generated)) {
        fields.insert(format!("imagePullSecret {secret}"), String::new());
    }
    fields.extend(
        account
            .get(AUTOMOUNT)
            .map(|on| (AUTOMOUNT.into(), on.to_string())),
    );
    fields
}

/// The merge patch that gives these of a ServiceAccount's [`fields`] the values of the backup.
fn update(saved: &Value, live: &Value, keys: &[String]) -> Value {
    let mut patch = json!({"metadata": {"resourceVersion": live["metadata"]["resourceVersion"]}});
    for key in keys {
        match key.split_once(' ') {
            Some(("imagePullSecret", _)) => {
                let kept = items(&live["imagePullSecrets"])
                    .filter(|it| !keys.contains(&format!("imagePullSecret {}", text(&it["name"]))));
                patch["imagePullSecrets"] = Value::Array(kept.cloned().collect());
            }
            Some((map, key)) => {
                let map = format!("{map}s");
                patch["metadata"][&map][key] = saved["metadata"][&map][key].clone();
            }
            None => patch[AUTOMOUNT] = saved[AUTOMOUNT].clone(),
        }
    }
    patch
}

/// The fields of a ServiceAccount that Velero's merge has left behind: it changes and removes none. First those to
/// update, which still have the source's former value; then those to report.
fn behind(
    seen: &Observed,
    id: &Id,
    saved: &Value,
    recorded: &mut Option<Fields>,
) -> (Vec<String>, Vec<String>) {
    let (wanted, live) = (fields(saved), seen.live(id).map(fields));
    let before = recorded.take().unwrap_or_default();
    let mut rules = seen.restore.resource_modifier_rules.iter();
    let is_modified = rules.any(|rule| matches!(&*rule.conditions.group_resource, ACCOUNTS | "*"));
    let may_update = live.is_some() && !is_modified && !seen.refused.contains_key(id);
    let (mut ours, mut behind, mut after) = (Vec::new(), Vec::new(), wanted.clone());
    for (key, was) in before {
        let stays = live
            .as_ref()
            .is_none_or(|live| live.get(&key) == Some(&was));
        let is_behind = wanted.get(&key) != Some(&was) && stays;
        if is_behind && may_update {
            ours.push(key);
        } else if is_behind {
            behind.push(key.clone());
            after.insert(key, was);
        }
    }
    if let Some(live) = live.filter(|_| !is_modified) {
        let other = wanted
            .iter()
            .filter(|(key, value)| live.get(*key) != Some(value) && !ours.contains(*key));
        for (key, _) in other {
            // The standby never had the source's value. Recorded, it would be overwritten after a role change.
            if !behind.contains(key) {
                after.remove(key);
                behind.push(key.clone());
            }
        }
    }
    *recorded = Some(after);
    behind.sort();
    (ours, behind)
}
