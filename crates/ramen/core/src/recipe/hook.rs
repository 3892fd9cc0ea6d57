//! The operations of hooks, and what each does to the objects that it finds.

use std::collections::BTreeMap;

use farshore_common::object::{
    self, annotation, has_finished, is_deleted, items, name, phase, text,
};
use farshore_ramen_api::recipe::{Hook, RecipeSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use regex::Regex;
use serde::Serialize;
use serde_json::{Value, json};

use super::Scope;
use super::condition::Condition;

/// Seconds for an operation without a timeout, and at most.
const TIMEOUT: u64 = 300;
const LONGEST: u64 = 24 * 3600;
/// Annotation of a workload that is scaled down: its replicas before.
const REPLICAS: &str = "ramendr.io/scale-hook-replicas-count";
/// Label of a Job: the hook that created it.
pub const HOOK_NAME: &str = "ramendr.openshift.io/hook-name";

/// One operation of a hook.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Operation {
    /// Namespace of its objects.
    pub namespace: String,
    /// In seconds.
    pub timeout: u64,
    /// Whether it has `onError: continue`.
    pub continues: bool,
    /// The operation that reverts it.
    pub inverse: Option<String>,
    /// What it does.
    pub work: Work,
}

/// What an operation does.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub enum Work {
    /// Runs a command in the pods of the targets.
    Exec {
        /// Pods or workloads.
        targets: Targets,
        /// The first when empty.
        container: String,
        /// The program and its arguments.
        command: Vec<String>,
        /// Whether one pod, or one of each workload, is enough.
        single: bool,
        /// Whether it succeeds without pods.
        optional: bool,
    },
    /// Waits until a condition holds for all targets.
    Check {
        /// Any objects.
        targets: Targets,
        /// The condition.
        condition: Condition,
        /// Whether it succeeds without targets.
        optional: bool,
    },
    /// Scales workloads.
    Scale(Targets, Scale),
    /// Runs a Job.
    Job {
        /// The Job.
        manifest: Value,
        /// Whether the Job of an earlier run is replaced.
        recreate: bool,
    },
}

/// What an operation is run for.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Purpose {
    /// To prepare for a Backup.
    Capture,
    /// For a restore, whose pods may not exist yet.
    Restore,
    /// To let the application go on. No pod may keep that from the others.
    Resume,
}

/// The operations of a scale hook.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub enum Scale {
    /// To zero.
    Down,
    /// Back.
    Up,
    /// Waits until the replicas are as specified.
    Sync,
}

/// The objects that a hook selects.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Targets {
    /// Their `apiVersion`.
    pub api_version: String,
    /// Their resource.
    pub plural: String,
    labels: Option<LabelSelector>,
    name: Option<String>,
}

/// Adds `hook/operation` and its inverse to `all`, and returns its hook.
pub(super) fn resolve<'a>(
    spec: &'a RecipeSpec,
    field: &str,
    reference: &str,
    scope: &Scope,
    all: &mut BTreeMap<String, Operation>,
) -> Result<&'a Hook, String> {
    let (hook, op) = reference
        .split_once('/')
        .ok_or_else(|| format!("{field} must have the form hook/operation, not {reference:?}"))?;
    let hook = spec.hooks.iter().find(|known| known.name == hook);
    let hook = hook
        .ok_or_else(|| format!("{field} names {reference:?}, whose hook is not in spec.hooks"))?;
    if all.contains_key(reference) {
        return Ok(hook);
    }
    let path = format!("spec.hooks[{}]", hook.name);
    let namespace = if hook.namespace.is_empty() {
        &scope.own
    } else {
        &hook.namespace
    };
    scope.check(&format!("{path}.namespace"), namespace)?;
    if !is_name(namespace) {
        return Err(format!("{path}.namespace is not the name of a namespace"));
    }
    let missing =
        |list: &str| format!("{field} names {reference:?}, which is not in {path}.{list}");
    let (work, timeout, on_error, inverse) = match &*hook.type_ {
        "exec" => {
            let op = hook
                .ops
                .iter()
                .find(|known| known.name == op)
                .ok_or_else(|| missing("ops"))?;
            let work = Work::Exec {
                targets: Targets::of(hook, &path, &["pods", "deployments", "statefulsets", "daemonsets"])?,
                container: op.container.clone(),
                command: words(&op.command).ok_or_else(|| {
                    format!("{path}.ops[{}].command is empty, has an open quote, or is not a JSON array of strings", op.name)
                })?,
                single: hook.single_pod_only,
                optional: hook.skip_hook_if_not_present,
            };
            (work, op.timeout, &*op.on_error, &*op.inverse_op)
        }
        "check" => {
            let check = hook
                .chks
                .iter()
                .find(|known| known.name == op)
                .ok_or_else(|| missing("chks"))?;
            let work = Work::Check {
                targets: Targets::of(hook, &path, &[])?,
                condition: Condition::parse(&check.condition)
                    .map_err(|why| format!("{path}.chks[{op}].condition is invalid: {why}"))?,
                optional: hook.skip_hook_if_not_present,
            };
            (work, check.timeout, &*check.on_error, "")
        }
        "scale" => {
            let (scale, inverse) = match op {
                "down" => (Scale::Down, "up"),
                "up" => (Scale::Up, ""),
                "sync" => (Scale::Sync, ""),
                _ => {
                    return Err(format!(
                        "{field} names {reference:?}, but a scale hook has only down, up and sync"
                    ));
                }
            };
            let targets = Targets::of(hook, &path, &["deployments", "statefulsets"])?;
            (Work::Scale(targets, scale), None, "", inverse)
        }
        "job" => {
            let job = hook
                .jobs
                .iter()
                .find(|known| known.name == op)
                .ok_or_else(|| missing("jobs"))?;
            let work = Work::Job {
                manifest: job_manifest(spec, &hook.name, namespace, op)?,
                recreate: job.force_create,
            };
            (work, job.timeout, &*job.on_error, &*job.inverse_op)
        }
        other => {
            return Err(format!(
                "{path}.type is {other:?}, not exec, check, scale or job"
            ));
        }
    };
    let inverse = Some(inverse.trim_start_matches('/'))
        .filter(|inverse| !inverse.is_empty())
        .map(|inverse| match inverse.contains('/') {
            true => inverse.to_owned(),
            false => format!("{}/{inverse}", hook.name),
        });
    let seconds =
        |timeout: Option<i64>| u64::try_from(timeout?).ok().filter(|seconds| *seconds > 0);
    let on_error = if on_error.is_empty() {
        &hook.on_error
    } else {
        on_error
    };
    let operation = Operation {
        namespace: namespace.clone(),
        timeout: seconds(timeout)
            .or(seconds(hook.timeout))
            .unwrap_or(TIMEOUT)
            .min(LONGEST),
        continues: on_error.eq_ignore_ascii_case("continue"),
        inverse: inverse.clone(),
        work,
    };
    all.insert(reference.into(), operation);
    if let Some(inverse) = inverse {
        resolve(
            spec,
            &format!("the inverseOp of {reference}"),
            &inverse,
            scope,
            all,
        )?;
    }
    Ok(hook)
}

/// Whether a text is the name of an object, and so safe in the path of a request.
pub fn is_name(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    text.starts_with(is_plain)
        && text.ends_with(is_plain)
        && text.chars().all(|c| is_plain(c) || ".-".contains(c))
}

fn words(command: &str) -> Option<Vec<String>> {
    let command = command.trim();
    let words = match command.starts_with('[') && command.ends_with(']') {
        true => serde_json::from_str(command).ok(),
        false => shlex::split(command),
    };
    words.filter(|words: &Vec<String>| !words.is_empty())
}

fn job_manifest(
    spec: &RecipeSpec,
    hook: &str,
    namespace: &str,
    job: &str,
) -> Result<Value, String> {
    let template = spec.jobs.iter().find_map(|templates| templates.get(job));
    let template = template.ok_or_else(|| format!("spec.jobs has no manifest {job:?}"))?;
    // The parser's error would quote the manifest, which may hold a secret.
    let parsed = serde_saphyr::from_str::<Value>(template)
        .ok()
        .filter(|job| job["spec"].is_object());
    let parsed = parsed
        .filter(|_| is_name(job))
        .ok_or_else(|| format!("spec.jobs[{job}] is not a Job in YAML with a valid name"))?;
    let own = |field: &str| {
        parsed["metadata"][field]
            .as_object()
            .cloned()
            .unwrap_or_default()
    };
    let mut manifest = json!({
        "apiVersion": "batch/v1", "kind": "Job", "spec": parsed["spec"],
        "metadata": {"name": job, "namespace": namespace, "labels": own("labels"), "annotations": own("annotations")},
    });
    // A Job that is deleted before its result is read would be created again.
    if let Value::Object(spec) = &mut manifest["spec"] {
        spec.remove("ttlSecondsAfterFinished");
    }
    manifest["metadata"]["labels"][HOOK_NAME] = json!(hook);
    manifest["metadata"]["labels"]["ramendr.openshift.io/job-name"] = json!(job);
    Ok(manifest)
}

impl Targets {
    /// `allowed` is empty if any resource is.
    fn of(hook: &Hook, path: &str, allowed: &[&str]) -> Result<Self, String> {
        let parts: Vec<&str> = hook.select_resource.split('/').collect();
        let (api_version, plural) = match parts[..] {
            ["" | "pod"] => ("v1".into(), "pods".into()),
            [kind @ ("deployment" | "statefulset" | "daemonset")] => {
                ("apps/v1".into(), format!("{kind}s"))
            }
            [plural] => ("v1".into(), plural.into()),
            ["", version, plural] => (version.into(), plural.into()),
            [group, version, plural] => (format!("{group}/{version}"), plural.into()),
            _ => (String::new(), String::new()),
        };
        if !api_version.split('/').chain([&*plural]).all(is_name)
            || !(allowed.is_empty() || (parts.len() == 1 && allowed.contains(&&*plural)))
        {
            return Err(format!(
                "{path}.selectResource cannot be {:?} in a hook of type {}",
                hook.select_resource, hook.type_
            ));
        }
        let name = match &*hook.name_selector {
            "" if hook.label_selector.is_none() => {
                return Err(format!("{path} needs a nameSelector or a labelSelector"));
            }
            "" => None,
            plain if is_name(plain) => Some(format!("^{}$", regex::escape(plain))),
            pattern if Regex::new(pattern).is_ok() => Some(pattern.into()),
            _ => {
                return Err(format!(
                    "{path}.nameSelector is neither a name nor a regular expression"
                ));
            }
        };
        Ok(Self {
            api_version,
            plural,
            labels: hook.label_selector.clone(),
            name,
        })
    }

    /// Keeps the objects that either selector selects.
    pub fn select(&self, mut all: Vec<Value>) -> Vec<Value> {
        let pattern = self
            .name
            .as_ref()
            .and_then(|pattern| Regex::new(pattern).ok());
        all.retain(|object| {
            !is_deleted(object)
                && (self
                    .labels
                    .as_ref()
                    .is_some_and(|labels| object::matches(labels, object))
                    || pattern
                        .as_ref()
                        .is_some_and(|pattern| pattern.is_match(name(object))))
        });
        all
    }
}

fn controls(owner: &Value, object: &Value) -> bool {
    items(&object["metadata"]["ownerReferences"])
        .any(|named| named["uid"] == owner["metadata"]["uid"])
}

/// The selected pods to run a command in. An error says which is not running yet.
pub fn running(selected: &[Value], single: bool, purpose: Purpose) -> Result<Vec<&Value>, String> {
    let live = selected.iter().filter(|pod| !has_finished(pod));
    let (mut running, pending): (Vec<_>, Vec<_>) = live.partition(|pod| phase(pod) == "Running");
    match pending.first() {
        Some(pod) if running.is_empty() || (!single && purpose != Purpose::Resume) => {
            return Err(format!("pod {} is not running", name(pod)));
        }
        _ if single => running.truncate(1),
        _ => {}
    }
    Ok(running)
}

/// The running pods of workloads, given all pods and ReplicaSets of the namespace. An error says which has none yet.
pub fn pods_of<'a>(
    workloads: &[Value],
    sets: &[Value],
    pods: &'a [Value],
    single: bool,
    purpose: Purpose,
) -> Result<Vec<&'a Value>, String> {
    let (mut all, mut lacking) = (Vec::new(), None);
    for workload in workloads {
        let owners: Vec<&Value> = sets
            .iter()
            .filter(|set| controls(workload, set))
            .chain([workload])
            .collect();
        let mut own = pods
            .iter()
            .filter(|pod| {
                phase(pod) == "Running"
                    && !is_deleted(pod)
                    && owners.iter().any(|owner| controls(owner, pod))
            })
            .peekable();
        if own.peek().is_none() && workload["spec"]["replicas"] != 0 {
            lacking.get_or_insert(workload);
        }
        all.extend(own.take(if single { 1 } else { usize::MAX }));
    }
    match lacking.filter(|_| all.is_empty() || purpose != Purpose::Resume) {
        Some(workload) => Err(format!("{} has no running pod", name(workload))),
        None => Ok(all),
    }
}

/// The next patch of a workload; None when the operation is done with it. An error says what it waits for.
pub fn scale(operation: Scale, workload: &Value) -> Result<Option<Value>, String> {
    let replicas = workload["spec"]["replicas"].as_i64().unwrap_or(1);
    let patch = |replicas: i64, before: Option<String>| {
        let metadata = json!({"resourceVersion": workload["metadata"]["resourceVersion"], "annotations": {REPLICAS: before}});
        json!({"metadata": metadata, "spec": {"replicas": replicas}})
    };
    match operation {
        Scale::Down => Ok((replicas > 0).then(|| patch(0, Some(replicas.to_string())))),
        // Without the annotation it was not scaled down, or is up again.
        Scale::Up => Ok(annotation(workload, REPLICAS)
            .parse()
            .ok()
            .map(|before| patch(before, None))),
        Scale::Sync => {
            let count = |field: &str| workload["status"][field].as_i64().unwrap_or(0);
            match count("readyReplicas") == replicas && count("replicas") == replicas {
                true => Ok(None),
                false => Err(format!(
                    "{} has {} of {replicas} replicas ready",
                    name(workload),
                    count("readyReplicas")
                )),
            }
        }
    }
}

/// How a Job has ended, if it has.
pub fn job_result(job: &Value) -> Option<Result<(), String>> {
    let mut conditions =
        items(&job["status"]["conditions"]).filter(|condition| condition["status"] == "True");
    conditions.find_map(|condition| match text(&condition["type"]) {
        "Complete" => Some(Ok(())),
        "Failed" => Some(Err(format!(
            "Job {} failed: {}",
            object::path(job),
            text(&condition["message"])
        ))),
        _ => None,
    })
}
