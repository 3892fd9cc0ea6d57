//! The trafficless pod that offers PVCs to Velero on the source, in a last sync, in a sync from snapshots, or because no
//! other pod mounts them.

use std::collections::BTreeMap;

use farshore_common::hub;
use farshore_common::object::{
    self, WithJson, find, is_deleted, is_owned_by, items, label, name, namespace, path, phase, text,
};
use farshore_common::projection::{Claim, Pod};
use farshore_common::users::{UserRanges, pod_user};
use farshore_testudo_api::app_restore::{Volume, VolumeState};
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::names;
use farshore_testudo_api::sync::TrafficlessConfig;
use serde_json::{Value, json};

use super::{last, templates};
use crate::app_restore::{scan, skeleton};
use crate::application::{EXCLUDED_VOLUMES, excludes};
use crate::modifiers::{lacks_user, without_data};
use crate::volumes::LAST_SYNC_LABEL;
use crate::{kinds, other_engines};

pub(crate) const EXCLUDED: &str = "velero.io/exclude-from-backup";

/// Whether a PVC has lasting data that a backup may take.
pub(crate) fn holds_data(claim: &Claim) -> bool {
    phase(claim) == "Bound"
        && !is_deleted(claim)
        && !is_owned_by(claim, "Pod")
        && label(claim, EXCLUDED) != "true"
        && other_engines::protector(claim).is_none()
}

/// Whether a PVC is copied only while a pod of the application mounts it, in every kind of sync. `left_behind` is the
/// DataSync's `status.claimsLeftBehind`: the standby has the only data of those, which a copy would overwrite.
pub(crate) fn is_spared(claim: &Claim, left_behind: &[String]) -> bool {
    left_behind.contains(&path(claim))
}

/// Whether a source pod can have a PVC copied. `known` is its entry from the last sync; `volumes` has its PV, unless that
/// sync has copied it.
pub(crate) fn can_copy(claim: &Claim, known: Option<&Volume>, volumes: &[Value]) -> bool {
    if known.is_some_and(|v| v.state.is_carried() || v.state == VolumeState::Excluded) {
        return true;
    }
    // Velero has restored a retained PV without data as it is, so the standby's PVC points at the source's storage.
    let never_copied =
        known.is_some_and(|v| v.state == VolumeState::NotMounted && v.backup_time.is_none());
    find(volumes, "", &claim.spec.volume_name).is_some_and(|volume| {
        let spec = &volume["spec"];
        spec["volumeMode"] != "Block"
            && spec["hostPath"].is_null()
            && (!never_copied || spec["persistentVolumeReclaimPolicy"] == "Delete")
    })
}

/// The names of a pod's volumes and of their PVCs.
pub(crate) fn claims_of(pod: &Value) -> impl Iterator<Item = (&str, &str)> {
    items(&pod["spec"]["volumes"]).filter_map(|volume| {
        let claim = volume["persistentVolumeClaim"]["claimName"].as_str()?;
        Some((text(&volume["name"]), claim))
    })
}

/// The pod that replaces one of the application's. `taken` has its PVCs, by the names of their volumes.
pub(crate) fn manifest(
    original: &Value,
    taken: &BTreeMap<&str, &str>,
    name: &str,
    instance: &str,
    config: Option<&TrafficlessConfig>,
    ranges: &[UserRanges],
) -> Value {
    let (volumes, mounts, excluded) = volumes(original, taken);
    let mut spec = placement(&original["spec"]);
    spec["volumes"] = volumes.into();
    spec["containers"] = json!([container(
        config,
        &original["spec"]["containers"][0],
        mounts
    )]);
    spec["initContainers"] = json!([scan::container(&spec["containers"][0])]);
    spec["securityContext"] = security(
        &original["spec"],
        UserRanges::find(ranges, namespace(original)),
    );
    spec["automountServiceAccountToken"] = false.into();
    // `sleep` as the first process ignores SIGTERM.
    spec["terminationGracePeriodSeconds"] = 1.into();
    kinds::POD.manifest(json!({
        "metadata": {
            "namespace": namespace(original),
            "name": names::label(name),
            "labels": labels_of(original, instance),
            "annotations": {
                EXCLUDED_VOLUMES: excluded.join(","),
                last::REPLACES: object::name(original),
                "sidecar.istio.io/inject": "false",
                "linkerd.io/inject": "disabled",
                "openservicemesh.io/sidecar-injection": "disabled",
                "cluster-autoscaler.kubernetes.io/safe-to-evict": "false",
            },
        },
        "spec": spec,
    }))
}

/// Lets a pod run beside the application: it asks for little, and preempts nothing.
pub(crate) fn shrink(pod: &mut Value) {
    for path in ["/spec/initContainers/0", "/spec/containers/0"] {
        if let Some(container) = pod.pointer_mut(path) {
            container["resources"] = json!({"requests": {"cpu": "10m", "memory": "16Mi"}, "limits": {"cpu": "100m", "memory": "64Mi"}});
        }
    }
    if let Some(spec) = pod["spec"].as_object_mut() {
        spec.remove("resources");
        spec.remove("priorityClassName");
    }
}

/// An original for a PVC that no pod and no workload mounts. Its files can be any user's, so it runs as root, unless all
/// other pods of its namespace forbid that.
pub(crate) fn for_unused(claim: &Claim, pods: &[WithJson<Pod>], workloads: &[Value]) -> Value {
    let is_non_root = |pod: &Value| {
        let both = [&pod["spec"], &pod["spec"]["containers"][0]];
        (both.iter()).any(|it| it["securityContext"]["runAsNonRoot"] == true)
    };
    let pods = (pods.iter())
        .filter(|it| namespace(it) == namespace(claim) && label(it, labels::TRAFFICLESS) != "true");
    let workloads = (workloads.iter()).filter(|it| namespace(it) == namespace(claim));
    let others = (pods.map(WithJson::json)).chain(workloads.filter_map(pod_template).cloned());
    let other = others.min_by_key(is_non_root).unwrap_or_default();
    let from = &other["spec"];
    let mut spec = only(
        from,
        &["serviceAccountName", "imagePullSecrets", "tolerations"],
    );
    spec["volumes"] =
        json!([{"name": "data", "persistentVolumeClaim": {"claimName": name(claim)}}]);
    spec["containers"] = json!([{"name": "trafficless"}]);
    if is_non_root(&other) {
        // The kubelet would give the files to that pod's group.
        spec["securityContext"] = hub::only(&from["securityContext"], |field| field != "fsGroup");
        spec["containers"][0]["securityContext"] = from["containers"][0]["securityContext"].clone();
    }
    let mut pod = json!({"metadata": {"namespace": namespace(claim)}, "spec": spec});
    shrink(&mut pod);
    pod
}

fn labels_of(original: &Value, instance: &str) -> Value {
    let mut all = json!({
        labels::TRAFFICLESS: "true",
        labels::TRAFFICLESS_RUN: last::run(instance),
        LAST_SYNC_LABEL: names::label(instance),
        "sidecar.istio.io/inject": "false",
    });
    let own = original["metadata"]["labels"].as_object();
    for (key, value) in own.into_iter().flatten() {
        all[last::renamed(key)] = value.clone();
    }
    all
}

fn container(config: Option<&TrafficlessConfig>, original: &Value, mounts: Vec<Value>) -> Value {
    let (image, command) = templates::trafficless(config);
    let mut security = original["securityContext"]
        .as_object()
        .cloned()
        .unwrap_or_default();
    security.remove("privileged");
    let [requests, limits] = ["requests", "limits"].map(|kind| {
        only(
            &original["resources"][kind],
            &["cpu", "memory", "ephemeral-storage"],
        )
    });
    json!({
        // Restore hooks name it.
        "name": original["name"],
        "image": image,
        "command": command,
        "resources": {"requests": requests, "limits": limits},
        "securityContext": security,
        "volumeMounts": mounts,
    })
}

fn pod_template(workload: &Value) -> Option<&Value> {
    let spec = &workload["spec"];
    let mut templates = [&spec["template"], &spec["jobTemplate"]["spec"]["template"]].into_iter();
    templates.find(|pod| pod["spec"].is_object())
}

/// The pod that a workload would create for a PVC, if it mounts that.
pub(crate) fn template(workload: &Value, claim: &Claim) -> Option<Value> {
    if namespace(workload) != namespace(claim) || !skeleton::mounts(workload, name(claim)) {
        return None;
    }
    let spec = &workload["spec"];
    let mut pod = pod_template(workload)?.clone();
    if label(&pod, EXCLUDED) == "true" {
        return None;
    }
    let ordinal = name(claim).rsplit('-').next().unwrap_or_default();
    let own = items(&spec["volumeClaimTemplates"]).map(|template| {
        let claim = format!("{}-{}-{ordinal}", name(template), name(workload));
        json!({"name": name(template), "persistentVolumeClaim": {"claimName": claim}})
    });
    let mut volumes: Vec<Value> = own.collect();
    for volume in items(&pod["spec"]["volumes"]) {
        if volumes.iter().all(|own| own["name"] != volume["name"]) {
            volumes.push(volume.clone());
        }
    }
    pod["spec"]["volumes"] = volumes.into();
    pod["metadata"] = only(&pod["metadata"], &["labels", "annotations"]);
    pod["metadata"]["namespace"] = namespace(claim).into();
    Some(pod)
}

/// Those of these fields that an object has.
fn only(object: &Value, fields: &[&str]) -> Value {
    hub::only(object, |field| fields.contains(&field))
}

/// Volumes, mounts, and the volumes that Velero shall skip. All keep their names, which restore hooks may mount.
fn volumes<'v>(
    original: &'v Value,
    taken: &BTreeMap<&str, &str>,
) -> (Vec<Value>, Vec<Value>, Vec<&'v str>) {
    let (mut volumes, mut mounts, mut excluded) = (Vec::new(), Vec::new(), Vec::new());
    for volume in items(&original["spec"]["volumes"]) {
        let name = text(&volume["name"]);
        volumes.push(match taken.get(name) {
            Some(claim) => json!({"name": name, "persistentVolumeClaim": {"claimName": claim}}),
            None => without_data(volume),
        });
        if !taken.contains_key(name) || excludes(original, name) {
            excluded.push(name);
            continue;
        }
        let whole = items(&original["spec"]["containers"][0]["volumeMounts"])
            .find(|m| m["name"] == name && m["subPath"].is_null() && m["subPathExpr"].is_null());
        let path = whole.map_or(format!("/testudo/{name}"), |m| text(&m["mountPath"]).into());
        mounts.push(json!({"name": name, "mountPath": path, "readOnly": true}));
    }
    (volumes, mounts, excluded)
}

/// Where and as whom the original may run. The scheduler adds the volumes' own node affinity.
fn placement(original: &Value) -> Value {
    let mut spec = only(
        original,
        &[
            "nodeSelector",
            "priorityClassName",
            "serviceAccountName",
            "imagePullSecrets",
            "resources",
        ],
    );
    // A stopped DaemonSet asks for this label.
    if let Some(selector) = spec.get_mut("nodeSelector").and_then(Value::as_object_mut) {
        selector.remove("testudo.softcdata.com/standby");
    }
    let mut affinity = only(
        &original["affinity"]["nodeAffinity"],
        &["requiredDuringSchedulingIgnoredDuringExecution"],
    );
    // That node has the volumes attached, and a node agent that has read them.
    if let Some(node) = original["nodeName"].as_str() {
        let field = json!({"key": "metadata.name", "operator": "In", "values": [node]});
        affinity["preferredDuringSchedulingIgnoredDuringExecution"] =
            json!([{"weight": 100, "preference": {"matchFields": [field]}}]);
    }
    spec["affinity"] = json!({"nodeAffinity": affinity});
    // Nodes are often cordoned before the maintenance that a planned failover is for.
    let cordoned = json!({"key": "node.kubernetes.io/unschedulable", "operator": "Exists", "effect": "NoSchedule"});
    spec["tolerations"] = items(&original["tolerations"])
        .filter(|toleration| **toleration != cordoned)
        .chain([&cordoned])
        .cloned()
        .collect();
    spec
}

/// The node selector term for the node of the pod that a source pod replaces.
pub(crate) fn preferred_node(pod: &Value) -> Option<&Value> {
    let affinity = &pod["spec"]["affinity"]["nodeAffinity"];
    affinity["preferredDuringSchedulingIgnoredDuringExecution"][0].get("preference")
}

fn security(original: &Value, ranges: Option<&UserRanges>) -> Value {
    let contexts = [
        &original["securityContext"],
        &original["containers"][0]["securityContext"],
    ];
    let mut security = contexts[0].as_object().cloned().unwrap_or_default();
    security.remove("sysctls");
    // Else the kubelet would change the group and mode of every file before the backup.
    security.insert("fsGroupChangePolicy".into(), "OnRootMismatch".into());
    // The application's image names a user, and BusyBox runs as root.
    if lacks_user(contexts) {
        security.insert("runAsUser".into(), pod_user(ranges, None).into());
    }
    security.into()
}

/// Why a pod does not run.
pub(crate) fn obstacle(pod: &Pod) -> String {
    let waiting = (pod.container_statuses().find_map(|it| it.obstacle())).or_else(|| {
        pod.status
            .container_statuses
            .first()?
            .state
            .waiting
            .as_ref()
    });
    let waiting = waiting.map(|it| (&*it.reason, &*it.message));
    let unscheduled = pod.unscheduled().map(|it| (&*it.reason, &*it.message));
    match unscheduled.or(waiting).unwrap_or_default() {
        ("", _) => format!("it is {}", phase(pod)),
        (reason, "") => reason.into(),
        (reason, message) => format!("{reason} ({message})"),
    }
}
