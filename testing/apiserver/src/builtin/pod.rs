//! Pods, and the templates that they are made from.

use serde_json::{Map, Value, json};

use super::{fallback, protocols};
use crate::quantity;

fn host_path(source: &mut Map<String, Value>) {
    if let Some(path) = source.get_mut("hostPath").and_then(Value::as_object_mut) {
        fallback(path, "type", || json!(""));
    }
}

/// What disks of some makers leave out.
const DISKS: [(&str, &str, &str); 10] = [
    ("iscsi", "iscsiInterface", "default"),
    ("rbd", "pool", "rbd"),
    ("rbd", "user", "admin"),
    ("rbd", "keyring", "/etc/ceph/keyring"),
    ("azureDisk", "cachingMode", "ReadWrite"),
    ("azureDisk", "fsType", "ext4"),
    ("azureDisk", "kind", "Shared"),
    ("azureDisk", "readOnly", ""),
    ("scaleIO", "storageMode", "ThinProvisioned"),
    ("scaleIO", "fsType", "xfs"),
];

/// Completes where a volume is.
pub(super) fn disk(source: &mut Map<String, Value>) {
    host_path(source);
    for (disk, field, usual) in DISKS {
        if let Some(disk) = source.get_mut(disk).and_then(Value::as_object_mut) {
            fallback(disk, field, || match usual {
                "" => json!(false),
                text => json!(text),
            });
        }
    }
}

fn volume(volume: &mut Map<String, Value>) {
    for source in ["configMap", "downwardAPI", "projected", "secret"] {
        if let Some(source) = volume.get_mut(source).and_then(Value::as_object_mut) {
            fallback(source, "defaultMode", || json!(0o644));
        }
    }
    let claim = volume
        .get_mut("ephemeral")
        .and_then(|e| e.get_mut("volumeClaimTemplate")?.as_object_mut());
    if let Some(template) = claim {
        super::drop_null_creation_time(template);
        if let Some(spec) = template.get_mut("spec").and_then(Value::as_object_mut) {
            fallback(spec, "volumeMode", || json!("Filesystem"));
        }
    }
    disk(volume);
    field_versions(
        volume
            .get_mut("downwardAPI")
            .and_then(|d| d.get_mut("items")),
    );
    let projected = volume
        .get_mut("projected")
        .and_then(|p| p.get_mut("sources"));
    let projected = projected.and_then(Value::as_array_mut);
    for source in projected.into_iter().flatten() {
        field_versions(source.pointer_mut("/downwardAPI/items"));
        let token = source.get_mut("serviceAccountToken");
        if let Some(token) = token.and_then(Value::as_object_mut) {
            fallback(token, "expirationSeconds", || json!(3600));
        }
    }
    if volume.len() == 1 && volume.contains_key("name") {
        volume.insert("emptyDir".into(), json!({}));
    }
}

/// What a request to a container leaves out, for its health or as it starts or stops.
fn http_get(handler: &mut Map<String, Value>) {
    if let Some(get) = handler.get_mut("httpGet").and_then(Value::as_object_mut) {
        fallback(get, "path", || json!("/"));
        fallback(get, "scheme", || json!("HTTP"));
    }
}

/// The version in which fields of the pod are named.
fn field_versions(items: Option<&mut Value>) {
    let items = items.and_then(Value::as_array_mut);
    items.into_iter().flatten().for_each(source);
}

/// What a value that comes from the pod itself leaves out.
fn source(from: &mut Value) {
    if let Some(field) = from.get_mut("fieldRef").and_then(Value::as_object_mut) {
        fallback(field, "apiVersion", || json!("v1"));
    }
}

fn probe(probe: &mut Map<String, Value>) {
    for (field, seconds) in [
        ("timeoutSeconds", 1),
        ("periodSeconds", 10),
        ("successThreshold", 1),
        ("failureThreshold", 3),
    ] {
        let slot = probe.entry(field).or_insert(Value::Null);
        if slot.is_null() || *slot == 0 {
            *slot = json!(seconds);
        }
    }
    http_get(probe);
    if let Some(call) = probe.get_mut("grpc").and_then(Value::as_object_mut) {
        fallback(call, "service", || json!(""));
    }
}

pub(super) fn defaults(spec: &mut Map<String, Value>) {
    // The field had a shorter name once, and is told under both.
    let account = ["serviceAccountName", "serviceAccount"]
        .iter()
        .find_map(|field| spec.get(*field).filter(|v| v.is_string() && **v != ""))
        .cloned();
    if let Some(account) = account {
        spec.insert("serviceAccount".into(), account.clone());
        spec.insert("serviceAccountName".into(), account);
    }
    fallback(spec, "restartPolicy", || json!("Always"));
    fallback(spec, "dnsPolicy", || json!("ClusterFirst"));
    fallback(spec, "schedulerName", || json!("default-scheduler"));
    fallback(spec, "terminationGracePeriodSeconds", || json!(30));
    // Less than nothing is as little as there is.
    if let Some(grace) = spec.get_mut("terminationGracePeriodSeconds")
        && grace.as_i64().is_some_and(|seconds| seconds < 0)
    {
        *grace = json!(1);
    }
    fallback(spec, "securityContext", || json!({}));
    let volumes = spec.get_mut("volumes").and_then(Value::as_array_mut);
    for entry in volumes
        .into_iter()
        .flatten()
        .filter_map(Value::as_object_mut)
    {
        volume(entry);
    }
    for list in ["initContainers", "containers"] {
        let Some(containers) = spec.get_mut(list).and_then(Value::as_array_mut) else {
            continue;
        };
        for container in containers.iter_mut().filter_map(Value::as_object_mut) {
            let image = container
                .get("image")
                .and_then(Value::as_str)
                .unwrap_or_default();
            let latest = image.ends_with(":latest")
                || !image
                    .rsplit('/')
                    .next()
                    .unwrap_or_default()
                    .contains([':', '@']);
            fallback(container, "imagePullPolicy", || {
                json!(if latest { "Always" } else { "IfNotPresent" })
            });
            fallback(container, "terminationMessagePath", || {
                json!("/dev/termination-log")
            });
            fallback(container, "terminationMessagePolicy", || json!("File"));
            protocols(container.get_mut("ports"));
            let ports = container.get_mut("ports").and_then(Value::as_array_mut);
            for port in ports.into_iter().flatten().filter_map(Value::as_object_mut) {
                port.retain(|field, value| field != "hostPort" || *value != 0);
            }
            for name in ["livenessProbe", "readinessProbe", "startupProbe"] {
                if let Some(found) = container.get_mut(name).and_then(Value::as_object_mut) {
                    probe(found);
                }
            }
            for when in ["postStart", "preStop"] {
                let handler = container.get_mut("lifecycle").and_then(|l| l.get_mut(when));
                if let Some(handler) = handler.and_then(Value::as_object_mut) {
                    http_get(handler);
                }
            }
            let env = container.get_mut("env").and_then(Value::as_array_mut);
            for entry in env.into_iter().flatten() {
                entry.get_mut("valueFrom").into_iter().for_each(source);
            }
        }
    }
}

/// What a pod has by default, and no template: who is limited and asks for nothing asks for the limit, and the ports
/// of a pod in its node's network are the node's.
pub(super) fn own_defaults(spec: &mut Map<String, Value>) {
    let shares = spec.get("hostNetwork") == Some(&Value::Bool(true));
    for list in ["initContainers", "containers"] {
        let containers = spec.get_mut(list).and_then(Value::as_array_mut);
        for container in containers.into_iter().flatten() {
            let limits = container.pointer("/resources/limits").cloned();
            if let Some(Value::Object(limits)) = limits
                && let Some(resources) = container["resources"].as_object_mut()
            {
                fallback(resources, "requests", || json!({}));
                for (name, amount) in limits {
                    if let Some(requests) = resources["requests"].as_object_mut() {
                        requests.entry(name).or_insert(amount);
                    }
                }
            }
            let ports = container.get_mut("ports").and_then(Value::as_array_mut);
            let ports = ports.into_iter().flatten().filter_map(Value::as_object_mut);
            for port in ports.filter(|_| shares) {
                let inside = port.get("containerPort").cloned().unwrap_or_default();
                fallback(port, "hostPort", || inside);
            }
        }
    }
}

/// How well a pod is served by what it asks for and is limited to (apis/core/v1/helper/qos).
pub(super) fn quality(spec: &Map<String, Value>) -> &'static str {
    const COUNTED: [&str; 2] = ["cpu", "memory"];
    let containers = ["initContainers", "containers"].into_iter();
    let containers = containers.flat_map(|l| spec.get(l).and_then(Value::as_array));
    // Of each resource what all containers ask for and are limited to together.
    let mut sums = [[0_i128; 2]; 2];
    let mut all_limited = true;
    for container in containers.flatten() {
        for (n, name) in COUNTED.into_iter().enumerate() {
            for (m, field) in ["requests", "limits"].into_iter().enumerate() {
                let amount = container.pointer(&format!("/resources/{field}/{name}"));
                let amount = amount.and_then(Value::as_str).and_then(quantity::nanos);
                let amount = amount.unwrap_or(0).max(0);
                sums[n][m] = sums[n][m].saturating_add(amount);
                all_limited &= field != "limits" || amount > 0;
            }
        }
    }
    let nothing = sums.iter().flatten().all(|sum| *sum == 0);
    let equal = sums.iter().all(|[asked, limit]| asked == limit);
    match (nothing, all_limited && equal) {
        (true, _) => "BestEffort",
        (false, true) => "Guaranteed",
        (false, false) => "Burstable",
    }
}

/// What the admission of a new pod adds for the scheduler: how long the pod bears a node that is gone.
pub(super) fn scheduling(spec: &mut Map<String, Value>) {
    fallback(spec, "tolerations", || json!([]));
    let Some(list) = spec.get_mut("tolerations").and_then(Value::as_array_mut) else {
        return;
    };
    for key in [
        "node.kubernetes.io/not-ready",
        "node.kubernetes.io/unreachable",
    ] {
        let borne = |t: &Value| {
            let all = t.get("key").is_none_or(|k| k == "") && t["operator"] == "Exists";
            (all || t["key"] == key) && t.get("effect").is_none_or(|e| e == "NoExecute" || e == "")
        };
        if !list.iter().any(borne) {
            list.push(json!({"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300}));
        }
    }
}

/// What admission gave a pod stays where a change does not speak of it.
pub(crate) fn keep_scheduling(new: &mut Value, old: &Value) {
    let Some(spec) = new.get_mut("spec").and_then(Value::as_object_mut) else {
        return;
    };
    for field in ["priority", "preemptionPolicy"] {
        if let Some(was) = old.get("spec").and_then(|s| s.get(field)) {
            fallback(spec, field, || was.clone());
        }
    }
    scheduling(spec);
}
