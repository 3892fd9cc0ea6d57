//! Jobs, and probes. A probe is a Job too, so that it has the network and the permissions of its namespace, and not the operator's.

use farshore_common::kind::{JOB, NAMESPACE};
use farshore_common::object::{items, text};
use farshore_common::{CauseKind, Seen};
use farshore_plan_api::RUN;
use farshore_plan_api::plan::{CheckResult, Mode, Probe, Step};
use farshore_plan_api::run::{Action, State, Task};
use serde_json::{Value, json};

use super::request::{Context, Finding, Halt, Outcome, Scope, passed, unreadable};
use crate::facts::{Command, Key, Query, VMI};
use crate::validate::site_namespace;

/// A finished Job keeps its logs for a day.
const TTL_SECONDS: i32 = 86_400;
const NO_BACKUP: &str = "velero.io/exclude-from-backup";

/// Tries until the Job's deadline. The address comes from variables, so that it is never read as shell code.
/// Debian's BusyBox 1.35 crashes on `wget -T`.
pub const PROBE: &str = r#"try() {
  if [ -n "$PROBE_URL" ]; then timeout 5 wget -q -O /dev/null "$PROBE_URL"; else nc -w 5 "$PROBE_HOST" "$PROBE_PORT" -e true; fi
}
until try; do sleep 2; done"#;

/// Where a step's Job runs: on the hub, or in this namespace of the target.
fn place(scope: &Scope, namespace: Option<&str>) -> Result<Key, String> {
    let Some(namespace) = namespace else {
        return Ok(Key::new(JOB, scope.namespace, ""));
    };
    let target = scope.target;
    let secret = target.kubeconfig_secret_ref.clone();
    let secret = secret
        .ok_or_else(|| format!("The plan has no kubeconfigSecretRef for {}.", target.name))?;
    Ok(Key {
        site: Some((target.name.clone(), secret)),
        ..Key::new(JOB, namespace, "")
    })
}

pub(super) fn checks(scope: &Scope, step: &Step) -> Vec<Finding> {
    let finding = |result, message| vec![("DryRun", result, message)];
    let key = match place(scope, site_namespace(step)) {
        Ok(key) => key,
        Err(message) => return finding(CheckResult::Failed, message),
    };
    if key.site.is_some() {
        let namespace = Key {
            site: key.site.clone(),
            ..Key::new(NAMESPACE, "", &key.namespace)
        };
        match scope.facts.get::<Value>(&namespace) {
            Seen::Present(_) => {}
            Seen::Absent => {
                let message = format!(
                    "{} does not exist yet. An earlier step must create it.",
                    namespace.object()
                );
                return finding(CheckResult::Warning, message);
            }
            Seen::Unknown(cause) => {
                return finding(CheckResult::Unknown, unreadable(&namespace, cause));
            }
        }
    }
    let mut job = manifest(scope, step, &key, "192.0.2.1");
    job["metadata"]["generateName"] = "dry-run-".into();
    match scope
        .facts
        .ask::<Value>(Query::DryRun(key, job.to_string()))
    {
        Seen::Unknown(cause) => {
            let result = match cause.kind {
                CauseKind::Unreachable => CheckResult::Unknown,
                _ => CheckResult::Failed,
            };
            finding(
                result,
                format!(
                    "A dry run of the Job failed: {cause}. Correct the step, or grant the permission."
                ),
            )
        }
        _ => vec![passed("DryRun")],
    }
}

/// The Job, without a name. `address` is that of a probe's VM.
fn manifest(scope: &Scope, step: &Step, key: &Key, address: &str) -> Value {
    let template = match (&step.job, &step.probe) {
        (Some(job), _) => job.template.clone(),
        (_, Some(probe)) => probe_template(scope, probe, address),
        _ => Value::Null,
    };
    let own = |field: &str| {
        template["metadata"][field]
            .as_object()
            .cloned()
            .unwrap_or_default()
    };
    let mut spec = template["spec"].as_object().cloned().unwrap_or_default();
    spec.entry("backoffLimit").or_insert(0.into());
    spec.entry("ttlSecondsAfterFinished")
        .or_insert(TTL_SECONDS.into());
    let deadline = spec.get("activeDeadlineSeconds").and_then(Value::as_i64);
    let deadline = deadline
        .unwrap_or(i64::MAX)
        .min(step.timeout_seconds.into());
    spec.insert("activeDeadlineSeconds".into(), deadline.into());
    let mut spec = Value::from(spec);
    if let Some(Value::Object(pod)) = spec.pointer_mut("/template/spec") {
        pod.entry("restartPolicy").or_insert("Never".into());
        let containers = pod.get_mut("containers").and_then(Value::as_array_mut);
        for container in containers.into_iter().flatten().filter(|c| c.is_object()) {
            let added = [
                variable("FARSHORE_MODE", scope.mode.as_str()),
                variable("FARSHORE_TARGET_CLUSTER", &scope.target.name),
            ];
            container["env"] = added
                .into_iter()
                .chain(items(&container["env"]).cloned())
                .collect();
        }
    }
    let mut labels = own("labels");
    // Testudo and Ramen may protect the namespace. A Job that is restored on the other site would run again there.
    labels.insert(NO_BACKUP.into(), "true".into());
    if let Some(Value::Object(template)) = spec.get_mut("template") {
        let mut metadata = template
            .remove("metadata")
            .filter(Value::is_object)
            .unwrap_or_default();
        if !metadata["labels"].is_object() {
            metadata["labels"] = json!({});
        }
        metadata["labels"][NO_BACKUP] = "true".into();
        template.insert("metadata".into(), metadata);
    }
    let metadata =
        json!({ "namespace": key.namespace, "labels": labels, "annotations": own("annotations") });
    json!({ "apiVersion": JOB.api_version, "kind": JOB.kind, "metadata": metadata, "spec": spec })
}

/// The kubelet would expand `$(NAME)` in a value.
fn variable(name: &str, value: &str) -> Value {
    json!({ "name": name, "value": value.replace('$', "$$") })
}

fn probe_template(scope: &Scope, probe: &Probe, address: &str) -> Value {
    let (host, port) = (probe.host.as_deref().unwrap_or(address), probe.port);
    let mut env = vec![
        variable("PROBE_HOST", host),
        variable("PROBE_PORT", &port.to_string()),
    ];
    env.extend(probe.http.as_ref().map(|http| {
        let scheme = if http.tls { "https" } else { "http" };
        let host = if host.contains(':') {
            format!("[{host}]")
        } else {
            host.into()
        };
        variable(
            "PROBE_URL",
            &format!("{scheme}://{host}:{port}{}", http.path),
        )
    }));
    let mut security =
        json!({ "runAsNonRoot": true, "seccompProfile": { "type": "RuntimeDefault" } });
    if let Some(user) = scope.settings.probe_user {
        security["runAsUser"] = user.into();
    }
    let resources = json!({ "cpu": "50m", "memory": "32Mi" });
    json!({ "spec": { "template": { "spec": {
        "automountServiceAccountToken": false, "enableServiceLinks": false, "terminationGracePeriodSeconds": 1,
        "securityContext": security,
        "containers": [{
            "name": "probe", "image": scope.settings.probe_image, "command": ["sh", "-c", PROBE], "env": env,
            "resources": { "requests": resources, "limits": resources },
            "securityContext": {
                "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": { "drop": ["ALL"] },
            },
        }],
    } } } })
}

/// The Job of an action. In a test it is in the copy of its namespace: that of a group for a VM, else preferably a drill's.
fn key(cx: &Context, action: Action) -> Outcome<Key> {
    let mut namespace = site_namespace(cx.step);
    if let Some(original) = namespace.filter(|_| cx.scope.mode == Mode::Test) {
        let wants_vm = cx
            .step
            .probe
            .as_ref()
            .is_some_and(|probe| probe.vm.is_some());
        let is_group = |task: &Task| {
            let mut steps = cx.scope.plan.steps.iter();
            steps.any(|step| step.name == task.step && step.protection_group.is_some())
        };
        let tests = before(cx.run.tasks(), &crate::graph::name(action, &cx.step.name));
        let tests = tests
            .into_iter()
            .filter(|task| task.test_namespaces.contains_key(original));
        let test = tests.min_by_key(|task| is_group(task) != wants_vm).ok_or_else(|| {
            Halt::NotTested(format!("Not tested: no step that this one depends on has a test copy of namespace {original}."))
        })?;
        namespace = Some(&test.test_namespaces[original]);
    }
    Ok(Key {
        name: cx.unique(&cx.step.name, action),
        ..place(&cx.scope, namespace).map_err(Halt::Fail)?
    })
}

/// The completed actions that this one depends on, directly or not, the nearest first.
fn before<'a>(tasks: &'a [Task], name: &str) -> Vec<&'a Task> {
    let (mut wanted, mut found) = (vec![name], Vec::new());
    for task in tasks.iter().rev() {
        if wanted.contains(&task.name.as_str()) {
            wanted.extend(task.depends_on.iter().map(String::as_str));
            found.extend((task.state == State::Completed).then_some(task));
        }
    }
    found
}

fn address(cx: &Context, job: &Key) -> Outcome {
    let Some(vm) = cx.step.probe.as_ref().and_then(|probe| probe.vm.as_ref()) else {
        return Ok(String::new());
    };
    let key = Key {
        kind: VMI,
        name: vm.clone(),
        ..job.clone()
    };
    let instance = cx.earlier::<Value>(&key)?.unwrap_or_default();
    match text(&instance["status"]["interfaces"][0]["ipAddress"]) {
        "" => Err(Halt::Wait(format!("{} has no address.", key.object()))),
        address => Ok(address.into()),
    }
}

pub(super) fn advance(cx: &mut Context, task: &mut Task) -> Outcome {
    let key = key(cx, task.action)?;
    let job: Value = cx.request(task, &key, |cx, _| {
        let mut job = manifest(&cx.scope, cx.step, &key, &address(cx, &key)?);
        job["metadata"]["name"] = key.name.as_str().into();
        job["metadata"]["labels"][RUN] = cx.run_uid().into();
        // A Job that is gone before its result is read would count as deleted, or run twice.
        let ttl = job["spec"]["ttlSecondsAfterFinished"].as_i64().unwrap_or(0);
        job["spec"]["ttlSecondsAfterFinished"] = ttl.max(3600).into();
        Ok(job)
    })?;
    let ended = |type_: &str| {
        items(&job["status"]["conditions"]).find(|c| c["type"] == type_ && c["status"] == "True")
    };
    let what = match &cx.step.probe {
        Some(probe) => {
            let host = probe.host.as_ref().or(probe.vm.as_ref());
            format!(
                "the probe of {}:{}",
                host.map_or("", String::as_str),
                probe.port
            )
        }
        None => key.object().to_string(),
    };
    let context = key
        .site
        .as_ref()
        .map_or(String::new(), |(site, _)| format!(" --context {site}"));
    let logs = format!(
        "Run: kubectl{context} -n {} logs job/{}",
        key.namespace, key.name
    );
    match (ended("Complete"), ended("Failed")) {
        (Some(_), _) => Ok(format!("Succeeded: {what}.")),
        (_, Some(failed)) => {
            let why = text(&failed["message"]).trim_end_matches('.');
            Err(Halt::Fail(format!("Failed: {what}. {why}. {logs}")))
        }
        _ => Err(Halt::Wait(format!("Waiting for {what}. {logs}"))),
    }
}

/// Deletes the Job of an action that is cancelled.
pub(crate) fn cancel(cx: &mut Context, task: &Task) {
    if let Ok(key) = key(cx, task.action) {
        cx.commands.push(Command::Delete(key));
    }
}
