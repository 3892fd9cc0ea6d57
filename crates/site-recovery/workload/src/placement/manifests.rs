//! The PVCs and anchor pods that placement creates, each with the variants to try when admission refuses it.

use farshore_common::storage::mark::Role;
use farshore_common::{quantity, words};
use farshore_site_recovery_api::DRBDResource;
use farshore_site_recovery_api::meta::{annotations, components, labels};
use farshore_site_recovery_core::binding;
use farshore_site_recovery_core::placement::{
    Mount, NewAnchor, NewClaim, REQUESTED_BYTES, SELECTED_NODE, inherited_labels, selinux,
    sizes_to_try,
};
use kube::{Resource, ResourceExt};
use serde_json::{Value, json};

use crate::context::Config;

/// The `fsGroup` of KubeVirt's launcher pods.
const QEMU_GROUP: i64 = 107;
/// The empty directory that an anchor's container gets of a file system that a VM may be using.
const OWN_DIRECTORY: &str = ".drbd-anchor";

/// One way to ask for an object.
pub struct Variant {
    pub object: Value,
    /// The object, and how it differs from the first variant.
    pub what: String,
}

fn owner(resource: &DRBDResource) -> Value {
    json!({
        "apiVersion": DRBDResource::api_version(&()), "kind": DRBDResource::kind(&()),
        "name": resource.name_any(), "uid": resource.uid(), "controller": true,
    })
}

/// A PVC, in growing sizes.
pub fn claims(resource: &DRBDResource, new: &NewClaim) -> Vec<Variant> {
    let mark = binding::mark(&resource.name_any(), Role::Standby).annotations();
    let mut claim = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": new.name, "labels": inherited_labels(resource), "annotations": mark},
        "spec": {
            "accessModes": if new.access_modes.is_empty() { json!(["ReadWriteOnce"]) } else { json!(new.access_modes) },
            "volumeMode": if new.filesystem { "Filesystem" } else { "Block" },
            "storageClassName": new.storage_class,
        },
    });
    if new.owned {
        claim["metadata"]["ownerReferences"] = json!([owner(resource)]);
        claim["metadata"]["labels"][labels::NO_BACKUP] = json!("true");
    } else {
        claim["metadata"]["annotations"][annotations::CREATED_FOR] = json!(resource.name_any());
    }
    if let Some(node) = &new.selected_node {
        claim["metadata"]["annotations"][SELECTED_NODE] = json!(node);
    }
    let sized = |bytes: i64| {
        let mut object = claim.clone();
        object["metadata"]["annotations"][REQUESTED_BYTES] = json!(bytes.to_string());
        object["spec"]["resources"] = json!({"requests": {"storage": quantity::text(bytes)}});
        let what = format!("PVC {} with {}", new.name, words::bytes(bytes));
        Variant { object, what }
    };
    sizes_to_try(new.bytes).map(sized).collect()
}

/// An anchor pod: as configured, then with what any LimitRange accepts, and each of these without its priority class,
/// which may be missing or limited by a quota. A failover can depend on this pod.
pub fn anchors(resource: &DRBDResource, new: &NewAnchor, config: &Config) -> Vec<Variant> {
    let configured = json!(config.anchor_resources);
    let mut resources = vec![
        (configured.clone(), "its resources as configured"),
        (json!({}), "the namespace's default resources"),
    ];
    if let Some(limits) = configured.get("limits") {
        resources.push((
            json!({"limits": limits, "requests": limits}),
            "requests equal to its limits",
        ));
    }
    let pod = anchor(resource, new, &config.anchor_image);
    let mut all = Vec::new();
    for (resources, with) in resources {
        let mut object = pod.clone();
        object["spec"]["containers"][0]["resources"] = resources;
        let mut what = format!("anchor pod {} with {with}", new.name);
        if let Some(class) = &config.anchor_priority_class {
            let (mut object, preferred) = (object.clone(), what.clone());
            object["spec"]["priorityClassName"] = json!(class);
            all.push(Variant {
                object,
                what: preferred,
            });
            what += &format!(" and without PriorityClass {class}");
        }
        all.push(Variant { object, what });
    }
    all
}

/// The variants of an anchor pod with the SELinux settings of the pods whose claims it shares, then without. Pod security
/// may refuse those settings, and only some storage needs them.
pub fn with_selinux(variants: Vec<Variant>, others: &[Value]) -> Vec<Variant> {
    let (mut all, mut plain) = (Vec::new(), Vec::new());
    for mut variant in variants {
        if let Some(object) = selinux::matching(&variant.object, others) {
            all.push(Variant {
                object,
                what: variant.what.clone(),
            });
            variant.what += " and without the VM's SELinux settings";
        }
        plain.push(variant);
    }
    all.extend(plain);
    all
}

/// The pod that keeps the volumes attached to the node. It tolerates everything: where the disks
/// are, it must be. It asks for nothing else, so that the strictest pod security admits it:
/// not even for a user, which OpenShift chooses itself.
fn anchor(resource: &DRBDResource, new: &NewAnchor, image: &str) -> Value {
    let mut labels = inherited_labels(resource);
    labels.insert(labels::COMPONENT.into(), components::DRBD_ANCHOR.into());
    labels.insert(labels::NO_BACKUP.into(), "true".into());
    let (mut volumes, mut devices, mut mounts) = (Vec::new(), Vec::new(), Vec::new());
    for (n, claim) in new.claims.iter().enumerate() {
        let (name, path) = (format!("volume-{n}"), format!("/volumes/{claim}"));
        let mount = new.mounts.get(claim);
        let mut source = json!({"claimName": claim});
        // The kubelet changes neither the group nor the SELinux label of a read-only volume.
        if let Some(Mount::ReadOnlyBlock | Mount::ReadOnlyFilesystem) = mount {
            source["readOnly"] = json!(true);
        }
        volumes.push(json!({"name": name, "persistentVolumeClaim": source}));
        match mount {
            None | Some(Mount::ReadOnlyBlock) => {
                devices.push(
                    json!({"name": name, "devicePath": format!("/dev/drbd-volumes/{claim}")}),
                );
            }
            Some(Mount::Filesystem) => mounts.push(json!({"name": name, "mountPath": path})),
            Some(Mount::ReadOnlyFilesystem) => {
                mounts.push(json!({"name": name, "mountPath": path, "readOnly": true}))
            }
            Some(Mount::FilesystemOfVm) => {
                mounts.push(json!({"name": name, "mountPath": path, "subPath": OWN_DIRECTORY}))
            }
        }
    }
    let mut pod = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": new.name, "labels": labels, "ownerReferences": [owner(resource)]},
        "spec": {
            // Not spec.nodeName: only the scheduler binds claims that wait for their first consumer.
            "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [
                {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [new.node]}]},
            ]}}},
            "tolerations": [{"operator": "Exists"}],
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            // Time for the node agent to take a Secondary down before its disks are detached.
            "terminationGracePeriodSeconds": 5,
            "securityContext": {"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}},
            "containers": [{
                "name": "anchor",
                "image": image,
                "securityContext": {"allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": {"drop": ["ALL"]}},
                "volumeDevices": devices,
                "volumeMounts": mounts,
            }],
            "volumes": volumes,
        },
    });
    if new
        .mounts
        .values()
        .any(|m| matches!(m, Mount::Filesystem | Mount::FilesystemOfVm))
    {
        // Left unset, OpenShift would choose a group, and the kubelet would give it the VM's files.
        pod["spec"]["securityContext"]["fsGroup"] = json!(QEMU_GROUP);
        pod["spec"]["securityContext"]["fsGroupChangePolicy"] = json!("OnRootMismatch");
    }
    pod
}
