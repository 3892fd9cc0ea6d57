//! What Velero's built-in restore item actions do to an object before the resource modifiers see it.

use serde_json::{Value, json};

use crate::Version;
use crate::agent::RESTORE_WAIT;
use crate::discovery::{CLAIMS, PODS, VOLUMES};
use crate::filter::hooks_for;
use crate::object::{Object, push};

const ANNOTATIONS: &str = "metadata.annotations";
const BINDING: [&str; 2] = [
    "pv.kubernetes.io/bind-completed",
    "pv.kubernetes.io/bound-by-controller",
];

pub fn mapped<'a>(restore: &'a Value, namespace: &'a str) -> &'a str {
    restore["spec"]["namespaceMapping"][namespace]
        .as_str()
        .unwrap_or(namespace)
}

pub fn is_complete(resource: &str, object: &Value) -> bool {
    match resource {
        PODS => matches!(object.phase(), "Succeeded" | "Failed"),
        "jobs.batch" => object.has("status.completionTime"),
        _ => false,
    }
}

pub fn is_token(secret: &Value) -> bool {
    secret["type"] == "kubernetes.io/service-account-token"
}

/// Whether an action passes the object through its Go type, which adds empty fields. It then never equals the cluster's.
pub fn is_retyped(resource: &str, object: &Value, restore: &Value) -> bool {
    [PODS, CLAIMS, "services", "jobs.batch"].contains(&resource)
        || is_token(object)
        || resource.ends_with("rolebindings.rbac.authorization.k8s.io")
            && restore["spec"]["namespaceMapping"]
                .as_object()
                .is_some_and(|mapping| !mapping.is_empty())
}

/// Without status, identity and owners. Finalizers and field managers stay.
pub fn reset(mut object: Value) -> Value {
    object.unset("", &["status"]);
    object.unset(
        "metadata",
        &[
            "generateName",
            "selfLink",
            "uid",
            "resourceVersion",
            "generation",
            "creationTimestamp",
            "deletionTimestamp",
            "deletionGracePeriodSeconds",
            "ownerReferences",
        ],
    );
    object
}

/// A pod of a backup as the resource modifiers of `restore` see it. `volumes` are those of its volumes that have a
/// snapshot; if there is any, `restore-wait` is its first init container.
pub fn prepare_pod(saved: &Value, restore: &Value, volumes: &[&str], version: Version) -> Value {
    let mut pod = reset(saved.clone());
    pod.unset("spec", &["nodeName", "priority"]);
    // Only the legacy token volumes go; `kube-api-access-*` stays.
    let token = format!("{}-token-", saved.text("spec.serviceAccountName"));
    let is_no_token = |entry: &Value| !entry.text("name").starts_with(&token);
    pod.keep("spec.volumes", &is_no_token);
    for list in ["spec.containers", "spec.initContainers"] {
        for container in pod.list_mut(list) {
            container.keep("volumeMounts", &is_no_token);
        }
    }
    let mut first = Vec::new();
    if !volumes.is_empty() {
        first.push(restore_wait(saved, restore, volumes, version));
    }
    let at_target = json!({"metadata": {"namespace": mapped(restore, saved.namespace()), "labels": saved.at("metadata.labels")}});
    let annotation = |key| saved.annotation(&format!("init.hook.restore.velero.io/{key}"));
    if annotation("container-image").is_empty() {
        for hook in hooks_for(&restore["spec"], &at_target, "postHooks") {
            first.extend_from_slice(hook.list("init.initContainers"));
        }
    } else {
        let name = match annotation("container-name") {
            "" => format!("velero-restore-init-{}", restore.uid()),
            name => name.into(),
        };
        first.push(json!({"name": name, "image": annotation("container-image"), "command": crate::hooks::command(annotation("command"))}));
    }
    pod.keep("spec.initContainers", &|container| {
        !matches!(container.text("name"), RESTORE_WAIT | "restic-wait")
    });
    if !first.is_empty() {
        first.extend_from_slice(pod.list("spec.initContainers"));
        pod["spec"]["initContainers"] = first.into();
    }
    pod
}

fn restore_wait(pod: &Value, restore: &Value, volumes: &[&str], version: Version) -> Value {
    let security = match &pod["spec"]["containers"][0]["securityContext"] {
        Value::Null => json!({
            "runAsUser": 1000, "runAsNonRoot": true, "allowPrivilegeEscalation": false,
            "capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"},
        }),
        own => own.clone(),
    };
    let variable =
        |name, path| json!({"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}});
    let amounts = json!({"cpu": "100m", "memory": "128Mi"});
    let mounts: Value = volumes
        .iter()
        .map(|name| json!({"name": name, "mountPath": format!("/restores/{name}")}))
        .collect();
    json!({
        "name": RESTORE_WAIT, "image": version.helper_image(), "command": ["/velero-restore-helper"], "args": [restore.uid()],
        "env": [variable("POD_NAMESPACE", "metadata.namespace"), variable("POD_NAME", "metadata.name")],
        "resources": {"requests": amounts, "limits": amounts}, "securityContext": security, "volumeMounts": mounts,
    })
}

/// Stands in for the mutating webhook of a service mesh.
pub fn inject(pod: &mut Value, name: &str, ignore_opt_out: bool) {
    const INJECT: &str = "sidecar.istio.io/inject";
    if ignore_opt_out || (pod.label(INJECT) != "false" && pod.annotation(INJECT) != "false") {
        push(
            &mut pod["spec"]["initContainers"],
            json!({"name": name, "image": name}),
        );
        pod.list_mut("spec.initContainers").rotate_right(1);
    }
}

/// Any object but a pod, as the resource modifiers see it.
pub fn prepare(resource: &str, saved: &Value, restore: &Value) -> Value {
    let mut object = reset(saved.clone());
    let remap = |reference: &mut Value| {
        if reference.has("namespace") {
            reference["namespace"] = mapped(restore, reference.text("namespace")).into();
        }
    };
    match resource {
        CLAIMS => {
            object.unset(ANNOTATIONS, &BINDING);
            object.unset(
                ANNOTATIONS,
                &[
                    "volume.kubernetes.io/storage-provisioner",
                    "volume.beta.kubernetes.io/storage-provisioner",
                ],
            );
        }
        VOLUMES => {
            object.unset(ANNOTATIONS, &BINDING);
            object.unset("spec.claimRef", &["uid", "resourceVersion"]);
            object.at_mut("spec.claimRef").into_iter().for_each(remap);
        }
        "services" => {
            if object.text("spec.clusterIP") != "None" {
                object.unset("spec", &["clusterIP", "clusterIPs"]);
            }
            if restore["spec"]["preserveNodePorts"] != true {
                drop_allocated_ports(&mut object, saved);
            }
        }
        "secrets" if is_token(saved) => {
            object.unset(ANNOTATIONS, &["kubernetes.io/service-account.uid"]);
            object.unset("data", &["token", "ca.crt"]);
        }
        "serviceaccounts" => {
            let token = format!("{}-token-", saved.name());
            object.keep("secrets", &|secret| {
                !secret.text("name").starts_with(&token)
            });
        }
        "jobs.batch" => {
            for labels in ["spec.selector.matchLabels", "spec.template.metadata.labels"] {
                object.unset(
                    labels,
                    &["controller-uid", "batch.kubernetes.io/controller-uid"],
                );
            }
        }
        "rolebindings.rbac.authorization.k8s.io"
        | "clusterrolebindings.rbac.authorization.k8s.io" => {
            object.list_mut("subjects").iter_mut().for_each(remap)
        }
        _ => {}
    }
    object
}

/// A node port that the user chose stays. What `kubectl apply` last applied tells which; without that, the field managers do.
fn drop_allocated_ports(service: &mut Value, saved: &Value) {
    let applied = saved
        .annotation("kubectl.kubernetes.io/last-applied-configuration")
        .parse::<Value>()
        .ok();
    let managed: Vec<_> = saved
        .list("metadata.managedFields")
        .iter()
        .map(|entry| entry.at("fieldsV1.f:spec"))
        .collect();
    for port in service.list_mut("spec.ports") {
        let key = format!(
            r#"k:{{"port":{},"protocol":{}}}"#,
            port["port"], port["protocol"]
        );
        let is_chosen = match &applied {
            Some(applied) => applied.list("spec.ports").iter().any(|written| {
                written.has("nodePort")
                    && written["name"] == port["name"]
                    && (port.has("name") || written["nodePort"] == port["nodePort"])
            }),
            None => managed
                .iter()
                .any(|spec| spec["f:ports"][&key].has("f:nodePort")),
        };
        if !is_chosen {
            port.unset("", &["nodePort"]);
        }
    }
    let is_applied = applied.is_some_and(|applied| applied.has("spec.healthCheckNodePort"));
    if !is_applied && !managed.iter().any(|spec| spec.has("f:healthCheckNodePort")) {
        service.unset("spec", &["healthCheckNodePort"]);
    }
}
