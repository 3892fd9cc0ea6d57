//! Stored objects as this cluster needs them: with its own handles, classes and Secrets.

use farshore_common::object::{Object, annotation, find, name, text};
use farshore_ramen_api::meta::{annotations, finalizers};
use farshore_ramen_api::vrg::Role;
use serde_json::{Value, json};

use super::classify::ClassifiedPvc;
use super::{Observed, pvc};
use crate::kinds::PERSISTENT_VOLUME;
use crate::stored::{self, Pv, Stored};

/// A PV's references to Secrets, and what a StorageClass calls each.
const SECRETS: [(&str, &str); 5] = [
    ("nodeStageSecretRef", "node-stage"),
    ("nodePublishSecretRef", "node-publish"),
    ("nodeExpandSecretRef", "node-expand"),
    ("controllerPublishSecretRef", "controller-publish"),
    ("controllerExpandSecretRef", "controller-expand"),
];
/// Parameters of a group's class that csi-addons repeats as annotations of its content.
const GROUP_SECRET: [&str; 2] = [
    "replication.storage.openshift.io/group-replication-secret-name",
    "replication.storage.openshift.io/group-replication-secret-namespace",
];
/// Annotations that are for the restore, or that would make RamenDR skip its upload.
const SPENT: [&str; 3] = [
    annotations::DESTINATION_HANDLE,
    annotations::SOURCE_GROUP_HANDLE,
    annotations::ARCHIVED,
];

fn restored(mut object: Value) -> Value {
    object["metadata"]["annotations"][annotations::RESTORED] = json!("True");
    if let Value::Object(all) = &mut object["metadata"]["annotations"] {
        all.retain(|key, _| !SPENT.contains(&key.as_str()));
    }
    object
}

/// The handle of a stored PV here. A relocation that is cancelled restores what this cluster has stored itself.
fn handle(o: &Observed, copy: &Stored, volume: &Value) -> Value {
    match annotation(volume, annotations::DESTINATION_HANDLE) {
        there if !there.is_empty() && !o.has_written(copy) => json!(there),
        _ => volume["spec"]["csi"]["volumeHandle"].clone(),
    }
}

/// Whether a PV of this cluster leads to other storage than the stored PV of its name.
pub(super) fn is_other_storage(o: &Observed, copy: &Stored, stored: &Value, live: &Pv) -> bool {
    let has = |volume: &dyn Object, key: &str| !annotation(volume, key).is_empty();
    // Handles can differ between the sites. If the store lacks this site's, a PV that Ramen has protected here is adopted.
    let is_known = o.has_written(copy) || has(stored, annotations::DESTINATION_HANDLE);
    let was_protected = [
        annotations::RETAINED,
        annotations::RESTORED,
        annotations::ARCHIVED,
    ]
    .iter()
    .any(|key| has(live, key));
    text(&handle(o, copy, stored)) != live.spec.csi.volume_handle && (is_known || !was_protected)
}

pub(super) fn claim(stored: &Value) -> Value {
    let mut claim = restored(stored.clone());
    claim["metadata"]["finalizers"] = json!([finalizers::PVC]);
    // csi-addons refuses a PVC that names another replication as its owner.
    if let Value::Object(all) = &mut claim["metadata"]["annotations"] {
        all.retain(|key, _| !key.starts_with(pvc::CSI_ADDONS));
    }
    claim
}

pub(super) fn volume(o: &Observed, copy: &Stored, stored: &Value) -> Value {
    let mut volume = restored(stored.clone());
    let bound = &stored["spec"]["claimRef"];
    volume["spec"]["claimRef"] = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": bound["namespace"], "name": bound["name"]});
    if !stored["spec"]["csi"].is_object() {
        return volume;
    }
    let class = text(&stored["spec"]["storageClassName"]);
    let class = find(&o.classes.storage, "", class);
    let parameters = class.map_or(&Value::Null, |class| &class["parameters"]);
    // A template was filled in for this volume already.
    let secret = |purpose: &str| {
        let parts = ["name", "namespace"]
            .map(|part| text(&parameters[format!("csi.storage.k8s.io/{purpose}-secret-{part}")]));
        let literal = |part: &&str| !part.is_empty() && !part.contains('$');
        parts.iter().all(literal).then_some(parts)
    };
    let csi = &mut volume["spec"]["csi"];
    csi["volumeHandle"] = handle(o, copy, stored);
    if let Some(id) = parameters.get("clusterID") {
        csi["volumeAttributes"]["clusterID"] = id.clone();
    }
    for (field, purpose) in SECRETS {
        if let Some([name, namespace]) = secret(purpose) {
            csi[field] = json!({"name": name, "namespace": namespace});
        }
    }
    if let Some([name, namespace]) = secret("provisioner") {
        let marks = &mut volume["metadata"]["annotations"];
        marks["volume.kubernetes.io/provisioner-deletion-secret-name"] = json!(name);
        marks["volume.kubernetes.io/provisioner-deletion-secret-namespace"] = json!(namespace);
    }
    volume
}

/// The spec of a stored VolumeGroupReplication that has this PVC. The classes may have other names here.
pub(super) fn group_spec(stored: &Value, member: &ClassifiedPvc) -> Value {
    let mut spec = stored["spec"].clone();
    spec["replicationState"] = json!(Role::Primary);
    spec["autoResync"] = json!(false);
    if let Some(group) = member.group {
        spec["volumeGroupReplicationClassName"] = json!(name(group.class));
    }
    if let Some(class) = member.class {
        spec["volumeReplicationClassName"] = json!(name(class));
    }
    spec
}

/// The content of that group.
pub(super) fn content(
    o: &Observed,
    copy: &Stored,
    stored: &Value,
    member: &ClassifiedPvc,
) -> Value {
    let mut content = restored(stored::unbound(stored.clone()));
    content["metadata"]["labels"] = pvc::owner_labels(o);
    let source = annotation(stored, annotations::SOURCE_GROUP_HANDLE);
    if o.has_written(copy) && !source.is_empty() {
        content["spec"]["volumeGroupReplicationHandle"] = json!(source);
    }
    if let Some(Value::Array(handles)) = content.pointer_mut("/spec/source/volumeHandles") {
        for one in handles {
            let volume = copy.of(PERSISTENT_VOLUME).find(|volume| {
                *one == volume["spec"]["csi"]["volumeHandle"]
                    || *one == annotation(volume, annotations::DESTINATION_HANDLE)
            });
            if let Some(volume) = volume {
                *one = handle(o, copy, volume);
            }
        }
    }
    let Some(group) = member.group else {
        return content;
    };
    let parameters = &group.class["spec"]["parameters"];
    content["spec"]["volumeGroupReplicationClassName"] = json!(name(group.class));
    if let Some(id) = parameters.get("clusterID") {
        content["spec"]["volumeGroupAttributes"]["clusterID"] = id.clone();
    }
    for key in GROUP_SECRET {
        if let Some(value) = parameters.get(key) {
            content["metadata"]["annotations"][key] = value.clone();
        }
    }
    content
}
