//! Whether a Job or probe would run: its site, its fields, its pod, and all that they name.

use std::collections::BTreeSet;

use farshore_common::kind::{JOB, NAMESPACE, POD, SECRET, SERVICE};
use farshore_common::object::items;
use farshore_common::pod::{self, Dependency, Need};
use farshore_common::text::is_name;
use farshore_common::{Cause, CauseKind, Problem, Seen, words};
use farshore_plan_api::SITE_NAMESPACE;
use farshore_plan_api::plan::{CheckResult, Mode, Probe, Step};
use farshore_site_recovery_api::ProtectionGroup;
use farshore_site_recovery_api::protection_group::CurrentState;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, json};

use super::manifest::{manifest, place, pod_of, user_ranges};
use crate::facts::{GROUP, Key, Query, VMI};
use crate::graph::is_in;
use crate::sites::{self, Identity};
use crate::steps::request::{Finding, Scope, passed, unreadable};
use crate::validate::site_namespace;

/// A result and its message.
type Verdict = (CheckResult, String);

pub(in crate::steps) fn checks(scope: &Scope, step: &Step) -> Vec<Finding> {
    let mut all = Vec::from_iter(ignored_fields(scope, step));
    let key = match place(scope, site_namespace(step)) {
        Ok(key) => key,
        Err(message) => return vec![("DryRun", CheckResult::Failed, message)],
    };
    let earlier = Earlier::of(scope, step);
    let mut has_namespace = true;
    if let Some((site, _)) = &key.site {
        let namespace = key.beside(NAMESPACE, "", &key.namespace);
        let found = scope.facts.get::<Value>(&namespace);
        has_namespace = match (sites::identity(scope.plan, site, scope.facts), found) {
            (Identity::Wrong(cause), _) => {
                return vec![("Site", CheckResult::Failed, sites::misdirected(site, cause))];
            }
            (_, Seen::Unknown(cause)) | (Identity::Unknown(cause), _) => {
                let message = unreadable(&namespace, cause);
                return vec![("DryRun", CheckResult::Unknown, message)];
            }
            (_, found) => !found.is_absent(),
        };
        if !has_namespace {
            let (result, message) = earlier.lacks(&[namespace.object().to_string()]);
            all.push(("Namespace", result, message));
        }
    }
    // The fields can be checked in any namespace.
    let tried = match has_namespace {
        true => key.clone(),
        false => key.beside(JOB, SITE_NAMESPACE, ""),
    };
    let ranges = match user_ranges(scope, step, &key) {
        Ok(ranges) => ranges,
        Err(message) => return vec![("DryRun", CheckResult::Unknown, message)],
    };
    let mut job = manifest(scope, step, &tried, "192.0.2.1", ranges.as_ref());
    job["metadata"]["generateName"] = "dry-run-".into();
    let refusal = match scope
        .facts
        .ask::<Value>(Query::DryRun(tried, job.to_string()))
    {
        Seen::Unknown(cause) if has_namespace || cause.is_invalid => Some(cause),
        _ => None,
    };
    if let Some(cause) = refusal {
        let (result, message) = refused("Job", &cause);
        all.push(("DryRun", result, message));
        return all;
    }
    all.push(passed("DryRun"));
    if has_namespace {
        // A test runs in a copy of this namespace, which has policies of its own.
        let is_copy = scope.mode == Mode::Test && key.site.is_some();
        let named = references(scope, &key, &job, earlier);
        let admitted = named.0 == CheckResult::Passed && !is_copy;
        let admitted = admitted.then(|| admission(scope, &key, &job));
        let target = step.probe.as_ref();
        let target = target.and_then(|probe| probe_target(scope, &key, probe, earlier));
        let verdicts = [
            ("References", Some(named)),
            ("Pod", admitted),
            ("Target", target),
        ];
        for (name, verdict) in verdicts {
            all.extend(verdict.map(|(result, message)| (name, result, message)));
        }
    }
    all
}

/// Why the pod of a Job that exists cannot start, if that can be seen.
pub(super) fn obstacle(scope: &Scope, key: &Key, job: &Value) -> Option<String> {
    let failed = |(result, message): Verdict| (result == CheckResult::Failed).then_some(message);
    failed(references(scope, key, job, Earlier::default()))
        .or_else(|| failed(admission(scope, key, job)))
}

fn unpermitted(place: &Key, what: &str) -> String {
    let fix = sites::grant(place.site_name());
    format!("Not verified, for lack of a permission: {what}. {fix}")
}

fn refused(what: &str, cause: &Cause) -> Verdict {
    let result = match cause.kind {
        CauseKind::Unreachable => CheckResult::Unknown,
        _ => CheckResult::Failed,
    };
    let fix = match cause.is_invalid {
        true => "Correct the step.",
        false => "Correct the step, or fix what refuses it.",
    };
    (
        result,
        format!("A dry run of the {what} failed: {cause}. {fix}"),
    )
}

/// The parts of a template that never reach the API server, which therefore cannot refuse them.
fn ignored_fields(scope: &Scope, step: &Step) -> Option<Finding> {
    let template = &step.job.as_ref()?.template;
    let mut all = Vec::new();
    for (field, _) in template.as_object().into_iter().flatten() {
        if !["apiVersion", "kind", "metadata", "spec"].contains(&field.as_str()) {
            all.push(field.clone());
        }
    }
    for (field, value) in template["metadata"].as_object().into_iter().flatten() {
        let is_fine = match field.as_str() {
            "labels" | "annotations" => value.is_object() || value.is_null(),
            "namespace" => value == site_namespace(step).unwrap_or(scope.namespace),
            field => ["name", "generateName", "creationTimestamp"].contains(&field),
        };
        all.extend((!is_fine).then(|| format!("metadata.{field}")));
    }
    let pod = pod_of(template, "");
    for (index, container) in items(&pod["spec"]["containers"]).enumerate() {
        if !(container["env"].is_array() || container["env"].is_null()) {
            all.push(format!("spec.template.spec.containers[{index}].env"));
        }
    }
    let message = format!(
        "These fields of job.template are unknown or malformed, and are ignored: {}. Correct or remove them.",
        words::list(&all)
    );
    (!all.is_empty()).then_some(("Fields", CheckResult::Warning, message))
}

/// What the steps before this one may create where it runs.
#[derive(Clone, Copy, Default)]
struct Earlier {
    /// A Job, or an application that is deployed only by its failover.
    deploys: bool,
    /// The last sync of an instance, which brings what is new on the source.
    syncs: bool,
}

impl Earlier {
    fn of(scope: &Scope, step: &Step) -> Self {
        let (mut wanted, mut found) = (BTreeSet::from_iter(&step.depends_on), Self::default());
        let is_on_site = site_namespace(step).is_some();
        for other in scope.plan.steps.iter().rev() {
            if !wanted.contains(&other.name) {
                continue;
            }
            wanted.extend(&other.depends_on);
            if is_in(other, scope.mode) {
                found.deploys |= other.job.is_some();
                found.deploys |= is_on_site && !other.dr_placement_controls.is_empty();
                found.syncs |= is_on_site && other.disaster_instance.is_some();
            }
        }
        found
    }

    fn lacks(self, objects: &[String]) -> Verdict {
        let (verb, it) = match objects.len() {
            1 => ("does", "it"),
            _ => ("do", "them"),
        };
        let objects = words::list(objects);
        match self.deploys || self.syncs {
            true => (
                CheckResult::Warning,
                format!("{objects} {verb} not exist yet. An earlier step must create {it}."),
            ),
            false => (
                CheckResult::Failed,
                format!("{objects} {verb} not exist. Create {it}, or correct the step."),
            ),
        }
    }
}

/// Whether an object exists. A site's credential may read no Secret, but a dry run of its creation tells that much.
fn exists(scope: &Scope, key: &Key) -> Result<bool, Cause> {
    // The name becomes part of a URL.
    if !is_name(&key.name.to_lowercase()) {
        return Ok(false);
    }
    if key.kind == SECRET && key.site.is_some() {
        let secret =
            json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": key.name } });
        let query = Query::DryRun(key.beside(SECRET, &key.namespace, ""), secret.to_string());
        return Ok(scope.facts.ask::<Value>(query).known()?.is_none());
    }
    let found = scope.facts.ask::<ObjectMeta>(Query::Metadata(key.clone()));
    let found = found.known()?;
    Ok(found.is_some_and(|found| found.deletion_timestamp.is_none()))
}

/// The names of the keys that an object lacks. None if they cannot be read.
fn missing_keys(scope: &Scope, key: &Key, wanted: &[String]) -> Option<Vec<String>> {
    if wanted.is_empty() {
        return Some(Vec::new());
    }
    if key.kind == SECRET && key.site.is_some() {
        return None;
    }
    let found = scope.facts.ask::<Vec<String>>(Query::Keys(key.clone()));
    let found = found.present()?;
    Some(
        wanted
            .iter()
            .filter(|k| !found.contains(k))
            .cloned()
            .collect(),
    )
}

fn references(scope: &Scope, place: &Key, job: &Value, earlier: Earlier) -> Verdict {
    let [mut missing, mut pull_secrets, mut denied, mut unread_keys] =
        [const { BTreeSet::new() }; 4];
    let (mut verdicts, mut refused_dry_runs) = (Vec::new(), Vec::new());
    for Dependency {
        reference,
        need,
        keys,
    } in pod::dependencies(&pod_of(job, &place.namespace))
    {
        let key = place.beside(reference.kind, &reference.namespace, &reference.name);
        let object = key.object().to_string();
        match exists(scope, &key) {
            Ok(true) => match missing_keys(scope, &key, &keys) {
                Some(keys) => missing.extend(keys.iter().map(|k| format!("Key {k} of {object}"))),
                None => unread_keys.extend([object]),
            },
            Ok(false) if need == Need::Start => missing.extend([object]),
            Ok(false) => pull_secrets.extend([object]),
            Err(cause) if cause.kind == CauseKind::Forbidden || cause.is_invalid => {
                // The dry runs of pods and of Secrets are granted together, so this is a quota or a policy.
                let is_dry_run = key.kind == SECRET && key.site.is_some();
                if is_dry_run
                    && sites::may_use_pods("create", place, scope.facts) == Seen::Present(true)
                {
                    let note = format!("Not verified: {object}: {cause}.");
                    refused_dry_runs.push((CheckResult::Passed, note));
                } else {
                    denied.insert(object);
                }
            }
            Err(cause) => verdicts.push((CheckResult::Unknown, unreadable(&key, cause))),
        }
    }
    verdicts.truncate(1);
    verdicts.extend(refused_dry_runs);
    let listed = |all: BTreeSet<String>| (!all.is_empty()).then(|| Vec::from_iter(all));
    verdicts.extend(listed(missing).map(|all| earlier.lacks(&all)));
    verdicts.extend(listed(pull_secrets).map(|all| {
        let all = words::list(&all);
        (
            CheckResult::Warning,
            format!("{all} does not exist, so the image pull may fail."),
        )
    }));
    verdicts.extend(listed(unread_keys).map(|all| {
        (
            CheckResult::Passed,
            format!("Not verified: the keys of {}.", words::list(&all)),
        )
    }));
    verdicts.extend(
        listed(denied).map(|all| (CheckResult::Warning, unpermitted(place, &words::list(&all)))),
    );
    let worst = verdicts.iter().map(|(result, _)| *result).min();
    let messages = Vec::from_iter(verdicts.into_iter().map(|(_, message)| message));
    (worst.unwrap_or(CheckResult::Passed), messages.join(" "))
}

/// Pod Security, quotas and most policies judge only the pod, which the Job's controller creates later.
fn admission(scope: &Scope, place: &Key, job: &Value) -> Verdict {
    let key = place.beside(POD, &place.namespace, "");
    let pod = pod_of(job, &place.namespace).to_string();
    let Seen::Unknown(cause) = scope.facts.ask::<Value>(Query::DryRun(key, pod)) else {
        return (CheckResult::Passed, String::new());
    };
    if cause.kind != CauseKind::Forbidden {
        return refused("Job's pod", &cause);
    }
    match sites::may_use_pods("create", place, scope.facts) {
        Seen::Present(true) => refused("Job's pod", &cause),
        Seen::Unknown(cause) => {
            let problem = Problem::new("Cannot check the Job's pod", cause);
            (CheckResult::Unknown, problem.into())
        }
        _ => (
            CheckResult::Passed,
            unpermitted(place, "the pod's admission"),
        ),
    }
}

/// The VM that a probe names, or the Service if its host is a short name.
fn probe_target(scope: &Scope, place: &Key, probe: &Probe, earlier: Earlier) -> Option<Verdict> {
    let is_member = |vm: &str| {
        let groups = scope
            .plan
            .steps
            .iter()
            .flat_map(|step| &step.protection_group);
        let mut groups = groups.map(|at| scope.facts.get::<ProtectionGroup>(&Key::of(GROUP, at)));
        groups.any(|group| {
            let status = group.present().and_then(|group| group.status.as_ref());
            let mut vms = status.into_iter().flat_map(|status| &status.vms);
            // A hub that was rebuilt without the group's site has not seen its VMs.
            let is_unseen = status.is_some_and(|it| {
                it.vms.is_empty() && it.current_state == Some(CurrentState::Unknown)
            });
            is_unseen || vms.any(|own| own.name == vm && own.namespace == place.namespace)
        })
    };
    let key = match (&probe.vm, &probe.host) {
        (Some(vm), _) if is_member(vm) => return Some((CheckResult::Passed, String::new())),
        (Some(vm), _) => place.beside(VMI, &place.namespace, vm),
        (_, Some(host)) if !host.contains(['.', ':']) && host != "localhost" => {
            place.beside(SERVICE, &place.namespace, &host.to_lowercase())
        }
        _ => return None,
    };
    let object = key.object();
    let may_come = earlier.deploys || (earlier.syncs && key.kind == VMI);
    Some(match exists(scope, &key) {
        Ok(true) => (CheckResult::Passed, String::new()),
        Ok(false) if may_come => {
            let message = format!("Not verified: {object}, which an earlier step must create.");
            (CheckResult::Passed, message)
        }
        Ok(false) if key.kind == VMI => {
            let message = format!(
                "{object} does not exist, and no group of the plan has this VM. Correct probe.vm."
            );
            (CheckResult::Failed, message)
        }
        // A search domain may resolve the name.
        Ok(false) => {
            let message = format!("{object} does not exist. Create it, or correct probe.host.");
            (CheckResult::Warning, message)
        }
        Err(cause) if cause.kind == CauseKind::Forbidden => {
            (CheckResult::Passed, unpermitted(place, &object.to_string()))
        }
        Err(cause) => (CheckResult::Unknown, unreadable(&key, cause)),
    })
}
