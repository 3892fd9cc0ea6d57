//! The Job of a step, and its pod.

use farshore_common::kind::{JOB, NAMESPACE};
use farshore_common::object::items;
use farshore_common::users::{UserRanges, pod_user};
use farshore_plan_api::plan::{Probe, Step};
use serde_json::{Value, json};

use crate::facts::Key;
use crate::steps::request::{Scope, unreadable};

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
pub(super) fn place(scope: &Scope, namespace: Option<&str>) -> Result<Key, String> {
    let Some(namespace) = namespace else {
        return Ok(Key::new(JOB, scope.namespace, ""));
    };
    let target = scope.target;
    Key::on(target, JOB, namespace, "")
        .ok_or_else(|| format!("The plan has no kubeconfigSecretRef for {}.", target.name))
}

/// The users that a probe may have where its Job runs. A Job's template chooses its own.
pub(super) fn user_ranges(
    scope: &Scope,
    step: &Step,
    job: &Key,
) -> Result<Option<UserRanges>, String> {
    if step.probe.is_none() {
        return Ok(None);
    }
    let key = job.beside(NAMESPACE, "", &job.namespace);
    let found = scope.facts.get::<Value>(&key).known();
    let found = found.map_err(|cause| unreadable(&key, cause))?;
    Ok(found.and_then(|namespace| UserRanges::read(&namespace)))
}

/// The Job, without a name. `address` is that of a probe's VM.
pub(super) fn manifest(
    scope: &Scope,
    step: &Step,
    key: &Key,
    address: &str,
    ranges: Option<&UserRanges>,
) -> Value {
    let template = match (&step.job, &step.probe) {
        (Some(job), _) => job.template.clone(),
        (_, Some(probe)) => probe_template(scope, probe, key, address, ranges),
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

fn probe_template(
    scope: &Scope,
    probe: &Probe,
    key: &Key,
    address: &str,
    ranges: Option<&UserRanges>,
) -> Value {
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
    let user = pod_user(ranges, scope.settings.probe_user);
    let security = json!({ "runAsNonRoot": true, "runAsUser": user, "seccompProfile": { "type": "RuntimeDefault" } });
    let resources = json!({ "cpu": "50m", "memory": "32Mi" });
    json!({ "spec": { "template": { "spec": {
        "automountServiceAccountToken": false, "enableServiceLinks": false, "terminationGracePeriodSeconds": 1,
        "securityContext": security,
        "containers": [{
            "name": "probe", "image": scope.settings.probe_image_for(key), "command": ["sh", "-c", PROBE], "env": env,
            "resources": { "requests": resources, "limits": resources },
            "securityContext": {
                "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": { "drop": ["ALL"] },
            },
        }],
    } } } })
}

/// The pod of a Job or a JobTemplateSpec, as its controller would submit it.
pub(crate) fn pod_of(job: &Value, namespace: &str) -> Value {
    let template = &job["spec"]["template"];
    // Some policies refuse a pod without a controller.
    let owner = json!({
        "apiVersion": JOB.api_version, "kind": JOB.kind, "name": "dry-run", "controller": true,
        "uid": "00000000-0000-0000-0000-000000000000",
    });
    let metadata = json!({
        "name": "farshore-dry-run", "namespace": namespace, "ownerReferences": [owner],
        "labels": template["metadata"]["labels"], "annotations": template["metadata"]["annotations"],
    });
    json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": template["spec"] })
}
