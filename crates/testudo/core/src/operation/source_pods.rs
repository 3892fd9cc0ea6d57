//! The trafficless pods that mount the application's PVCs on the source for a last sync: Velero reads only the volumes of
//! running pods.
//!
//! Each replaces one pod of the application. It has that pod's placement, user and resources, so it is admitted, scheduled
//! and counted by quotas as that pod was, and its restore on the standby works as that pod's did.

use std::collections::{BTreeMap, BTreeSet};

use farshore_common::object::{
    Object, find, has_finished, is_deleted, is_owned_by, items, label, matches, name, namespace,
    path, phase, text,
};
use farshore_common::projection::Claim;
use farshore_common::{hub, meta, quantity};
use farshore_testudo_api::app_restore::{Volume, VolumeState};
use farshore_testudo_api::instance::DisasterInstance;
use farshore_testudo_api::meta::labels;
use farshore_testudo_api::names;
use serde_json::{Value, json};

use crate::app_restore::skeleton;
use crate::application::{EXCLUDED_VOLUMES, excludes};
use crate::instance::Syncs;
use crate::instance::overlap::Contents;
use crate::kinds;
use crate::modifiers::{NOBODY, lacks_user, without_data};
use crate::sync::{last, templates};

/// Label of a source pod: the UID of the operation that created it.
pub const OPERATION: &str = "testudo.softcdata.com/operation-uid";

const EXCLUDED: &str = "velero.io/exclude-from-backup";

/// What the source has in the instance's namespaces.
#[derive(Clone, Debug, Default)]
pub struct Source {
    pub contents: Contents,
    /// The PersistentVolumes of the PVCs that no sync has copied.
    pub volumes: Vec<Value>,
}

/// The pods for a last sync.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    pub pods: Vec<Value>,
    /// The instance's PVCs that none of them mounts, as `namespace/name`.
    pub left_behind: Vec<String>,
}

/// What a plan follows from, beside the source.
#[derive(Clone, Copy)]
pub struct Planner<'a> {
    pub instance: &'a DisasterInstance,
    pub syncs: &'a Syncs,
    /// The UID of the operation.
    pub operation: &'a str,
}

/// The PVCs whose data a source pod offers to Velero, as `namespace/name`.
pub(super) fn copied_claims(pod: &Value) -> impl Iterator<Item = String> {
    claims_of(pod)
        .filter(|(volume, _)| !excludes(pod, volume))
        .map(|(_, claim)| format!("{}/{claim}", namespace(pod)))
}

/// Whether a source pod replaces no running pod, and so needs room of its own in a quota.
pub(super) fn is_additional(pod: &dyn Object) -> bool {
    name(pod).starts_with(last::IDLE)
}

/// Whether a ResourceQuota allows less than its pods already use. Pods that stop then free no room for others.
pub(super) fn is_overdrawn(quota: &Value) -> bool {
    let thousandths = |amount: &Value| match text(amount).strip_suffix('m') {
        Some(number) => number.parse::<i128>().ok(),
        None => quantity::bytes(text(amount)).map(|units| i128::from(units) * 1000),
    };
    let hard = quota["status"]["hard"].as_object().into_iter().flatten();
    hard.filter(|(resource, _)| {
        let resource = resource.rsplit(['.', '/']).next();
        matches!(
            resource,
            Some("pods" | "cpu" | "memory" | "ephemeral-storage")
        )
    })
    .any(|(resource, limit)| thousandths(&quota["status"]["used"][resource]) > thousandths(limit))
}

/// The names of a pod's volumes and of their PVCs.
fn claims_of(pod: &Value) -> impl Iterator<Item = (&str, &str)> {
    items(&pod["spec"]["volumes"]).filter_map(|volume| {
        let claim = volume["persistentVolumeClaim"]["claimName"].as_str()?;
        Some((text(&volume["name"]), claim))
    })
}

impl<'a> Planner<'a> {
    /// One pod for each of the application's that has a PVC. The original is the pod itself while it `runs`; then what was
    /// `recorded` of it; and for a PVC without a pod, the template of its workload.
    pub fn plan(self, source: &Source, runs: bool, recorded: &[Value]) -> Plan {
        let Contents {
            workloads,
            pods,
            claims,
            ..
        } = &source.contents;
        let workloads: Vec<_> = workloads.iter().filter(|w| self.selects(w)).collect();
        let claims: Vec<_> = (claims.iter())
            .filter(|claim| self.protects(claim, &workloads))
            .collect();
        let mut open: BTreeSet<String> = (claims.iter())
            .filter(|claim| self.can_copy(claim, &source.volumes))
            .map(path)
            .collect();
        let mut plan = Plan::default();
        let running = pods.iter().filter(|pod| {
            runs && !has_finished(pod)
                && label(pod, labels::TRAFFICLESS) != "true"
                && self.selects(pod)
        });
        for pod in running {
            plan.pods.extend(self.replace(&pod.json(), true, &mut open));
        }
        for pod in recorded {
            let own: BTreeSet<_> = claims_of(pod)
                .map(|(_, claim)| format!("{}/{claim}", namespace(pod)))
                .collect();
            if own.is_subset(&open) {
                open = &open - &own;
                plan.pods.push(pod.clone());
            }
        }
        for claim in &claims {
            for template in workloads.iter().filter_map(|w| template(w, claim)) {
                plan.pods.extend(self.replace(&template, false, &mut open));
            }
        }
        plan.pods.sort_by_key(path);
        let copied: BTreeSet<_> = plan.pods.iter().flat_map(copied_claims).collect();
        plan.left_behind = (claims.iter())
            .filter(|claim| {
                self.state(namespace(claim), name(claim)) != Some(VolumeState::Excluded)
            })
            .map(path)
            .filter(|claim| !copied.contains(claim))
            .collect();
        plan
    }

    /// A pod without volumes that ends at once, to see before the stop that the image can be pulled where this one will run.
    pub fn probe(self, pod: &Value) -> Value {
        let mut probe = pod.clone();
        let instance = meta::name(&self.instance.metadata);
        probe["metadata"]["name"] = names::label(&format!("last-sync-probe-{instance}")).into();
        probe["metadata"]["labels"][EXCLUDED] = "true".into();
        let spec = &mut probe["spec"];
        spec["restartPolicy"] = "Never".into();
        spec["volumes"] = json!([]);
        let container = &mut spec["containers"][0];
        container["command"] = json!(["true"]);
        container["volumeMounts"] = json!([]);
        // It runs beside the application.
        container["resources"] = json!({"requests": {"cpu": "10m", "memory": "16Mi"}, "limits": {"cpu": "100m", "memory": "64Mi"}});
        if let Some(spec) = spec.as_object_mut() {
            spec.remove("resources");
            spec.remove("priorityClassName");
        }
        probe
    }

    /// Whether a last sync can do without a source pod, as every other sync does.
    pub(super) fn is_dispensable(self, pod: &Value) -> bool {
        is_additional(pod)
            && !claims_of(pod).any(|(_, claim)| self.was_copied(namespace(pod), claim))
    }

    /// Whether the last restore had data for a PVC.
    pub fn was_copied(self, namespace: &str, claim: &str) -> bool {
        self.state(namespace, claim)
            .is_some_and(VolumeState::is_carried)
    }

    fn volume(self, namespace: &str, claim: &str) -> Option<&'a Volume> {
        let mut volumes = self.syncs.data.status.volumes.iter();
        volumes.find(|v| v.namespace == namespace && v.pvc == claim && v.state != VolumeState::Gone)
    }

    fn state(self, namespace: &str, claim: &str) -> Option<VolumeState> {
        self.volume(namespace, claim).map(|volume| volume.state)
    }

    fn selects(self, object: &dyn Object) -> bool {
        let selector = self.instance.spec.label_selector.as_ref();
        label(object, EXCLUDED) != "true" && selector.is_none_or(|own| matches(own, object))
    }

    fn protects(self, claim: &Claim, workloads: &[&Value]) -> bool {
        let is_needed = |w: &&Value| template(w, claim).is_some();
        phase(claim) == "Bound"
            && !is_deleted(claim)
            && !is_owned_by(claim, "Pod")
            && label(claim, EXCLUDED) != "true"
            && (self.selects(claim)
                || self.volume(namespace(claim), name(claim)).is_some()
                || workloads.iter().any(is_needed))
    }

    fn can_copy(self, claim: &Claim, volumes: &[Value]) -> bool {
        let known = self.volume(namespace(claim), name(claim));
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

    /// The source pod for those of a pod's PVCs that are still `open`, if there are any.
    fn replace(self, original: &Value, runs: bool, open: &mut BTreeSet<String>) -> Option<Value> {
        let namespace = namespace(original);
        let mut taken = BTreeMap::new();
        for (volume, claim) in claims_of(original) {
            // Another pod offers the data of a PVC that this one excludes.
            let elsewhere = excludes(original, volume) && self.was_copied(namespace, claim);
            if !elsewhere && open.remove(&format!("{namespace}/{claim}")) {
                taken.insert(volume, claim);
            }
        }
        let first = taken.values().next()?;
        let is_idle = taken
            .values()
            .any(|claim| match self.state(namespace, claim) {
                Some(state) => state == VolumeState::NotMounted,
                None => !runs,
            });
        let prefix = if is_idle { last::IDLE } else { "last-sync-" };
        let (volumes, mounts, excluded) = volumes(original, &taken);
        let mut spec = placement(&original["spec"]);
        spec["volumes"] = volumes.into();
        spec["containers"] = json!([self.container(&original["spec"]["containers"][0], mounts)]);
        spec["securityContext"] = security(&original["spec"]);
        spec["automountServiceAccountToken"] = false.into();
        // `sleep` as the first process ignores SIGTERM.
        spec["terminationGracePeriodSeconds"] = 1.into();
        Some(kinds::POD.manifest(json!({
            "metadata": {
                "namespace": namespace,
                "name": names::label(&format!("{prefix}{first}")),
                "labels": self.labels(original),
                "annotations": {
                    EXCLUDED_VOLUMES: excluded.join(","),
                    "sidecar.istio.io/inject": "false",
                    "linkerd.io/inject": "disabled",
                    "openservicemesh.io/sidecar-injection": "disabled",
                    "cluster-autoscaler.kubernetes.io/safe-to-evict": "false",
                },
            },
            "spec": spec,
        })))
    }

    fn labels(self, original: &Value) -> Value {
        let mut all = json!({
            labels::TRAFFICLESS: "true",
            labels::TRAFFICLESS_RUN: last::run(meta::name(&self.instance.metadata)),
            last::LABEL: names::label(meta::name(&self.instance.metadata)),
            OPERATION: self.operation,
            "sidecar.istio.io/inject": "false",
        });
        let own = original["metadata"]["labels"].as_object();
        for (key, value) in own.into_iter().flatten() {
            all[last::renamed(key)] = value.clone();
        }
        all
    }

    fn container(self, original: &Value, mounts: Vec<Value>) -> Value {
        let (image, command) = templates::trafficless(self.syncs.trafficless.as_ref());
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
}

/// The pod that a workload would create for a PVC, if it mounts that.
fn template(workload: &Value, claim: &Claim) -> Option<Value> {
    if namespace(workload) != namespace(claim) || !skeleton::mounts(workload, name(claim)) {
        return None;
    }
    let spec = &workload["spec"];
    let mut templates = [&spec["template"], &spec["jobTemplate"]["spec"]["template"]].into_iter();
    let mut pod = templates.find(|pod| pod["spec"].is_object())?.clone();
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

fn security(original: &Value) -> Value {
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
        security.insert("runAsUser".into(), NOBODY.into());
    }
    security.into()
}
