//! What the VMs of both sides share: everything but where and whether they run.

use std::collections::BTreeMap;

use farshore_common::kubevirt::Volume;
use farshore_site_recovery_api::meta::annotations;
use serde_json::{Map, Value, json};

use super::identity::{self, Identity};
use crate::placement::HOSTNAME;
use crate::vm;

/// The beginning of our labels and annotations.
pub(crate) const OUR_PREFIX: &str = "siterecovery.trilio.io/";
/// Annotations that describe the object on one cluster, by their beginning.
const LOCAL_ANNOTATIONS: [&str; 9] = [
    "kubectl.kubernetes.io/",
    "kubevirt.io/latest-observed-api-version",
    "kubevirt.io/storage-observed-api-version",
    "kubevirt.io/immediate-data-volume-creation",
    "restore.kubevirt.io/",
    "kubemacpool.io/",
    // With these, the other cluster's Argo CD or Helm would take the standby for its own.
    "argocd.argoproj.io/tracking-id",
    "meta.helm.sh/",
    OUR_PREFIX,
];
const LOCAL_LABELS: [&str; 4] = [
    OUR_PREFIX,
    "argocd.argoproj.io/instance",
    "kustomize.toolkit.fluxcd.io/",
    "helm.toolkit.fluxcd.io/",
];
/// Fields of the spec that each side has for itself.
const LOCAL_FIELDS: [&str; 3] = ["running", "runStrategy", "dataVolumeTemplates"];
/// The fields that name an instance type or a preference.
pub(crate) const MATCHERS: [&str; 2] = ["instancetype", "preference"];

/// The shared part of a VM that runs from its replicated disks.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Blueprint {
    labels: Map<String, Value>,
    annotations: Map<String, Value>,
    spec: Map<String, Value>,
}

/// The entries of a map that are local to one cluster, or the others.
fn entries(map: &Value, prefixes: &[&str], local: bool) -> Map<String, Value> {
    let mut all = map.as_object().cloned().unwrap_or_default();
    let is_local =
        |key: &str| key != annotations::SITE_VALUES && prefixes.iter().any(|p| key.starts_with(p));
    all.retain(|key, _| is_local(key) == local);
    all
}

impl Blueprint {
    pub fn of(vm: &Value) -> Self {
        let mut vm = vm.clone();
        identity::unpin(&mut vm);
        let spec = &mut vm.get_mut("spec").map(Value::take).unwrap_or_default();
        for field in LOCAL_FIELDS {
            vm::remove(spec, &[field]);
        }
        vm::remove(spec, &["template", "spec", "nodeSelector", HOSTNAME]);
        for matcher in MATCHERS {
            // Revisions are objects of one cluster.
            vm::remove(spec, &[matcher, "revisionName"]);
        }
        Self {
            spec: spec.as_object().cloned().unwrap_or_default(),
            labels: entries(&vm["metadata"]["labels"], &LOCAL_LABELS, false),
            annotations: entries(&vm["metadata"]["annotations"], &LOCAL_ANNOTATIONS, false),
        }
    }

    fn as_manifest(&self) -> Value {
        json!({"metadata": {"labels": self.labels, "annotations": self.annotations}, "spec": self.spec})
    }

    pub fn hash(&self) -> String {
        farshore_common::digest::of(&self.as_manifest())
    }

    /// The paths of the fields that `other` lacks, or has with another value.
    pub fn missing_in(&self, other: &Self) -> Vec<String> {
        let mut paths = Vec::new();
        missing(&self.as_manifest(), &other.as_manifest(), "", &mut paths);
        paths
    }

    /// Writes the blueprint into a VM, which keeps what is local to its cluster. `node` is a hostname label.
    pub fn write_to(&self, vm: &mut Value, node: &str, identity: &Identity) {
        let mut spec = Value::Object(self.spec.clone());
        for field in LOCAL_FIELDS {
            if let Some(own) = vm["spec"].get(field) {
                spec[field] = own.clone();
            }
        }
        for matcher in MATCHERS {
            let own = &vm["spec"][matcher];
            let same = ["name", "kind"].map(|key| own[key] == spec[matcher][key]) == [true; 2];
            if let Some(revision) = own.get("revisionName").filter(|_| same) {
                spec[matcher]["revisionName"] = revision.clone();
            }
        }
        vm["spec"] = spec;
        let mut labels = entries(&vm["metadata"]["labels"], &LOCAL_LABELS, true);
        labels.extend(self.labels.clone());
        vm["metadata"]["labels"] = Value::Object(labels);
        vm::annotate(vm, annotations::SITE_VALUES, None);
        // Other annotations are never removed: the tools of that cluster keep their own there.
        for (key, value) in &self.annotations {
            vm["metadata"]["annotations"][key] = value.clone();
        }
        pin_node(vm, node);
        identity.pin(vm);
        vm::annotate(vm, annotations::SOURCE_HASH, Some(&self.hash()));
    }
}

/// What an edit changes of the part that both VMs share.
#[derive(Default, PartialEq)]
pub(crate) struct Edit {
    /// The paths of the changed fields that a standby always gets from its primary.
    pub fields: Vec<String>,
    /// Whether annotations change. A standby keeps those that its primary lacks.
    pub annotations: bool,
}

impl Edit {
    pub fn of(old: &Value, new: &Value) -> Self {
        let (mut before, mut after) = (Blueprint::of(old), Blueprint::of(new));
        let annotated = before.annotations != after.annotations;
        for side in [&mut before, &mut after] {
            side.annotations
                .retain(|key, _| key == annotations::SITE_VALUES);
            // Removing `pinned-identity` would otherwise look like a change of the spec.
            if old["spec"] == new["spec"] {
                side.spec.clear();
            }
        }
        let mut fields = [after.missing_in(&before), before.missing_in(&after)].concat();
        fields.sort();
        fields.dedup();
        Self {
            fields,
            annotations: annotated,
        }
    }
}

pub(crate) fn missing(wanted: &Value, found: &Value, path: &str, paths: &mut Vec<String>) {
    match (wanted, found) {
        (Value::Object(fields), Value::Object(_)) => {
            for (key, value) in fields {
                let dot = if path.is_empty() { "" } else { "." };
                missing(value, &found[key], &format!("{path}{dot}{key}"), paths);
            }
        }
        (Value::Array(items), Value::Array(others)) if items.len() <= others.len() => {
            for (index, (item, other)) in items.iter().zip(others).enumerate() {
                missing(item, other, &format!("{path}[{index}]"), paths);
            }
        }
        _ if wanted == found => {}
        _ => paths.push(path.into()),
    }
}

/// Pins a VM to the node with this label `kubernetes.io/hostname`.
pub(crate) fn pin_node(vm: &mut Value, node: &str) {
    let path = ["spec", "template", "spec", "nodeSelector", HOSTNAME];
    vm::set(vm, &path, json!(node));
}

/// A VM like this one that knows nothing of protection and has no run state: its volumes of these names are on these
/// claims. It prefers its node to others: node-local storage restores a snapshot only where that was taken.
pub fn detached(vm: &Value, claims: &BTreeMap<String, String>) -> Value {
    let Blueprint {
        labels,
        annotations,
        spec,
    } = Blueprint::of(vm);
    let mut copy = json!({
        "apiVersion": vm["apiVersion"], "kind": vm["kind"],
        "metadata": {"labels": labels, "annotations": annotations}, "spec": spec,
    });
    let volumes = copy
        .pointer_mut("/spec/template/spec/volumes")
        .and_then(Value::as_array_mut);
    for volume in volumes.into_iter().flatten() {
        let claim = volume["name"].as_str().and_then(|name| claims.get(name));
        if let Some(claim) = claim {
            *volume = Volume(volume).on_claim(claim);
        }
    }
    if let Some(node) = vm["spec"]["template"]["spec"]["nodeSelector"][HOSTNAME].as_str() {
        let affinity = &mut copy["spec"]["template"]["spec"]["affinity"]["nodeAffinity"];
        let preferred = &mut affinity["preferredDuringSchedulingIgnoredDuringExecution"];
        let mut terms = preferred.as_array().cloned().unwrap_or_default();
        let here = json!({"key": HOSTNAME, "operator": "In", "values": [node]});
        terms.push(json!({"weight": 100, "preference": {"matchExpressions": [here]}}));
        *preferred = Value::Array(terms);
    }
    copy
}
