//! How an object is changed so that its copy cannot disturb production.

use std::collections::BTreeMap;

use farshore_common::isolation::{is_writable, publishes_host, set_apart};
use farshore_common::object::items;
use farshore_common::redirect::{Originals, redirected, strings};
use k8s_openapi::ByteString;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::vrg::contents::{DEPLOYMENT_CONFIGS, RESTORE_HOOK};

/// The volume types that lead to no storage outside the copy. The kubelet mounts the others, whatever the NetworkPolicy says.
const OWN_VOLUMES: [&str; 8] = [
    "configMap",
    "downwardAPI",
    "emptyDir",
    "ephemeral",
    "image",
    "persistentVolumeClaim",
    "projected",
    "secret",
];
/// The fields of a Service that claim no address or port outside the copy.
const OF_SERVICE: [&str; 6] = [
    "externalName",
    "ports",
    "publishNotReadyAddresses",
    "selector",
    "sessionAffinity",
    "sessionAffinityConfig",
];
/// Fields in the spec of a database's custom resource with which its copy would write into the original's archive.
const BACKUPS: [&str; 3] = ["backup", "backups", "plugins"];

/// The copy of an object, and the start of a sentence for each change that its user should know of.
pub(super) fn apply(
    resource: &str,
    object: &Value,
    mapping: &BTreeMap<String, String>,
    originals: &dyn Originals,
) -> (Value, Vec<&'static str>) {
    let (mut copy, mut facts) = (object.clone(), Vec::new());
    let mut note = |is_so: bool, fact| facts.extend(is_so.then_some(fact));
    // Velero maps the subjects of a binding.
    if resource != "rolebindings.rbac.authorization.k8s.io" {
        let is_redirected = redirect(&mut copy, object, mapping, originals);
        note(is_redirected, "Redirected to the copy's namespaces");
    }
    // Their controllers may not know the copy, and its namespace would then never go.
    remove(&mut copy, "/metadata", |key| key == "finalizers");
    remove(&mut copy, "/metadata/annotations", publishes_host);
    if resource == DEPLOYMENT_CONFIGS {
        // With these, OADP's plugin scales one with volumes to zero.
        remove(&mut copy, "/metadata/annotations", |key| {
            key.starts_with("oadp.openshift.io/")
        });
    }
    if resource == "services" {
        note(confine_service(&mut copy), "Reachable only inside the copy");
    }
    let had_backups = remove(&mut copy, "/spec", |key| BACKUPS.contains(&key));
    note(had_backups, "Without their backups and plugins");
    let template = match resource {
        "pods" => Some(&mut copy),
        _ => copy.pointer_mut("/spec/template"),
    };
    if let Some(template) = template.filter(|it| it["spec"].is_object()) {
        let had_storage = confine_volumes(&mut template["spec"]);
        note(had_storage, "Without the storage that has no PVC");
        let before = template.clone();
        leave_further_networks(template);
        set_apart(template);
        note(
            *template != before,
            "Without their further networks, fixed addresses and priority",
        );
        // Admission has derived these from a pod's class, and refuses them without it.
        remove(template, "/spec", |key| {
            ["priority", "preemptionPolicy"].contains(&key)
        });
    }
    (copy, facts)
}

/// Returns whether a pod had one. Velero finishes no other restore while a hook waits for a pod that cannot start in isolation.
pub(super) fn remove_restore_hooks(pod: &mut Value) -> bool {
    remove(pod, "/metadata/annotations", |key| {
        key.contains(RESTORE_HOOK)
    })
}

/// Returns whether the map at a pointer had such a key.
fn remove(object: &mut Value, pointer: &str, is_unwanted: impl Fn(&str) -> bool) -> bool {
    let Some(Value::Object(fields)) = object.pointer_mut(pointer) else {
        return false;
    };
    let before = fields.len();
    fields.retain(|key, _| !is_unwanted(key));
    fields.len() < before
}

fn list_at<'a>(object: &'a mut Value, pointer: &str) -> Option<&'a mut Vec<Value>> {
    object.pointer_mut(pointer)?.as_array_mut()
}

fn redirect(
    copy: &mut Value,
    object: &Value,
    mapping: &BTreeMap<String, String>,
    originals: &dyn Originals,
) -> bool {
    let mut is_changed = false;
    for (pointer, stored) in strings(object) {
        let is_encoded = object["kind"] == "Secret" && pointer.starts_with("/data/");
        let was = match is_encoded {
            true => (ByteString::deserialize(json!(stored)).ok())
                .and_then(|it| String::from_utf8(it.0).ok()),
            false => Some(stored.to_owned()),
        };
        let Some(was) = was else {
            continue;
        };
        let now = redirected(&pointer, &was, mapping, originals);
        if let Some(field) = copy.pointer_mut(&pointer).filter(|_| now != was) {
            *field = match is_encoded {
                true => json!(ByteString(now.into_bytes())),
                false => now.into(),
            };
            is_changed = true;
        }
    }
    is_changed
}

/// A node port or an address that the copy took would be missing in a failover. Returns whether it had one.
fn confine_service(service: &mut Value) -> bool {
    let spec = service["spec"].clone();
    remove(service, "/spec", |key| !OF_SERVICE.contains(&key));
    for port in list_at(service, "/spec/ports").into_iter().flatten() {
        remove(port, "", |key| key == "nodePort");
    }
    service["spec"]["type"] = match spec["type"] == "ExternalName" {
        true => spec["type"].clone(),
        false => json!("ClusterIP"),
    };
    if spec["clusterIP"] == "None" {
        service["spec"]["clusterIP"] = json!("None");
    }
    // The API server refuses this one without a load balancer.
    remove(service, "/metadata/annotations", |key| {
        key.ends_with("/load-balancer-source-ranges")
    });
    spec["type"] == "LoadBalancer" || spec["type"] == "NodePort" || spec["externalIPs"].is_array()
}

/// Storage of the original that a pod could write to becomes an emptyDir. A read-only path of the node, which may be a file,
/// is not mounted: an isolated namespace refuses it. Returns whether the pod had either.
fn confine_volumes(pod: &mut Value) -> bool {
    let (before, mut unmounted) = (pod.clone(), Vec::new());
    for volume in list_at(pod, "/volumes").into_iter().flatten() {
        let is_own = OWN_VOLUMES.iter().any(|type_| volume.get(type_).is_some());
        let is_written = is_writable(&before, volume);
        if !is_own && (is_written || volume["hostPath"].is_object()) {
            unmounted.extend((!is_written).then(|| volume["name"].clone()));
            *volume = json!({"name": volume["name"], "emptyDir": {}});
        }
    }
    for list in ["/containers", "/initContainers"] {
        for container in list_at(pod, list).into_iter().flatten() {
            if let Some(mounts) = list_at(container, "/volumeMounts") {
                mounts.retain(|it| !unmounted.contains(&it["name"]));
            }
        }
    }
    *pod != before
}

/// A VM's networks beside the cluster's know no policies.
fn leave_further_networks(template: &mut Value) {
    let further = items(&template["spec"]["networks"]).filter(|it| it["multus"].is_object());
    let further = Vec::from_iter(further.map(|it| it["name"].clone()));
    for list in ["/spec/networks", "/spec/domain/devices/interfaces"] {
        if let Some(all) = list_at(template, list) {
            all.retain(|it| !further.contains(&it["name"]));
        }
    }
}
