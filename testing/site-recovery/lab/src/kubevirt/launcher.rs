//! The launcher pod of an instance. The lab creates one only where it matters: for an eviction, and for a slow shutdown.

use farshore_lab::objects::{items, name_of, uid_of};
use serde_json::{Value, json};

use super::status::VMI;

/// The pod of an instance. It has no volumes: the lab attaches those for the instance itself.
pub(crate) fn launcher(instance: &Value) -> Value {
    let (name, uid, spec) = (name_of(instance), uid_of(instance), &instance["spec"]);
    let host = spec["hostname"].as_str().or(name.split('.').next());
    let mut accounts = items(&spec["volumes"]).map(|v| &v["serviceAccount"]["serviceAccountName"]);
    json!({
        "metadata": {
            "name": format!("virt-launcher-{name}-{}", uid.get(..5).unwrap_or(uid)),
            "annotations": { "kubevirt.io/domain": name },
            "labels": { "kubevirt.io": "virt-launcher", "kubevirt.io/created-by": uid, "vm.kubevirt.io/name": host },
            "ownerReferences": [{ "apiVersion": "kubevirt.io/v1", "kind": VMI, "name": name, "uid": uid, "controller": true }],
        },
        "spec": {
            "nodeName": instance["status"]["nodeName"], "priorityClassName": spec["priorityClassName"],
            "serviceAccountName": accounts.find(|name| name.is_string()),
            "containers": [{
                "name": "compute", "image": "virt-launcher", "resources": { "limits": { "cpu": "100m", "memory": "256Mi" } },
            }],
        },
    })
}
