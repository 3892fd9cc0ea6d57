//! The trafficless pod in full. The rule that an AppRestore shows changes one container; sidecars and init containers would
//! still run on the restored data, and anything that the pod needs and the standby lacks would keep the data away.

use farshore_common::object::items;
use farshore_testudo_api::restore_policy::ResourceModifierRule;
use serde_json::{Map, Value, json};

use super::system::{COMMAND, IMAGE, LABELS, patch, rule};
use super::translate::{merging, translate};

/// A pod of a backup.
#[derive(Clone, Debug, PartialEq)]
pub struct BackedUpPod {
    /// The object, as it is in the backup.
    pub pod: Value,
    /// A further container, which runs once when the volumes are restored. Unless it has its own, it gets the
    /// trafficless image, small resources and the application's security context.
    pub extra: Option<Value>,
    /// Whether that container is the only one. The pod then ends by itself, and its deletion waits for no kubelet.
    pub ends_with_extra: bool,
    /// An init container that runs before the volumes are restored, with the same defaults.
    pub first: Option<Value>,
    /// Fields of the spec that say where it runs, if that matters.
    pub placement: Option<Value>,
    /// Labels that the placements of others select.
    pub markers: Map<String, Value>,
    /// Its user on the target, if it forbids root and names none.
    pub fallback_user: i64,
}

impl BackedUpPod {
    fn conditions(&self) -> Value {
        let meta = &self.pod["metadata"];
        json!({
            "groupResource": "pods",
            "namespaces": [meta["namespace"]],
            "resourceNameRegex": format!("^{}$", regex::escape(meta["name"].as_str().unwrap_or_default())),
        })
    }
}

/// The rules that decide where the pods run, and so where their PVCs bind.
pub(super) fn place(pods: &[BackedUpPod]) -> Vec<Value> {
    // Velero before 1.16 keeps the annotation if the target has a node of that name.
    let unselect = merging(
        &json!({"groupResource": "persistentvolumeclaims"}),
        &json!({"metadata": {"annotations": {"volume.kubernetes.io/selected-node": null}}}),
    );
    let placed = pods.iter().filter_map(|pod| {
        Some(merging(
            &pod.conditions(),
            &json!({"spec": pod.placement.as_ref()?}),
        ))
    });
    [unselect, unplace()].into_iter().chain(placed).collect()
}

/// Drops what ties a pod to the source cluster's nodes and objects. Tolerations only widen its choice, and stay.
fn unplace() -> Value {
    let mut spec = json!({"automountServiceAccountToken": false});
    for field in [
        "nodeName",
        "nodeSelector",
        "affinity",
        "topologySpreadConstraints",
        "schedulerName",
        "schedulingGates",
        "runtimeClassName",
        "overhead",
        "priorityClassName",
        "priority",
        "preemptionPolicy",
        "serviceAccountName",
        "serviceAccount",
        "hostNetwork",
        "hostPID",
        "hostIPC",
        "hostname",
        "subdomain",
        "readinessGates",
        "resourceClaims",
        "resources",
        "activeDeadlineSeconds",
        "ephemeralContainers",
    ] {
        spec[field] = Value::Null;
    }
    // Annotations ask for fixed addresses and injected agents, and name containers that are gone.
    merging(
        &every_pod(),
        &json!({"metadata": {"annotations": null, "finalizers": null}, "spec": spec}),
    )
}

fn every_pod() -> Value {
    json!({"groupResource": "pods"})
}

/// Whether a rule makes pods trafficless.
pub(crate) fn is_trafficless(rule: &ResourceModifierRule) -> bool {
    Rule::of(rule).is_some()
}

/// The trafficless rule of an AppRestore.
pub(super) struct Rule {
    /// Its patches but those of the container.
    rest: ResourceModifierRule,
    image: String,
    command: Value,
}

impl Rule {
    pub(super) fn of(shown: &ResourceModifierRule) -> Option<Self> {
        let value = |path: &str| {
            shown
                .patches
                .iter()
                .find(|p| p.path == path)?
                .value
                .as_deref()
        };
        let parsed = |path: &str| serde_json::from_str::<Value>(value(path)?).ok();
        if json!(shown.conditions) != every_pod() || parsed(LABELS)?["trafficless"] != "true" {
            return None;
        }
        let mut rest = shown.patches.clone();
        rest.retain(|p| !p.path.starts_with("/spec/containers/"));
        rest.push(patch(
            "add",
            "/metadata/labels/sidecar.istio.io~1inject",
            "false",
        ));
        Some(Self {
            rest: rule("pods", rest),
            image: value(IMAGE)?.into(),
            command: parsed(COMMAND)?,
        })
    }

    pub(super) fn neutralise(&self, pods: &[BackedUpPod]) -> Vec<Value> {
        let mut rules = translate(&self.rest);
        rules.push(merging(&every_pod(), &json!({
            "metadata": {"annotations": {
                "sidecar.istio.io/inject": "false",
                "linkerd.io/inject": "disabled",
                "openservicemesh.io/sidecar-injection": "disabled",
            }},
            "spec": {
                "containers": [self.container(json!({"name": "trafficless", "command": self.command}), &Value::Null)],
                "restartPolicy": "Never",
                // `sleep` as the first process ignores SIGTERM.
                "terminationGracePeriodSeconds": 1,
            },
        })));
        for pod in pods {
            let conditions = pod.conditions();
            rules.extend(helper_user(&pod.pod, &conditions));
            // Velero has put `restore-wait` and the init hooks into the list by now, and they must stay.
            let own: Vec<Value> = items(&pod.pod["spec"]["initContainers"])
                .filter(|c| c["name"] != "restore-wait")
                .map(|c| json!({"name": c["name"], "$patch": "delete"}))
                .collect();
            if !own.is_empty() {
                let patch = json!({"spec": {"initContainers": own}});
                rules.push(json!({"conditions": conditions, "strategicPatches": [{"patchData": patch.to_string()}]}));
            }
            let whole = json!({"metadata": {"labels": pod.markers}, "spec": self.spec(pod)});
            rules.push(merging(&conditions, &whole));
            rules.extend(pod.first.clone().map(|first| {
                let first = self.container(first, &security(&pod.pod));
                with_helper(&conditions, "/spec/initContainers/0", &first)
            }));
        }
        rules
    }

    fn spec(&self, pod: &BackedUpPod) -> Value {
        let old = &pod.pod["spec"];
        let first = &old["containers"][0];
        let security = security(&pod.pod);
        let is_claim = |name: &Value| {
            items(&old["volumes"])
                .any(|v| v["name"] == *name && v["persistentVolumeClaim"].is_object())
        };
        // Without subPath, for which the kubelet would create folders in the volume.
        let mounts: Vec<Value> = items(&first["volumeMounts"])
            .filter(|m| {
                is_claim(&m["name"]) && m["subPath"].is_null() && m["subPathExpr"].is_null()
            })
            .map(|m| json!({"name": m["name"], "mountPath": m["mountPath"]}))
            .collect();
        let holder =
            json!({"name": first["name"], "command": self.command, "volumeMounts": mounts});
        let containers: Vec<Value> = (!pod.ends_with_extra)
            .then_some(holder)
            .into_iter()
            .chain(pod.extra.clone())
            .map(|c| self.container(c, &security))
            .collect();
        let volumes: Vec<Value> = items(&old["volumes"]).map(volume).collect();
        let mut spec = json!({"containers": containers, "volumes": volumes});
        // The application's image names a user; busybox runs as root, and Velero's helper has no numeric one.
        if lacks_user([&security, &old["securityContext"]]) {
            spec["securityContext"] = json!({"runAsUser": pod.fallback_user});
        }
        spec
    }

    fn container(&self, mut container: Value, security: &Value) -> Value {
        let resources = json!({"requests": {"cpu": "10m", "memory": "16Mi"}, "limits": {"cpu": "500m", "memory": "128Mi"}});
        for (field, default) in [
            ("image", json!(self.image)),
            ("resources", resources),
            ("securityContext", security.clone()),
        ] {
            if container.get(field).is_none() && !default.is_null() {
                container[field] = default;
            }
        }
        container
    }
}

/// Runs `restore-wait` as the user of the pod's other containers. As Velero's own it cannot see its done file in a volume
/// that only the owner may enter, as a database's is.
fn helper_user(pod: &Value, conditions: &Value) -> Option<Value> {
    let shared = &pod["spec"]["securityContext"];
    let mut own = pod["spec"]["containers"][0]["securityContext"].clone();
    if own["runAsUser"].is_number() {
        return None;
    }
    let may_be_root = own["runAsNonRoot"] != true && shared["runAsNonRoot"] != true;
    own["runAsUser"] = shared["runAsUser"]
        .as_i64()
        .or(may_be_root.then_some(0))?
        .into();
    Some(with_helper(
        conditions,
        "/spec/initContainers/0/securityContext",
        &own,
    ))
}

/// Adds a value to a pod that Velero has given `restore-wait`.
fn with_helper(conditions: &Value, path: &str, value: &Value) -> Value {
    let mut conditions = conditions.clone();
    conditions["matches"] =
        json!([{"path": "/spec/initContainers/0/name", "value": "restore-wait"}]);
    json!({"conditions": conditions, "patches": [patch("add", path, &value.to_string())]})
}

/// The security context of the containers that replace a pod's own.
fn security(pod: &Value) -> Value {
    let mut security = pod["spec"]["containers"][0]["securityContext"].clone();
    if let Some(fields) = security.as_object_mut() {
        fields.remove("privileged");
    }
    security
}

/// Whether the security contexts of a pod and its container forbid root, and name no other user.
pub(crate) fn lacks_user(contexts: [&Value; 2]) -> bool {
    contexts.iter().any(|c| c["runAsNonRoot"] == true)
        && contexts.iter().all(|c| c["runAsUser"].is_null())
}

/// A volume that can always be mounted. Its name stays: `restore-wait` mounts every volume that was backed up.
fn volume(old: &Value) -> Value {
    if let Some(claim) = old.get("persistentVolumeClaim") {
        return json!({"name": old["name"], "persistentVolumeClaim": {"claimName": claim["claimName"]}});
    }
    let mut new = without_data(old);
    if old["emptyDir"]["medium"] == "Memory" {
        new["emptyDir"]["medium"] = "Memory".into();
    }
    new
}

/// The same ConfigMap or Secret, but optional; in place of any other volume, an empty folder.
pub(crate) fn without_data(old: &Value) -> Value {
    let mut files = ["configMap", "secret"].into_iter();
    let Some(kind) = files.find(|kind| old[kind].is_object()) else {
        return json!({"name": old["name"], "emptyDir": {}});
    };
    let mut new = old.clone();
    new[kind]["optional"] = true.into();
    new
}
