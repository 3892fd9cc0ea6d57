//! What an input expects of its cluster and does not bring: CRDs, classes, and what an add-on or a hook would create.

use std::collections::BTreeMap;

use farshore_lab::objects::{name_of, namespace_of, text};
use farshore_lab::simulators::PROVISIONER;
use kube::api::ApiResource;
use serde_json::{Value, json};

use super::cluster::{Id, kind_of};
use super::input::walk;

/// A CRD that takes any object of this one's kind.
pub fn definition(object: &Value) -> Value {
    let resource = ApiResource::from_gvk(&kind_of(object));
    let (group, kind) = (&resource.group, resource.kind.as_str());
    let plural = match kind {
        "NetworkAttachmentDefinition" => "network-attachment-definitions",
        "MultiNetworkPolicy" => "multi-networkpolicies",
        "Gateway" => "gateways",
        _ => &resource.plural,
    };
    let is_global = kind.starts_with("Cluster") && kind != "Cluster"
        || kind.ends_with("Class")
        || [
            "APIService",
            "NodeNetworkConfigurationPolicy",
            "SecurityContextConstraints",
        ]
        .contains(&kind);
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": { "name": format!("{plural}.{group}"), "annotations": { "api-approved.kubernetes.io": "unapproved" } },
        "spec": {
            "group": group, "scope": if is_global { "Cluster" } else { "Namespaced" }, "names": { "kind": kind, "plural": plural },
            "versions": [{
                "name": resource.version, "served": true, "storage": true,
                "schema": { "openAPIV3Schema": { "type": "object", "x-kubernetes-preserve-unknown-fields": true } },
            }],
        },
    })
}

/// The classes that the manifests name, and the other objects without which their workloads do not start.
pub fn references(manifests: &[Value]) -> Vec<Value> {
    let mut found = BTreeMap::new();
    for manifest in manifests {
        let has_pods = manifest["spec"]["template"].is_object();
        walk(&manifest["spec"], &mut |key, value| {
            let needed = match class(key) {
                Some(class) => Some((class, text(value))),
                None if has_pods => configuration(key, value, namespace_of(manifest))
                    .or_else(|| of_machine(key, value, namespace_of(manifest))),
                None => None,
            };
            if let Some((mut object, name)) = needed.filter(|(_, name)| !name.is_empty()) {
                object["metadata"]["name"] = name.into();
                let object = found.entry(Id::of(&object)).or_insert(object);
                if let Some(key) = value["key"].as_str() {
                    object["data"][key] = "dGV4dA==".into();
                }
            }
        });
    }
    for manifest in manifests {
        found.remove(&Id::of(manifest));
    }
    found.retain(|_, it| !name_of(it).starts_with("system-"));
    found.into_values().collect()
}

fn class(key: &str) -> Option<Value> {
    Some(match key {
        "storageClassName" => json!({
            "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": PROVISIONER, "allowVolumeExpansion": true,
        }),
        "ingressClassName" => json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "IngressClass", "spec": { "controller": "example.com/ingress" },
        }),
        "priorityClassName" => {
            json!({ "apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "value": 1000 })
        }
        "runtimeClassName" => {
            json!({ "apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "handler": "runc" })
        }
        _ => return None,
    })
}

fn configuration<'a>(key: &str, value: &'a Value, namespace: &str) -> Option<(Value, &'a str)> {
    let kind = match key {
        _ if value["optional"] == true => return None,
        "configMap" | "configMapRef" | "configMapKeyRef" => "ConfigMap",
        "secret" | "secretRef" | "secretKeyRef" | "networkDataSecretRef" => "Secret",
        _ => return None,
    };
    let name = value["name"].as_str().or(value["secretName"].as_str())?;
    let object =
        json!({ "apiVersion": "v1", "kind": kind, "metadata": { "namespace": namespace } });
    Some((object, name))
}

/// A VM's network, or a cluster's instance type or preference.
fn of_machine<'a>(key: &str, value: &'a Value, namespace: &str) -> Option<(Value, &'a str)> {
    let (kind, spec) = match key {
        "multus" => {
            let network = value["networkName"].as_str()?;
            let (namespace, name) = network.split_once('/').unwrap_or((namespace, network));
            let definition = json!({
                "apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition",
                "metadata": { "namespace": namespace }, "spec": { "config": "{}" },
            });
            return Some((definition, name));
        }
        "instancetype" => (
            "VirtualMachineClusterInstancetype",
            json!({ "cpu": { "guest": 1 }, "memory": { "guest": "2Gi" } }),
        ),
        "preference" => ("VirtualMachineClusterPreference", json!({})),
        _ => return None,
    };
    let is_of_cluster = value["kind"]
        .as_str()
        .is_none_or(|it| it.eq_ignore_ascii_case(kind));
    let name = value["name"].as_str().filter(|_| is_of_cluster)?;
    let api = "instancetype.kubevirt.io/v1beta1";
    Some((
        json!({ "apiVersion": api, "kind": kind, "spec": spec }),
        name,
    ))
}
