//! What protection changes in a VirtualMachine: its replicated volumes move to the PVCs that DRBD
//! backs, it is pinned to the node that holds them, and it is marked. The state before is kept in
//! the annotation `original-volumes`.

use std::collections::BTreeMap;

use farshore_site_recovery_api::meta::{annotations, labels};
use farshore_site_recovery_api::names;
use farshore_site_recovery_api::protection_request::ProtectedVolume;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};

use crate::placement::HOSTNAME;
use crate::vm::{self, Source};

/// Annotations that belong to one cluster's tools, or to us, and are not copied to the standby.
const LOCAL_ANNOTATIONS: [&str; 3] = [
    "kubectl.kubernetes.io/",
    "kubevirt.io/",
    "siterecovery.trilio.io/",
];
const LOCAL_LABELS: &str = "siterecovery.trilio.io/";

/// Content of the annotation `original-volumes`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Originals {
    /// The volumes that were swapped, as they stood in the VM.
    volumes: Vec<Value>,
    /// The `dataVolumeTemplates` that were removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    data_volume_templates: Vec<Value>,
    /// The node selector of the VM for a host name, if it had one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    hostname: Option<String>,
}

fn originals(vm: &Value) -> Option<Originals> {
    serde_json::from_str(vm::annotation(vm, annotations::ORIGINAL_VOLUMES)?).ok()
}

fn keep_originals(vm: &mut Value, originals: &Originals) {
    let text = serde_json::to_string(originals).unwrap_or_default();
    vm::annotate(vm, annotations::ORIGINAL_VOLUMES, Some(&text));
}

/// The volumes of a VM as they are without protection.
pub fn unprotected_volumes(vm: &Value) -> Vec<vm::Volume> {
    let originals = originals(vm)
        .map(|o| vm::volumes_of(&o.volumes))
        .unwrap_or_default();
    vm::volumes(vm)
        .into_iter()
        .map(|v| {
            originals
                .iter()
                .find(|o| o.name == v.name)
                .cloned()
                .unwrap_or(v)
        })
        .collect()
}

/// Marks a VM as protected by `owner` (`<zone>/<request>`).
pub fn mark(vm: &mut Value, owner: &str, marks: &BTreeMap<String, String>) {
    vm::annotate(vm, annotations::PROTECTED_BY, Some(owner));
    for (key, value) in marks {
        vm::label(vm, key, Some(value));
    }
}

/// Removes every mark.
fn unmark(vm: &mut Value) {
    for key in [
        annotations::PROTECTED_BY,
        annotations::SOURCE_HASH,
        annotations::CREATED_BY,
    ] {
        vm::annotate(vm, key, None);
    }
    for key in [labels::ZONE, labels::PROTECTION_REQUEST] {
        vm::label(vm, key, None);
    }
}

/// Who protects the VM, as `<zone>/<request>`.
pub fn owner(vm: &Value) -> Option<&str> {
    vm::annotation(vm, annotations::PROTECTED_BY)
}

/// Who created the VM as a standby, as `<zone>/<request>`.
pub fn creator(vm: &Value) -> Option<&str> {
    vm::annotation(vm, annotations::CREATED_BY)
}

/// Whether every replicated volume of the VM runs from its replicated disk.
pub fn is_swapped(vm: &Value, replicated: &[ProtectedVolume]) -> bool {
    let volumes = vm::volumes(vm);
    replicated.iter().all(|r| {
        let frontend = Source::Claim(names::frontend_pvc(&r.pvc));
        volumes
            .iter()
            .any(|v| v.name == r.name && v.source == frontend)
    })
}

/// Whether any replicated volume of the VM runs from its replicated disk.
pub fn is_swapped_in_part(vm: &Value, replicated: &[ProtectedVolume]) -> bool {
    let volumes = vm::volumes(vm);
    replicated.iter().any(|r| {
        let frontend = Source::Claim(names::frontend_pvc(&r.pvc));
        volumes
            .iter()
            .any(|v| v.name == r.name && v.source == frontend)
    })
}

/// Whether a running VM has the claim behind one of its replicated disks: what it writes there passes DRBD by.
pub fn runs_beside(instance: &Value, replicated: &[ProtectedVolume]) -> bool {
    let volumes = instance.pointer("/spec/volumes").and_then(Value::as_array);
    let is_backing = |claim: &String| replicated.iter().any(|r| r.pvc == *claim);
    vm::volumes_of(volumes.map_or(&[], Vec::as_slice))
        .iter()
        .any(|v| matches!(&v.source, Source::Claim(claim) if is_backing(claim)))
}

/// The disks of a VM that nothing copies, each as a clause: volumes on a claim that is not the
/// replicated disk of that name. `instance` is the running VM: a disk may be plugged into it alone.
pub fn unreplicated(
    vm: &Value,
    instance: Option<&Value>,
    replicated: &[ProtectedVolume],
) -> Vec<String> {
    let plugged = instance
        .and_then(|i| i.pointer("/spec/volumes"))
        .and_then(Value::as_array);
    let mut told = BTreeMap::new();
    let running = vm::volumes_of(plugged.map_or(&[], Vec::as_slice));
    let named = vm::volumes(vm);
    for volume in named.iter().chain(&running) {
        let clause = match &volume.source {
            Source::Other(_) => continue,
            Source::Hotplugged => format!("volume {} (hotplugged)", volume.name),
            Source::Claim(claim) => {
                let copied = replicated
                    .iter()
                    .any(|r| r.name == volume.name && names::frontend_pvc(&r.pvc) == *claim);
                if copied {
                    continue;
                }
                // KubeVirt takes a disk out of a running VM only if it was plugged into that.
                let left = match named.iter().any(|v| v.name == volume.name) {
                    true => "",
                    false => ", removed from the manifest but attached until the VM restarts",
                };
                format!(
                    "volume {} (PersistentVolumeClaim {claim}{left})",
                    volume.name
                )
            }
        };
        told.entry(volume.name.clone()).or_insert(clause);
    }
    told.into_values().collect()
}

/// Moves the VM onto its replicated disks and pins it to their node. Here and below, `node` is the node's label
/// `kubernetes.io/hostname`.
pub fn swap(vm: &mut Value, replicated: &[ProtectedVolume], node: &str) {
    let pinned_by_us = originals(vm).is_some() || is_swapped_in_part(vm, replicated);
    let mut kept = originals(vm).unwrap_or_default();
    let mut claims = Vec::new();
    if let Some(Value::Array(volumes)) = vm.pointer_mut("/spec/template/spec/volumes") {
        for volume in volumes {
            let Some(r) = replicated.iter().find(|r| volume["name"] == json!(r.name)) else {
                continue;
            };
            let frontend = json!({"name": r.name, "persistentVolumeClaim": {"claimName": names::frontend_pvc(&r.pvc)}});
            claims.push(r.pvc.clone());
            if *volume != frontend {
                kept.volumes.retain(|k| k["name"] != volume["name"]);
                kept.volumes.push(std::mem::replace(volume, frontend));
            }
        }
    }
    take_templates(vm, &claims, &mut kept);
    let selector = vm
        .pointer("/spec/template/spec/nodeSelector")
        .and_then(|s| s.get(HOSTNAME));
    if let Some(before) = selector
        .and_then(Value::as_str)
        .filter(|s| !pinned_by_us || *s != node)
    {
        kept.hostname = Some(before.into());
    }
    pin(vm, node);
    keep_originals(vm, &kept);
}

/// Removes the templates of swapped volumes: they would make the disk anew.
fn take_templates(vm: &mut Value, claims: &[String], kept: &mut Originals) {
    let Some(Value::Array(templates)) = vm.pointer_mut("/spec/dataVolumeTemplates") else {
        return;
    };
    let swapped = |t: &Value| {
        let name = t
            .pointer("/metadata/name")
            .and_then(Value::as_str)
            .unwrap_or_default();
        claims.iter().any(|c| c == name)
    };
    let (taken, left): (Vec<_>, Vec<_>) = templates.drain(..).partition(swapped);
    kept.data_volume_templates.extend(taken);
    if left.is_empty() {
        vm::remove(vm, &["spec", "dataVolumeTemplates"]);
    } else {
        vm::set(vm, &["spec", "dataVolumeTemplates"], Value::Array(left));
    }
}

fn pin(vm: &mut Value, node: &str) {
    vm::set(
        vm,
        &["spec", "template", "spec", "nodeSelector", HOSTNAME],
        json!(node),
    );
}

/// Notes which volumes a VM had before protection, where the note is gone: somebody took it off, or made the VM anew.
pub fn complete_originals(vm: &mut Value, replicated: &[ProtectedVolume]) {
    let mut kept = originals(vm).unwrap_or_default();
    let before = kept.volumes.len();
    for volume in vm::volumes(vm) {
        let is_noted = kept.volumes.iter().any(|k| k["name"] == json!(volume.name));
        let replicated = replicated.iter().find(|r| {
            r.name == volume.name && volume.source == Source::Claim(names::frontend_pvc(&r.pvc))
        });
        let Some(r) = replicated.filter(|_| !is_noted) else {
            continue;
        };
        let own = json!({"name": r.name, "persistentVolumeClaim": {"claimName": r.pvc}});
        kept.volumes.push(own);
    }
    if kept.volumes.len() > before {
        keep_originals(vm, &kept);
    }
}

/// Brings a VM back to what it was before protection, as far as protection changed it.
pub fn restore(vm: &mut Value) {
    if let Some(kept) = originals(vm) {
        if let Some(Value::Array(volumes)) = vm.pointer_mut("/spec/template/spec/volumes") {
            for volume in volumes {
                if let Some(before) = kept.volumes.iter().find(|k| k["name"] == volume["name"]) {
                    *volume = before.clone();
                }
            }
        }
        if !kept.data_volume_templates.is_empty() {
            let mut templates = kept.data_volume_templates.clone();
            if let Some(Value::Array(own)) = vm.pointer("/spec/dataVolumeTemplates") {
                templates.extend(own.iter().cloned());
            }
            vm::set(
                vm,
                &["spec", "dataVolumeTemplates"],
                Value::Array(templates),
            );
        }
        match &kept.hostname {
            Some(node) => pin(vm, node),
            None => vm::remove(vm, &["spec", "template", "spec", "nodeSelector", HOSTNAME]),
        }
    }
    vm::annotate(vm, annotations::ORIGINAL_VOLUMES, None);
    unmark(vm);
}

/// Whether nothing of protection is left in a VM but the memory of how it ran.
pub fn is_restored(vm: &Value) -> bool {
    let mut restored = vm.clone();
    restore(&mut restored);
    restored == *vm
}

/// What both copies of a VM share: everything but where and whether it runs.
#[derive(Clone, Debug, PartialEq)]
pub struct Blueprint {
    labels: Map<String, Value>,
    annotations: Map<String, Value>,
    spec: Map<String, Value>,
}

/// The blueprint of a VM that runs from its replicated disks.
pub fn blueprint(vm: &Value) -> Blueprint {
    let part = |path: &str| {
        vm.pointer(path)
            .and_then(Value::as_object)
            .cloned()
            .unwrap_or_default()
    };
    let mut spec = Value::Object(part("/spec"));
    for path in [
        &["running"][..],
        &["runStrategy"],
        &["dataVolumeTemplates"],
        &["template", "spec", "nodeSelector", HOSTNAME],
        // Revisions are objects of one cluster.
        &["instancetype", "revisionName"],
        &["preference", "revisionName"],
    ] {
        vm::remove(&mut spec, path);
    }
    let mut labels = part("/metadata/labels");
    labels.retain(|key, _| !key.starts_with(LOCAL_LABELS));
    let mut annotations = part("/metadata/annotations");
    annotations.retain(|key, _| !LOCAL_ANNOTATIONS.iter().any(|p| key.starts_with(p)));
    let spec = match spec {
        Value::Object(spec) => spec,
        _ => Map::new(),
    };
    Blueprint {
        labels,
        annotations,
        spec,
    }
}

impl Blueprint {
    /// First 16 hex digits of SHA-256 over the blueprint, independent of the order of fields.
    pub fn hash(&self) -> String {
        let mut text = String::new();
        for part in [&self.labels, &self.annotations, &self.spec] {
            canonical(&Value::Object(part.clone()), &mut text);
        }
        Sha256::digest(text)
            .iter()
            .take(8)
            .map(|b| format!("{b:02x}"))
            .collect()
    }

    /// Writes the blueprint into a VM; its run state, its other annotations and our labels stay.
    fn write_to(&self, vm: &mut Value, node: &str) {
        let own = |path: &str| {
            vm.pointer(path)
                .and_then(Value::as_object)
                .cloned()
                .unwrap_or_default()
        };
        let mut labels = self.labels.clone();
        labels.extend(
            own("/metadata/labels")
                .into_iter()
                .filter(|(k, _)| k.starts_with(LOCAL_LABELS)),
        );
        let mut annotations = own("/metadata/annotations");
        annotations.extend(self.annotations.clone());
        let run_state = own("/spec");
        let run_state = ["running", "runStrategy"]
            .into_iter()
            .find_map(|f| Some((f, run_state.get(f)?.clone())));
        let mut spec = self.spec.clone();
        if let Some((field, value)) = run_state {
            spec.insert(field.into(), value);
        }
        vm["spec"] = Value::Object(spec);
        vm["metadata"]["labels"] = Value::Object(labels);
        vm["metadata"]["annotations"] = Value::Object(annotations);
        pin(vm, node);
        vm::annotate(vm, annotations::SOURCE_HASH, Some(&self.hash()));
    }
}

fn canonical(value: &Value, text: &mut String) {
    match value {
        Value::Object(fields) => {
            text.push('{');
            for (key, value) in fields.iter().collect::<BTreeMap<_, _>>() {
                text.push_str(&Value::String(key.clone()).to_string());
                text.push(':');
                canonical(value, text);
                text.push(',');
            }
            text.push('}');
        }
        Value::Array(items) => {
            text.push('[');
            for item in items {
                canonical(item, text);
                text.push(',');
            }
            text.push(']');
        }
        scalar => text.push_str(&scalar.to_string()),
    }
}

/// The standby of a VM: a halted copy on the node that holds the standby disks. It remembers how its
/// source runs, so that it runs the same way after a failover.
pub fn standby(
    source: &Value,
    replicated: &[ProtectedVolume],
    node: &str,
    owner: &str,
    marks: &BTreeMap<String, String>,
) -> Value {
    let uses_running = source
        .pointer("/spec/running")
        .is_some_and(|v| !v.is_null());
    let halted = if uses_running {
        json!({"running": false})
    } else {
        json!({"runStrategy": "Halted"})
    };
    let mut vm = json!({
        "apiVersion": source["apiVersion"],
        "kind": source["kind"],
        "metadata": {"name": source["metadata"]["name"], "namespace": source["metadata"]["namespace"]},
        "spec": halted,
    });
    blueprint(source).write_to(&mut vm, node);
    mark(&mut vm, owner, marks);
    vm::annotate(&mut vm, annotations::CREATED_BY, Some(owner));
    vm::annotate(
        &mut vm,
        annotations::RUN_STRATEGY,
        vm::remembered_run_state(source).as_deref(),
    );
    let kept = Originals {
        volumes: replicated.iter().map(own_claim).collect(),
        ..Originals::default()
    };
    keep_originals(&mut vm, &kept);
    vm
}

/// An old copy of the VM as its standby. It remembers its own disks, which the end of protection gives back to it.
pub fn adopted(
    old: &Value,
    source: &Value,
    replicated: &[ProtectedVolume],
    node: &str,
    owner: &str,
    marks: &BTreeMap<String, String>,
) -> Value {
    let mut vm = old.clone();
    swap(&mut vm, replicated, node);
    let mut kept = originals(&vm).unwrap_or_default();
    for r in replicated {
        if kept.volumes.iter().all(|k| k["name"] != json!(r.name)) {
            kept.volumes.push(own_claim(r));
        }
    }
    keep_originals(&mut vm, &kept);
    blueprint(source).write_to(&mut vm, node);
    mark(&mut vm, owner, marks);
    let ran = vm::remembered_run_state(source);
    vm::annotate(&mut vm, annotations::RUN_STRATEGY, ran.as_deref());
    vm
}

/// A replicated volume on the disk behind DRBD.
fn own_claim(r: &ProtectedVolume) -> Value {
    json!({"name": r.name, "persistentVolumeClaim": {"claimName": r.pvc}})
}

/// A VM like this one that knows nothing of protection and has no run state: its volumes of these names are on these
/// claims. It prefers its node to others: node-local storage restores a snapshot only where that was taken.
pub fn detached(vm: &Value, claims: &BTreeMap<String, String>) -> Value {
    let Blueprint {
        labels,
        annotations,
        spec,
    } = blueprint(vm);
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
            *volume =
                json!({"name": volume["name"], "persistentVolumeClaim": {"claimName": claim}});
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

/// The standby with one more disk, as its source has it. The rest of it follows when all disks of the source replicate.
pub fn with_disk(standby: &Value, source: &Value, new: &ProtectedVolume) -> Value {
    let mut vm = standby.clone();
    let mut kept = originals(&vm).unwrap_or_default();
    kept.volumes.retain(|k| k["name"] != json!(new.name));
    kept.volumes.push(own_claim(new));
    keep_originals(&mut vm, &kept);
    for list in ["volumes", "domain/devices/disks"] {
        let path = format!("/spec/template/spec/{list}");
        let of = |vm: &Value| vm.pointer(&path).and_then(Value::as_array).cloned();
        let is_new = |entry: &Value| entry["name"] == json!(new.name);
        let Some(entry) = of(source).and_then(|all| all.into_iter().find(is_new)) else {
            continue;
        };
        let mut all = of(&vm).unwrap_or_default();
        all.retain(|entry| !is_new(entry));
        all.push(entry);
        let path: Vec<&str> = path.split('/').skip(1).collect();
        vm::set(&mut vm, &path, Value::Array(all));
    }
    vm
}

/// The VM with its own disk in place of each replicated one that does not stand in `held`, by name.
pub fn without_left(vm: &Value, held: &[&str]) -> Value {
    let mut new = vm.clone();
    let Some(mut kept) = originals(vm) else {
        return new;
    };
    let is_held = |k: &Value| k["name"].as_str().is_some_and(|name| held.contains(&name));
    let (stay, left): (Vec<_>, Vec<_>) = kept.volumes.drain(..).partition(is_held);
    if left.is_empty() {
        return new;
    }
    if let Some(Value::Array(volumes)) = new.pointer_mut("/spec/template/spec/volumes") {
        for volume in volumes {
            if let Some(own) = left.iter().find(|k| k["name"] == volume["name"]) {
                *volume = own.clone();
            }
        }
    }
    kept.volumes = stay;
    keep_originals(&mut new, &kept);
    new
}

/// The patch that brings a standby in step with its source. `None` when it was made from the same
/// blueprint and stands on the right node.
pub fn in_step(standby: &Value, source: &Value, node: &str) -> Option<Value> {
    let blueprint = blueprint(source);
    let pinned = standby
        .pointer("/spec/template/spec/nodeSelector")
        .and_then(|s| s.get(HOSTNAME));
    // A VM that was the source itself knows the hash of what it was made from before.
    let same = vm::annotation(standby, annotations::SOURCE_HASH) == Some(&blueprint.hash())
        && vm::volumes(standby) == vm::volumes(source);
    if same && pinned.and_then(Value::as_str) == Some(node) {
        return None;
    }
    let mut new = standby.clone();
    blueprint.write_to(&mut new, node);
    vm::patch(standby, &new)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replicated() -> Vec<ProtectedVolume> {
        ["root", "data"]
            .into_iter()
            .map(|name| ProtectedVolume {
                name: name.into(),
                pvc: format!("db01-{name}"),
                size_bytes: 1,
                port: 7000,
                sync_percent: None,
                out_of_sync_bytes: None,
                connection_state: None,
                disk_state: None,
            })
            .collect()
    }

    fn machine() -> Value {
        json!({
            "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachine",
            "metadata": {"name": "db01", "namespace": "shop", "resourceVersion": "5", "labels": {"app": "db"},
                "annotations": {"kubevirt.io/latest-observed-api-version": "v1", "note": "keep"}},
            "spec": {
                "runStrategy": "Always",
                "dataVolumeTemplates": [{"metadata": {"name": "db01-root"}}, {"metadata": {"name": "other"}}],
                "template": {"spec": {"nodeSelector": {"zone": "a"}, "volumes": [
                    {"name": "root", "dataVolume": {"name": "db01-root"}},
                    {"name": "data", "persistentVolumeClaim": {"claimName": "db01-data"}},
                    {"name": "init", "cloudInitNoCloud": {}},
                ]}},
            },
        })
    }

    fn marks() -> BTreeMap<String, String> {
        BTreeMap::from([
            (labels::ZONE.into(), "m".into()),
            (labels::PROTECTION_REQUEST.into(), "db01".into()),
        ])
    }

    #[test]
    fn swap_and_restore_are_each_others_reverse() {
        let before = machine();
        let mut vm = before.clone();
        mark(&mut vm, "m/db01", &marks());
        swap(&mut vm, &replicated(), "n1");
        assert!(is_swapped(&vm, &replicated()));
        assert_eq!(
            vm["spec"]["template"]["spec"]["nodeSelector"],
            json!({"zone": "a", HOSTNAME: "n1"})
        );
        assert_eq!(
            vm["spec"]["dataVolumeTemplates"],
            json!([{"metadata": {"name": "other"}}])
        );
        assert_eq!(unprotected_volumes(&vm), vm::volumes(&before));
        let once = vm.clone();
        swap(&mut vm, &replicated(), "n1");
        assert_eq!(vm, once, "a second swap changes nothing");
        restore(&mut vm);
        assert_eq!(vm, before);
    }

    #[test]
    fn every_kind_of_disk_that_nothing_copies_is_named_once() {
        let mut vm = machine();
        swap(&mut vm, &replicated(), "n1");
        assert_eq!(unreplicated(&vm, None, &replicated()), [""; 0]);
        let volumes = vm
            .pointer_mut("/spec/template/spec/volumes")
            .and_then(Value::as_array_mut)
            .unwrap();
        volumes.push(json!({"name": "new", "dataVolume": {"name": "fresh"}}));
        volumes.push(json!({"name": "scratch", "emptyDisk": {"capacity": "1Gi"}}));
        volumes.push(
            json!({"name": "other", "persistentVolumeClaim": {"claimName": "db01-root-drbd"}}),
        );
        let mut running = volumes.clone();
        running.push(json!({"name": "hot", "persistentVolumeClaim": {"claimName": "h", "hotpluggable": true}}));
        let instance = json!({"spec": {"volumes": running}});
        assert_eq!(
            unreplicated(&vm, Some(&instance), &replicated()),
            [
                "volume hot (hotplugged)",
                "volume new (PersistentVolumeClaim fresh)",
                "volume other (PersistentVolumeClaim db01-root-drbd)",
            ]
        );
        restore(&mut vm);
        assert_eq!(
            unreplicated(&vm, None, &replicated()).len(),
            4,
            "its own disks are not the replicated ones"
        );
    }

    #[test]
    fn a_host_name_that_the_user_pinned_comes_back() {
        for own in ["n1", "n7"] {
            let mut vm = machine();
            vm["spec"]["template"]["spec"]["nodeSelector"] = json!({HOSTNAME: own});
            let before = vm.clone();
            swap(&mut vm, &replicated(), "n1");
            swap(&mut vm, &replicated(), "n1");
            restore(&mut vm);
            assert_eq!(vm, before);
        }
    }

    #[test]
    fn a_standby_is_halted_pinned_and_runs_from_the_replicated_disks() {
        let mut source = machine();
        swap(&mut source, &replicated(), "n1");
        let standby = standby(&source, &replicated(), "m2", "m/db01", &marks());
        assert!(vm::is_halted(&standby));
        assert!(is_swapped(&standby, &replicated()));
        assert_eq!(
            vm::remembered_run_state(&standby).as_deref(),
            Some("runStrategy:Always")
        );
        assert_eq!(
            standby["spec"]["template"]["spec"]["nodeSelector"],
            json!({"zone": "a", HOSTNAME: "m2"})
        );
        assert_eq!(in_step(&standby, &source, "m2"), None);

        source["spec"]["template"]["spec"]["domain"] = json!({"cpu": {"cores": 4}});
        vm::label(&mut source, "app", None);
        let patch = in_step(&standby, &source, "m2").unwrap();
        assert_eq!(
            patch["spec"],
            json!({"template": {"spec": {"domain": {"cpu": {"cores": 4}}}}})
        );
        assert_eq!(patch["metadata"]["labels"], json!({"app": null}));

        let mut restored = standby.clone();
        restore(&mut restored);
        assert_eq!(
            vm::volumes(&restored)[0].source,
            Source::Claim("db01-root".into()),
            "the standby's own disk"
        );
    }

    #[test]
    fn the_order_of_fields_does_not_change_the_hash() {
        let a: Value =
            serde_json::from_str(r#"{"spec": {"a": 1, "b": {"c": 2, "d": 3}}}"#).unwrap();
        let b: Value =
            serde_json::from_str(r#"{"spec": {"b": {"d": 3, "c": 2}, "a": 1}}"#).unwrap();
        assert_eq!(blueprint(&a).hash(), blueprint(&b).hash());
    }
}
